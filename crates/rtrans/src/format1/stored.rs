//! Decodes and verifies the records of format 1, and detects which program wrote them: this one, or the original in
//! Ruby. A record's index entry, header and payload must all agree. An error names the file and the offset.
//!
//! A *slot* is the place of a record's entry in an index file, and the *stride* is the size of a slot. The original
//! program wraps each payload in Marshal, Ruby's serialization format, whose strings are parsed at the end of this
//! file.

use std::borrow::Cow;
use std::io;

use host::if_exists;

use crate::bytes::{crc32, u64_at};
use crate::codec::{Codec, inflate};
use crate::error::{Corruption, Error};
use crate::format1::files::{Dirs, Files, list_files};
use crate::format1::geometry::{
    DATA_HEADER_BYTES, DataHeader, ENTRY_BYTES, Entry, FileKey, FileKind, Geometry, Layout, Slot, is_blank,
};
use crate::parameters::{Parameters, RUBY_ENTRY_BYTES, SIZE_PER_INDEX_MAX};

/// The largest size of a record, both as it is stored and as it was appended. A larger length is corruption, and
/// so are bytes that would decompress to more.
const RECORD_BYTES_MAX: usize = 1 << 30;

/// The largest stored size of a record, because zlib adds up to a thousandth to what it cannot compress.
const STORED_BYTES_MAX: u32 = (1 << 30) + (1 << 21);

/// Up to this length, a record is read without first checking how long the file is. For a longer record, that check
/// keeps a corrupt length from causing a large allocation.
pub(crate) const UNCHECKED_BYTES_MAX: u32 = 64 << 10;

/// How a payload is stored in a data file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PayloadEncoding {
    /// As it was appended.
    Raw,
    /// Compressed with zlib.
    Zlib,
    /// As a string in Ruby's Marshal format.
    Marshal,
    /// Compressed with zlib, and then stored as a string in Marshal.
    MarshalZlib,
}

impl PayloadEncoding {
    /// Returns the payload as it was appended, or `None` if it cannot be decoded.
    pub(crate) fn decode_payload(self, stored: &[u8]) -> Option<Cow<'_, [u8]>> {
        match self {
            PayloadEncoding::Raw => Some(stored.into()),
            PayloadEncoding::Zlib => inflate(stored, RECORD_BYTES_MAX).map(Cow::Owned),
            // The original program stores any object. One that is not a string is returned as it is stored.
            PayloadEncoding::Marshal => Some(string_in(stored).unwrap_or(stored).into()),
            PayloadEncoding::MarshalZlib => inflate(string_in(stored)?, RECORD_BYTES_MAX).map(Cow::Owned),
        }
    }
}

/// The variant of format 1 that a log uses: everything needed to locate and decode a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordFormat {
    pub(crate) geometry: Geometry,
    pub(crate) layout: Layout,
    pub(crate) encoding: PayloadEncoding,
}

/// A record's index entry, validated against the slot in which it was found.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocatedRecord {
    pub(crate) id: u64,
    pub(crate) slot: Slot,
    pub(crate) entry: Entry,
    /// Where its header begins in its data file.
    pub(crate) offset: u64,
}

impl LocatedRecord {
    /// Returns the data file that contains the record.
    pub(crate) fn key(&self) -> FileKey {
        FileKey { dir: self.slot.dir, kind: FileKind::Data, file: self.entry.file_no }
    }

    /// Returns where the payload ends in its data file.
    pub(crate) fn end(&self) -> u64 {
        self.offset.saturating_add(DATA_HEADER_BYTES as u64).saturating_add(u64::from(self.entry.len))
    }
}

impl RecordFormat {
    /// Returns how long a file may become, except for a data file with a single larger record.
    pub(crate) fn len_max(&self, key: FileKey) -> u64 {
        match key.kind {
            FileKind::Index => self.geometry.per_file.saturating_mul(u64::from(self.layout.stride())),
            FileKind::Data => self.geometry.file_bytes_max,
        }
    }

