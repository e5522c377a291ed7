//! Runs the steps of a task: a header before each, its time after it, a summary at the end.

use std::time::{Duration, Instant};

/// The result of a step that did not fail.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// It was done.
    Done,
    /// It was skipped for this reason. The summary repeats the reason, so that nobody thinks that the step
    /// has run.
    LeftOut(String),
}

/// A run of steps.
#[derive(Debug)]
pub(crate) struct Steps {
    started: Instant,
    done: Vec<(String, Duration)>,
    left_out: Vec<String>,
}

impl Steps {
    pub(crate) fn start() -> Steps {
        Steps { started: Instant::now(), done: Vec::new(), left_out: Vec::new() }
    }

    /// Runs one step. An error names the step and the time of the whole run.
    pub(crate) fn run(
        &mut self,
        name: &str,
        step: impl FnOnce() -> Result<Outcome, String>,
    ) -> Result<(), String> {
        eprintln!("==> {name}");
        let started = Instant::now();
        match step() {
            Ok(Outcome::Done) => {
                let time = started.elapsed();
                eprintln!("    {name}: {}", seconds(time));
                self.done.push((name.to_owned(), time));
                Ok(())
            }
            Ok(Outcome::LeftOut(reason)) => {
                eprintln!("    {name}: LEFT OUT: {reason}");
                let first_line = reason.lines().next().unwrap_or_default().trim_end_matches(':');
                self.left_out.push(format!("{name} ({first_line})"));
                Ok(())
            }
            Err(reason) => {
                let step = seconds(started.elapsed());
                let whole = seconds(self.started.elapsed());
                Err(format!("{reason}\nFAILED at {name} after {step} ({whole} in all)"))
            }
        }
    }

    /// Runs a step that is never left out, and returns its result.
    pub(crate) fn make<T>(
        &mut self,
        name: &str,
        step: impl FnOnce() -> Result<T, String>,
    ) -> Result<T, String> {
        let mut made = None;
        self.run(name, || {
            made = Some(step()?);
            Ok(Outcome::Done)
        })?;
        Ok(made.expect("a step that has passed has its result"))
    }

    /// Takes over the steps that have run beside the last one.
    pub(crate) fn add_from_beside(&mut self, beside: Steps) {
        self.done.extend(beside.done.into_iter().map(|(name, time)| (format!("  beside it: {name}"), time)));
        self.left_out.extend(beside.left_out);
    }

    /// Returns one line about the whole run, if nothing failed.
    pub(crate) fn summary(&self) -> String {
        let left_out = match self.left_out.as_slice() {
            [] => String::new(),
            some => format!("; LEFT OUT: {}", some.join(", ")),
        };
        format!("{} steps passed in {}{left_out}", self.done.len(), seconds(self.started.elapsed()))
    }

    /// Returns a line for each finished step with its time. After a long run, the steps' own lines are out of
    /// sight.
    pub(crate) fn times(&self) -> String {
        let width = self.done.iter().map(|(name, _)| name.len()).max().unwrap_or_default();
        let lines = self.done.iter().map(|(name, time)| format!("{name:width$}  {:>9}\n", seconds(*time)));
        lines.collect()
    }
}

fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_summary_counts_what_was_done_and_names_what_was_left_out() {
        let mut steps = Steps::start();
        steps.run("one", || Ok(Outcome::Done)).unwrap();
        steps.run("two", || Ok(Outcome::LeftOut("no nginx:\n  install it".to_owned()))).unwrap();
        let summary = steps.summary();
        assert!(summary.starts_with("1 steps passed"), "{summary}");
        assert!(
            steps.times().starts_with("one  ") && steps.times().lines().count() == 1,
            "{}",
            steps.times()
        );
        assert!(summary.ends_with("LEFT OUT: two (no nginx)"), "{summary}");
    }

    #[test]
    fn a_failure_keeps_its_reason_and_ends_with_the_name_of_the_step() {
        let reason = Steps::start().run("three", || Err("why".to_owned())).unwrap_err();
        assert!(reason.starts_with("why\nFAILED at three"), "{reason}");
    }
}
