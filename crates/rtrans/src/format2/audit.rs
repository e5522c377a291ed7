//! The integrity check of format 2, which reads every batch and compares every index with its data file. Also has the
//! helpers for repairs and backups.
//!
//! A *gap* is a range of ids without readable records. A gap is not reported as corruption if its ids were skipped on
//! purpose, or if a repair has marked it as lost. A *slot* is the entry of one data file in the log's list of files.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};

use host::{Disk, if_exists};

use super::absent;
use super::batch_scanner::LostRange;
use super::index_file::{self, IndexFile};
use super::recover::{self, ScannedLog, data_files, files_in_dirs};
use super::segment::{Segment, data_path, read_header};
use super::segment_header::SegmentHeader;
use crate::audit::Audit;
use crate::error::{Corruption, Error};
use crate::findings::{FindingKind, Severity};
use crate::ids::TransId;
use crate::options::Threads;
use crate::parameters::Parameters;
use crate::snapshot::Snapshot;
use crate::tail_file::{self, Tail, TailStatus};

/// Checks a whole log.
pub(crate) fn audit(disk: &Disk, parameters: &Parameters, audit: &mut Audit<'_>) -> Result<(), Error> {
    let status = TailStatus::read(disk);
    let scanned_log = recover::find_beside_writer(disk, parameters)?;
    let first_stored_id =
        scanned_log.slots.iter().map(|slot| slot.header.first).min().unwrap_or(scanned_log.at.next);
    let first = scanned_log.state.first.max(first_stored_id).max(1);
    audit.set_bounds(first, scanned_log.at.next);
    let skips = &scanned_log.state.skips;
    let last = TransId::new(skips.end_before(scanned_log.at.next).saturating_sub(1));
    audit.findings.ids =
        TransId::new(skips.first_from(first)).zip(last).filter(|(first, last)| first <= last);
    audit.positions.clone_from(&scanned_log.state.positions);
    audit.timelines.clone_from(&scanned_log.state.timelines);

    for number in data_files(disk, parameters)? {
        let path = data_path(parameters, number);
        audit.progress.bytes_all = audit.progress.bytes_all.saturating_add(len_of(disk, &path)?.unwrap_or(0));
    }

    for (from, last) in scanned_log.state.lost.iter().filter(|(from, last)| *last >= first.max(*from)) {
        if scanned_log.state.is_skipped(*from, *last) {
            continue;
        }
        let at = Corruption::of(Path::new(""), "a repair has discarded them").with_lost_ids(*from, *last);
        audit.note(Severity::Note, FindingKind::KnownGap, at);
    }
    FileAudit { disk, parameters, scanned_log: &scanned_log, status, first, audit }.read()
}

/// The state of a check while it reads the data files.
struct FileAudit<'a, 'b> {
    disk: &'a Disk,
    parameters: &'a Parameters,
    scanned_log: &'a ScannedLog,
    /// The status of `tail` before the files were listed.
    status: TailStatus,
    /// Records before this one are trimmed, so their corruption is not reported.
    first: u64,
    audit: &'a mut Audit<'b>,
}

impl FileAudit<'_, '_> {
    fn read(&mut self) -> Result<(), Error> {
        let slots = &self.scanned_log.slots;
        for (index, slot) in slots.iter().enumerate() {
            let later_slots = slots.get(index.saturating_add(1)..).unwrap_or_default();
            let next_header = later_slots.first().map(|slot| slot.header);
            // Records from here on were rolled back.
            let end =
                later_slots.iter().map(|slot| slot.header.first).min().unwrap_or(self.scanned_log.at.next);
            if let Some(segment) = slot.get() {
                // This file was already read to find the end of the log.
                let gaps = self.scanned_log.gaps.iter().filter(|gap| gap.at.path == segment.path);
                let lost: Vec<Range<u64>> = gaps.map(|gap| gap.first..gap.upto).collect();
                self.count(segment, next_header, end, &lost)?;
            } else if let Some(next_header) = next_header.filter(|_| self.needs_reading(slot.header.number)) {
                self.read_file(&slot.header, next_header, end)?;
            }
        }

        for gap in &self.scanned_log.gaps {
            // A missing file was already reported with its records if the file before it was read.
            let is_match = |(first, upto): (u64, u64)| {
                gap.first < upto && first < gap.upto || (first, upto) == (gap.first, gap.upto)
            };
            let mut reported =
                self.audit.findings.list.iter().filter(|finding| finding.at.path == gap.at.path);
            let is_reported = reported.any(|finding| finding.gap.is_some_and(is_match));
            if !is_reported && !self.scanned_log.state.is_marked_lost(gap.first, gap.upto) {
                self.audit.note_gap(gap.at.clone(), gap.first, gap.upto);
            }
        }

        if let Some(torn) = &self.scanned_log.recovery.torn
            && !self.status.may_be_writing(self.scanned_log.at.next)
        {
            let what = format!(
                "an unfinished write of {} bytes: it is truncated when the log is opened",
                torn.bytes
            );
            let at = Corruption::at(&torn.path, torn.offset, what);
            self.audit.note(Severity::Note, FindingKind::TornTail, at);
        }
        Ok(())
    }

