//! Keeps the files of a log within a size limit. A new file is begun only after enough old ones were deleted.

use std::ops::Range;

use super::{FILES_PER_LIMIT_MIN, Writer, batch_bytes, space_for};
use crate::control::Control;
use crate::error::Error;
use crate::format2::disk_usage::DiskUsage;
use crate::format2::index_file;
use crate::format2::jobs::BackgroundJobs;
use crate::frame::{BATCH_HEADER_BYTES, PendingBatch};
use crate::ids::TransId;
use crate::positions::{self, Slowest};
use crate::size_limit::{AtLimit, Dropped, FileSpace, Quota};

/// One append may take a quarter of the limit. The last file and the next one then always fit together, so the log can
/// continue once its consumers have caught up.
const APPENDS_PER_LIMIT_MIN: u64 = 4;

/// The most that the writer adds to the controls of a batch: a fork, and their trailer.
const OWN_CONTROL_BYTES: u64 = 32;

/// The index of the last file may grow by the trims that precede its rotation.
const INDEX_MARGIN_BYTES: u64 = 64;

/// How far the short files of rollbacks and of other controls may exceed the limit.
const CONTROLS_MARGIN_BYTES: u64 = 32 << 10;

const BLOCK_BYTES: u64 = host::File::BLOCK_BYTES as u64;

/// The size limit of a writer.
#[derive(Debug)]
pub(super) struct SizeLimit {
    bytes_max: u64,
    at_limit: AtLimit,
    usage: DiskUsage,
    dropped: Option<Dropped>,
}

impl SizeLimit {
    pub(super) fn file_bytes_max(&self) -> u64 {
        self.bytes_max / FILES_PER_LIMIT_MIN
    }

    /// Returns true if appends may use the rest of the last file, which has this length.
    fn may_fill(&self, file_bytes: u64) -> bool {
        self.usage.total() <= self.bytes_max && !is_oversized(file_bytes, self.bytes_max)
    }
}

/// Returns true for a file that is longer than any that an append needs under this limit.
fn is_oversized(file_bytes: u64, bytes_max: u64) -> bool {
    file_bytes > bytes_max / 2
}

fn limit_error(bytes_max: u64, slowest: Option<Slowest>) -> Error {
    Error::SizeLimit { bytes_max, consumer: slowest.map(|slowest| slowest.name.as_str().to_owned()) }
}

impl Writer {
    /// Sets the size limit, and deletes the files that hold no record.
    pub(crate) fn limit_size(
        &mut self,
        bytes_max: u64,
        at_limit: AtLimit,
        jobs: &BackgroundJobs,
    ) -> Result<(), Error> {
        self.sync().map_err(Error::non_retryable)?;
        jobs.put(self.take_jobs());
        jobs.finish();
        self.pool.never_reuse();
        self.pool.discard_prepared(self.next_file_number())?;
        self.remove_freed_files()?;

        let mut usage = DiskUsage::measure(&self.segments.disk, &self.segments.parameters)?;
        self.discount_preallocation(&mut usage, bytes_max)?;
        let dropped = self.take_dropped();
        self.is_file_within_limit = false;
        self.limit = Some(SizeLimit { bytes_max, at_limit, usage, dropped });
        Ok(())
    }

    /// Stops counting the unused end of files that are too long for the limit, because they were preallocated before
    /// it was set. Otherwise the first append would drop or wait for the few records in such a file.
    fn discount_preallocation(&self, usage: &mut DiskUsage, bytes_max: u64) -> Result<(), Error> {
        let slots = self.segments.slots();
        let ends = slots.iter().skip(1).map(|slot| slot.header.first).chain([self.at.next]);
        for (slot, end) in slots.iter().zip(ends) {
            let number = slot.header.number;
            if is_oversized(usage.bytes_of(number..number + 1), bytes_max)
                && let Some((written, len)) = self.segments.written(slot, end)?
            {
                usage.subtract(number, len - written);
            }
        }
        Ok(())
    }

    pub(crate) fn at_limit(&self) -> Option<AtLimit> {
        self.limit.as_ref().map(|limit| limit.at_limit)
    }

    pub(crate) fn take_dropped(&mut self) -> Option<Dropped> {
        self.limit.as_mut()?.dropped.take()
    }

