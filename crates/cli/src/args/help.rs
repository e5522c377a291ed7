//! Tailors the help: groups the commands, and shows a global option only for the commands that it affects. Hidden
//! options are still accepted, so a script can pass the same options to every command.

use clap::{Arg, Command, CommandFactory};

use super::Arguments;

/// Commands that download chunks, or may do so while they wait.
const WITH_DOWNLOADS: [&str; 8] =
    ["chunk get", "chunk verify", "chunk wait", "apply", "fleet join", "fleet follow", "serve", "config"];

/// Commands that use a data directory. In all these lists, a command includes its subcommands.
const WITH_DATA_DIR: [&str; 15] = [
    "chunk",
    "files",
    "lease",
    "with",
    "sql-init",
    "apply",
    "fleet join",
    "fleet follow",
    "read",
    "status",
    "top",
    "serve",
    "config",
    "debug",
    "demo",
];

/// Commands that access a store of sealed chunks.
const WITH_STORE: [&str; 8] = ["backup", "seal", "read", "find", "store", "fleet", "serve", "config"];

/// Commands that send HTTP requests to a server.
const WITH_SERVER: [&str; 11] =
    ["append", "query", "sql", "tail", "streams", "stream", "erase", "view", "alert", "status", "top"];

/// Commands that print no results, so that `--output` has no effect.
const WITHOUT_RESULTS: [&str; 5] = ["with", "sql-init", "debug", "completions", "man"];

/// Pairs of a command and a help heading whose options are accepted but hidden there. `log init` documents the log
/// parameters.
const HIDDEN_HEADINGS: [(&str, &str); 2] =
    [("log append", PARAMETERS_HEADING), ("log import", PARAMETERS_HEADING)];
const PARAMETERS_HEADING: &str = "Log parameters (fixed at creation)";

/// The command groups of the top-level help, each with its heading.
const COMMAND_GROUPS: [(&str, &[&str]); 3] = [
    ("Common commands", &["serve", "append", "query", "tail", "streams", "status"]),
    ("Administration", &["stream", "erase", "view", "alert", "sql", "backup", "top", "config", "store"]),
    ("Documentation and diagnostics", &["man", "completions", "debug"]),
];

/// Commands that users of named streams do not need. The top-level help lists only their names.
const TOOL_GROUPS: [(&str, &[&str]); 2] = [
    ("single logs", &["log", "seal", "read", "find"]),
    ("local chunks", &["apply", "chunk", "files", "lease", "with", "sql-init", "fleet", "demo"]),
];

/// Options of `serve` that users of named streams do not need. They appear in `--help`, but not in `-h`.
const LONG_HELP_OPTIONS: [&str; 15] = [
    "bucket",
    "plan",
    "log",
    "fleet",
    "cache_size",
    "source",
    "stale_max",
    "data_dir",
    "allow_private",
    "allow_files",
    "limit_rate",
    "connections",
    "mirror",
    "header_file",
    "verbose",
];

/// Builds the complete clap command, for parsing, help, completions and man pages.
pub fn command() -> Command {
    let root = with_grouped_help(Arguments::command());
    let global: Vec<Arg> = root.get_arguments().filter(|arg| arg.is_global_set()).cloned().collect();
    let names: Vec<String> =
        root.get_subcommands().map(|subcommand| subcommand.get_name().to_string()).collect();
    names.iter().fold(root, |root, name| {
        root.mut_subcommand(name, |subcommand| with_global_options(subcommand, name, &global))
    })
}

/// Sets the template of the top-level help, which lists the commands in groups and omits all options.
fn with_grouped_help(root: Command) -> Command {
    let heading = *root.get_styles().get_header();
    let line = |name: &&str| {
        let about = root.find_subcommand(name).and_then(Command::get_about).map(ToString::to_string);
        format!("  {name:<12} {}\n", about.unwrap_or_default())
    };
    let groups = COMMAND_GROUPS.map(|(group, names)| {
        let lines: String = names.iter().map(line).collect();
        format!("{heading}{group}:{heading:#}\n{lines}\n")
    });
    let usage = "{about}\n\n{usage-heading} loghold <COMMAND> [OPTIONS]\n\n";
    let tools =
        TOOL_GROUPS.map(|(subject, names)| format!("  {subject:<12} {}\n", names.join(", "))).concat();
    let more = "Run `loghold COMMAND --help` for a command's options and examples.{after-help}\n";
    root.help_template(format!(
        "{usage}{}{heading}Lower-level tools (not needed for streams):{heading:#}\n{tools}\n{more}",
        groups.concat()
    ))
}