    /// Returns false if this is a recheck, and no suspected finding can come from this full file. Reading a file also
    /// shows that the next one is missing.
    fn needs_reading(&self, number: u64) -> bool {
        let Some(suspects) = &self.audit.suspects else { return true };
        let paths = [
            data_path(self.parameters, number),
            data_path(self.parameters, number.saturating_add(1)),
            index_file::index_path(self.parameters, number),
        ];
        suspects.iter().any(|suspect| paths.contains(&suspect.at.path))
    }

    /// Verifies a full file. `next_header` is the header of the next file, and records from `end` on were rolled back.
    fn read_file(
        &mut self,
        header: &SegmentHeader,
        next_header: SegmentHeader,
        end: u64,
    ) -> Result<(), Error> {
        let path = data_path(self.parameters, header.number);
        // A writer may have trimmed it since the files were listed.
        let Some(file) = if_exists(self.disk.open_file(&path))? else { return Ok(()) };
        // The check must read the bytes on disk, and not the page cache.
        file.evict()?;
        drop(file);
        let segment = match Segment::open(self.disk, *header, self.parameters) {
            Err(Error::Io(error)) if error.kind() == ErrorKind::NotFound => return Ok(()),
            opened => opened?,
        };
        if absent::is_stand_in(&segment.map) {
            return Ok(());
        }

        let lost = segment.scan(next_header.first_seq, next_header.first)?;
        for LostRange { position, first, upto } in lost.iter().copied() {
            let next_number = header.number.saturating_add(1);
            let at = if upto >= next_header.first && next_header.number > next_number {
                // The file ends with these records, because later files are missing.
                let path = data_path(self.parameters, next_number);
                let what = "the file is missing, or its header is corrupt; its records cannot be read";
                Corruption::of(&path, what)
            } else {
                Corruption::at(&path, position, recover::DAMAGED)
            };
            for ids in self.scanned_log.state.missing_records(first..upto, end) {
                if ids.end > self.first && !self.scanned_log.state.is_marked_lost(ids.start, ids.end) {
                    self.audit.note_gap(at.clone(), ids.start, ids.end);
                }
            }
        }

        let lost: Vec<Range<u64>> = lost.iter().map(|lost| lost.first..lost.upto).collect();
        self.count(&segment, Some(next_header), end, &lost)
    }

    /// Counts the records of a file before `end`. If the file has no corruption, also compares its index with it.
    fn count(
        &mut self,
        segment: &Segment,
        next_header: Option<SegmentHeader>,
        end: u64,
        lost: &[Range<u64>],
    ) -> Result<(), Error> {
        // If all records of a file are trimmed or rolled back, its index is removed before the file.
        if lost.is_empty() && next_header.is_some() && end > self.first {
            self.compare_index(segment)?;
        }
        let from = segment.header.first.max(self.first);
        let end = segment.next().min(end);
        let skips = &self.scanned_log.state.skips;
        let lost: u64 = lost.iter().map(|lost| skips.count(lost.start.max(from)..lost.end.min(end))).sum();
        self.audit.findings.files += 1;
        self.audit.count_records(skips.count(from..end).saturating_sub(lost), segment.map.len())
    }

    /// Compares the index of a full file with the file.
    fn compare_index(&mut self, segment: &Segment) -> Result<(), Error> {
        let Some(mut table) = segment.memory_table() else { return Ok(()) };
        let path = &index_file::index_path(self.parameters, segment.header.number);
        // An index that was rebuilt without the log's state lists the skipped ids after the last record as a hole.
        if let Some(index) = IndexFile::open(self.disk, path, &segment.header) {
            table.push_hole(segment.id(index.header.count));
        }

        let file = if_exists(self.disk.open_file(path))?;
        let stored = file.map(|file| file.read_all(u64::MAX)).transpose()?;
        let expected = index_file::encode(&segment.header, &table);
        let stored_bytes = stored.as_deref().unwrap_or_default();
        if stored_bytes == expected || expected.starts_with(stored_bytes) && self.is_index_pending(segment)? {
            return Ok(());
        }

        let what = match stored {
            None => "the index is missing",
            Some(_) => match IndexFile::open(self.disk, path, &segment.header) {
                Some(index) if index.verified_body().is_some() => "the index does not agree with its data",
                _ => "the index does not match its checksums",
            },
        };
        self.audit.note(Severity::Mendable, FindingKind::Index, Corruption::of(path, what));
        Ok(())
    }

