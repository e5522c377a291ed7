//! Crash recovery of format 2: finds which files belong to the log, where the log ends, and whether it ends with a torn
//! write or with corruption. This module only reads. The writer applies the repairs.
//!
//! Let `r` be the first batch that is not complete, and `D` the highest batch that anything on disk reports
//! as durable: the header of a later batch, the header of a later file, or the file `tail`. If `r > D`, neither
//! `r` nor anything after it was ever acknowledged as durable. It is a torn write, and the log ends before
//! it. If `r <= D`, it is corruption.
//!
//! The file `tail` is where the writer notes how far the log is durable. A *gap* is a range of records lost to
//! corruption, and a *skip* is a range of ids that never had records.

use std::path::Path;
use std::sync::Arc;

use host::{Disk, Kind};

use crate::control::LogState;
use crate::error::{Corruption, Error};
use crate::format2::absent;
use crate::format2::batch::Cursor;
use crate::format2::batch_scanner::{
    BatchScanner, FoundBatch, LaterHeaders, cores, parts_of, scan_in_parallel, written_upto,
};
use crate::format2::segment::{HeaderState, Segment, data_path, probe_header};
use crate::format2::segment_header::SegmentHeader;
use crate::format2::segments::{Slot, without_superseded};
use crate::format2::table::narrow;
use crate::names::numbered;
use crate::options::Threads;
use crate::parameters::{METADATA, Parameters};
use crate::recovery::{Recovery, Torn};
use crate::tail_file::{self, Tail};

/// How often the files are listed again because one has vanished. A writer that trims all the time can win many races
/// in a row.
const RETRIES_MAX: usize = 100;

/// The message about corrupt batches.
pub(crate) const DAMAGED: &str = "synced records do not match their checksums";

/// The message for a range that is blank, although the file `tail` says that it was durable.
const CUT_SHORT: &str = "the data ends here, but more had been synced: this may be a copy taken while the log was being \
     written (`loghold log backup` creates consistent copies)";

/// The result of scanning a log's files.
#[derive(Debug, Default)]
pub(crate) struct ScannedLog {
    /// The files in the order of their numbers. New records go into the last one. Empty if the log has no
    /// batch yet.
    pub(crate) slots: Vec<Arc<Slot>>,
    pub(crate) log_id: u64,
    pub(crate) state: LogState,
    /// Where the next batch begins, in the last file.
    pub(crate) at: Cursor,
    /// The timestamp of the last batch.
    pub(crate) time: u64,
    /// The offsets of batch headers after the end of the log. They must be erased, or they could pass for later
    /// batches.
    pub(crate) stale: Vec<u64>,
    /// Data files that were started after the end of the log. They must be deleted, so that no later recovery uses
    /// them.
    pub(crate) discarded: Vec<u64>,
    /// Data files after the end of the log whose headers are corrupt. They are renamed and kept, because they
    /// may contain what is missing.
    pub(crate) set_aside: Vec<u64>,
    /// The data file to which the file `tail` refers, and the position up to which it was durable.
    pub(crate) durable: Option<(u64, u64)>,
    /// All corruption that was found. Unlike `recovery`, it includes what an earlier repair has marked as lost.
    pub(crate) gaps: Vec<Gap>,
    pub(crate) recovery: Recovery,
}

/// Corruption of data that had been durable.
#[derive(Clone, Debug)]
pub(crate) struct Gap {
    /// The first lost record. It is the same as `upto` if no record is lost, or if it is not known which.
    pub(crate) first: u64,
    /// The first existing record after the corruption.
    pub(crate) upto: u64,
    pub(crate) at: Corruption,
}

impl Gap {
    fn new(at: Corruption, first: u64, upto: u64) -> Gap {
        Gap { first, upto, at: at.with_lost_ids(first, upto.saturating_sub(1)) }
    }
}

/// The state of a scan in progress.
struct LogScan<'a> {
    disk: &'a Disk,
    parameters: &'a Parameters,
    tail: Option<Tail>,
    threads: Threads,
    /// All data files with their numbers.
    files: &'a [(u64, HeaderState)],
    /// The highest batch that anything on disk reports as durable.
    durable_upto: u64,
    scanned_log: ScannedLog,
}