    /// Returns what the queue may admit, or `None` without a limit.
    pub(crate) fn quota(&self) -> Option<Quota> {
        let limit = self.limit.as_ref()?;
        let parameters = &self.segments.parameters;
        let free = match &self.active {
            Some(active) if self.is_smallest() || limit.may_fill(active.segment.map.len()) => FileSpace {
                bytes: active.segment.map.len().saturating_sub(self.at.position + self.reserve()),
                records: u64::from(parameters.index_num_per_file)
                    .saturating_sub(self.at.next - active.segment.header.first),
            },
            _ => FileSpace::default(),
        };
        let batch_overhead =
            BATCH_HEADER_BYTES as u64 + OWN_CONTROL_BYTES + u64::from(parameters.data_blk_size);
        Some(Quota { free, batch_overhead })
    }

    /// Returns true if no trim could make the log smaller: it has one file, which was begun under the limit. Only a
    /// large state, or files that are not the log's, can keep such a log above its limit.
    fn is_smallest(&self) -> bool {
        self.is_file_within_limit && self.segments.slots().len() == 1
    }

    /// Returns true if a prepared file fits into the limit. Files that a background job has deleted still count, because
    /// a power failure may bring them back.
    pub(super) fn may_prepare(&self) -> bool {
        self.limit.as_ref().is_none_or(|limit| limit.usage.total() + self.prepared_bytes() <= limit.bytes_max)
    }

    /// Makes space for an append in the last file, by trimming old files and beginning a new one.
    ///
    /// The outer error is that of a write or an fsync. The inner one leaves the log intact.
    pub(crate) fn make_space(
        &mut self,
        wanted: FileSpace,
        jobs: &BackgroundJobs,
    ) -> Result<Result<(), Error>, Error> {
        let (Some(limit), Some(quota)) = (&self.limit, self.quota()) else { return Ok(Ok(())) };
        if quota.free.holds(wanted) {
            return Ok(Ok(()));
        }
        let SizeLimit { bytes_max, at_limit, .. } = *limit;
        let checked = self.ensure_may_fit(wanted, bytes_max);
        let slowest = match checked.and_then(|()| positions::slowest(&self.segments.disk, &self.state)) {
            Ok(slowest) => slowest,
            Err(error) => return Ok(Err(error)),
        };

        // The margin is for positions that are queued meanwhile, which must not displace the append.
        let len = wanted.bytes + self.reserve();
        let needed_first = self.first_kept_for(self.growth_for(len));
        let unread = self.first_unread(slowest.as_ref());
        let is_blocked = needed_first > unread;
        if is_blocked && at_limit != AtLimit::DropOldest {
            self.trim_files_before(unread)?;
            return Ok(Err(limit_error(bytes_max, slowest)));
        }

        // The last file can be deleted only after the next one exists.
        let first = needed_first.max(unread);
        if is_blocked {
            let records = self.state.skips.count(unread..needed_first);
            self.commit_trim(needed_first)?;
            if records > 0 {
                self.report_dropped(unread..needed_first, records, slowest);
            }
        }
        self.trim_files_before(first)?;
        self.remove_trimmed_files(jobs)?;
        self.rotate(self.at.next, len)?;
        self.is_file_within_limit = true;
        self.trim_files_before(first)?;
        self.remove_trimmed_files(jobs)?;
        Ok(Ok(()))
    }

    /// Fails for an append that no trim can make space for.
    fn ensure_may_fit(&self, wanted: FileSpace, limit_bytes: u64) -> Result<(), Error> {
        let bytes_max = limit_bytes / APPENDS_PER_LIMIT_MIN;
        if wanted.bytes > bytes_max {
            return Err(Error::TooLarge { bytes: wanted.bytes, bytes_max });
        }
        let given = u64::from(self.segments.parameters.index_num_per_file);
        if wanted.records > given {
            let wanted = format!(
                "under a size limit, the {} records of a batch must fit into one file",
                wanted.records
            );
            return Err(Error::BadParameters { name: "index_num_per_file", given, wanted });
        }
        Ok(())
    }

