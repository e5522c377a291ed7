//! Brings a log that is behind its table to the table's end. It gets the missing records from their rows, or skips their
//! ids.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Range;
use std::time::SystemTime;

use chunk_store::{Role, is_sealer, open_consumer};
use rtrans::{Batch, Log, Reader, Record, TransId, TypeNo};
use sealer::{Envelope, Stamp};

use crate::base::Base;
use crate::error::Error;
use crate::id_set::IdSet;
use crate::log::group_name::is_group_consumer;
use crate::log::index_entry::IndexEntry;
use crate::log::retention::LogRetention;
use crate::metadata::name::SEALER;
use crate::metadata::settings::{LOAD_PROGRESS, LOST};
use crate::stream::recovery::history::{Prefix, TableHistory};
use crate::stream::{NamedStream, rows};

/// The target size of an append during a recovery.
pub(super) const APPEND_BYTES: usize = 1 << 20;

/// A log without consumers is refilled only if it lacks at most this many records, because the start waits for it.
const UNCONSUMED_MAX: u64 = 1_000_000;

/// Writes the records from a table into a log.
struct Refill<'a> {
    stream: &'a NamedStream,
    log: &'a Log,
    timeline: u64,
    /// The offsets at the end of the base, if the log begins there.
    base_end: Option<IndexEntry>,
    erased: IdSet,
    /// The stamps of the erased records that were not in partition 0.
    stamps: BTreeMap<u64, Stamp>,
    /// Those whose partition the table has forgotten, because their chunk was sealed again without them.
    without_partition: BTreeSet<u64>,
    /// How many records so far were not in partition 0.
    other_records: u64,
    /// The next append, whose records have the same time.
    pending: Vec<Record>,
    pending_bytes: usize,
    /// The disk space that is left to other streams, unless this is a compacted topic. It is generous, because
    /// data files are allocated ahead of their records.
    available_min: i64,
}

impl NamedStream {
    pub(super) fn catch_up(
        &self,
        log: &Log,
        table: &TableHistory,
        base: Option<&Base>,
        prefix: Prefix,
    ) -> Result<(), Error> {
        let store = table.chain.store();
        let origin = &table.origin;
        let Some(head) = table.chain.head() else { return Ok(()) };
        let next = log.next_id();
        if next >= table.end {
            return Ok(origin.continue_with(store, head, log.reader(), table.end)?);
        }
        let timeline = refill_timeline(log.reader(), &head.chunk);
        // The table does not know which files its rows came from.
        self.state
            .update_metadata(|metadata, now_ms| metadata.set(LOAD_PROGRESS, Some(LOST.to_owned()), now_ms))?;
        origin.continue_after_catch_up(store, head, log.reader(), timeline)?;
        log.adopt_sources(Vec::new(), true)?;

        let mut base = base.filter(|base| base.end() > next && !base.manifest.offsets.is_empty());
        let erased = self.state.deletions().erased;
        for consumer in log.consumers()?.iter().filter(|consumer| !is_sealer(log.reader(), &consumer.name)) {
            // Only groups are sure to read the base, and it may have come from a server with a shorter log.
            let needed = erased.first_absent(TransId::after(consumer.position).get());
            let is_due_more = |base: &&Base| !self.is_compacted() && needed < base.first_id().get();
            base = base.filter(|base| is_group_consumer(&consumer.name) && !is_due_more(base));
        }
        let mut refill = Refill {
            stream: self,
            log,
            timeline,
            base_end: None,
            erased,
            stamps: BTreeMap::new(),
            without_partition: BTreeSet::new(),
            other_records: 0,
            pending: Vec::new(),
            pending_bytes: 0,
            available_min: self.state.node.disk_space.available() / 4 * 3,
        };
        if let Some(base) = base {
            refill.skip_base(base)?;
        }
        let first = self.first_to_refill(log, table, prefix)?;
        let first =
            first.max(self.first_with_sent_value(first)?).min(table.end.get()).max(log.next_id().get());
        refill.skip_to(first)?;
        refill.copy(table, first..table.end.get())?;
        log.sync()?;
        Ok(open_consumer(log.reader(), SEALER, Role::Sealer)?.reset(table.end.previous())?)
    }

    /// Returns the first record from which on the rows have the bytes that were sent. A consumer that got JSON in the place
    /// of Avro would fail, or read wrong values.
    fn first_with_sent_value(&self, wanted: u64) -> Result<u64, Error> {
        let schema = if self.has_schema_that(|_| true) { self.sealed_schema()? } else { None };
        let last = schema.map_or(0, |schema| schema.last_record_without_sent_value());
        if last >= wanted {
            let message =
                "its log is not refilled from the rows that have only the decoded form of their values";
            tracing::warn!(stream = self.name(), "{message}");
        }
        Ok(last + 1)
    }

