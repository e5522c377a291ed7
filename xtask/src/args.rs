//! The command line, parsed: text in, a command out.

use crate::prove;

/// What `cargo xtask help` prints.
pub(crate) const USAGE: &str = "\
usage: cargo xtask COMMAND

  test [--quick] [--skip-lint] [--skip-cargo-test] [--skip-external] [--no-install]
        run the full test suite: linters, `cargo test`, the ignored Rust tests, and the external tests
        --quick            only the Rust linters and `cargo test`
        --skip-lint        skip what `lint` does
        --skip-cargo-test  skip `cargo test`, for example if it has just passed
        --skip-external    skip the external tests if a program that they need is missing
        --no-install       install nothing; list what is missing
  lint  run the linters of `test`, and meanwhile install what it needs
  install
        install what `test` needs, which `test` otherwise does itself
  package [--debug]
        build an archive, a Debian package and Python wheels into target/packages; --debug does not optimize
  tidy  check the rules of STYLE.md that can be automated
  prove [--short | --list | PART...]
        run the long tests: more seeds, steps, crashes, power cuts and bit flips; takes hours
        --short  only the tests that the suite shortens or skips, once each
        --list   list the parts and their durations
        PART     only this part, such as \"power cuts\"
  bench NAME [ARGUMENT...]
        run a benchmark of docs/benchmarks.md in release mode, with the given arguments";

/// What the command line asks for.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Command {
    /// Print the usage.
    Help,
    /// Run all checks and tests.
    Test(TestOptions),
    /// Run the linters.
    Lint,
    /// Install what the tests need.
    Install,
    /// Build the packages that people install.
    Package { is_debug: bool },
    /// Check the project's own rules.
    Tidy,
    /// Run these long proofs, or all of them.
    Prove(Vec<&'static prove::Part>),
    /// Print the parts of `prove`.
    ListParts,
    /// Run a benchmark with these arguments.
    Bench(Vec<String>),
}

/// Options of `test`.
#[derive(Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub(crate) struct TestOptions {
    /// Skip the linters.
    pub(crate) skips_lint: bool,
    /// Skip `cargo test`.
    pub(crate) skips_cargo_test: bool,
    /// Run no tests besides `cargo test`.
    pub(crate) is_quick: bool,
    /// Skip the external tests if the programs that they need are missing.
    pub(crate) may_skip_external: bool,
    /// Install nothing.
    pub(crate) is_install_forbidden: bool,
}

/// Parses the arguments that follow `cargo xtask`.
pub(crate) fn parse(arguments: &[String]) -> Result<Command, String> {
    let Some((name, rest)) = arguments.split_first() else { return Ok(Command::Help) };
    match name.as_str() {
        "help" | "-h" | "--help" => Ok(Command::Help),
        "test" | "prove" | "tidy" | "package" if rest.iter().any(|word| word == "-h" || word == "--help") => {
            Ok(Command::Help)
        }
        "test" => parse_test(rest).map(Command::Test),
        "package" if rest == ["--debug"] => Ok(Command::Package { is_debug: true }),
        "lint" | "install" | "tidy" | "package" if !rest.is_empty() => {
            Err(format!("{name} does not take `{}`", rest.join(" ")))
        }
        "lint" => Ok(Command::Lint),
        "install" => Ok(Command::Install),
        "tidy" => Ok(Command::Tidy),
        "package" => Ok(Command::Package { is_debug: false }),
        "prove" => parse_prove(rest),
        "bench" if rest.is_empty() => {
            Err("bench needs the name of a benchmark, such as `streams` or `query`; see docs/benchmarks.md"
                .to_owned())
        }
        "bench" => Ok(Command::Bench(rest.to_vec())),
        other => Err(format!("unknown command `{other}`")),
    }
}

fn parse_prove(words: &[String]) -> Result<Command, String> {
    match (words.iter().find(|word| word.starts_with('-')).map(String::as_str), words.len()) {
        (None, _) => prove::parts(words).map(Command::Prove),
        (Some("--short"), 1) => Ok(Command::Prove(prove::short_parts())),
        (Some("--list"), 1) => Ok(Command::ListParts),
        (Some(flag @ ("--short" | "--list")), _) => {
            Err(format!("`prove {flag}` takes no other arguments, but got `{}`", words.join(" ")))
        }
        (Some(other), _) => Err(format!("unknown option `{other}` for prove")),
    }
}

fn parse_test(flags: &[String]) -> Result<TestOptions, String> {
    let mut options = TestOptions::default();
    for flag in flags {
        match flag.as_str() {
            "--quick" => options.is_quick = true,
            "--skip-lint" => options.skips_lint = true,
            "--skip-cargo-test" => options.skips_cargo_test = true,
            "--skip-external" => options.may_skip_external = true,
            "--no-install" => options.is_install_forbidden = true,
            other => return Err(format!("unknown option `{other}` for test")),
        }
    }
    Ok(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_text(text: &str) -> Result<Command, String> {
        parse(&text.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn flags_of_test_are_read_in_any_order() {
        let expected = TestOptions { is_quick: true, is_install_forbidden: true, ..TestOptions::default() };
        assert_eq!(parse_text("test --no-install --quick"), Ok(Command::Test(expected)));
    }

    #[test]
    fn what_follows_bench_is_passed_on_untouched() {
        let expected = ["hold", "--chunks", "10"].map(str::to_owned).to_vec();
        assert_eq!(parse_text("bench hold --chunks 10"), Ok(Command::Bench(expected)));
    }

    #[test]
    fn unknown_words_are_refused_by_name() {
        for text in [
            "tset",
            "test --fast",
            "tidy now",
            "package deb",
            "prove it",
            "prove --shrot",
            "prove --short crashes",
            "bench",
        ] {
            let reason = parse_text(text).expect_err(text);
            assert!(reason.contains(text.split(' ').next_back().unwrap()), "{text}: {reason}");
        }
    }

    #[test]
    fn no_argument_asks_for_help() {
        assert_eq!(parse_text(""), Ok(Command::Help));
        assert_eq!(parse_text("--help"), Ok(Command::Help));
    }
}
