//! `Report`: what the summary needs from the output of nextest or pytest.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::Command;

use crate::tools;

/// How many of the slowest files the summary names.
const SLOWEST: usize = 15;

/// The first words of the line that `tests/external/conftest.py` prints for a skipped test.
const LEFT_OUT: &str = "LEFT OUT: ";

/// One run of a test runner.
#[derive(Debug, Default)]
pub(crate) struct Report {
    /// The sum of the times of each file's tests. In Rust, a test's module stands for its file.
    seconds: BTreeMap<String, f64>,
    /// The skipped tests, each with its reason.
    pub(crate) left_out: Vec<String>,
    /// pytest's line for each failed test. Another run may have printed much since.
    failed: Vec<String>,
    /// The runner's own summary.
    summary: Option<String>,
}

impl Report {
    /// Runs tests, and prints their output without the lines that only have the time of a test.
    pub(crate) fn of(command: Command) -> Result<Report, String> {
        let mut report = Report::default();
        let ended = tools::run_and_read(command, |line| {
            if let Some(shown) = report.take(line) {
                eprintln!("{shown}");
            }
        });
        match ended {
            Ok(()) => Ok(report),
            Err(reason) => Err([report.failed, vec![reason]].concat().join("\n")),
        }
    }

    /// Notes a line, and returns it if a person should see it.
    fn take<'a>(&mut self, line: &'a str) -> Option<&'a str> {
        if let Some((file, seconds)) = time_of_nextest(line).or_else(|| time_of_pytest(line)) {
            *self.seconds.entry(file).or_default() += seconds;
            return None;
        }
        self.left_out.extend(line.strip_prefix(LEFT_OUT).map(str::to_owned));
        if line.starts_with("FAILED ") || line.starts_with("ERROR ") {
            self.failed.push(line.to_owned());
        }
        let is_of_pytest = line.starts_with(|first: char| first.is_ascii_digit()) && line.contains(" passed");
        if is_of_pytest || line.trim_start().starts_with("Summary [") {
            self.summary = Some(line.trim().to_owned());
        }
        Some(line).filter(|line| !line.contains("= slowest durations ="))
    }

    /// Returns the lines for the end of the output: the skipped tests, and the runner's summary.
    pub(crate) fn last_lines(&self) -> impl Iterator<Item = String> {
        self.left_out.iter().map(|test| format!("{LEFT_OUT}{test}")).chain(self.summary.clone())
    }

    /// Returns a table of the files whose tests took longest in all these runs, or nothing if no time is known.
    pub(crate) fn slowest_files(reports: &[Report]) -> String {
        let mut all = BTreeMap::<&str, f64>::new();
        for (file, seconds) in reports.iter().flat_map(|report| &report.seconds) {
            *all.entry(file).or_default() += seconds;
        }
        let mut all = Vec::from_iter(all);
        all.sort_by(|(_, one), (_, other)| other.total_cmp(one));
        all.truncate(SLOWEST);
        let Some(width) = all.iter().map(|(file, _)| file.len()).max() else { return String::new() };
        let mut table = "The slowest test files, of which several run at a time:\n".to_owned();
        for (file, seconds) in all {
            let _cannot_fail = writeln!(table, "  {file:width$}  {seconds:>7.1} s");
        }
        table
    }
}

/// Reads `PASS [   1.5s] (  7/100) rtrans::it proof::model::a_test`.
fn time_of_nextest(line: &str) -> Option<(String, f64)> {
    let (seconds, rest) = line.trim_start().strip_prefix("PASS [")?.split_once("s]")?;
    let mut words = rest.split_whitespace().rev();
    let test = words.next()?;
    let binary = words.next()?;
    let file =
        test.rsplit_once("::").map_or_else(|| binary.to_owned(), |(module, _)| format!("{binary} {module}"));
    Some((file, seconds.trim().parse().ok()?))
}

/// Reads `1.50s call     tests/external/test_kill.py::test_a`.
fn time_of_pytest(line: &str) -> Option<(String, f64)> {
    let mut words = line.split_whitespace();
    let seconds = words.next()?.strip_suffix('s')?.parse().ok()?;
    words.next().filter(|phase| ["setup", "call", "teardown"].contains(phase))?;
    Some((words.next()?.split_once("::")?.0.to_owned(), seconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the report of this output, and the lines that are shown.
    fn read(output: &str) -> (Report, Vec<&str>) {
        let mut report = Report::default();
        let shown = output.lines().filter_map(|line| report.take(line)).collect();
        (report, shown)
    }

    #[test]
    fn the_times_of_a_file_add_up_over_its_tests_and_over_runs_and_the_slowest_comes_first() {
        let (rust, _) = read(
            "  PASS [   1.500s] (  1/3) rtrans::it proof::model::one\n  PASS [   2.000s] rtrans::it proof::model::two\n  \
             PASS [   0.100s] (  3/3) rtrans::hostile three",
        );
        let (waiting, _) =
            read("4.00s call     tests/a.py::test_one[a b]\n0.25s setup    tests/a.py::test_one[a b]");
        let (working, _) = read("0.75s teardown tests/a.py::test_two");
        let table = Report::slowest_files(&[rust, waiting, working]);
        let rows: Vec<_> = table
            .lines()
            .filter(|row| row.starts_with(' '))
            .map(|row| row.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        assert_eq!(rows, ["tests/a.py 5.0 s", "rtrans::it proof::model 3.5 s", "rtrans::hostile 0.1 s"]);
    }

    #[test]
    fn failures_are_shown_and_skipped_tests_are_repeated_before_the_summary() {
        let output = "  FAIL [   1.0s] (1/1) a b\n1.00s call     a.py::one\nLEFT OUT: a.py::two: no root\n1 passed, 1 skipped in 2s";
        let (report, shown) = read(output);
        assert_eq!(shown, output.lines().filter(|line| !line.starts_with("1.00s")).collect::<Vec<_>>());
        assert_eq!(
            report.last_lines().collect::<Vec<_>>(),
            ["LEFT OUT: a.py::two: no root", "1 passed, 1 skipped in 2s"]
        );
    }
}