/// Copies the global options into the command at `path` and its subcommands, and hides the options that are irrelevant
/// there.
fn with_global_options(command: Command, path: &str, global: &[Arg]) -> Command {
    let names: Vec<String> =
        command.get_subcommands().map(|subcommand| subcommand.get_name().to_string()).collect();
    let command = global.iter().fold(command, |command, arg| {
        command.arg(arg.clone().hide(arg.is_hide_set() || !has_effect(arg, path)))
    });
    let hidden = HIDDEN_HEADINGS.iter().find(|(command, _)| *command == path).map(|(_, heading)| *heading);
    let command = command.mut_args(|arg| match (arg.get_help_heading(), hidden) {
        (Some(heading), Some(hidden)) if heading == hidden => arg.hide(true),
        _ if path == "serve" && LONG_HELP_OPTIONS.contains(&arg.get_id().as_str()) => {
            arg.hide_short_help(true)
        }
        _ => arg,
    });
    names.iter().fold(command, |command, name| {
        command.mut_subcommand(name, |subcommand| {
            with_global_options(subcommand, &format!("{path} {name}"), global)
        })
    })
}

/// Returns whether a global option affects the command at `path`. A download option also counts if it affects a
/// subcommand.
fn has_effect(arg: &Arg, path: &str) -> bool {
    let is_below = |command: &str, parent: &str| {
        command.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with(' '))
    };
    let is_in = |commands: &[&str]| commands.iter().any(|command| is_below(path, command));
    let is_in_or_above =
        |commands: &[&str]| is_in(commands) || commands.iter().any(|command| is_below(command, path));
    match arg.get_id().as_str() {
        "data_dir" => is_in(&WITH_DATA_DIR),
        "output" => !is_in(&WITHOUT_RESULTS),
        // `chunk import` may download its input, a third-party list of chunks, over HTTP.
        "allow_private" | "header_file" => is_in_or_above(&WITH_DOWNLOADS) || is_in(&["chunk import"]),
        "ca_file" => {
            is_in_or_above(&WITH_DOWNLOADS)
                || is_in(&["chunk import"])
                || is_in(&WITH_STORE)
                || is_in(&WITH_SERVER)
        }
        "allow_files" | "limit_rate" | "keep_free" | "connections" | "mirror" => {
            is_in_or_above(&WITH_DOWNLOADS)
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the ids of the options that a command's help shows.
    fn visible_options(path: &str) -> Vec<String> {
        let root = command();
        let found = path.split(' ').try_fold(&root, |above, name| above.find_subcommand(name)).unwrap();
        let args = found.get_arguments().filter(|arg| !arg.is_hide_set());
        args.map(|arg| arg.get_id().to_string()).collect()
    }

    #[test]
    fn an_option_is_shown_where_it_has_an_effect_and_nowhere_else() {
        let downloads = [
            "allow_private",
            "allow_files",
            "limit_rate",
            "keep_free",
            "connections",
            "ca_file",
            "mirror",
            "header_file",
        ];
        for (path, has_downloads) in [
            ("chunk", true),
            ("chunk get", true),
            ("chunk wait", true),
            ("chunk verify", true),
            ("apply", true),
            ("chunk ls", false),
            ("chunk find", false),
            ("lease", false),
            ("lease ls", false),
            ("log", false),
            ("log append", false),
            ("man", false),
        ] {
            let shown = visible_options(path);
            for id in downloads {
                assert_eq!(shown.iter().any(|arg| arg == id), has_downloads, "{path}: {id}");
            }
            assert!(shown.iter().any(|arg| arg == "quiet"), "{path}");
        }
        let import = visible_options("chunk import");
        for (id, is_shown) in [
            ("ca_file", true),
            ("allow_private", true),
            ("header_file", true),
            ("mirror", false),
            ("keep_free", false),
        ] {
            assert_eq!(import.iter().any(|arg| arg == id), is_shown, "{id}");
        }
        for (path, id, is_shown) in [
            ("log read", "data_dir", false),
            ("seal", "data_dir", false),
            ("lease ls", "data_dir", true),
            ("sql-init", "data_dir", true),
            ("seal", "ca_file", true),
            ("store check", "ca_file", true),
            ("seal", "allow_private", false),
            ("sql-init", "output", false),
            ("log read", "output", true),
            ("with", "output", false),
        ] {
            assert_eq!(visible_options(path).iter().any(|arg| arg == id), is_shown, "{path}: {id}");
        }
    }

    #[test]
    fn each_command_has_its_job() {
        let root = command();
        let mut all: Vec<&str> = root.get_subcommands().map(Command::get_name).collect();
        let mut listed: Vec<&str> =
            COMMAND_GROUPS.iter().chain(&TOOL_GROUPS).flat_map(|(_, names)| names.iter().copied()).collect();
        all.sort_unstable();
        listed.sort_unstable();
        assert_eq!(listed, all);
    }

    #[test]
    fn the_table_names_commands_that_there_are() {
        let root = command();
        for path in WITH_DOWNLOADS
            .iter()
            .chain(&WITH_DATA_DIR)
            .chain(&WITH_STORE)
            .chain(&WITH_SERVER)
            .chain(&WITHOUT_RESULTS)
        {
            assert!(
                path.split(' ').try_fold(&root, |above, name| above.find_subcommand(name)).is_some(),
                "{path}"
            );
        }
        root.debug_assert();
    }
}
