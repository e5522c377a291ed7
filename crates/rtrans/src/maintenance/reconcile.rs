//! The steps with which recovery reconciles a log with another history of the same records, as after a failover or a
//! restore: copying the log aside, rewinding it, skipping ids, and appending replicated records with their original
//! timestamps and idempotency keys.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use host::Disk;

use crate::append::Batch;
use crate::append_key::KeyedAppend;
use crate::bytes::micros_of;
use crate::control::Control;
use crate::error::Error;
use crate::format2::absent::stand_in;
use crate::frame::PendingBatch;
use crate::ids::TransId;
use crate::log::Log;
use crate::maintenance::cut::files_of;
use crate::maintenance::erasure::writer_of;
use crate::parameters::METADATA;
use crate::positions;
use crate::read::reader::Reader;
use crate::tail_file::TAIL;
use crate::timelines::Fork;

/// # Replication: reconciling two logs
impl Log {
    /// Copies the log durably into the new directory `dir` of a disk. Data files before the one that contains record
    /// `first` become [stubs](crate::stand_in). The log must not change during the copy.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1; I/O errors.
    pub fn copy_from(&self, first: TransId, to: &Disk, dir: &Path) -> Result<(), Error> {
        let set = files_of(self.reader())?;
        let slots = set.slots();
        let stub_count = slots.partition_point(|slot| slot.header.first <= first.get()).saturating_sub(1);
        let mut paths = vec![PathBuf::from(METADATA)];
        paths.extend(positions::list(self.disk())?.iter().map(positions::path_of));
        to.create_dir_all(&dir.join(positions::TRANSID))?;
        to.publish_file(&dir.join(TAIL), &self.cut(u64::MAX)?.tail)?;

        for (index, slot) in slots.iter().enumerate() {
            let target = dir.join(set.path_of(slot));
            to.create_dir_all(target.parent().unwrap_or(dir))?;
            if index < stub_count {
                to.publish_file(&target, &stand_in(&slot.header.encode(), set.bytes_of(slot)?))?;
            } else {
                set.fetch(slot)?;
                paths.push(set.path_of(slot));
            }
        }

        for path in paths {
            let source = self.disk().open_file(&path)?;
            to.publish_written(&dir.join(path), |file| source.copy_to(file, u64::MAX).map(drop))?;
        }
        Ok(())
    }

    /// Rolls the log back, durably, so that its next record gets the id `next`. Unlike [`Log::truncate_after`], this
    /// also rolls back finalized or trimmed ids. Readers in other processes must then be reopened.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1; the errors of [`Log::append`].
    pub fn rewind_to(&self, next: TransId) -> Result<(), Error> {
        self.inner.commit.without_appends(|store| {
            if next.get() >= store.next() {
                return Ok(());
            }
            let after = next.get().saturating_sub(1);
            writer_of(store)?.roll_back(after, micros_of(self.inner.commit.clock.wall()))
        })
    }

    /// Durably skips the ids before `next`. Each call starts a new data file.
    ///
    /// The skipped ids belong to `timeline`, and form a [gap](Reader::gaps). Readers pass them without an error, and they
    /// count neither for the lag of a consumer nor for retention. In an empty log they count as trimmed instead.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1; the errors of [`Log::append`].
    pub fn skip_to(&self, next: TransId, timeline: u64) -> Result<(), Error> {
        self.inner.commit.without_appends(|store| writer_of(store)?.skip_to(next.get(), timeline))
    }

    /// Appends records replicated from another log, with their original timestamp. The records are durable after
    /// [`Log::sync`].
    ///
    /// Of the batch's options, only its key, its sources and its timeline apply. The key is stored even without
    /// records.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1; the errors of [`Log::append`].
    pub fn append_copy(&self, batch: &Batch<'_>, appended_at: SystemTime) -> Result<(), Error> {
        // Checks the size limits.
        self.entry_of(batch, &[])?;
        self.inner.commit.without_appends(|store| {
            let after = store.next().saturating_sub(1);
            let first = TransId::after(TransId::new(after));
            let count = u32::try_from(batch.records.len()).unwrap_or(u32::MAX);
            let mut outgoing = PendingBatch::new(first.get(), Vec::new(), Vec::new());
            outgoing.original_time = Some(micros_of(appended_at));
            for record in &batch.records {
                outgoing.push(record);
            }

            if let Some(timeline) = batch.timeline.filter(|_| count > 0) {
                outgoing.controls.push(Control::Fork(Fork { timeline, after, is_rollback: false }));
            }
            if let Some(key) = batch.key {
                outgoing.controls.push(Control::Keyed(KeyedAppend { key, first, count }));
            }
            outgoing
                .controls
                .extend(batch.sources.iter().map(|span| Control::Source(span.in_batch_at(first))));

            if count > 0 || batch.key.is_some() {
                writer_of(store)?.write(&mut outgoing)?;
                store.publish();
            }
            Ok(())
        })
    }

    /// Durably stores the idempotency keys of records that were copied to this log without them.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1; the errors of [`Log::append`].
    pub fn adopt_keys(&self, appends: Vec<KeyedAppend>) -> Result<(), Error> {
        self.ensure_controls_supported()?;
        if appends.is_empty() {
            return Ok(());
        }
        self.inner
            .commit
            .with_store(|store| store.commit_controls(appends.into_iter().map(Control::Keyed).collect()))
    }
}

impl Reader {
    /// Like [`Log::keyed_appends`], but also returns the older keys in the data files that contain the records `ids`.
    /// Each of those files is read up to its first corruption.
    ///
    /// # Errors
    /// [`Error::Unsupported`] in format 1; I/O errors.
    pub fn keyed_appends_with(&self, ids: Range<TransId>) -> Result<Vec<KeyedAppend>, Error> {
        let mut appends = self.state()?.keys.all();
        let ids = ids.start.max(self.first_id()).get()..ids.end.min(self.next_id()).get();
        appends.extend(files_of(self)?.keyed_appends(ids)?);
        appends.sort_unstable_by_key(|append| (append.first, append.count, append.key.key));
        appends.dedup();
        Ok(appends)
    }
}
