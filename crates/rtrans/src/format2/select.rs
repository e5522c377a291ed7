//! Scans a data file for records of certain types. The offset table supplies the candidates, and each type is checked
//! again in the record itself, which has a checksum.

use std::ops::Range;

use super::batch::HOLE;
use super::segment::Segment;
use super::table::Spot;
use crate::bytes::time_of;
use crate::error::Error;
use crate::frame::{FRAME_HEAD_BYTES, FrameHead, read_frame};
use crate::ids::{TransId, TypeNo};
use crate::record::{RUN_BYTES, Row, Selected};

/// How many records are looked up at a time, so that the CPU can overlap their memory loads.
const SPOTS_MAX: usize = 64;

impl Segment {
    /// Adds the first records in `ids` that have one of these types to `found`, up to about [`RUN_BYTES`]. Returns
    /// the id at which the search continues, which is `ids.end` if the file has no more.
    pub(crate) fn select(&self, types: &[u32], ids: Range<u64>, found: &mut Selected) -> Result<u64, Error> {
        let Range { start: from, end } = ids;
        let (mut spots, mut next) = {
            let table = self.table();
            let first = self.ordinal(from);
            let upto = self.ordinal(end);
            let (spots, next) = table.find(types, first..upto, SPOTS_MAX)?;
            (spots, if next < upto { self.id(next) } else { end })
        };
        if next <= from {
            return self.select_one(types, from, found);
        }

        // Three passes read all headers, copy all frames, and verify all checksums. In each pass the CPU can overlap
        // many memory loads.
        let lens = self.lens(&spots);
        if let Some(left) = spots.get(lens.len()) {
            next = self.id(left.ordinal);
            spots.truncate(lens.len());
        }
        let places = self.gather(&spots, &lens, &mut found.bytes);

        for (spot, place) in spots.iter().zip(places) {
            let id = self.id(spot.ordinal);
            let frame = found.bytes.get(place.clone()).and_then(|bytes| read_frame(bytes, id));
            if let Some(((frame, _), id)) = frame.zip(TransId::new(id)) {
                if types.contains(&frame.type_no) {
                    let payload = place.start.saturating_add(FRAME_HEAD_BYTES)..place.end;
                    let type_no = TypeNo(frame.type_no);
                    let appended_at = Some(time_of(spot.appended_at));
                    found.rows.push(Row { id, type_no, appended_at, bytes: payload });
                }
                continue;
            }

            let after = self.select_one(types, id, found)?;
            // The size of a compressed record is unknown until it is read, so the limit is checked after each one.
            if after == id || found.bytes.len() >= RUN_BYTES {
                return Ok(after);
            }
        }
        Ok(next)
    }

    /// Reads one record, and adds it if it has one of these types. Returns the id after it. If the record
    /// cannot be read and others were already selected, its own id is returned: the next search begins there
    /// and reports the error.
    fn select_one(&self, types: &[u32], id: u64, selected: &mut Selected) -> Result<u64, Error> {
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
    fn lens(&self, spots: &[Spot]) -> Vec<usize> {
        let mut left = RUN_BYTES;
        let mut lens: Vec<usize> = Vec::with_capacity(spots.len());
        for spot in spots {
            let len = self.len_at(spot).unwrap_or(0);
            if len > left && !lens.is_empty() {
                break;
            }
            left = left.saturating_sub(len);
            lens.push(len);
        }
        lens
    }

    fn len_at(&self, spot: &Spot) -> Option<usize> {
        let offset = u64::from(spot.offset.filter(|offset| *offset != HOLE)?);
        let mut head = [0; FRAME_HEAD_BYTES];
        self.map.read_exact_at(&mut head, offset).ok()?;
        let len = FRAME_HEAD_BYTES.saturating_add(FrameHead::read(&head)?.len as usize);
        (offset.saturating_add(len as u64) <= self.map.len()).then_some(len)
    }

    /// Copies frames into a buffer, one after the other. Returns where each of them is.
    fn gather(&self, spots: &[Spot], lens: &[usize], bytes: &mut Vec<u8>) -> Vec<Range<usize>> {
        let mut end = bytes.len();
        bytes.resize(end.saturating_add(lens.iter().sum()), 0);
        let mut places = Vec::with_capacity(spots.len());
        for (spot, len) in spots.iter().zip(lens) {
            let place = end..end.saturating_add(*len);
            let frame = bytes.get_mut(place.clone()).unwrap_or_default();
            let is_read = spot.offset.is_some_and(|at| self.map.read_exact_at(frame, at.into()).is_ok());
            end = place.end;
            places.push(if is_read { place } else { end..end });
        }
        places
    }
}

#[cfg(test)]
#[path = "../../tests/unit/select.rs"]
mod tests;
