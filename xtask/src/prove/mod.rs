//! Runs what is too long for `cargo xtask test`: more seeds, more steps, every bit, more kills and power cuts, older
//! engines and the builds of packages. Most tests are those of the suite, and environment variables set their counts.

use std::fmt::Write;
use std::hash::{BuildHasher, RandomState};
use std::path::Path;

use strsim::levenshtein;

use crate::external::{self, EXTERNAL_DIRECTORY, Program};
use crate::prerequisites::{Gate, Toolbox, is_root};
use crate::report::Report;
use crate::steps::{Outcome, Steps};
use crate::{lint, platforms, rust_tests, tools};

mod parts;
mod release;

pub(crate) use parts::Part;
use parts::{LONG, ONLINE, SHORT, Tests};

/// With this variable, `repetitions` returns its full count.
const WHOLE: (&str, &str) = ("LOGHOLD_PROVE", "1");

/// Repeats the run that printed this value. By default, each run draws a new seed.
const SEED: &str = "LOGHOLD_PROVE_SEED";

/// Returns all parts, in the order in which they run.
fn all() -> impl Iterator<Item = &'static Part> + Clone {
    SHORT.iter().chain(LONG)
}

/// Returns the parts of `--short`.
pub(crate) fn short_parts() -> Vec<&'static Part> {
    SHORT.iter().collect()
}

/// Returns the parts with these names, in the order of the table, or all parts if no name is given.
///
/// # Errors
///
/// If no part has one of the names.
pub(crate) fn parts(names: &[String]) -> Result<Vec<&'static Part>, String> {
    if let Some(unknown) = names.iter().find(|name| all().all(|part| part.name != **name)) {
        // The shell hands over a name without quotes as several words.
        let whole = names.join(" ");
        if all().any(|part| part.name == whole) {
            return Err(format!("a name with spaces needs quotes: prove \"{whole}\""));
        }
        let near = nearest(unknown).map_or_default(|name| format!("; did you mean `{name}`?"));
        let known: Vec<_> = all().map(|part| format!("`{}`", part.name)).collect();
        return Err(format!("prove has no part `{unknown}`{near}\navailable parts: {}", known.join(", ")));
    }
    Ok(all().filter(|part| names.is_empty() || names.iter().any(|name| name == part.name)).collect())
}

/// Returns the part that a wrong name probably meant: one with a similar name, or with the name as one of its
/// words.
fn nearest(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase();
    let names = all().map(|part| part.name);
    let spelt = names.clone().map(|known| (levenshtein(&name, known), known));
    let spelt = spelt.filter(|(distance, known)| *distance <= known.len() / 3).min();
    spelt.map(|(_, known)| known).or_else(|| {
        names.into_iter().find(|known| !name.is_empty() && known.split(' ').any(|word| word == name))
    })
}

/// Returns the names of all parts with their times.
pub(crate) fn list() -> String {
    let width = all().map(|part| part.name.len()).max().unwrap_or_default();
    let group = |title: &str, parts: &[Part]| {
        let minutes: u32 = parts.iter().map(|part| part.minutes).sum();
        parts.iter().fold(format!("{title}: {minutes} minutes on two slow cores\n"), |mut text, part| {
            let root = if matches!(part.tests, Tests::Mounting(_)) { ", as root" } else { "" };
            let _cannot_fail = writeln!(text, "  {:width$}  {:>3} min{root}", part.name, part.minutes);
            text
        })
    };
    group("The parts of --short, measured", SHORT) + &group("The long parts, estimated", LONG)
}

