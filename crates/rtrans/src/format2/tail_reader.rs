//! `TailReader`: tails the files of a log of format 2 that another process may be writing concurrently.
//!
//! The writer reports its progress in a small file named `tail`. When that file changes, the reader scans the new
//! batches, and replays their *controls* (changes to the log's metadata). It *publishes* a record, which makes it
//! visible in this process, once the record has reached the durability level that its producer requested.

use std::sync::Arc;

use host::Disk;

use super::batch::Cursor;
use super::recover;
use super::segment::{Segment, data_path, read_header};
use super::segment_header::SegmentHeader;
use super::segments::SegmentSet;
use crate::control::{Control, LogState};
use crate::error::Error;
use crate::parameters::Parameters;
use crate::read_limit::{ReadLimit, reader_sync_result};
use crate::tail_file::{Tail, TailStatus};
use crate::timelines::Fork;

/// The position of a read-only log in its files, and the state replayed up to there.
#[derive(Debug)]
pub(crate) struct TailReader {
    pub(crate) segments: Arc<SegmentSet>,
    segment: Option<Arc<Segment>>,
    /// The next batch, in that file.
    at: Cursor,
    pub(crate) state: LogState,
    /// The last status of the file `tail`. While that is unchanged, there is nothing new.
    pub(crate) status: Option<TailStatus>,
    /// The writer has failed, and records were read that the next writer's recovery may discard.
    has_unconfirmed: bool,
    read_limit: ReadLimit,
}

impl TailReader {
    pub(crate) fn open(disk: &Disk, parameters: &Parameters) -> Result<TailReader, Error> {
        let mut tail_reader = TailReader {
            segments: Arc::new(SegmentSet::new(disk, parameters)),
            segment: None,
            at: Cursor::default(),
            state: LogState::default(),
            status: None,
            has_unconfirmed: false,
            read_limit: ReadLimit::default(),
        };
        let status = TailStatus::read(disk);
        tail_reader.rescan()?;
        // The confirmed records can be read even if this fails. The first refresh reports the failure.
        drop(tail_reader.publish(status));
        Ok(tail_reader)
    }

    /// Reads what was written since the last call.
    pub(crate) fn refresh(&mut self) -> Result<(), Error> {
        let status = TailStatus::read(&self.segments.disk);
        if self.status == Some(status) {
            return Ok(());
        }

        self.status = None;
        let is_read = !self.has_unconfirmed
            && match self.read_batches(status) {
                // The writer has trimmed a file since it was found.
                Err(Error::Io(error)) if error.kind() == std::io::ErrorKind::NotFound => false,
                read => read?,
            };
        if !is_read {
            self.rescan()?;
        }
        // On a mount with a cache, `tail` may be visible before the data to which it refers. Opening the
        // files again may help; otherwise the next call finds the data.
        if status.tail.is_some_and(|tail| tail.durable_next > self.at.next && self.is_same_log(&tail)) {
            self.rescan()?;
        }
        self.publish(status)
    }

    fn is_same_log(&self, tail: &Tail) -> bool {
        self.segment.as_ref().is_none_or(|segment| segment.header.log_id == tail.log_id)
    }

    /// Reads the new batches of the current file and of later files. Returns false if the log must be rescanned.
    fn read_batches(&mut self, status: TailStatus) -> Result<bool, Error> {
        let TailStatus { tail, has_live_writer } = status;
        let Some(mut segment) = self.segment.clone() else { return Ok(false) };
        loop {
            self.read_file(&segment)?;
            // If the writer is in this file and all of its records were read, no other file has to be checked.
            let read_position = (segment.header.log_id, segment.header.number, self.at.next);
            if has_live_writer
                && tail.is_some_and(|tail| (tail.log_id, tail.number, tail.next) == read_position)
            {
                return Ok(true);
            }

            let Some(header) = self.header_after(&segment)? else {
                // There is nothing new, or the writer is far ahead and has already trimmed and reused the
                // files in between.
                let header_on_disk = read_header(&self.segments.disk, &segment.path).ok().flatten();
                let is_last = tail.is_none_or(|tail| tail.number <= segment.header.number);
                return Ok(is_last && header_on_disk == Some(segment.header));
            };
            if header.first_seq != self.at.seq {
                // Either the batches before the new file are not all visible yet, or this reader has read batches
                // that recovery discarded.
                return Ok(header.first_seq > self.at.seq);
            }

            segment = Arc::new(Segment::open(&self.segments.disk, header, &self.segments.parameters)?);
            let mut scanner = segment.scanner();
            let file_start = scanner.at;
            let Some(first_batch) = scanner.next_batch()? else { return Ok(true) };
            let is_rolled_back = file_start.next < self.at.next;
            self.at = file_start;
            if is_rolled_back {
                first_batch.controls.iter().for_each(|control| self.state.apply(control));
                self.begin_timeline();
                self.hide_rolled_back();
            }

            self.segments.push(Arc::clone(&segment));
            self.segments.close_full();
            self.segment = Some(Arc::clone(&segment));
        }
    }