    fn first_to_refill(&self, log: &Log, table: &TableHistory, prefix: Prefix) -> Result<u64, Error> {
        let has_consumers = !other_consumers(log)?.is_empty();
        if self.is_compacted() {
            let message = "its log is being rebuilt from its table: a Kafka group whose commits were lost starts at its \
                auto.offset.reset position";
            tracing::warn!(stream = self.name(), "{message}");
            // A restore can make a stream with a dropped column a compacted topic, because settings are merged one by one.
            let incomplete = self.sealed_schema()?.map_or(0, |schema| schema.last_incomplete_record());
            if incomplete >= log.next_id().get() {
                let message = "its compacted topic is not refilled from the rows that lack a dropped column";
                tracing::warn!(stream = self.name(), "{message}");
            }
            let first = incomplete.saturating_add(1).max(log.next_id().get());
            // The log must continue a base without a gap, and retention spares what a consumer has not read.
            let needs_all = has_consumers || self.settings().base_from.is_some();
            return if needs_all { Ok(first) } else { self.first_within_retention(first..table.end.get()) };
        }
        // A base is deleted unless the log continues it.
        let has_records = log.reader().last_id().is_some() || self.settings().base_from.is_some();
        let is_near = has_records && table.end.get() - log.next_id().get() <= UNCONSUMED_MAX;
        let first = if has_consumers || is_near { log.next_id() } else { table.end };
        Ok(table.shifted(prefix, prefix.end.get()).unwrap_or(first.get()))
    }

    /// Returns the first of the rows `ids` that is younger than the log's retention, or their end.
    fn first_within_retention(&self, ids: Range<u64>) -> Result<u64, Error> {
        let (age_max, _) = LogRetention::limits(&self.log_retention());
        let oldest =
            age_max.filter(|age| !age.is_zero()).and_then(|age| self.log().clock.wall().checked_sub(age));
        if oldest.is_none() {
            return Ok(ids.start);
        }
        let mut first = ids.start;
        for row in rows::records(&self.state.table_store(), ids) {
            let row = row?;
            if row.appended_at >= oldest {
                break;
            }
            first = row.id.get() + 1;
        }
        Ok(first)
    }
}

/// Returns the names of a log's consumers, apart from its sealer.
fn other_consumers(log: &Log) -> Result<Vec<String>, Error> {
    let names = log.consumers()?.into_iter().map(|consumer| consumer.name);
    Ok(names.filter(|name| !is_sealer(log.reader(), name)).collect())
}

/// Returns the timeline on which a log catches up with the chunk `head`. A repeated attempt gets the same one, and so the
/// same note. It is as low as possible, and so is its leader epoch: a client that has read these records need not rewind.
fn refill_timeline(log: &Reader, head: &str) -> u64 {
    let next = log.place(log.next_id());
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one((next.to_string(), head));
    match next.id.previous() {
        Some(last) => log.place(last).timeline() + 1 + (hash >> 44),
        None => 1 + (hash >> 16),
    }
}