    /// Decodes the index entry of a record, and validates it against its id and slot.
    pub(crate) fn locate(&self, id: u64, slot: Slot, bytes: &[u8]) -> Result<LocatedRecord, Error> {
        let corrupt_entry =
            |what: String| corruption_error(id, slot.key(), slot.offset(self.layout.stride()), what);
        let entry =
            self.layout.decode(bytes).ok_or_else(|| corrupt_entry("it is not an index entry".to_owned()))?;
        if entry.transid != id {
            return Err(corrupt_entry(format!("the index entry says transid {}, not {id}", entry.transid)));
        }
        if entry.dir_no != slot.dir {
            return Err(corrupt_entry(format!(
                "the index entry says directory {}, not {}",
                entry.dir_no, slot.dir
            )));
        }
        if entry.len > STORED_BYTES_MAX {
            return Err(corrupt_entry(format!(
                "the index entry says {} bytes, more than the maximum record size",
                entry.len
            )));
        }
        let offset = self.geometry.offset_of(entry.address(), entry.len);
        let offset =
            offset.ok_or_else(|| corrupt_entry(format!("the index entry says block {}", entry.blk_no)))?;
        Ok(LocatedRecord { id, slot, entry, offset })
    }

    /// Reads the entry of a record.
    pub(crate) fn find(&self, files: &Files, id: u64) -> Result<LocatedRecord, Error> {
        let slot = self.geometry.slot_of(id).ok_or_else(|| id_out_of_range(id))?;
        let mut bytes = [0; RUBY_ENTRY_BYTES as usize];
        let entry = bytes.get_mut(..self.layout.stride().min(40) as usize).unwrap_or_default();
        let offset = slot.offset(self.layout.stride());
        let read = files.get(slot.key()).and_then(|file| file.read_exact_at(entry, offset));
        read.map_err(|cause| read_error(id, slot.key(), offset, cause))?;
        self.locate(id, slot, entry)
    }

    /// Reads the stored bytes of a record, and compares them with what its entry says.
    pub(crate) fn fetch(files: &Files, located: &LocatedRecord) -> Result<Vec<u8>, Error> {
        let LocatedRecord { id, entry, offset, .. } = *located;
        let to_read_error = |cause| read_error(id, located.key(), offset, cause);
        let file = files.get(located.key()).map_err(to_read_error)?;
        if entry.len > UNCHECKED_BYTES_MAX && file.len().map_err(to_read_error)? < located.end() {
            return Err(to_read_error(io::ErrorKind::UnexpectedEof.into()));
        }
        let mut bytes = vec![0; DATA_HEADER_BYTES.saturating_add(entry.len as usize)];
        file.read_exact_at(&mut bytes, offset).map_err(to_read_error)?;
        Self::verify(located, &bytes)?;
        bytes.drain(..DATA_HEADER_BYTES);
        Ok(bytes)
    }

    /// Compares header and payload with the entry. Returns the stored payload.
    pub(crate) fn verify<'a>(located: &LocatedRecord, bytes: &'a [u8]) -> Result<&'a [u8], Error> {
        let LocatedRecord { id, entry, offset, .. } = *located;
        let corrupt_record = |what: String| corruption_error(id, located.key(), offset, what);
        let parts = DataHeader::read_from(bytes).zip(bytes.get(DATA_HEADER_BYTES..));
        let (header, stored) = parts.ok_or_else(|| corrupt_record("the record is too short".to_owned()))?;
        if header.transid != id {
            return Err(corrupt_record(format!(
                "the record's header says transid {}, not {id}",
                header.transid
            )));
        }

        if header.checksum != entry.checksum {
            let in_data = header.checksum;
            let in_index = entry.checksum;
            return Err(corrupt_record(format!(
                "the record's header says checksum {in_data:08x}, the index says {in_index:08x}"
            )));
        }
        let crc = crc32(stored);
        if crc != entry.checksum {
            return Err(corrupt_record(format!(
                "the record has checksum {crc:08x}, not {:08x}",
                entry.checksum
            )));
        }
        Ok(stored)
    }

    /// Returns the payload as it was appended.
    pub(crate) fn decode_payload<'a>(
        &self,
        located: &LocatedRecord,
        stored: &'a [u8],
    ) -> Result<Cow<'a, [u8]>, Error> {
        let what = "the record cannot be decompressed, or exceeds the maximum record size";
        let decoded = self.encoding.decode_payload(stored);
        decoded.ok_or_else(|| corruption_error(located.id, located.key(), located.offset, what))
    }
}