    /// Returns the header of the file after this one, if it exists.
    fn header_after(&self, segment: &Segment) -> Result<Option<SegmentHeader>, Error> {
        let number = segment.header.number.saturating_add(1);
        match read_header(&self.segments.disk, &data_path(&self.segments.parameters, number)) {
            Ok(header) => {
                Ok(header.filter(|header| header.number == number && header.log_id == segment.header.log_id))
            }
            Err(Error::Io(error)) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn read_file(&mut self, segment: &Segment) -> Result<(), Error> {
        let mut scanner = segment.scanner();
        scanner.at = self.at;
        while let Some(batch) = scanner.next_batch()? {
            batch.controls.iter().for_each(|control| self.state.apply(control));
            segment.add(&batch);
            self.at = scanner.at;
        }
        Ok(())
    }

    /// Begins a new timeline after the log was truncated, unless its writer has stored one.
    fn begin_timeline(&mut self) {
        let published_timeline = self.segments.timelines.current();
        if self.state.timelines.current() == published_timeline {
            let timeline = published_timeline.saturating_add(1);
            let after = self.at.next.saturating_sub(1);
            self.state.apply(&Control::Fork(Fork { timeline, after, is_rollback: true }));
        }
    }

    /// Hides the records that were rolled back. This comes before the files change, so that no reader continues
    /// past the end, or into the records that have taken their ids.
    fn hide_rolled_back(&self) {
        let last_kept = self.state.timelines.rolled_back_to(self.segments.timelines.current());
        let kept_end = last_kept.map_or(u64::MAX, |last_kept| last_kept.saturating_add(1));
        self.segments.publish(self.segments.bounds().1.min(kept_end).min(self.at.next));
    }

    /// Makes the records visible that have reached their requested durability level. `status_before` is the status of `tail`
    /// from before they were read.
    fn publish(&mut self, status_before: TailStatus) -> Result<(), Error> {
        // After a rollback, the earlier status refers to other records with the same ids.
        let has_forked = self.state.timelines.current() != self.segments.timelines.current();
        let mut status = if has_forked { TailStatus::read(&self.segments.disk) } else { status_before };
        status.tail = status.tail.filter(|tail| self.is_same_log(tail));
        let segments = &self.segments;
        let scanned_end = self.at.next;
        let durable_seq = status.tail.map_or(0, |tail| tail.durable_seq);
        let readable_end =
            self.read_limit.readable_end(status, scanned_end, |_| sync_after(segments, durable_seq));
        let next =
            readable_end.clone().unwrap_or(status.confirmed()).max(segments.bounds().1).min(scanned_end);

        segments.timelines.put(&self.state.timelines);
        segments.publish_skips(&self.state.skips);
        segments.publish(next);
        segments.trim(self.state.first);
        segments.drop_before(self.state.first);
        self.has_unconfirmed = next < scanned_end && status.tail.is_some_and(|tail| tail.has_failed);
        readable_end?;
        let is_all_read = |tail: Tail| tail.next <= scanned_end || !self.is_same_log(&tail);
        self.status = status_before.tail.is_some_and(is_all_read).then_some(status_before);
        Ok(())
    }

    /// Rescans the log from scratch. Readers keep the files that they are using.
    fn rescan(&mut self) -> Result<(), Error> {
        let scanned_log = recover::find_beside_writer(&self.segments.disk, &self.segments.parameters)?;
        self.segment = scanned_log.slots.last().and_then(|slot| slot.get()).cloned();
        self.at = scanned_log.at;
        self.state = scanned_log.state;
        if self.at.next < self.segments.bounds().1 {
            self.begin_timeline();
        }
        self.hide_rolled_back();
        self.segments.replace(scanned_log.slots);
        Ok(())
    }
}

/// Fsyncs the files that may have batches after `durable_seq`. Their directory entries were durable before they were
/// written.
fn sync_after(segments: &SegmentSet, mut durable_seq: u64) -> Result<(), Error> {
    for slot in segments.slots().iter().rev() {
        let path = data_path(&segments.parameters, slot.header.number);
        reader_sync_result(segments.disk.open_file(&path).and_then(|file| file.sync()))?;
        durable_seq = durable_seq.max(slot.header.durable_seq);
        if slot.header.first_seq <= durable_seq.saturating_add(1) {
            break;
        }
    }
    Ok(())
}
