//! `loghold man` and `loghold completions`: print man pages and shell completion scripts, generated from the same clap
//! definition as `--help`.

use clap_complete::Shell;
use clap_mangen::Man;
use cli::args;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::print;
use cli::text::destructive::nearest_harmless;

pub(crate) fn completions(shell: Shell) -> CommandResult<Exit> {
    // `clap_complete::generate` cannot return a write error, so generate the script in memory and print it afterwards.
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut args::command(), "loghold", &mut script);
    print(|out| out.write_all(&script))
}

pub(crate) fn run(path: &[String]) -> CommandResult<Exit> {
    let mut root = args::command();
    root.build();
    let mut command = &root;
    for name in path {
        command = command.find_subcommand(name).ok_or_else(|| {
            let names: Vec<&str> = command.get_subcommands().map(clap::Command::get_name).collect();
            let failure = CommandError::usage(format!("{} has no command {name:?}", command.get_name()));
            match nearest_harmless(name, &names) {
                Some(suggestion) => failure.hint(format!("did you mean {suggestion:?}?")),
                None if names.is_empty() => failure,
                None => failure.hint(format!("the available commands are {}", names.join(", "))),
            }
        })?;
    }
    let page =
        std::iter::once("loghold").chain(path.iter().map(String::as_str)).collect::<Vec<_>>().join("-");
    let notes = command.get_after_help().map(ToString::to_string);
    let man = Man::new(command.clone().display_name(page.clone()).after_help(None::<&str>))
        .title(page.to_uppercase())
        .source(concat!("loghold ", env!("CARGO_PKG_VERSION")));
    print(|out| {
        man.render(out)?;
        if let Some(notes) = notes {
            out.write_all(notes_section(&notes).as_bytes())?;
        }
        Ok(())
    })
}

/// Renders clap's `after_help` text as a NOTES section in roff. Prose is wrapped. Indented lines and commands keep
/// their line breaks, so that they can be copied.
fn notes_section(text: &str) -> String {
    let mut page = ".SH NOTES\n".to_string();
    let mut was_literal = false;
    for line in text.lines() {
        let is_literal = line.starts_with(' ') || line.starts_with("loghold ");
        page.push_str(match (was_literal, is_literal) {
            (false, true) => ".PP\n.nf\n",
            (true, false) => ".fi\n.PP\n",
            (false, false) if line.is_empty() => ".PP\n",
            (false, false) => ".br\n",
            (true, true) => "",
        });
        was_literal = is_literal;
        if !line.is_empty() {
            page.push_str(&escape_roff(line));
            page.push('\n');
        }
    }
    if was_literal {
        page.push_str(".fi\n");
    }
    page
}

/// Escapes a line, so that roff prints it as it is.
fn escape_roff(line: &str) -> String {
    let escapes =
        [('\\', "\\e"), ('-', "\\-"), ('\'', "\\(aq"), ('`', "\\(ga"), ('^', "\\(ha"), ('~', "\\(ti")];
    let text =
        escapes.into_iter().fold(line.to_owned(), |text, (letter, escape)| text.replace(letter, escape));
    if line.starts_with('.') { format!("\\&{text}") } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn examples_stay_line_by_line_and_sentences_are_filled() {
        let page = notes_section("A plan:\n  a = 'b'\n  c\nIt ends.\n\n.x -y\nloghold find");
        let expected = ".SH NOTES\n.br\nA plan:\n.PP\n.nf\n  a = \\(aqb\\(aq\n  c\n.fi\n.PP\nIt ends.\n.PP\n.br\n\\&.x \\-y\n\
                        .PP\n.nf\nloghold find\n.fi\n";
        assert_eq!(page, expected);
    }
}