/// Returns the error for an id that no directory can hold.
pub(crate) fn id_out_of_range(id: u64) -> Error {
    let what = format!("no directory can hold record {id}: directories are numbered with 32 bits");
    Error::BadParameters { name: "index_num_per_file", given: id, wanted: what }
}

/// Converts a read error. A missing or short file is corruption, and any other failure is an I/O error.
fn read_error(id: u64, key: FileKey, offset: u64, cause: io::Error) -> Error {
    let what = match cause.kind() {
        io::ErrorKind::NotFound => "the file is missing",
        io::ErrorKind::UnexpectedEof => "the file ends before the record does",
        _ => return cause.into(),
    };
    corruption_error(id, key, offset, what)
}

/// Returns the error for a record that is corrupt at this offset of this file.
fn corruption_error(id: u64, key: FileKey, offset: u64, what: impl Into<String>) -> Error {
    Corruption::at(&key.path(), offset, what).with_lost_ids(id, id).into()
}

/// How many entries are probed to detect the format. There are more than two, so that one corrupt entry does not
/// decide.
const PROBED_ENTRIES: u64 = 16;

/// Detects the layout of the index entries and the encoding of the payloads.
///
/// Probes the first non-blank index file with the stride from the parameters (usually 36 bytes) and with 40 bytes,
/// and chooses the stride that finds more entries. The records themselves then decide between the 40-byte variants.
pub(crate) fn detect_format(
    files: &Files,
    parameters: &Parameters,
    dirs: &Dirs,
) -> Result<RecordFormat, Error> {
    let geometry = Geometry::new(parameters)?;
    let plain = Layout::Plain { stride: parameters.size_per_index };
    let encoding = |layout| match (layout, parameters.codec()) {
        (Layout::Plain { .. }, Codec::Zlib) => PayloadEncoding::Zlib,
        (Layout::Plain { .. }, _) => PayloadEncoding::Raw,
        (_, Codec::Zlib) => PayloadEncoding::MarshalZlib,
        (_, _) => PayloadEncoding::Marshal,
    };
    let format = |layout| RecordFormat { geometry, layout, encoding: encoding(layout) };

    let Some((slot, first_bytes, file_len)) = read_first_index(files, dirs)? else {
        return validate_plain(format(plain), parameters);
    };
    let first_id = geometry.id_of(slot).unwrap_or(0);
    let ruby_stride = u64::from(RUBY_ENTRY_BYTES);
    let stride = u64::from(parameters.size_per_index);
    let entries_found = count_aligned_entries(&first_bytes, first_id, stride);
    let ruby_entries_found = count_aligned_entries(&first_bytes, first_id, ruby_stride);
    // A tie, as with a single entry, is decided by the length of the file: is it a multiple of only the Ruby stride?
    let has_ruby_length =
        file_len.is_multiple_of(ruby_stride) && file_len.checked_rem(stride).is_none_or(|rest| rest != 0);
    if entries_found > ruby_entries_found
        || (entries_found == ruby_entries_found && stride != ruby_stride && !has_ruby_length)
    {
        return validate_plain(format(plain), parameters);
    }

    let mut best_layout = Layout::Ruby;
    let mut most_valid = 0;
    for layout in [Layout::Ruby, Layout::RubyUntyped, Layout::Plain { stride: RUBY_ENTRY_BYTES }] {
        let valid_count = count_valid_records(files, &format(layout), first_id)?;
        if valid_count > most_valid {
            best_layout = layout;
            most_valid = valid_count;
        }
    }
    Ok(format(best_layout))
}

