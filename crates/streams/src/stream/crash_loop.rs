//! `CrashLoopGuard`: pauses a table whose background work repeatedly crashes the process, for example by running out of
//! memory.
//!
//! While a memory-heavy job runs, it has an empty marker file in the stream's directory. A marker found at startup
//! counts as one crash. That job then runs without other heavy jobs, so that a second crash can be attributed to it.
//! Markers need no fsync, because they only have to survive the process.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use host::locked;
use sealer::WorkGuard;

use crate::metadata::dir::StreamsDir;

/// The number of crashes in the same job after which the table is paused.
const CRASHES_MAX: u32 = 2;

#[derive(Debug)]
pub(crate) struct CrashLoopGuard {
    dir: Arc<StreamsDir>,
    table: String,
    name: String,
    /// How often the process has crashed during each background job. Never locked during disk I/O.
    crash_counts: Mutex<BTreeMap<String, u32>>,
    /// The empty files that show the next start which background jobs were running at a crash. `None` once a clean
    /// shutdown has begun.
    running: Mutex<Option<Vec<String>>>,
}

impl CrashLoopGuard {
    pub(crate) fn load(dir: &Arc<StreamsDir>, table: &str, name: &str) -> CrashLoopGuard {
        let mut crashes = BTreeMap::new();
        for (job, number) in dir.work_markers(table).iter().filter_map(|marker| marker.rsplit_once('.')) {
            let count = crashes.entry(job.to_owned()).or_default();
            *count = number.parse().unwrap_or(0).max(*count);
        }
        CrashLoopGuard {
            dir: Arc::clone(dir),
            table: table.to_owned(),
            name: name.to_owned(),
            crash_counts: Mutex::new(crashes),
            running: Mutex::new(Some(Vec::new())),
        }
    }

    /// Returns the reason why the table is paused, or `None` if it is not. Does not block.
    pub(crate) fn pause_reason(&self) -> Option<String> {
        let crash_counts = locked(&self.crash_counts);
        let (job, _) = crash_counts.iter().find(|(_, crashes)| **crashes >= CRASHES_MAX)?;
        let (kind, first) = job.split_once('-').unwrap_or((job, ""));
        let work = match kind {
            "part" | "seal" => format!("converted the records from {first} on into rows"),
            "peek" => "read its newest rows".to_owned(),
            _ => format!("rewrote the rows from record {first} on"),
        };
        Some(format!(
            "the table of {} is paused, because the server has crashed twice while it {work}",
            self.name
        ))
    }

    /// Resumes a paused table, and resets its crash counts. Returns whether the table was paused.
    pub(crate) fn resume(&self) -> bool {
        let is_paused = self.pause_reason().is_some();
        if is_paused {
            for marker in self.dir.work_markers(&self.table) {
                self.dir.remove_work_marker(&self.table, &marker);
            }
            locked(&self.crash_counts).clear();
        }
        is_paused
    }

    /// At a clean shutdown, deletes the files that mark background jobs as running, so that the next start does not
    /// count them as crashes. A paused table stays paused.
    pub(crate) fn close(&self) {
        let mut markers = locked(&self.running).take().unwrap_or_default();
        if self.pause_reason().is_none() && !locked(&self.crash_counts).is_empty() {
            markers = self.dir.work_markers(&self.table);
        }
        for marker in markers {
            self.dir.remove_work_marker(&self.table, &marker);
        }
    }

    fn crash_count(&self, job: &str) -> u32 {
        locked(&self.crash_counts).get(job).copied().unwrap_or(0)
    }
}

impl WorkGuard for CrashLoopGuard {
    fn admit(&self, job: &str) -> Result<bool, sealer::Error> {
        let Some(reason) = self.pause_reason() else { return Ok(self.crash_count(job) > 0) };
        let what = format!("{reason}: `loghold stream resume` retries");
        Err(sealer::Error::Store { what, is_transient: false })
    }

    fn note_heavy(&self, job: &str) {
        let marker = format!("{job}.{}", self.crash_count(job) + 1);
        if let Some(running) = &mut *locked(&self.running) {
            self.dir.create_work_marker(&self.table, &marker);
            running.push(marker);
        }
    }

    fn note_end(&self, job: &str) {
        let crashes = locked(&self.crash_counts).remove(job).unwrap_or(0);
        for marker in (1..=crashes + 1).map(|number| format!("{job}.{number}")) {
            self.dir.remove_work_marker(&self.table, &marker);
            if let Some(running) = &mut *locked(&self.running) {
                running.retain(|other| *other != marker);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use host::sim::SimDisk;

    use super::*;

    #[test]
    fn only_two_crashes_in_the_same_job_pause_a_table() {
        let dir = Arc::new(StreamsDir::open_on(SimDisk::new(1).disk(), None).unwrap());
        dir.clear("a").unwrap();
        let start = || CrashLoopGuard::load(&dir, "a", "a");
        start().note_heavy("seal-1");

        // A job's crash count is raised neither by a crash in another job nor by a clean shutdown.
        let second = start();
        assert_eq!((second.admit("seal-1").unwrap(), second.admit("part-1").unwrap()), (true, false));
        second.note_heavy("part-1");
        let third = start();
        third.note_heavy("seal-1");
        third.close();
        assert!(!start().admit("seal-1").unwrap());

        // A job that crashes twice pauses the table, even if another job succeeds between the two crashes.
        for _ in 0..2 {
            let run = start();
            run.note_heavy("part-1");
            run.note_end("part-1");
            run.note_heavy("part-9");
        }
        start().close();
        let paused = start();
        assert!(paused.admit("merge-1").unwrap_err().to_string().contains("from 9 on"));
        assert!(paused.resume() && paused.admit("part-9").is_ok() && start().pause_reason().is_none());
    }
}
