//! `TailReader`: tails the files of a log of format 2 that another process may be writing concurrently.

use std::sync::Arc;

use host::Disk;

use super::batch::Cursor;
use super::recover;
use super::segment::{Segment, data_path, read_head};
use super::segment_head::SegmentHead;
use super::segments::SegmentSet;
use crate::control::{Control, LogState};
use crate::error::Error;
use crate::horizon::{Horizon, as_reader};
use crate::options::Threads;
use crate::parameters::Parameters;
use crate::tail_page::{self, Report, Tail};
use crate::timelines::Fork;

/// How often the files are listed again because one has vanished.
const RETRIES_MAX: usize = 8;

/// The position of a read-only log in its files, and the state replayed up to there.
#[derive(Debug)]
pub(crate) struct TailReader {
    pub(crate) segments: Arc<SegmentSet>,
    segment: Option<Arc<Segment>>,
    /// The next batch, in that file.
    at: Cursor,
    pub(crate) state: LogState,
    /// The last status of the file `tail`. While that is unchanged, there is nothing new.
    report: Option<Report>,
    /// The writer has failed, and records were read that the next writer's recovery may discard.
    is_in_doubt: bool,
    horizon: Horizon,
}

impl TailReader {
    pub(crate) fn open(disk: &Disk, parameters: &Parameters) -> Result<TailReader, Error> {
        let mut tail_reader = TailReader {
            segments: Arc::new(SegmentSet::new(disk, parameters)),
            segment: None,
            at: Cursor::default(),
            state: LogState::default(),
            report: None,
            is_in_doubt: false,
            horizon: Horizon::default(),
        };
        let report = Report::read(disk);
        tail_reader.start_over()?;
        // The confirmed records can be read even if this fails. The first refresh reports the failure.
        drop(tail_reader.publish(report));
        Ok(tail_reader)
    }

    /// Reads what was written since the last call.
    pub(crate) fn refresh(&mut self) -> Result<(), Error> {
        let report = Report::read(&self.segments.disk);
        if self.report == Some(report) {
            return Ok(());
        }

        self.report = None;
        if self.is_in_doubt || !self.read_batches(report)? {
            self.start_over()?;
        }
        // On a mount with a cache, `tail` may be visible before the data to which it refers. Opening the
        // files again may help; otherwise the next call finds the data.
        if report.tail.is_some_and(|tail| tail.durable_next > self.at.next && self.is_of(&tail)) {
            self.start_over()?;
        }
        self.publish(report)
    }

    fn is_of(&self, tail: &Tail) -> bool {
        self.segment.as_ref().is_none_or(|segment| segment.head.log_id == tail.log_id)
    }

    /// Reads the new batches of the current file and of later files. Returns false if the log must be rescanned.
    fn read_batches(&mut self, report: Report) -> Result<bool, Error> {
        let Report { tail, is_attended } = report;
        let Some(mut segment) = self.segment.clone() else { return Ok(false) };
        loop {
            self.read_file(&segment)?;
            // If the writer is in this file and all of its records were read, no other file has to be checked.
            let here = (segment.head.log_id, segment.head.number, self.at.next);
            if is_attended && tail.is_some_and(|tail| (tail.log_id, tail.number, tail.next) == here) {
                return Ok(true);
            }

            let Some(head) = self.head_after(&segment)? else {
                // There is nothing new, or the writer is far ahead and has already trimmed and reused the
                // files in between.
                let own = read_head(&self.segments.disk, &segment.path).ok().flatten();
                let is_last = tail.is_none_or(|tail| tail.number <= segment.head.number);
                return Ok(is_last && own == Some(segment.head));
            };
            if head.first_seq != self.at.seq {
                // Either the batches before the new file are not all visible yet, or this reader has read batches
                // that recovery discarded.
                return Ok(head.first_seq > self.at.seq);
            }

            segment = Arc::new(Segment::open(&self.segments.disk, head, &self.segments.parameters)?);
            let mut walk = segment.walk();
            let begin = walk.at;
            let Some(first_batch) = walk.next_batch()? else { return Ok(true) };
            let is_rolled_back = begin.next < self.at.next;
            self.at = begin;
            if is_rolled_back {
                first_batch.controls.iter().for_each(|control| self.state.apply(control));
                self.begin_timeline();
                self.retreat();
            }

            self.segments.push(Arc::clone(&segment));
            self.segments.close_full();
            self.segment = Some(Arc::clone(&segment));
        }
    }