/// Returns an error if the stride of this program's own layout is too small for an entry, or so large that it
/// would cause large allocations.
fn validate_plain(format: RecordFormat, parameters: &Parameters) -> Result<RecordFormat, Error> {
    let given = parameters.size_per_index;
    if !(ENTRY_BYTES..=SIZE_PER_INDEX_MAX).contains(&given) {
        let wanted = "it must be 36 to 4096 in format 1".to_owned();
        return Err(Error::BadParameters { name: "size_per_index", given: u64::from(given), wanted });
    }
    Ok(format)
}

/// Finds the first index file that is not blank. Returns its first slot, its first 64 KiB, and its length.
fn read_first_index(files: &Files, dirs: &Dirs) -> Result<Option<(Slot, Vec<u8>, u64)>, Error> {
    for dir in &dirs.numbers {
        for key in list_files(files, *dir, FileKind::Index)? {
            let Some(file) = if_exists(files.get(key))? else { continue };
            let len = file.len()?;
            let mut first_bytes = vec![0; 16 * 4096];
            let read = file.read_at(&mut first_bytes, 0)?;
            first_bytes.truncate(read);
            if !is_blank(&first_bytes) {
                return Ok(Some((Slot { dir: *dir, file: key.file, number: 0 }, first_bytes, len)));
            }
        }
    }
    Ok(None)
}

/// Returns how many of the first slots begin with the expected record id, if slots are `stride` bytes apart.
fn count_aligned_entries(first_bytes: &[u8], first_id: u64, stride: u64) -> u64 {
    let has_expected_id = |number: &u64| {
        let offset = number.checked_mul(stride).and_then(|offset| usize::try_from(offset).ok());
        offset.and_then(|offset| u64_at(first_bytes, offset)) == first_id.checked_add(*number)
    };
    (0..PROBED_ENTRIES).filter(has_expected_id).count() as u64
}

/// Returns how many of the first records are valid if they are read with `format`. One record would not be enough,
/// because the entry of a record at the beginning of a data file looks the same in several layouts.
fn count_valid_records(files: &Files, format: &RecordFormat, first_id: u64) -> Result<u64, Error> {
    let is_of_ruby = matches!(format.layout, Layout::Ruby | Layout::RubyUntyped);
    let mut valid_count = 0u64;
    for id in first_id..first_id.saturating_add(PROBED_ENTRIES) {
        match format.find(files, id).and_then(|located| RecordFormat::fetch(files, &located)) {
            Ok(stored) if !is_of_ruby || stored.starts_with(&MARSHAL_VERSION) => valid_count += 1,
            Err(Error::Io(error)) => return Err(Error::Io(error)),
            _ => {}
        }
    }
    Ok(valid_count)
}

/// The first bytes of each Marshal document: the format version that every Ruby since 1.8 writes.
const MARSHAL_VERSION: [u8; 2] = [4, 8];

/// Returns the string in a Marshal document. A binary string is tagged `"`. A string that is followed by its character
/// encoding is tagged `I"`.
///
/// Returns `None` for other objects, and for documents that end too early or too late.
pub(crate) fn string_in(document: &[u8]) -> Option<&[u8]> {
    let object = document.strip_prefix(&MARSHAL_VERSION)?;
    if let Some(string) = object.strip_prefix(b"\"") {
        let (bytes, rest) = split_sequence(string)?;
        return rest.is_empty().then_some(bytes);
    }
    let (bytes, variables) = split_sequence(object.strip_prefix(b"I\"")?)?;
    is_encoding(variables)?.then_some(bytes)
}

/// Returns whether the instance variables after a string are just its encoding: `E` with true or false, or `encoding`
/// with a name. Returns `None` if they cannot be parsed.
fn is_encoding(variables: &[u8]) -> Option<bool> {
    let (count, rest) = split_integer(variables)?;
    let (symbol, value) = split_sequence(rest.strip_prefix(b":")?)?;
    let is_known = match symbol {
        b"E" => value == b"T" || value == b"F",
        b"encoding" => split_sequence(value.strip_prefix(b"\"")?)?.1.is_empty(),
        _ => false,
    };
    Some(count == 1 && is_known)
}

