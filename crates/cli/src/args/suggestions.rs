//! Parses the command line, and revises the tips of clap's usage errors. No tip names anything destructive, and a verb
//! or an option that people know from other tools gets its equivalent.

use std::borrow::Cow;
use std::ffi::OsString;

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue};
use clap::{ArgMatches, Command, ValueEnum};

use super::{Output, command};
use crate::text::destructive::is_destructive;

/// The commands after which a verb of [`VERBS`] is about streams.
const VERB_PARENTS: [&str; 3] = ["loghold", "stream", "streams"];

/// Verbs that are no commands, each group with its tip.
const VERBS: [(&[&str], &str); 11] = [
    (&["create", "new", "make", "init"], "the first `loghold append NAME FILE` creates a stream"),
    (
        &["append", "add", "insert", "load", "import", "ingest", "put", "send", "write"],
        "`loghold append NAME FILE` appends records, and creates the stream if it is missing",
    ),
    (
        &["rename", "move", "mv", "copy", "cp", "clone"],
        "to get the rows under another name, run `loghold query -o parquet 'FROM OLD ORDER BY _record' > export.parquet`, \
         and then `loghold append NEW export.parquet --like OLD`",
    ),
    (
        &["show", "describe", "desc", "info", "inspect", "schema", "columns"],
        "`loghold stream show NAME` shows a stream with its columns",
    ),
    (&["list", "ls", "tables"], "`loghold streams` lists the streams"),
    (&["tail", "cat", "follow", "watch"], "`loghold tail NAME` prints the last records, and -f follows them"),
    (&["export", "dump"], "`loghold query -o parquet 'FROM NAME' > export.parquet` exports a table"),
    (
        &["query", "select", "search", "shell", "repl", "prompt"],
        "`loghold query SQL` runs a query, and `loghold query` opens a prompt",
    ),
    (&["restore", "recover"], "to restore a backup, run `cp -a BACKUP DIR`, and then `loghold serve DIR`"),
    (&["start", "run", "daemon"], "`loghold serve DIR` runs the server"),
    (
        &["delete", "del", "remove", "drop", "purge", "clear"],
        "`loghold stream --help` describes the stream commands",
    ),
];

/// Options that `serve` does not have, each group with its tip. The retention options delete data, so their tip only
/// points to the help.
const SERVE_OPTIONS: [(&[&str], &str); 2] = [
    (
        &["ttl", "retention", "retention-period"],
        "`loghold serve --help` describes the options for table retention (TTL) and for log retention",
    ),
    (&["port", "listen"], "'--http PORT' sets the port of the HTTP API, and '--s3 PORT' that of the catalog"),
];

/// Parses the arguments of the process, of which the first is the program's name.
pub fn parse(arguments: &[OsString]) -> Result<ArgMatches, clap::Error> {
    let words: Vec<Cow<'_, str>> = arguments.iter().skip(1).map(|word| word.to_string_lossy()).collect();
    let words: Vec<&str> = words.iter().map(AsRef::as_ref).collect();
    let mut root = command_for(&words);
    root.try_get_matches_from_mut(arguments).map_err(|error| revise(error, &root, &words))
}

/// SQL may begin with a `--` comment, so `query` and `sql` would take a wrong option for their SQL, and blame the next
/// argument. Such SQL always has whitespace, so without any they can reject the option.
fn command_for(words: &[&str]) -> Command {
    if words.iter().any(|word| word.starts_with('-') && word.contains(char::is_whitespace)) {
        return command();
    }
    ["query", "sql"].into_iter().fold(command(), |root, name| {
        root.mut_subcommand(name, |subcommand| subcommand.mut_args(|arg| arg.allow_hyphen_values(false)))
    })
}

fn revise(mut error: clap::Error, root: &Command, words: &[&str]) -> clap::Error {
    let invalid = error.get(ContextKind::InvalidSubcommand).or(error.get(ContextKind::InvalidArg));
    let tip = invalid.and_then(|invalid| tip_for(&invalid.to_string(), root, words));
    // Clap says how to pass an unknown option as a value, which a mistyped `--dry-run` must not become.
    let is_long_option = invalid.is_some_and(|invalid| invalid.to_string().starts_with("--"));
    if is_long_option && words.iter().any(|word| !word.starts_with('-') && is_destructive(word)) {
        error.remove(ContextKind::Suggested);
    }
    for kind in [
        ContextKind::SuggestedSubcommand,
        ContextKind::SuggestedArg,
        ContextKind::SuggestedValue,
        ContextKind::Suggested,
    ] {
        let Some(suggestions) = error.remove(kind) else { continue };
        if let Some(harmless) = without_destructive(suggestions).filter(|_| tip.is_none()) {
            error.insert(kind, harmless);
        } else if kind == ContextKind::SuggestedArg {
            // Clap has also written the suggested option into the usage line.
            error.remove(ContextKind::Usage);
        }
    }
    if let Some(tip) = tip {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(tip)]));
    }
    error
}

