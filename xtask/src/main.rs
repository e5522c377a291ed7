//! The project's development tasks, run as `cargo xtask COMMAND`: test, package, tidy, prove, bench.
//! Nothing in the product depends on this crate.

use std::process::ExitCode;

mod applications;
mod apt;
mod args;
mod bench;
mod engines;
mod external;
#[expect(
    clippy::disallowed_methods,
    reason = "a development tool: it reads the real tree and removes its own build leftovers"
)]
mod files;
mod lint;
mod package;
mod platforms;
mod prerequisites;
mod prove;
mod python_packages;
mod report;
mod rust_tests;
#[expect(
    clippy::disallowed_methods,
    reason = "a development tool: it reports how long each step really took"
)]
mod steps;
mod test;
mod tidy;
mod tools;

use args::Command;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let command = match args::parse(&arguments) {
        Ok(command) => command,
        Err(reason) => {
            eprintln!("error: {reason}\n\n{}", args::USAGE);
            return ExitCode::from(2);
        }
    };

    let root = files::root();
    let outcome = match command {
        Command::Help => {
            println!("{}", args::USAGE);
            Ok(())
        }
        Command::Test(options) => test::run(&options, &root),
        Command::Lint => test::lint(&root),
        Command::Install => test::install(&root),
        Command::Package { is_debug } => package::run(&root, is_debug),
        Command::Tidy => tidy::run(&root),
        Command::Prove(parts) => prove::run(&parts, &root),
        Command::ListParts => {
            print!("{}", prove::list());
            Ok(())
        }
        Command::Bench(arguments) => bench::run(&arguments, &root),
    };

    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("{reason}");
            ExitCode::FAILURE
        }
    }
}