/// Scans a log. `tail` is the content of the file `tail`, and is ignored if it belongs to another log.
pub(crate) fn find(
    disk: &Disk,
    parameters: &Parameters,
    tail: Option<Tail>,
    threads: Threads,
) -> Result<ScannedLog, Error> {
    let files = &read_headers(disk, parameters)?;
    let headers: Vec<SegmentHeader> = files.iter().filter_map(|(_, header)| header.valid()).collect();
    let is_damaged = files.iter().any(|(_, kind)| matches!(kind, HeaderState::Damaged));
    // If no file has a valid header any more, the file `tail` says which log this is, provided that the log had
    // anything on disk.
    let id_in_tail = tail.filter(|tail| is_damaged || tail.durable_seq > 0).map_or(0, |tail| tail.log_id);
    let log_id = headers.last().map_or(id_in_tail, |header| header.log_id);
    let tail = tail.filter(|tail| tail.log_id == log_id);

    let durable_upto = headers
        .iter()
        .map(|header| header.durable_seq)
        .chain(tail.map(|tail| tail.durable_seq))
        .max()
        .unwrap_or(0);
    let durable = tail.map(|tail| (tail.number, tail.position));
    let scanned_log = ScannedLog { log_id, at: Cursor::START, durable, ..ScannedLog::default() };

    let mut log_scan = LogScan { disk, parameters, tail, threads, files, durable_upto, scanned_log };
    log_scan.read(&headers)?;
    log_scan.discard_orphaned_files();
    log_scan.skip_lost_ids();
    log_scan.recognize_skips()?;
    log_scan.note_gaps()?;
    log_scan.classify_later_files();

    let mut scanned_log = log_scan.scanned_log;
    scanned_log.limit_gaps(u64::MAX);
    // Trimmed files are deleted in any order, and some are kept for recycling, so missing records before `first` are
    // not corruption.
    let first = scanned_log.state.first;
    scanned_log.gaps.retain(|gap| gap.at.ids.is_none_or(|(_, last)| last.get() >= first));
    let unmarked_gaps =
        scanned_log.gaps.iter().filter(|gap| !scanned_log.state.is_marked_lost(gap.first, gap.upto));
    scanned_log.recovery.damaged = unmarked_gaps.map(|gap| gap.at.clone()).collect();
    Ok(scanned_log)
}

/// Like [`find`], but lists the files again if one has vanished: a writer replaces a prepared file that is too short for
/// its batch, and removes trimmed ones.
pub(crate) fn find_beside_writer(disk: &Disk, parameters: &Parameters) -> Result<ScannedLog, Error> {
    let scan = || find(disk, parameters, tail_file::read(disk), Threads::None);
    for _ in 0..RETRIES_MAX {
        match scan() {
            Err(Error::Io(error)) if error.kind() == std::io::ErrorKind::NotFound => {}
            result => return result,
        }
    }
    scan()
}

impl ScannedLog {
    /// Removes the skipped ids from the gaps, and those from `end` on.
    fn limit_gaps(&mut self, end: u64) {
        for gap in std::mem::take(&mut self.gaps) {
            for ids in self.state.missing_records(gap.first..gap.upto, end) {
                self.gaps.push(Gap::new(gap.at.clone(), ids.start, ids.end));
            }
        }
    }
}