    /// Returns the head of the file after this one, if it exists.
    fn head_after(&self, segment: &Segment) -> Result<Option<SegmentHead>, Error> {
        let number = segment.head.number.saturating_add(1);
        match read_head(&self.segments.disk, &data_path(&self.segments.parameters, number)) {
            Ok(head) => Ok(head.filter(|head| head.number == number && head.log_id == segment.head.log_id)),
            Err(Error::Io(error)) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn read_file(&mut self, segment: &Segment) -> Result<(), Error> {
        let mut walk = segment.walk();
        walk.at = self.at;
        while let Some(batch) = walk.next_batch()? {
            batch.controls.iter().for_each(|control| self.state.apply(control));
            segment.add(&batch);
            self.at = walk.at;
        }
        Ok(())
    }

    /// Begins a new timeline after the log was truncated, unless its writer has stored one.
    fn begin_timeline(&mut self) {
        let known = self.segments.timelines.current();
        if self.state.timelines.current() == known {
            let timeline = known.saturating_add(1);
            let after = self.at.next.saturating_sub(1);
            self.state.apply(&Control::Fork(Fork { timeline, after, is_rollback: true }));
        }
    }

    /// Hides the records that were rolled back. This comes before the files change, so that no reader continues
    /// past the end, or into the records that have taken their ids.
    fn retreat(&self) {
        let after = self.state.timelines.rolled_back_to(self.segments.timelines.current());
        let kept = after.map_or(u64::MAX, |after| after.saturating_add(1));
        self.segments.publish(self.segments.bounds().1.min(kept).min(self.at.next));
    }

    /// Makes the records visible that have reached their requested durability level. `before` is the status of `tail`
    /// from before they were read.
    fn publish(&mut self, before: Report) -> Result<(), Error> {
        // After a rollback, the earlier status refers to other records with the same ids.
        let has_forked = self.state.timelines.current() != self.segments.timelines.current();
        let mut report = if has_forked { Report::read(&self.segments.disk) } else { before };
        report.tail = report.tail.filter(|tail| self.is_of(tail));
        let segments = &self.segments;
        let found = self.at.next;
        let durable_seq = report.tail.map_or(0, |tail| tail.durable_seq);
        let reached = self.horizon.reach(report, found, |_| sync_after(segments, durable_seq));
        let next = reached.clone().unwrap_or(report.confirmed()).max(segments.bounds().1).min(found);

        segments.timelines.put(&self.state.timelines);
        segments.publish(next);
        segments.trim(self.state.first);
        segments.drop_before(self.state.first);
        self.is_in_doubt = next < found && report.tail.is_some_and(|tail| tail.has_failed);
        reached?;
        let is_all_read = |tail: Tail| tail.next <= found || !self.is_of(&tail);
        self.report = before.tail.is_some_and(is_all_read).then_some(before);
        Ok(())
    }

    /// Rescans the log from scratch. Readers keep the files that they are using.
    fn start_over(&mut self) -> Result<(), Error> {
        let found = self.find()?;
        self.segment = found.slots.last().and_then(|slot| slot.get()).cloned();
        self.at = found.at;
        self.state = found.state;
        if self.at.next < self.segments.bounds().1 {
            self.begin_timeline();
        }
        self.retreat();
        self.segments.replace(found.slots);
        Ok(())
    }

    /// Lists the files again if one has vanished: the writer replaces a prepared file that is too short for its batch,
    /// and removes trimmed ones.
    fn find(&self) -> Result<recover::Found, Error> {
        let disk = &self.segments.disk;
        let find = || recover::find(disk, &self.segments.parameters, tail_page::read(disk), Threads::None);
        for _ in 0..RETRIES_MAX {
            match find() {
                Err(Error::Io(error)) if error.kind() == std::io::ErrorKind::NotFound => {}
                found => return found,
            }
        }
        find()
    }
}

/// Fsyncs the files that may have batches after `durable_seq`. Their directory entries were durable before they were
/// written.
fn sync_after(segments: &SegmentSet, mut durable_seq: u64) -> Result<(), Error> {
    for slot in segments.line().iter().rev() {
        let path = data_path(&segments.parameters, slot.head.number);
        as_reader(segments.disk.open_file(&path).and_then(|file| file.sync()))?;
        durable_seq = durable_seq.max(slot.head.durable_seq);
        if slot.head.first_seq <= durable_seq.saturating_add(1) {
            break;
        }
    }
    Ok(())
}
