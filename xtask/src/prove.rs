//! Runs the tests for longer than `cargo xtask test` does: more seeds, more steps, every bit, more kills and
//! power cuts. The tests are the same, and environment variables set their counts.

use std::path::Path;

use strsim::levenshtein;

use crate::external::{EXTERNAL_DIRECTORY, Program};
use crate::prerequisites::{Gate, Toolbox, is_root};
use crate::steps::{Outcome, Steps};
use crate::tools::{self, Stream};

/// Some tests, and the environment variables that make them run for longer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Part {
    name: &'static str,
    tests: Tests,
    variables: &'static [(&'static str, &'static str)],
}

#[derive(Debug, PartialEq, Eq)]
enum Tests {
    /// Tests of a package, which cargo runs with these arguments.
    Cargo(&'static str, &'static [&'static str]),
    /// External tests: files with blanks between them, or a file, `::` and a test in it.
    External(&'static str),
    /// External tests that mount file systems, which needs root.
    Mounting(&'static str),
    /// A comparison of the released crates with what they were at this commit.
    Interface(&'static str),
}

/// The packages whose public items are released.
const RELEASED: [&str; 4] = ["rtrans", "data-manager", "sealer", "object-cache"];

/// The parts that need S3 servers which `cargo xtask test` does not use.
const OTHER_STORES: [&str; 2] = ["other stores", "real blocks from other stores"];

/// The parts that need Trino, or the client of Kafka that comes with it.
const TRINO: [&str; 2] = ["tables in Trino", "clients of Kafka"];

/// All parts, in the order in which they run. `x 4` in a comment means that the tests run 4 times as often as
/// the count says, for example once for each format and file system.
const PARTS: &[Part] = &[
    Part { name: "released interface", tests: Tests::Interface("8d27d24"), variables: &[] },
    Part {
        name: "crashes",
        tests: Tests::Cargo("rtrans", &["--test", "it", "proof::crashes::"]),
        variables: &[("LOGHOLD_SEEDS", "512")],
    },
    Part {
        name: "faults in recoveries",
        tests: Tests::Cargo("rtrans", &["--test", "it", "of_a_recovery"]),
        variables: &[("LOGHOLD_CUT_STRIDE", "7")],
    },
    Part {
        // Each of these takes about three minutes on two cores.
        name: "random calls",
        tests: Tests::Cargo("rtrans", &["--test", "it", "proof::model::"]),
        variables: &[("LOGHOLD_STEPS", "4000000")],
    },
    Part {
        name: "consumers of other processes",
        tests: Tests::Cargo("rtrans", &["--test", "it", "proof::processes::"]),
        variables: &[("LOGHOLD_STEPS", "4000000")],
    },
    Part {
        name: "from the log to the table",
        tests: Tests::Cargo("loghold-service", &["--test", "joint"]),
        variables: &[("LOGHOLD_SEEDS", "1000")],
    },
    Part {
        name: "a thousand streams",
        tests: Tests::External(
            "test_named_streams.py::test_many_small_streams_take_little_and_one_more_is_refused",
        ),
        variables: &[("LOGHOLD_STREAMS", "1000")],
    },
    Part {
        name: "every bit",
        tests: Tests::Cargo("rtrans", &["--test", "it", "proof::damage::"]),
        variables: &[("LOGHOLD_FLIP_STRIDE", "1")],
    },
    Part {
        name: "threads",
        tests: Tests::Cargo("rtrans", &["--test", "it", "proof::race::"]),
        variables: &[("LOGHOLD_SEEDS", "200")],
    },
    Part {
        name: "hostile files",
        tests: Tests::Cargo("rtrans", &["--test", "hostile"]),
        variables: &[("LOGHOLD_STEPS", "200000")],
    },
    Part {
        // x 4: 2,000 kills. After a fifth of them, the next start is killed too.
        name: "kills of appends",
        tests: Tests::External(
            "test_log_kill.py::test_every_id_that_was_printed_survives_a_kill_and_there_is_no_hole",
        ),
        variables: &[("LOGHOLD_LOG_KILLS", "500")],
    },
    Part {
        // x 4, and three kinds of cut: 1,008.
        name: "power cuts",
        tests: Tests::Mounting(
            "test_log_disk.py::test_every_id_that_was_printed_before_a_power_cut_is_there_after_it",
        ),
        variables: &[("LOGHOLD_LOG_CUTS", "84")],
    },
    Part {
        // x 4, and one more image for each of the 100 to 230 flushes: 2,000 images.
        name: "crash images",
        tests: Tests::Mounting("test_crash_images.py"),
        variables: &[("LOGHOLD_LOG_IMAGES", "350")],
    },
    Part {
        // x 4 for logs, x 2 for downloads: 150 device failures.
        name: "failing devices",
        tests: Tests::Mounting("test_failing_device.py"),
        variables: &[("LOGHOLD_FAILING_LOG_ROUNDS", "25"), ("LOGHOLD_FAILING_CHUNK_ROUNDS", "25")],
    },
    Part {
        // x 4: 100 rounds.
        name: "full disks",
        tests: Tests::Mounting("test_log_full.py"),
        variables: &[("LOGHOLD_LOG_FULL_ROUNDS", "25")],
    },
    Part {
        // x 4 for each of four kills: 1,008.
        name: "kills of consumers",
        tests: Tests::External("test_log_consumers.py"),
        variables: &[("LOGHOLD_LOG_KILLS", "63")],
    },
    Part {
        name: "races of owners",
        tests: Tests::External("test_log_owner.py"),
        variables: &[("LOGHOLD_LOCK_ROUNDS", "200")],
    },
    Part {
        name: "kills of downloads",
        tests: Tests::External("test_kill.py"),
        variables: &[("LOGHOLD_KILLS", "300")],
    },
    Part {
        // All system calls of `chunk get` and of `chunk rm`, about 1,040.
        name: "kills at calls of chunks",
        tests: Tests::External("test_chunk_calls.py"),
        variables: &[("LOGHOLD_CHUNK_CALLS", "100000")],
    },
    Part {
        name: "mixes of faults",
        tests: Tests::Cargo("data-manager", &["--test", "it", "hold::faults_mix::"]),
        variables: &[("LOGHOLD_MIXES", "24"), ("LOGHOLD_MIX_CHUNKS", "1000")],
    },
    Part {
        // Ten minutes of queries.
        name: "moves under queries",
        tests: Tests::External("test_serve_moves.py"),
        variables: &[("LOGHOLD_MOVES_SECONDS", "600")],
    },
    Part {
        name: "a copy of many keys and moving files",
        tests: Tests::External("test_copy_limits.py test_copy_versions.py"),
        variables: &[("LOGHOLD_MANY_KEYS", "500000"), ("LOGHOLD_MOVES_SECONDS", "300")],
    },
    Part {
        // Ten workers, two with wrong clocks, and four of them are disturbed five times. Then an hour without a
        // store, on a clock that runs 30 times as fast. The second file has full disks and stopped planners.
        name: "machines of a fleet",
        tests: Tests::External("test_machines.py test_fleet.py"),
        variables: &[
            ("LOGHOLD_MACHINES", "10"),
            ("LOGHOLD_CLOCKS_OFF_SECONDS", "420"),
            ("LOGHOLD_MACHINES_ROUNDS", "5"),
            ("LOGHOLD_STORE_AWAY_SECONDS", "120"),
        ],
    },
    Part {
        name: "power cuts of a cluster",
        tests: Tests::External("test_relay.py"),
        variables: &[("LOGHOLD_RELAY_RECORDS", "100000")],
    },
    Part {
        name: OTHER_STORES[0],
        tests: Tests::External("test_seal_stores.py"),
        variables: &[("LOGHOLD_BUILT_STORES", "1")],
    },
    Part {
        name: OTHER_STORES[1],
        tests: Tests::External("test_real_input.py"),
        variables: &[("LOGHOLD_BUILT_STORES", "1")],
    },
    Part {
        name: "the README in a fresh clone",
        tests: Tests::External("test_packages.py::test_the_readmes_commands_work_in_a_fresh_clone"),
        variables: &[("LOGHOLD_FRESH_CLONES", "1")],
    },
    Part {
        name: TRINO[0],
        tests: Tests::External("test_trino.py"),
        variables: &[("LOGHOLD_TRINO_ROUNDS", "30")],
    },
    Part {
        name: TRINO[1],
        tests: Tests::External("test_kafka_clients.py"),
        variables: &[("LOGHOLD_KAFKA_JAVA", "1"), ("LOGHOLD_KAFKA_KILLS", "20")],
    },
    Part {
        // x 8: 304 cuts.
        name: "power cuts of downloads",
        tests: Tests::Mounting("test_power_cut.py"),
        variables: &[("LOGHOLD_CUTS", "38")],
    },
];

/// Returns the parts with these names, in the order of the table, or all parts if no name is given.
///
/// # Errors
///
/// If no part has one of the names.
pub(crate) fn parts(names: &[String]) -> Result<Vec<&'static Part>, String> {
    if let Some(unknown) = names.iter().find(|name| PARTS.iter().all(|part| part.name != **name)) {
        let near = nearest(unknown).map(|name| format!("; did you mean `{name}`?")).unwrap_or_default();
        let known: Vec<_> = PARTS.iter().map(|part| format!("`{}`", part.name)).collect();
        return Err(format!("prove has no part `{unknown}`{near}\nits parts: {}", known.join(", ")));
    }
    Ok(PARTS.iter().filter(|part| names.is_empty() || names.iter().any(|name| name == part.name)).collect())
}

/// Returns the part that a wrong name probably meant: one with a similar name, or with the name as one of its
/// words.
fn nearest(name: &str) -> Option<&'static str> {
    let name = name.to_lowercase();
    let names = PARTS.iter().map(|part| part.name);
    let spelt = names.clone().map(|known| (levenshtein(&name, known), known));
    let spelt = spelt.filter(|(distance, known)| *distance <= known.len() / 3).min();
    spelt.map(|(_, known)| known).or_else(|| {
        names.into_iter().find(|known| !name.is_empty() && known.split(' ').any(|word| word == name))
    })
}

/// Runs the parts, and prints how long each took.
pub(crate) fn run(parts: &[&Part], root: &Path) -> Result<(), String> {
    let target = tools::target_directory(&tools::metadata(root)?)?;
    let toolbox = Toolbox::new(root, &target);
    let mut steps = Steps::start();
    let mut program = None;
    if parts.iter().any(|part| part.is_external() && !part.is_refused()) {
        program = steps.make("prerequisites", || {
            toolbox.provide(Gate::External, true)?;
            if parts.iter().any(|part| OTHER_STORES.contains(&part.name)) {
                toolbox.provide(Gate::Stores, true)?;
            }
            if parts.iter().any(|part| TRINO.contains(&part.name)) {
                toolbox.provide(Gate::Trino, true)?;
            }
            Program::build(root, &target).map(Some)
        })?;
    }
    for part in parts {
        steps.run(part.name, || part.run(root, program.as_ref(), &toolbox))?;
    }
    eprint!("{}", steps.times());
    eprintln!("{}", steps.summary());
    Ok(())
}

impl Part {
    fn is_external(&self) -> bool {
        matches!(self.tests, Tests::External(_) | Tests::Mounting(_))
    }

    /// Whether the part needs root and the user is not root.
    fn is_refused(&self) -> bool {
        matches!(self.tests, Tests::Mounting(_)) && !is_root()
    }

    fn run(&self, root: &Path, program: Option<&Program>, toolbox: &Toolbox) -> Result<Outcome, String> {
        let variables = self.variables.iter().copied();
        let tests = match self.tests {
            _ if self.is_refused() => return Ok(Outcome::LeftOut("mounts need root".to_owned())),
            Tests::Cargo(package, arguments) => {
                let mut command = tools::cargo(root);
                command.args(["test", "--quiet", "--package", package]).args(arguments).envs(variables);
                return tools::run(&mut command).map(|()| Outcome::Done);
            }
            Tests::Interface(commit) => {
                toolbox.provide(Gate::Interface, true)?;
                let mut command = tools::cargo(root);
                // New items are allowed, and nothing else, whatever the version numbers say.
                command.args(["semver-checks", "--baseline-rev", commit, "--release-type", "minor"]);
                command.args(RELEASED.iter().flat_map(|package| ["--package", package]));
                // The tool builds each crate twice, each time in a new directory. With this they share their
                // dependencies. The descriptions that it compares stay apart.
                let target = tools::target_directory(&tools::metadata(root)?)?;
                command.env("CARGO_BUILD_BUILD_DIR", target.join("semver-checks/build"));
                command.env("CARGO_PROFILE_DEV_DEBUG", "false");
                return tools::run(command.env("PATH", toolbox.path())).map(|()| Outcome::Done);
            }
            Tests::External(tests) | Tests::Mounting(tests) => tests,
        };
        let program = program.ok_or("the program was not built")?;
        let mut command = program.pytest(toolbox);
        command.args(tests.split(' ').map(|tests| format!("{EXTERNAL_DIRECTORY}/{tests}"))).envs(variables);
        // A container may forbid things even to root. pytest skips those tests.
        let (outcome, left_out) =
            tools::run_and_keep(&mut command, Stream::Stdout, |line| line.starts_with(LEFT_OUT));
        outcome.map(|()| match left_out {
            Some(line) => Outcome::LeftOut(line.trim_start_matches(LEFT_OUT).to_owned()),
            None => Outcome::Done,
        })
    }
}

/// The first words of the line that `tests/external/conftest.py` prints for a skipped test.
const LEFT_OUT: &str = "LEFT OUT: ";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files;

    fn named(names: &[&str]) -> Result<Vec<&'static str>, String> {
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        parts(&names).map(|parts| parts.iter().map(|part| part.name).collect())
    }

    #[test]
    fn named_parts_run_in_the_order_of_the_table_and_all_where_none_is_named() {
        assert_eq!(named(&["power cuts", "crashes"]), Ok(vec!["crashes", "power cuts"]));
        assert_eq!(named(&[]).map(|all| all.len()), Ok(PARTS.len()));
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
    fn every_external_test_and_variable_of_a_part_is_there() {
        for part in PARTS {
            let (Tests::External(tests) | Tests::Mounting(tests)) = part.tests else { continue };
            let (file, test) = tests.split_once("::").unwrap_or((tests, ""));
            let read = |file| files::text(&files::root().join(EXTERNAL_DIRECTORY).join(file));
            let code: String = file.split(' ').map(read).collect::<Option<_>>().unwrap_or_default();
            assert!(code.contains(&format!("def {test}")), "{tests}");
            for (variable, _) in part.variables {
                assert!(code.contains(&format!("number_of(\"{variable}\"")), "{file}: {variable}");
            }
        }
    }
}