impl LogScan<'_> {
    /// Scans the last files, going back as far as the log may end. Earlier files are accepted without reading them.
    fn read(&mut self, headers: &[SegmentHeader]) -> Result<(), Error> {
        // Finds the last file with a batch. If a file has none, its first write was never completed.
        let mut file_count = headers.len();
        while let Some(header) = file_count.checked_sub(1).and_then(|index| headers.get(index)) {
            if self.has_batch(header)? {
                break;
            }
            file_count = file_count.saturating_sub(1);
        }

        let headers = headers.get(..file_count).unwrap_or_default();
        // The scan starts at the last file that meets two conditions. All data before it is known to have been
        // durable, or else the log may end in an earlier file. And its first batch, which has the snapshot of the
        // log's state, is intact.
        let has_intact_snapshot = |header: &SegmentHeader| {
            self.open(header).is_ok_and(|segment| matches!(segment.scanner().next_batch(), Ok(Some(_))))
        };
        let can_start_scan =
            |header: &SegmentHeader| self.is_durable_before(header) && has_intact_snapshot(header);
        let mut start = file_count.saturating_sub(1);
        while start > 0 && headers.get(start).is_some_and(|header| !can_start_scan(header)) {
            start = start.saturating_sub(1);
        }

        let (earlier, scanned) = headers.split_at_checked(start).unwrap_or_default();
        self.scanned_log.slots.extend(earlier.iter().map(|header| Slot::closed(*header)));
        for (index, header) in scanned.iter().enumerate() {
            // A file begins where the previous one ended, except for records that were rolled back or are
            // lost.
            self.scanned_log.limit_gaps(header.first);
            self.scan_file(header, scanned.get(index.saturating_add(1)..).unwrap_or_default())?;
            if self.scanned_log.recovery.torn.is_some() {
                break;
            }
        }
        Ok(())
    }

    fn open(&self, header: &SegmentHeader) -> Result<Segment, Error> {
        Segment::open(self.disk, *header, self.parameters)
    }

    /// Returns true if anything on disk says that all data before a file was durable.
    fn is_durable_before(&self, header: &SegmentHeader) -> bool {
        self.durable_upto.saturating_add(1) >= header.first_seq
    }

    /// Discards all files if the first one's predecessor is missing, was not trimmed, and is not known to have been
    /// durable. That predecessor never reached the disk, so nothing after it was acknowledged as durable.
    fn discard_orphaned_files(&mut self) {
        let Some(header) = self.scanned_log.slots.first().map(|slot| slot.header) else { return };
        let Some(predecessor) = header.number.checked_sub(1) else { return };
        let predecessor = self.files.iter().find(|(number, _)| *number == predecessor).map(|(_, kind)| kind);
        let is_trimmed = header.first <= self.scanned_log.state.first.max(1);
        if self.is_durable_before(&header)
            || is_trimmed
            || !matches!(predecessor, None | Some(HeaderState::Blank))
        {
            return;
        }
        let path = data_path(self.parameters, header.number);
        let bytes = self.scanned_log.at.position;
        self.scanned_log.slots.clear();
        self.scanned_log.gaps.clear();
        self.scanned_log.stale.clear();
        self.scanned_log.state = LogState::default();
        self.scanned_log.at = Cursor::START;
        self.scanned_log.recovery.torn = Some(Torn { path, offset: 0, bytes });
    }

    fn has_batch(&self, header: &SegmentHeader) -> Result<bool, Error> {
        let segment = self.open(header)?;
        let mut scanner = segment.scanner();
        if scanner.next_batch()?.is_some() {
            return Ok(true);
        }
        // If the first batch had been durable, it is corrupt and not torn. Whatever follows a torn first batch is
        // ignored: it was written at the same time, and lacks the snapshot of the log's state.
        Ok(header.first_seq <= self.durable_upto.max(scanner.later_headers()?.durable_upto))
    }

    /// Reads one file to its end, or to a torn write. `later_files` are the files after it.
    fn scan_file(&mut self, header: &SegmentHeader, later_files: &[SegmentHeader]) -> Result<(), Error> {
        let segment = self.open(header)?;
        let upto = written_upto(self.tail, header.number, segment.map.len(), later_files.is_empty());
        let parts = match self.threads {
            Threads::Own => parts_of(upto, cores),
            Threads::None => 1,
        };
        scan_in_parallel(&segment, upto, parts, |scanner| self.scan_batches(&segment, scanner, later_files))?;
        self.scanned_log.slots.push(Slot::opened(Arc::new(segment)));
        Ok(())
    }

    fn scan_batches(
        &mut self,
        segment: &Segment,
        mut scanner: BatchScanner<'_>,
        later_files: &[SegmentHeader],
    ) -> Result<(), Error> {
        let is_last = later_files.is_empty();
        let mut is_searched = false;
        loop {
            let expected = scanner.at;
            if let Some(batch) = scanner.next_batch()? {
                self.add(segment, &batch);
                continue;
            }

            // The next file's header says how many batches this file has. Any later bytes are left from before it was
            // recycled.
            if later_files.first().is_some_and(|next_file| expected.seq >= next_file.first_seq)
                || is_last && self.is_clean_end(&segment.header, expected)
            {
                break;
            }
            // The first search establishes which batches had been durable. It is repeated only for an invalid batch
            // after those.
            if !is_searched || expected.seq > self.durable_upto {
                is_searched = true;
                let later_headers = self.search_later_headers(&mut scanner, later_files)?;
                if expected.seq > self.durable_upto {
                    if !is_last || !later_headers.headers.is_empty() {
                        let path = segment.path.clone();
                        let offset = expected.position;
                        let bytes = later_headers.end.saturating_sub(offset);
                        self.scanned_log.recovery.torn = Some(Torn { path, offset, bytes });
                        self.scanned_log.stale = later_headers.headers;
                    }
                    break;
                }
            }

            let Some(batch) = scanner.next_salvaged(self.durable_upto)? else {
                // The corruption reaches the end of the file.
                let what = if is_last && scanner.is_blank()? { CUT_SHORT } else { DAMAGED };
                scanner.at = self.end_of_damage(segment, expected, later_files);
                let at = Corruption::at(&segment.path, expected.position, what);
                self.note_lost(at, expected.next, scanner.at.next);
                segment.update_table(|in_memory| {
                    in_memory.push_hole(scanner.at.next);
                    in_memory.end = narrow(scanner.at.position);
                    in_memory.next_seq = scanner.at.seq;
                });
                break;
            };

            for lost in batch.lost_since(expected) {
                self.note_lost(Corruption::at(&segment.path, lost.position, DAMAGED), lost.first, lost.upto);
            }
            scanner.resume(&batch);
            self.add(segment, &batch);
        }
        self.scanned_log.at = scanner.at;
        Ok(())
    }

    /// Adds a batch to the offset table of its file, and applies its controls.
    fn add(&mut self, segment: &Segment, batch: &FoundBatch) {
        self.durable_upto = self.durable_upto.max(batch.header.durable_upto());
        self.scanned_log.time = batch.header.appended_at;
        batch.controls.iter().for_each(|control| self.scanned_log.state.apply(control));
        segment.add(batch);
    }

    /// Searches for batches after a position, in this file and in later ones, to find out what had been
    /// durable.
    fn search_later_headers(
        &mut self,
        scanner: &mut BatchScanner<'_>,
        later_files: &[SegmentHeader],
    ) -> Result<LaterHeaders, Error> {
        let later_headers = scanner.later_headers()?;
        self.durable_upto = self.durable_upto.max(later_headers.durable_upto);
        for header in later_files {
            let segment = self.open(header)?;
            let mut scanner = segment.scanner();
            while let Some(batch) = scanner.next_batch()? {
                self.durable_upto = self.durable_upto.max(batch.header.durable_upto());
            }
        }
        Ok(later_headers)
    }

    /// Returns true if the writer closed the log here, so that nothing has to be searched after this
    /// position.
    ///
    /// A writer that found the end of the log missing has closed it at the same position, but with the higher
    /// sequence number from after the loss. That is not a clean end.
    fn is_clean_end(&self, header: &SegmentHeader, at: Cursor) -> bool {
        self.tail.is_some_and(|tail| {
            tail.is_clean
                && (tail.number, tail.position) == (header.number, at.position)
                && tail.durable_seq < at.seq
        })
    }

    /// Returns where the log continues after corruption that no complete batch follows.
    fn end_of_damage(&self, segment: &Segment, at: Cursor, later_files: &[SegmentHeader]) -> Cursor {
        if let Some(next_file) = later_files.first() {
            return Cursor { seq: next_file.first_seq, next: next_file.first.max(at.next), ..at };
        }
        let seq = self.durable_upto.saturating_add(1);
        let Some(tail) = self.tail else { return Cursor { seq, ..at } };
        let is_here = tail.number == segment.header.number;
        let durable = if is_here { tail.position.min(segment.map.len()) } else { 0 };
        Cursor { position: at.position.max(durable), seq, next: tail.durable_next.max(at.next) }
    }

    /// Records a corruption, and the loss of the records `first..upto`, which may be empty.
    fn note_lost(&mut self, corruption: Corruption, first: u64, upto: u64) {
        let gap = Gap::new(corruption, first, upto);
        match self
            .scanned_log
            .gaps
            .last_mut()
            .filter(|last| last.at.path == gap.at.path && last.upto == first)
        {
            // Adjacent corrupt batches are merged into one gap.
            Some(last) => *last = Gap::new(last.at.clone(), last.first, upto),
            None => self.scanned_log.gaps.push(gap),
        }
    }

    /// If the log had files but none is valid any more, continues after the last id in `tail`, so that no id is reused.
    fn skip_lost_ids(&mut self) {
        let Some(tail) = self.tail else { return };
        if !self.scanned_log.slots.is_empty() {
            return;
        }
        let damaged = self.files.iter().find(|(_, kind)| matches!(kind, HeaderState::Damaged));
        let is_gone = tail.durable_seq > 0 && self.files.iter().all(|(_, header)| header.valid().is_none());
        let number = match damaged {
            Some((number, _)) => *number,
            None if is_gone => tail.number,
            None => return,
        };
        self.note_lost(self.missing_file(number), tail.first.max(1), tail.durable_next.max(1));
        self.scanned_log.state.first = tail.first;
        self.scanned_log.at.next = tail.durable_next.max(1);
        self.scanned_log.at.seq = tail.durable_seq.saturating_add(1);
    }

    /// Finds the skips that are stored as lost records, as earlier versions write them.
    ///
    /// The files prove a skip: one ends at the gap with all of its batches intact, and its successor begins after the gap.
    /// Without that proof the ids stay lost. So do those before a missing file, which may have rolled the skip back.
    fn recognize_skips(&mut self) -> Result<(), Error> {
        let headers: Vec<SegmentHeader> = self.scanned_log.slots.iter().map(|slot| slot.header).collect();
        let mut end = u64::MAX;
        for (header, next_file) in headers.iter().zip(headers.iter().skip(1)).rev() {
            if header.number.saturating_add(1) != next_file.number {
                break;
            }
            end = end.min(next_file.first);

            let state = &self.scanned_log.state;
            let is_candidate = |(first, last): &(u64, u64)| {
                last.saturating_add(1) == end
                    && (header.first..end).contains(first)
                    && *last >= state.first
                    && !state.is_skipped(*first, *last)
            };
            if let Some((first, _)) = state.lost.iter().copied().find(is_candidate)
                && self.intact_end(header, next_file)? == Some(first)
            {
                self.scanned_log.state.skips.add(first..end);
            }
        }
        Ok(())
    }

    /// Returns the id after the last record of a full file, or `None` unless all of its batches are local and intact.
    fn intact_end(&self, header: &SegmentHeader, next_file: &SegmentHeader) -> Result<Option<u64>, Error> {
        let segment = self.open(header)?;
        let mut scanner = segment.scanner();
        while scanner.at.seq < next_file.first_seq {
            if scanner.next_batch()?.is_none() {
                return Ok(None);
            }
        }
        Ok(Some(scanner.at.next))
    }

    /// Records the gaps that missing or corrupt files leave in the untrimmed part of the log.
    fn note_gaps(&mut self) -> Result<(), Error> {
        let trimmed = self.scanned_log.state.first.max(1);
        // Files that a rollback has superseded are skipped, because none of their records is missing.
        let slots = without_superseded(self.scanned_log.slots.clone());
        if let Some(header) = slots.first().map(|slot| slot.header).filter(|header| header.first > trimmed) {
            self.note_lost(self.missing_file(header.number.saturating_sub(1)), trimmed, header.first);
        }
        for (earlier_slot, later_slot) in slots.iter().zip(slots.iter().skip(1)) {
            let number = earlier_slot.header.number.saturating_add(1);
            // The gap after a file that was read is already noted. Files with only trimmed records may be
            // removed in any order.
            if number == later_slot.header.number
                || earlier_slot.get().is_some()
                || later_slot.header.first <= trimmed
            {
                continue;
            }
            let segment = self.open(&earlier_slot.header)?;
            // A stub does not say where its records end, and a copy of a log omits the files that a rollback superseded.
            if absent::is_stand_in(&segment.map) {
                continue;
            }
            segment.scan(u64::MAX, earlier_slot.header.first)?;
            if segment.next() < later_slot.header.first {
                self.note_lost(
                    self.missing_file(number),
                    segment.next().max(trimmed),
                    later_slot.header.first,
                );
            }
        }
        Ok(())
    }

    fn missing_file(&self, number: u64) -> Corruption {
        let path = data_path(self.parameters, number);
        let exists = self.files.iter().any(|(listed_number, _)| *listed_number == number);
        let what = if exists { "its header does not match its checksum" } else { "the file is missing" };
        Corruption::of(&path, what)
    }

    /// Decides for each file after the end of the log whether it is set aside, deleted or kept.
    fn classify_later_files(&mut self) {
        let last = self.scanned_log.slots.last().map(|slot| slot.header.number);
        for (number, kind) in self.files.iter().filter(|(number, _)| last.is_none_or(|last| *number > last)) {
            match kind {
                HeaderState::Damaged => {
                    let path = data_path(self.parameters, *number);
                    let what = "its header does not match its checksum; the whole file is moved aside";
                    let next = self.scanned_log.at.next;
                    self.scanned_log.gaps.push(Gap::new(Corruption::of(&path, what), next, next));
                    self.scanned_log.set_aside.push(*number);
                }
                HeaderState::Valid(_) => self.scanned_log.discarded.push(*number),
                // A blank file stays until its number is needed again, because deleting up to a gigabyte is slow.
                HeaderState::Blank => {}
            }
        }
    }
}