    /// Returns true if a running writer may not have finished the index of a full file yet. It writes indexes in the
    /// background, in the order of their files.
    fn is_index_pending(&self, segment: &Segment) -> Result<bool, Error> {
        if !self.status.is_writing() {
            return Ok(false);
        }
        for slot in self.scanned_log.slots.iter().filter(|slot| slot.header.number > segment.header.number) {
            if len_of(self.disk, &index_file::index_path(self.parameters, slot.header.number))?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Rebuilds the index of a full file from its data, durably.
pub(crate) fn rebuild_index(disk: &Disk, parameters: &Parameters, path: &Path) -> Result<(), Error> {
    let scanned_log = recover::find(disk, parameters, tail_file::read(disk), Threads::None)?;
    let headers: Vec<SegmentHeader> = scanned_log.slots.iter().map(|slot| slot.header).collect();
    let is_match = |pair: &&[SegmentHeader]| {
        pair.first().is_some_and(|header| index_file::index_path(parameters, header.number) == path)
    };
    let Some([header, next_header]) = headers.windows(2).find(is_match) else { return Ok(()) };
    let segment = Segment::open(disk, *header, parameters)?;
    segment.scan(next_header.first_seq, next_header.first)?;
    let Some(table) = segment.memory_table() else { return Ok(()) };
    if_exists(disk.remove_file(path))?;
    Ok(disk.publish_file(path, &index_file::encode(&segment.header, &table))?)
}

/// Lists the files for a backup. The last data file is copied only up to its last complete batch.
pub(crate) fn snapshot(disk: &Disk, parameters: &Parameters) -> Result<Snapshot, Error> {
    let scanned_log = recover::find(disk, parameters, tail_file::read(disk), Threads::None)?;
    // The oldest files come first, each with its index, so that the copy stays ahead of trims.
    let mut files = Vec::new();
    if let Some((last, full)) = scanned_log.slots.split_last() {
        for slot in full {
            files.push((data_path(parameters, slot.header.number), None));
            let index = index_file::index_path(parameters, slot.header.number);
            if len_of(disk, &index)?.is_some() {
                files.push((index, None));
            }
        }
        files.push((data_path(parameters, last.header.number), Some(scanned_log.at.position)));
    }

    let tail = Tail {
        log_id: scanned_log.log_id,
        next: scanned_log.at.next,
        durable_next: scanned_log.at.next,
        durable_seq: scanned_log.at.seq.saturating_sub(1),
        number: scanned_log.slots.last().map_or(0, |slot| slot.header.number),
        position: scanned_log.at.position,
        first: scanned_log.state.first,
        is_clean: true,
        ..Tail::default()
    };
    Ok(Snapshot { files, dirs: Vec::new(), tail })
}

/// Returns the checksum of the parameters with which the data files were written, or `None` if no file has a
/// valid header.
pub(crate) fn metadata_crc(disk: &Disk) -> Result<Option<u32>, Error> {
    for path in data_paths(disk)? {
        if let Some(header) = read_header(disk, &path)? {
            return Ok(Some(header.metadata_crc));
        }
    }
    Ok(None)
}

/// Returns the lengths of the data files, each length once.
pub(crate) fn lens(disk: &Disk) -> Result<BTreeSet<u64>, Error> {
    data_paths(disk)?.iter().filter_map(|path| len_of(disk, path).transpose()).collect()
}

/// Returns true if there is any data file, whatever the parameters are.
pub(crate) fn has_files(disk: &Disk) -> Result<bool, Error> {
    Ok(!data_paths(disk)?.is_empty())
}

fn data_paths(disk: &Disk) -> Result<Vec<PathBuf>, Error> {
    let path = |(dir, file): (u64, u64)| PathBuf::from(format!("{dir}/data.{file}"));
    Ok(files_in_dirs(disk)?.into_iter().map(path).collect())
}

fn len_of(disk: &Disk, path: &Path) -> Result<Option<u64>, Error> {
    Ok(if_exists(disk.stat(path))?.map(|stat| stat.len))
}