/// Runs the parts, and prints how long each took. A part that fails does not keep the later ones from running.
pub(crate) fn run(parts: &[&Part], root: &Path) -> Result<(), String> {
    let target = tools::target_directory(&tools::metadata(root)?)?;
    let toolbox = Toolbox::new(root, &target);
    let mut steps = Steps::start();
    eprintln!("this takes about {} minutes", parts.iter().map(|part| part.minutes).sum::<u32>());
    let seed = std::env::var(SEED).unwrap_or_else(|_| (RandomState::new().hash_one(()) >> 32).to_string());
    eprintln!("{SEED}={seed}");

    if parts.iter().any(|part| part.gate() == Some(Gate::External)) {
        external::ensure_network_isolation()?;
    }
    let program = steps.make("prerequisites", || {
        toolbox.provide_prebuilt(true);
        for part in parts.iter().filter(|part| !part.is_refused()) {
            part.gate().iter().chain(part.needs).try_for_each(|gate| toolbox.provide(*gate, true))?;
        }
        let is_built = parts.iter().any(|part| part.gate().is_some() && !part.is_refused());
        is_built.then(|| Program::build(root, &target)).transpose()
    })?;

    let mut failed = Vec::new();
    for part in parts {
        if let Err(reason) = steps.run(part.name, || part.run(root, program.as_ref(), &toolbox, &seed)) {
            eprintln!("{reason}");
            failed.push(part.name);
        }
    }

    eprint!("{}", steps.times());
    if !failed.is_empty() {
        return Err(format!("FAILED with {SEED}={seed}: {}", failed.join(", ")));
    }
    eprintln!("{}", steps.summary());
    Ok(())
}

impl Part {
    /// Returns the prerequisites of this part's kind of tests, if it has tests.
    fn gate(&self) -> Option<Gate> {
        match self.tests {
            Tests::Rust(_) | Tests::Hold(_) => Some(Gate::Runner),
            Tests::Marked
            | Tests::MarkedAlone
            | Tests::Repeating
            | Tests::External(_)
            | Tests::WithRelease(_)
            | Tests::Mounting(_) => Some(Gate::External),
            Tests::Interface | Tests::Rustdoc | Tests::Arm | Tests::Apple => None,
        }
    }

    /// Whether the part needs root and the user is not root.
    fn is_refused(&self) -> bool {
        matches!(self.tests, Tests::Mounting(_)) && !is_root()
    }