/// Returns the numbers of the existing data files, in order.
pub(crate) fn data_files(disk: &Disk, parameters: &Parameters) -> Result<Vec<u64>, Error> {
    let per_dir = u64::from(parameters.index_file_num_per_dir);
    let number =
        |(dir, file): (u64, u64)| dir.checked_mul(per_dir)?.checked_add(file).filter(|_| file < per_dir);
    let mut numbers: Vec<u64> = files_in_dirs(disk)?.into_iter().filter_map(number).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Returns the existing data files, whatever the parameters are: the number of the directory, and that of the file in
/// it. Files with other names are ignored.
pub(crate) fn files_in_dirs(disk: &Disk) -> Result<Vec<(u64, u64)>, Error> {
    let mut files = Vec::new();
    for dir in numbered::<u64>(disk, Path::new(""), Kind::Dir, "")? {
        // A writer with a size limit removes the directories that it has emptied.
        let numbers = host::if_exists(numbered(disk, Path::new(&dir.to_string()), Kind::File, "data."))?;
        files.extend(numbers.into_iter().flatten().map(|file| (dir, file)));
    }
    Ok(files)
}

/// Reads the headers of all data files, in the order of their numbers.
fn read_headers(disk: &Disk, parameters: &Parameters) -> Result<Vec<(u64, HeaderState)>, Error> {
    let mut files = Vec::new();
    let mut log_id = None;
    for number in data_files(disk, parameters)? {
        let path = data_path(parameters, number);
        let kind = match probe_header(disk, &path)? {
            // Checked before the file number: with wrong parameters all numbers would be wrong, and every file would
            // look blank.
            HeaderState::Valid(header) if header.metadata_crc != parameters.checksum() => {
                let what = "it does not match the parameters that the data files were written with: `loghold \
                     log repair` can often restore it";
                return Err(Corruption::of(Path::new(METADATA), what).into());
            }
            // A recycled file that has not been written yet still has its old number in its header.
            HeaderState::Valid(header) if header.number != number => HeaderState::Blank,
            HeaderState::Valid(header) if *log_id.get_or_insert(header.log_id) != header.log_id => {
                HeaderState::Damaged
            }
            header => header,
        };
        files.push((number, kind));
    }
    Ok(files)
}
