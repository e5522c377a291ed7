//! The part of a scan that filters one data file by record type (`Scan::types`). The file's offset table supplies the
//! candidates. Each type is checked again in the record's *frame*, its stored form, which has a checksum.

use std::ops::Range;

use super::batch::HOLE;
use super::segment::Segment;
use super::table::RecordLocation;
use crate::bytes::time_of;
use crate::error::Error;
use crate::frame::{FRAME_HEADER_BYTES, FrameHeader, read_frame};
use crate::ids::{TransId, TypeNo};
use crate::record::{RUN_BYTES, Row, SelectedRecords};

/// How many records are looked up at a time, so that the CPU can overlap their memory loads.
const LOCATIONS_MAX: usize = 64;

impl Segment {
    /// Adds the first records in `ids` that have one of these types to `selected`, up to about [`RUN_BYTES`]. Returns
    /// the id at which the search continues, which is `ids.end` if the file has no more.
    pub(crate) fn select(
        &self,
        types: &[u32],
        ids: Range<u64>,
        selected: &mut SelectedRecords,
    ) -> Result<u64, Error> {
        let Range { start: from, end } = ids;
        let (mut locations, mut next) = {
            let table = self.table();
            let first = self.ordinal(from);
            let end_ordinal = self.ordinal(end);
            let (locations, next) = table.find(types, first..end_ordinal, LOCATIONS_MAX)?;
            (locations, if next < end_ordinal { self.id(next) } else { end })
        };
        if next <= from {
            return self.select_one(types, from, selected);
        }

        // Three passes read all headers, copy all frames, and verify all checksums. In each pass the CPU can overlap
        // many memory loads.
        let lens = self.lens(&locations);
        if let Some(first_omitted) = locations.get(lens.len()) {
            next = self.id(first_omitted.ordinal);
            locations.truncate(lens.len());
        }
        let ranges = self.gather(&locations, &lens, &mut selected.bytes);

        for (location, range) in locations.iter().zip(ranges) {
            let id = self.id(location.ordinal);
            let frame = selected.bytes.get(range.clone()).and_then(|bytes| read_frame(bytes, id));
            if let Some(((frame, _), id)) = frame.zip(TransId::new(id)) {
                if types.contains(&frame.type_no) {
                    let payload = range.start.saturating_add(FRAME_HEADER_BYTES)..range.end;
                    let type_no = TypeNo(frame.type_no);
                    let appended_at = Some(time_of(location.appended_at));
                    selected.rows.push(Row { id, type_no, appended_at, bytes: payload });
                }
                continue;
            }

            // The record is compressed, lost or corrupt. A single read decompresses it, or reports the error.
            let resume_id = self.select_one(types, id, selected)?;
            // The size of a compressed record is unknown until it is read, so the limit is checked after each one.
            if resume_id == id || selected.bytes.len() >= RUN_BYTES {
                return Ok(resume_id);
            }
        }
        Ok(next)
    }

    /// Reads one record, and adds it if it has one of these types. Returns the id after it. If the record
    /// cannot be read and others were already selected, its own id is returned: the next search begins there
    /// and reports the error.
    fn select_one(&self, types: &[u32], id: u64, selected: &mut SelectedRecords) -> Result<u64, Error> {
        match self.read(id) {
            Ok(record) if types.contains(&record.type_no.0) => selected.push(record.as_ref()),
            Ok(_) => {}
            Err(error) if selected.is_empty() => return Err(error),
            Err(_) => return Ok(id),
        }
        Ok(id.saturating_add(1))
    }

    /// Returns the unverified frame lengths of as many records as fit into [`RUN_BYTES`], and at least of the first.
    /// The length is 0 for a frame that is compressed, lost or out of bounds.
    fn lens(&self, locations: &[RecordLocation]) -> Vec<usize> {
        let mut bytes_left = RUN_BYTES;
        let mut lens: Vec<usize> = Vec::with_capacity(locations.len());
        for location in locations {
            let len = self.len_at(location).unwrap_or(0);
            if len > bytes_left && !lens.is_empty() {
                break;
            }
            bytes_left = bytes_left.saturating_sub(len);
            lens.push(len);
        }
        lens
    }

    fn len_at(&self, location: &RecordLocation) -> Option<usize> {
        let offset = u64::from(location.offset.filter(|offset| *offset != HOLE)?);
        let mut header = [0; FRAME_HEADER_BYTES];
        self.map.read_exact_at(&mut header, offset).ok()?;
        let len = FRAME_HEADER_BYTES.saturating_add(FrameHeader::read(&header)?.len as usize);
        (offset.saturating_add(len as u64) <= self.map.len()).then_some(len)
    }

    /// Copies frames into a buffer, one after the other. Returns where each of them is.
    fn gather(&self, locations: &[RecordLocation], lens: &[usize], bytes: &mut Vec<u8>) -> Vec<Range<usize>> {
        let mut end = bytes.len();
        bytes.resize(end.saturating_add(lens.iter().sum()), 0);
        let mut ranges = Vec::with_capacity(locations.len());
        for (location, len) in locations.iter().zip(lens) {
            let range = end..end.saturating_add(*len);
            let frame = bytes.get_mut(range.clone()).unwrap_or_default();
            let is_read = location.offset.is_some_and(|at| self.map.read_exact_at(frame, at.into()).is_ok());
            end = range.end;
            ranges.push(if is_read { range } else { end..end });
        }
        ranges
    }
}

#[cfg(test)]
#[path = "../../tests/unit/select.rs"]
mod tests;