    fn run(
        &self,
        root: &Path,
        program: Option<&Program>,
        toolbox: &Toolbox,
        seed: &str,
    ) -> Result<Outcome, String> {
        let pytest = || match program {
            Some(program) if ONLINE.contains(&self.name) => Ok(program.pytest_online(toolbox)),
            Some(program) => Ok(program.pytest(toolbox)),
            None => Err("the program was not built"),
        };
        let nextest = |filter: &str| {
            let mut command = rust_tests::nextest(root, toolbox);
            command.args(["--profile", "prove", "--run-ignored=all", "-E", filter]);
            command
        };

        let mut command;
        match self.tests {
            _ if self.is_refused() => return Ok(Outcome::LeftOut("mounting requires root".to_owned())),
            Tests::Interface => return release::compare_interface(root, toolbox).map(|()| Outcome::Done),
            Tests::Rustdoc => return lint::rustdoc(root).map(|()| Outcome::Done),
            Tests::Arm => return platforms::arm(root, toolbox).map(|()| Outcome::Done),
            Tests::Apple => return platforms::apple(root, toolbox).map(|()| Outcome::Done),
            Tests::Rust(filter) => command = nextest(filter),
            Tests::Hold(filter) => {
                command = nextest(&format!("package(data-manager) & ({filter})"));
                command.args(["--test", "it", "--config", "profile.test.package.data-manager.opt-level=2"]);
            }
            Tests::Marked | Tests::MarkedAlone => {
                command = pytest()?;
                if self.tests == Tests::Marked {
                    command.args(external::WORKING);
                }
                command.arg("-m").arg(format!("prove(part='{}')", self.name));
                command.arg(EXTERNAL_DIRECTORY);
            }
            Tests::Repeating => {
                command = pytest()?;
                command
                    .args(external::WORKING)
                    .args(["-m", "not prove and not alone"])
                    .args(external::repeating_files(root)?);
            }
            Tests::External(tests) | Tests::Mounting(tests) => {
                command = pytest()?;
                command.args(tests.split(' ').map(|tests| format!("{EXTERNAL_DIRECTORY}/{tests}")));
            }
            Tests::WithRelease(file) => {
                command = pytest()?;
                command.arg(format!("{EXTERNAL_DIRECTORY}/{file}"));
                command.env("LOGHOLD_RELEASED_BINARY", release::build_program(root)?);
            }
        }

        command.envs(self.variables.iter().copied().chain([WHOLE]));
        command.envs([SEED, "PROPTEST_RNG_SEED", "SHUTTLE_RANDOM_SEED"].map(|name| (name, seed)));
        // A container may forbid things even to root. pytest skips those tests.
        Ok(match Report::of(command)?.left_out.as_slice() {
            [] => Outcome::Done,
            [one] => Outcome::LeftOut(one.clone()),
            [first, others @ ..] => Outcome::LeftOut(format!("{first}, and {} more", others.len())),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::{self, Tree};

    fn named(names: &[&str]) -> Result<Vec<&'static str>, String> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        parts(&names).map(|parts| parts.iter().map(|part| part.name).collect())
    }

    #[test]
    fn named_parts_run_in_the_order_of_the_table_and_all_where_none_is_named() {
        assert_eq!(named(&["power cuts", "crashes"]), Ok(vec!["crashes", "power cuts"]));
        assert_eq!(named(&[]).map(|all| all.len()), Ok(SHORT.len() + LONG.len()));
    }

    #[test]
    fn an_unknown_part_is_answered_with_the_near_one_and_with_all() {
        for (wrong, near) in
            [("power cut", "power cuts"), ("Crashs", "crashes"), ("owners", "races of owners")]
        {
            let reason = named(&["crashes", wrong]).unwrap_err();
            assert!(reason.contains(&format!("`{wrong}`; did you mean `{near}`?")), "{reason}");
            assert!(reason.contains("`hostile files`"), "{reason}");
        }
        for far in ["it", ""] {
            assert!(!named(&[far]).unwrap_err().contains("did you mean"), "{far}");
        }
    }

    #[test]
    fn a_name_without_its_quotes_is_not_taken_for_another_part() {
        assert!(named(&["crash", "images"]).unwrap_err().ends_with("prove \"crash images\""));
    }

    #[test]
    fn every_external_test_and_variable_of_a_part_is_there() {
        for part in all() {
            let (Tests::External(tests) | Tests::Mounting(tests) | Tests::WithRelease(tests)) = part.tests
            else {
                continue;
            };
            let (file, test) = tests.split_once("::").unwrap_or((tests, ""));
            let read = |file| files::text(&files::root().join(EXTERNAL_DIRECTORY).join(file));
            let code: String = file.split(' ').map(read).collect::<Option<_>>().unwrap_or_default();
            assert!(code.contains(&format!("def {test}")), "{tests}");
            for (variable, _) in part.variables {
                assert!(code.contains(&format!("number_of(\"{variable}\"")), "{file}: {variable}");
            }
        }
    }

    #[test]
    fn the_marks_of_external_tests_name_the_short_parts_that_run_them() {
        let tree = Tree::load(&files::root()).unwrap();
        let code = tree.texts().filter(|(path, _)| path.starts_with(EXTERNAL_DIRECTORY));
        let marks = code.flat_map(|(_, code)| code.split("mark.prove").skip(1));
        let mut named: Vec<_> = marks.map(|mark| mark.strip_prefix("(part=\"")?.split('"').next()).collect();
        let mut marked: Vec<_> = SHORT
            .iter()
            .filter(|part| matches!(part.tests, Tests::Marked | Tests::MarkedAlone))
            .map(|part| Some(part.name))
            .collect();
        named.sort_unstable();
        named.dedup();
        marked.sort_unstable();
        assert_eq!(named, marked);
    }

    #[test]
    fn rust_tests_are_shortened_only_where_a_short_part_runs_them_whole() {
        let covered = [
            "crates/rtrans/",
            "crates/sealer/",
            "crates/chunk-worker/tests/joint/",
            "crates/streams/tests/unit/simulation/",
            "crates/data-manager/tests/unit/",
            "crates/data-manager/tests/it/model",
            "crates/loghold/tests/server/checksums.rs",
            "crates/loghold/tests/server/cron.rs",
        ];
        let tree = Tree::load(&files::root()).unwrap();
        let shortened =
            tree.texts().filter(|(path, code)| path.starts_with("crates/") && code.contains("repetitions("));
        for (path, _) in shortened {
            assert!(
                covered.iter().any(|start| path.starts_with(start)),
                "add {path} to a short part, and here"
            );
        }
    }
}