/// Reads a length-prefixed byte sequence. Returns its bytes and the rest of the input.
fn split_sequence(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = split_integer(bytes)?;
    rest.split_at_checked(len)
}

/// Reads a non-negative integer, and returns it with the rest of the input. Marshal stores 0 as 0, and 1 to 122 as one
/// byte with 5 added. A larger integer is a byte count of up to four, followed by that many little-endian bytes.
fn split_integer(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let (first_byte, rest) = bytes.split_first()?;
    match first_byte {
        0 => Some((0, rest)),
        1..=4 => {
            let (digits, rest) = rest.split_at_checked(usize::from(*first_byte))?;
            let mut le_bytes = [0; 4];
            le_bytes.get_mut(..digits.len())?.copy_from_slice(digits);
            Some((u32::from_le_bytes(le_bytes) as usize, rest))
        }
        6..=127 => Some((usize::from(*first_byte).checked_sub(5)?, rest)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What Ruby 3.1 writes.
    #[test]
    fn strings_of_every_encoding_are_read() {
        let documents: [(&[u8], &[u8]); 6] = [
            (b"\x04\x08\"\x0ahello", b"hello"),
            (b"\x04\x08I\"\x0ahello\x06:\x06ET", b"hello"),
            (b"\x04\x08I\"\x0ahello\x06:\x06EF", b"hello"),
            (b"\x04\x08I\"\x0ahello\x06:\x0dencoding\"\x0eShift_JIS", b"hello"),
            (b"\x04\x08\"\x00", b""),
            (b"\x04\x08I\"\x00\x06:\x06ET", b""),
        ];
        for (document, string) in documents {
            assert_eq!(string_in(document), Some(string), "{document:?}");
        }
    }

    #[test]
    fn lengths_of_every_width_are_read() {
        for (len, head) in [
            (122usize, b"\x7f".as_slice()),
            (123, b"\x01\x7b"),
            (255, b"\x01\xff"),
            (256, b"\x02\x00\x01"),
            (65_536, b"\x03\x00\x00\x01"),
            (1 << 24, b"\x04\x00\x00\x00\x01"),
        ] {
            let document = [b"\x04\x08\"", head, &vec![7; len]].concat();
            assert_eq!(string_in(&document), Some(vec![7; len].as_slice()), "{len}");
        }
    }

    #[test]
    fn what_is_no_string_is_refused() {
        let documents: [&[u8]; 9] = [
            b"",
            b"\x04",
            b"\x04\x08",
            b"\x04\x08i\x06",
            b"\x04\x09\"\x06a",
            b"\x04\x08\"\x07a",
            b"\x04\x08\"\x06ab",
            b"\x04\x08\"\xfaa",
            b"\x04\x08I\"\x06a\x07:\x06ET:\x06xT",
        ];
        for document in documents {
            assert_eq!(string_in(document), None, "{document:?}");
        }
    }

    #[test]
    fn a_hostile_length_is_no_string() {
        for head in
            [b"\x04\xff\xff\xff\xff".as_slice(), b"\x04\xff\xff\xff\x7f", b"\x04\xff", b"\x05", b"\x80"]
        {
            assert_eq!(string_in(&[b"\x04\x08\"", head, b"abc"].concat()), None, "{head:?}");
        }
    }

    #[test]
    fn any_bytes_are_survived() {
        let mut seed = 1u64;
        for _ in 0..20_000 {
            let mut document = vec![4, 8, b'I', b'"'];
            for _ in 0..seed % 20 {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                document.push(seed.to_be_bytes()[0]);
            }
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(3);
            let start = usize::from(seed.to_be_bytes()[1]) % document.len();
            string_in(&document[start..]);
            string_in(&document);
        }
    }
}