/// Returns `None` if no suggestion is left.
fn without_destructive(suggestions: ContextValue) -> Option<ContextValue> {
    match suggestions {
        ContextValue::String(name) if is_destructive(&name) => None,
        ContextValue::Strings(mut names) => {
            names.retain(|name| !is_destructive(name));
            (!names.is_empty()).then_some(ContextValue::Strings(names))
        }
        ContextValue::StyledStrs(mut tips) => {
            tips.retain(|tip| !tip.to_string().split([' ', '\'']).any(is_destructive));
            (!tips.is_empty()).then_some(ContextValue::StyledStrs(tips))
        }
        other => Some(other),
    }
}

/// Returns what to use instead of the word that clap has rejected.
fn tip_for(invalid: &str, root: &Command, words: &[&str]) -> Option<String> {
    let position = words.iter().position(|word| word.split('=').next() == Some(invalid))?;
    let (before, rest) = words.split_at(position);
    let command = before.iter().fold(root, |command, word| command.find_subcommand(word).unwrap_or(command));
    if let Some(option) = invalid.strip_prefix("--") {
        if let Some((_, tip)) = SERVE_OPTIONS.iter().find(|(options, _)| options.contains(&option))
            && command.get_name() == "serve"
        {
            return Some((*tip).to_owned());
        }
        let value = rest.first()?.split_once('=').map(|(_, value)| value).or(rest.get(1).copied());
        return output_tip(command, option, value);
    }
    let verb = invalid.to_lowercase();
    let (_, tip) = VERBS.iter().find(|(verbs, _)| verbs.contains(&verb.as_str()))?;
    VERB_PARENTS.contains(&command.get_name()).then(|| (*tip).to_owned())
}