impl Refill<'_> {
    /// Makes the log begin at the end of `base`, which has all that groups need of the earlier records.
    fn skip_base(&mut self, base: &Base) -> Result<(), Error> {
        self.log.trim_before(self.log.next_id())?;
        self.log.skip_to(base.end(), self.timeline)?;
        self.base_end = Some(base.end_entry());
        Ok(())
    }

    fn copy(&mut self, table: &TableHistory, ids: Range<u64>) -> Result<(), Error> {
        if self.stream.partitions() > 1 && self.erased.count_in(ids.clone()) > 0 {
            self.find_stamps(ids.clone())?;
        }
        // Applications would restore only a part of their state from a compacted topic.
        let may_skip = !self.stream.is_compacted();
        let mut rows = self.rows(ids.clone());
        let mut unread = ids.start;
        let mut time = None;
        while let Some(row) = rows.next() {
            if may_skip && self.stream.state.node.disk_space.available() < self.available_min {
                break;
            }
            match row {
                Err(Error::Tables(sealer::Error::Damaged { .. })) if may_skip => {
                    unread = table.chain.live_from(unread, 0).map_or(ids.end, |lost| lost.last_transid + 1);
                    rows = self.rows(unread..ids.end);
                }
                row => {
                    let row = row?;
                    unread = row.id.get() + 1;
                    time = row.appended_at;
                    self.fill_up_to(row.id.get(), time)?;
                    self.push(row)?;
                }
            }
        }
        self.fill_up_to(ids.end, time)?;
        self.flush()
    }

    fn rows(&self, ids: Range<u64>) -> impl Iterator<Item = Result<Record, Error>> + use<> {
        let erased = self.erased.clone();
        let rows = rows::records(&self.stream.state.table_store(), ids);
        rows.filter(move |row| !row.as_ref().is_ok_and(|row| erased.contains(row.id.get())))
    }

    /// Passes the ids without a row before `end`. An erased one gets an empty record, because each gap costs a data file.
    fn fill_up_to(&mut self, end: u64, appended_at: Option<SystemTime>) -> Result<(), Error> {
        let next = self.pending.last().map_or_else(|| self.log.next_id(), |last| last.id.next()).get();
        if !(next..end).all(|id| self.erased.contains(id)) {
            self.flush()?;
            return self.skip_to(end);
        }
        for id in (next..end).filter_map(TransId::new) {
            let mut record = Record { id, type_no: TypeNo(0), appended_at, bytes: Vec::new() };
            // Without a partition, it repeats the last offset of partition 0, and so takes none. No client sees it.
            let repeated = Some(Stamp { partition: 0, count: self.other_records + 1 })
                .filter(|stamp| self.without_partition.contains(&id.get()) && stamp.count < id.get());
            if let Some(stamp) = self.stamps.remove(&id.get()).or(repeated) {
                let mut envelope = Envelope::default();
                envelope.stamp = Some(stamp);
                envelope.write(&mut record.bytes);
                record.type_no = Envelope::STAMPED_TYPE;
            }
            self.push(record)?;
        }
        Ok(())
    }

    /// Gives each offset that the rows of a partition leave out to an erased id between the same rows, so that all other
    /// records keep their offsets, and none is used again.
    fn find_stamps(&mut self, ids: Range<u64>) -> Result<(), Error> {
        let mut free: BTreeSet<u64> = self.erased.within(ids.clone()).iter().collect();
        let start = match self.base_end.take().filter(|entry| entry.id().get() == ids.start) {
            Some(entry) => entry,
            None => self.stream.end_offsets_behind_table(self.log.reader())?,
        };
        self.other_records = start.other_records();
        let end = self.stream.table_end()?;
        let rows = self.rows(ids.clone());

        // For each partition, the id after its last known offset, and its next offset.
        let mut known: BTreeMap<u32, (u64, u64)> = BTreeMap::new();
        let mut reach = |partition: u32, id: u64, offset: Option<u64>| {
            let (from, next) = known.entry(partition).or_insert((ids.start, start.offset(partition)));
            let Some(offset) = offset else { return *next += 1 };
            let mut taken: Vec<u64> = free.range(*from..id).zip(*next..offset).map(|(id, _)| *id).collect();
            // Erasures do not explain this start of a partition: its earlier records have expired or were trimmed.
            if *next == 0 && (taken.len() as u64) < offset {
                taken.clear();
            } else if partition == 0 {
                self.without_partition.extend(free.range(*from..id).skip(taken.len()));
            }
            for (count, id) in (offset - taken.len() as u64..).zip(taken) {
                free.remove(&id);
                self.stamps.extend((partition > 0).then_some((id, Stamp { partition, count })));
            }
            *from = id + 1;
            *next = offset + 1;
        };

        for row in rows {
            let row = match row {
                Err(Error::Tables(sealer::Error::Damaged { .. })) => return Ok(()),
                row => row?,
            };
            let stamp = Stamp::of(row.type_no, &row.bytes);
            reach(
                stamp.unwrap_or_default().partition,
                row.id.get(),
                stamp.map(|stamp| stamp.offset(row.id.get())),
            );
        }

        for partition in 1..end.partitions() {
            reach(partition, ids.end, Some(end.offset(partition)));
        }
        Ok(())
    }

    fn push(&mut self, record: Record) -> Result<(), Error> {
        let is_other_time = self.pending.last().is_some_and(|last| last.appended_at != record.appended_at);
        if is_other_time || self.pending_bytes >= APPEND_BYTES {
            self.flush()?;
        }
        if let Some(Stamp { partition, count }) = Stamp::of(record.type_no, &record.bytes) {
            self.other_records = if partition == 0 { count } else { self.other_records + 1 };
        }
        self.pending_bytes += record.bytes.len() + size_of::<Record>();
        self.pending.push(record);
        Ok(())
    }

    fn flush(&mut self) -> Result<(), Error> {
        let node = &self.stream.state.node;
        let records = std::mem::take(&mut self.pending);
        let Some(first) = records.first() else { return Ok(()) };
        let reserved = node.reserve_disk_space(std::mem::take(&mut self.pending_bytes));
        if self.stream.is_compacted() {
            reserved?;
        }
        let batch =
            records.iter().fold(Batch::new(), |batch, record| batch.push(record.type_no, &record.bytes));
        let time = first.appended_at.unwrap_or_else(|| node.clock.wall());
        Ok(self.log.append_copy(&batch.timeline(self.timeline), time)?)
    }

    /// Skips the ids before `end`, and names each consumer that will miss them.
    fn skip_to(&self, end: u64) -> Result<(), Error> {
        let records = end.saturating_sub(self.log.next_id().get());
        let Some(end) = TransId::new(end).filter(|_| records > 0) else { return Ok(()) };
        self.log.skip_to(end, self.timeline)?;
        for consumer in other_consumers(self.log)? {
            let message = "records that the consumer has not read are now only in the table, or are gone";
            tracing::warn!(stream = self.stream.name(), consumer, records, "{message}");
            // A Kafka client whose offset is before the start of the log would skip to its end.
            if self.log.first_id() == end {
                self.log.reader().consumer(&consumer)?.reset(end.previous())?;
                self.stream.delete_offsets_file(&consumer)?;
            }
        }
        Ok(())
    }
}