    /// Trims the files that all consumers have processed, after one of them has committed the position `committed`.
    pub(crate) fn trim_processed_files(&mut self, committed: u64) -> Result<(), Error> {
        if self.limit.is_none() {
            return Ok(());
        }
        let Some(second_file) = self.segments.slots().get(1).map(|slot| slot.header.first) else {
            return Ok(());
        };
        if committed.saturating_add(1) < second_file {
            return Ok(());
        }

        // The next append that needs the space reports an unreadable position.
        let Ok(slowest) = positions::slowest(&self.segments.disk, &self.state) else { return Ok(()) };
        self.trim_files_before(self.first_unread(slowest.as_ref()))
    }

    /// Writes a batch of positions into the consumers' own files, which have a fixed size. In a new data file, commits
    /// could grow the log without bound while one consumer lags.
    pub(super) fn write_to_position_files(&mut self, outgoing: &PendingBatch) -> Result<(), Error> {
        // A position must not be ahead of the log after a power failure.
        self.sync().map_err(Error::non_retryable)?;
        for control in &outgoing.controls {
            if let Control::Position { name, position } = control {
                positions::write(&self.segments.disk, name, *position)?;
                self.state.apply(control);
            }
        }
        Ok(())
    }

    /// Makes the positions that recovery has found in files durable there, if the last data file has no space for them.
    /// Returns false if the caller has to write the controls. Opening a log must not begin a file, because the size
    /// limit is set only afterwards.
    pub(crate) fn keep_in_position_files(&mut self, controls: &[Control]) -> Result<bool, Error> {
        let mut outgoing = PendingBatch::new(self.at.next, Vec::new(), Vec::new());
        outgoing.controls = controls.to_vec();
        if !outgoing.has_only_positions() || self.has_space(batch_bytes(&outgoing), &outgoing) {
            return Ok(false);
        }

        for control in controls {
            if let Control::Position { name, .. } = control {
                self.segments.disk.open_file(&positions::path_of(name))?.sync()?;
                self.state.apply(control);
            }
        }
        Ok(true)
    }

    /// Rotates without an append that has made space: for a batch of `len` bytes with these controls, or for none.
    ///
    /// Under a limit, the new file is as short as possible, and must fit unless the controls free a file. It is also
    /// short for the first batch after opening, because a program may create a consumer before it sets the limit.
    pub(super) fn rotate_for_controls(
        &mut self,
        first: u64,
        len: u64,
        controls: &[Control],
    ) -> Result<(), Error> {
        if let Some(limit) = &self.limit {
            let used = limit.usage.total() - limit.usage.bytes_of(0..self.first_file_number());
            let growth = self.shortest_file_bytes(len) + self.index_bytes();
            if used + growth > limit.bytes_max + CONTROLS_MARGIN_BYTES && !self.frees_file(controls) {
                let slowest = positions::slowest(&self.segments.disk, &self.state).ok().flatten();
                return Err(limit_error(limit.bytes_max, slowest));
            }
        } else if len == 0 || self.active.is_none() || self.has_timeline || self.snapshot_bytes > 0 {
            return self.rotate(first, len);
        }

        let file_bytes = self.file_bytes;
        self.rotate_to(first, len, 0)?;
        self.file_bytes = file_bytes;
        Ok(())
    }

    fn frees_file(&self, controls: &[Control]) -> bool {
        let first_file_end = self.segments.slots().get(1).map_or(self.at.next, |slot| slot.header.first);
        controls.iter().any(|control| matches!(control, Control::First(first) if *first >= first_file_end))
    }

    /// Counts a new data file, and the index that the last one is about to get.
    pub(super) fn count_rotation(&mut self, number: u64, file_bytes: u64) {
        self.is_file_within_limit = false;
        let index_bytes = if self.limit.is_some() { self.index_bytes() } else { 0 };
        if let Some(limit) = &mut self.limit {
            limit.usage.add(number.saturating_sub(1), index_bytes);
            limit.usage.add(number, file_bytes);
        }
    }

    /// Returns the first record that some consumer has not processed. Without a consumer, that is every record.
    fn first_unread(&self, slowest: Option<&Slowest>) -> u64 {
        // Skipped ids stay until a consumer has passed them, because a sealer accounts for every id.
        slowest.map_or(0, |slowest| slowest.next.get()).max(self.state.first).min(self.at.next)
    }

