//! `Deaths`: notices that the work on a table ends the process again and again, and pauses that table.
//!
//! A heavy job has an empty file in its stream's folder while it runs. A file that a start finds stands for a death. The job then
//! runs without other heavy ones, so that the second death is its own. No sync is needed, because the files outlive a process
//! without one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use host::locked;
use sealer::WorkGuard;

use crate::site::dir::StreamsDir;

/// After so many deaths in one job, its table is paused.
const DEATHS_MAX: u32 = 2;

#[derive(Debug)]
pub(crate) struct Deaths {
    dir: Arc<StreamsDir>,
    table: String,
    name: String,
    /// The jobs with their deaths. Never locked while the disk is used.
    known: Mutex<BTreeMap<String, u32>>,
    /// The files of the jobs that run. `None` once the process is ending in good order.
    running: Mutex<Option<Vec<String>>>,
}

impl Deaths {
    pub(crate) fn read(dir: &Arc<StreamsDir>, table: &str, name: &str) -> Deaths {
        let mut known = BTreeMap::new();
        for (job, number) in dir.work_marks(table).iter().filter_map(|mark| mark.rsplit_once('.')) {
            let most = known.entry(job.to_owned()).or_default();
            *most = number.parse().unwrap_or(0).max(*most);
        }
        let (known, running) = (Mutex::new(known), Mutex::new(Some(Vec::new())));
        Deaths { dir: Arc::clone(dir), table: table.to_owned(), name: name.to_owned(), known, running }
    }

    /// Says why the table is paused, if it is. It waits for nothing.
    pub(crate) fn pause(&self) -> Option<String> {
        let known = locked(&self.known);
        let (job, _) = known.iter().find(|(_, deaths)| **deaths >= DEATHS_MAX)?;
        let (kind, first) = job.split_once('-').unwrap_or((job, ""));
        let work = match kind {
            "part" | "seal" => format!("made rows of the records from {first} on"),
            "peek" => "read its newest rows".to_owned(),
            _ => format!("wrote the rows from record {first} on again"),
        };
        Some(format!(
            "the table of {} is paused, because the daemon has died twice while it {work}",
            self.name
        ))
    }

    /// Lets the table work again. Returns whether it was paused.
    pub(crate) fn resume(&self) -> bool {
        let is_paused = self.pause().is_some();
        if is_paused {
            self.dir.work_marks(&self.table).iter().for_each(|mark| self.dir.unmark_work(&self.table, mark));
            locked(&self.known).clear();
        }
        is_paused
    }

    /// The jobs that are still running are not to blame for this end of the process. A pause stays.
    pub(crate) fn close(&self) {
        let mut marks = locked(&self.running).take().unwrap_or_default();
        if self.pause().is_none() && !locked(&self.known).is_empty() {
            marks = self.dir.work_marks(&self.table);
        }
        for mark in marks {
            self.dir.unmark_work(&self.table, &mark);
        }
    }

    fn deaths_in(&self, job: &str) -> u32 {
        locked(&self.known).get(job).copied().unwrap_or(0)
    }
}

impl WorkGuard for Deaths {
    fn admit(&self, job: &str) -> Result<bool, sealer::Error> {
        let Some(why) = self.pause() else { return Ok(self.deaths_in(job) > 0) };
        let what = format!("{why}: `loghold stream resume` tries again");
        Err(sealer::Error::Store { what, is_transient: false })
    }

    fn note_heavy(&self, job: &str) {
        let mark = format!("{job}.{}", self.deaths_in(job) + 1);
        if let Some(running) = &mut *locked(&self.running) {
            self.dir.mark_work(&self.table, &mark);
            running.push(mark);
        }
    }

    fn note_end(&self, job: &str) {
        let deaths = locked(&self.known).remove(job).unwrap_or(0);
        for mark in (1..=deaths + 1).map(|number| format!("{job}.{number}")) {
            self.dir.unmark_work(&self.table, &mark);
            locked(&self.running).iter_mut().for_each(|running| running.retain(|own| *own != mark));
        }
    }
}

#[cfg(test)]
mod tests {
    use host::sim::SimDisk;

    use super::*;

    #[test]
    fn only_two_deaths_in_the_same_job_pause_a_table() {
        let dir = Arc::new(StreamsDir::open_on(SimDisk::new(1).disk(), None).unwrap());
        dir.clear("a").unwrap();
        let start = || Deaths::read(&dir, "a", "a");
        start().note_heavy("seal-1");

        // Another job, and an end in good order, do not count.
        let second = start();
        assert_eq!((second.admit("seal-1").unwrap(), second.admit("part-1").unwrap()), (true, false));
        second.note_heavy("part-1");
        let third = start();
        third.note_heavy("seal-1");
        third.close();
        assert!(!start().admit("seal-1").unwrap());

        // The success of another job takes no death back.
        for _ in 0..2 {
            let run = start();
            run.note_heavy("part-1");
            run.note_end("part-1");
            run.note_heavy("part-9");
        }
        start().close();
        let paused = start();
        assert!(paused.admit("merge-1").unwrap_err().to_string().contains("from 9 on"));
        assert!(paused.resume() && paused.admit("part-9").is_ok() && start().pause().is_none());
    }
}