/// Points from `--format csv` and `--csv` to `-o csv`.
fn output_tip(command: &Command, option: &str, value: Option<&str>) -> Option<String> {
    let parse = |text: &str| Output::from_str(text, true).ok();
    let format = match option {
        "format" | "fmt" | "output-format" => value.and_then(parse),
        _ => Some(parse(option)?),
    };
    let has_option = |id: &str| command.get_arguments().any(|arg| arg.get_id() == id && !arg.is_hide_set());
    if !has_option("output") || has_option("format") {
        return None;
    }
    let is_supported = |format: &Output| {
        command.get_name() == "query" || matches!(format, Output::Table | Output::Json | Output::Jsonl)
    };
    let name = format.filter(is_supported).and_then(|format| format.to_possible_value());
    let name = name.as_ref().map_or("FORMAT", |name| name.get_name());
    Some(format!("to choose the output format, use '-o {name}'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(words: &[&str]) -> String {
        let arguments: Vec<OsString> = ["loghold"].iter().chain(words).map(OsString::from).collect();
        parse(&arguments).unwrap_err().render().to_string()
    }

    /// Returns every command with the words that lead to it.
    fn all_commands<'a>(command: &'a Command, path: &[&'a str]) -> Vec<(Vec<&'a str>, &'a Command)> {
        let below =
            command.get_subcommands().flat_map(|sub| all_commands(sub, &[path, &[sub.get_name()]].concat()));
        below.chain([(path.to_vec(), command)]).collect()
    }

    /// Returns the name without each one of its letters, with two letters swapped, and with one more.
    fn misspellings(name: &str) -> Vec<String> {
        let dropped = (0..name.len()).map(|at| format!("{}{}", &name[..at], &name[at + 1..]));
        dropped.chain([format!("{}{}{}", &name[1..2], &name[..1], &name[2..]), format!("{name}s")]).collect()
    }

    fn destructive_words(text: &str) -> Vec<&str> {
        text.split(|c: char| !c.is_alphanumeric() && c != '-').filter(|word| is_destructive(word)).collect()
    }

    #[test]
    fn no_typo_anywhere_leads_to_something_destructive() {
        let tree = command();
        let mut root = command_for(&[]);
        let mut dangerous_tips = 0;
        for (path, command) in all_commands(&tree, &[]) {
            let subcommands = command.get_subcommands().map(Command::get_name);
            let mut typos: Vec<String> = subcommands.flat_map(misspellings).collect();
            if command.has_subcommands() {
                typos.extend(VERBS.iter().flat_map(|(verbs, _)| *verbs).map(ToString::to_string));
            }
            let mut lines: Vec<Vec<String>> = typos.into_iter().map(|typo| vec![typo]).collect();
            let options = |command: &Command| -> Vec<String> {
                let names = command.get_arguments().filter_map(clap::Arg::get_long);
                let typos = names.filter(|name| is_destructive(name)).flat_map(misspellings);
                typos.map(|typo| format!("--{typo}")).collect()
            };
            lines.extend(options(command).into_iter().map(|typo| vec![typo]));
            for sub in command.get_subcommands() {
                lines.extend(options(sub).into_iter().map(|typo| vec![typo, sub.get_name().to_owned()]));
            }
            for line in &lines {
                let words: Vec<&str> = path.iter().copied().chain(line.iter().map(String::as_str)).collect();
                let Err(error) = root.try_get_matches_from_mut(["loghold"].iter().chain(&words)) else {
                    continue;
                };
                if error.kind() == clap::error::ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
                    continue;
                }
                let is_dangerous = |error: &clap::Error| {
                    destructive_words(&error.render().to_string()).iter().any(|word| !words.contains(word))
                };
                dangerous_tips += usize::from(is_dangerous(&error));
                let error = revise(error, &root, &words);
                assert!(!is_dangerous(&error), "{words:?}: {error}");
            }
        }
        assert!(dangerous_tips > 200, "clap alone gave only {dangerous_tips}");
    }

    #[test]
    fn whatever_removes_data_or_asks_first_is_listed_as_destructive() {
        // `set` asks only for some settings, and the others select what a destructive command removes.
        let harmless = ["set", "where", "older-than", "seen-by-all"];
        let removes = |help: Option<&StyledStr>| {
            let help = help.map_or_default(ToString::to_string);
            let verbs = [
                "Remove",
                "Erase",
                "Delete",
                "Discard",
                "Also delete",
                "Also discard",
                "Skip the confirmation",
                "Table retention",
                "Log retention",
            ];
            verbs.iter().any(|verb| help.starts_with(verb))
        };
        let tree = command();
        for (path, command) in all_commands(&tree, &[]) {
            let asks = command.get_arguments().any(|arg| arg.get_long() == Some("yes"));
            let options = command.get_arguments().filter(|arg| removes(arg.get_help()));
            let names = options.filter_map(clap::Arg::get_long);
            for name in names.chain((asks || removes(command.get_about())).then(|| command.get_name())) {
                assert!(is_destructive(name) || harmless.contains(&name), "{path:?}: {name}");
            }
        }
    }

    #[test]
    fn a_typo_gets_the_harmless_equivalent() {
        for (line, tip) in [
            ("stream create a", "the first `loghold append NAME FILE` creates"),
            ("streams create a", "the first `loghold append NAME FILE` creates"),
            ("-q stream RENAME a b", "--like OLD"),
            ("describe a", "`loghold stream show NAME`"),
            ("restore monday", "`cp -a BACKUP DIR`"),
            ("serve data --ttl 30d", "table retention (TTL)"),
            ("serve --retention=30d", "table retention (TTL)"),
            ("serve data --port 8000", "'--http PORT'"),
            ("stream shw a", "'show'"),
            ("stream erase a --dry-rn", "'--dry-run'"),
            ("query --format csv", "'-o csv'"),
            ("query --format=parquet SQL", "'-o parquet'"),
            ("query SQL --csv", "'-o csv'"),
            ("query --format yaml", "'-o FORMAT'"),
            ("query --outptu csv", "'--output'"),
            ("streams --format json", "'-o json'"),
            ("chunk ls --json", "'-o json'"),
            ("sql --format csv", "'-o FORMAT'"),
        ] {
            let message = message(&line.split(' ').collect::<Vec<_>>());
            assert!(message.contains(tip), "{line}: {message}");
        }
        assert!(message(&["query", "--format", "csv", "SELECT 1"]).contains("argument '--format'"));
        assert!(!message(&["stream", "rm", "--dry"]).contains("-- --dry"));
        for line in [["lease", "create"], ["man", "--csv"], ["append", "--csv"]] {
            let message = message(&line);
            assert!(!message.contains("append NAME") && !message.contains("-o "), "{message}");
        }
    }

    #[test]
    fn sql_may_begin_with_a_comment() {
        for name in ["query", "sql"] {
            parse(&["loghold", name, "--note\nSELECT 1"].map(OsString::from)).unwrap();
            parse(&["loghold", name, "-"].map(OsString::from)).unwrap();
        }
    }
}