    /// Returns by how much a rotation for `len` bytes may grow the log: by the new file, and the index of the last one.
    fn growth_for(&self, len: u64) -> u64 {
        let file = self.shortest_file_bytes(len).max(self.prepared_bytes()).max(self.next_file_bytes(len));
        file.next_multiple_of(BLOCK_BYTES) + self.index_bytes() + INDEX_MARGIN_BYTES
    }

    /// Returns the least length that a new file for `len` bytes gets.
    fn shortest_file_bytes(&self, len: u64) -> u64 {
        let mut snapshot = PendingBatch::new(self.at.next, Vec::new(), Vec::new());
        snapshot.controls = self.state.controls();
        let snapshot_bytes = batch_bytes(&snapshot);
        self.file_bytes_for(snapshot_bytes, space_for(len, snapshot_bytes)).next_multiple_of(BLOCK_BYTES)
    }

    /// Returns the length that the index of the last file would have now.
    fn index_bytes(&self) -> u64 {
        let Some(active) = &self.active else { return 0 };
        let table = active.segment.memory_table();
        table.map_or(0, |table| index_file::encode(&active.segment.header, &table).len() as u64)
    }

    /// Returns the first record that can stay if the log is to grow by `growth` bytes.
    fn first_kept_for(&self, growth: u64) -> u64 {
        let Some(limit) = &self.limit else { return 0 };
        let mut excess = (limit.usage.total() + growth).saturating_sub(limit.bytes_max);
        let mut deleted = 0;
        for slot in self.segments.slots().iter() {
            excess = excess.saturating_sub(limit.usage.bytes_of(deleted..slot.header.number));
            deleted = slot.header.number;
            if excess == 0 {
                return slot.header.first;
            }
        }
        self.at.next
    }

    /// Trims up to the start of the file that contains record `id`.
    fn trim_files_before(&mut self, id: u64) -> Result<(), Error> {
        let slots = self.segments.slots();
        let starts = slots.iter().map(|slot| slot.header.first);
        self.commit_trim(starts.take_while(|start| *start <= id).last().unwrap_or(0))
    }

    /// Trims the records before `first`. The commit point is the fsync of that id.
    fn commit_trim(&mut self, first: u64) -> Result<(), Error> {
        if first <= self.state.first {
            return Ok(());
        }
        let mut outgoing = PendingBatch::new(self.at.next, Vec::new(), Vec::new());
        outgoing.controls.push(Control::First(first));
        self.write(&mut outgoing)?;
        self.sync().map_err(Error::non_retryable)?;
        self.publish();
        self.drop_before(first);
        Ok(())
    }

    /// Deletes the trimmed files now, and not in the background.
    fn remove_trimmed_files(&mut self, jobs: &BackgroundJobs) -> Result<(), Error> {
        // After a rotation, the previous file may have only trimmed records.
        let slots = self.segments.slots();
        let needed = slots.iter().rfind(|slot| slot.header.first <= self.state.first);
        let kept = needed.or(slots.first()).map_or(0, |slot| slot.header.number);
        if self.limit.as_ref().is_none_or(|limit| limit.usage.bytes_of(0..kept) == 0) {
            return Ok(());
        }

        // The first file that stays must be durable, because it has the log's state.
        self.sync().map_err(Error::non_retryable)?;
        self.publish();
        // A job must not write the index of a deleted file.
        jobs.put(self.take_jobs());
        jobs.finish();
        self.remove_freed_files()?;
        self.pool.remove_dirs_before(kept)?;
        if let Some(limit) = &mut self.limit {
            limit.usage.remove_before(kept);
        }
        Ok(())
    }

    /// Adds a drop to those that the caller has not taken yet.
    fn report_dropped(&mut self, ids: Range<u64>, records: u64, slowest: Option<Slowest>) {
        let (Some(limit), Some(first), Some(last)) =
            (&mut self.limit, TransId::new(ids.start), TransId::new(ids.end - 1))
        else {
            return;
        };
        let consumer = slowest.map(|slowest| slowest.name.as_str().to_owned());
        limit.dropped = Some(match limit.dropped.take() {
            Some(earlier) => {
                Dropped { records: earlier.records + records, first: earlier.first, last, consumer }
            }
            None => Dropped { records, first, last, consumer },
        });
    }
}
