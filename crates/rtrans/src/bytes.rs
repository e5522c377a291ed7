//! On-disk encoding of integers, timestamps and checksums: little-endian fields at fixed offsets of a buffer. Reading
//! beyond the end returns `None`; writing beyond the end is a bug.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crc32fast::Hasher;

/// Returns the `u32` at an offset.
#[inline]
pub(crate) fn u32_at(bytes: &[u8], offset: usize) -> Option<u32> {
    Some(u32::from_le_bytes(*bytes.get(offset..)?.first_chunk()?))
}

/// Returns the `u64` at an offset.
#[inline]
pub(crate) fn u64_at(bytes: &[u8], offset: usize) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.get(offset..)?.first_chunk()?))
}

/// Writes a field at an offset. The caller makes sure that the buffer is large enough.
pub(crate) fn put(bytes: &mut [u8], offset: usize, field: &[u8]) {
    if let Some(target) = offset.checked_add(field.len()).and_then(|end| bytes.get_mut(offset..end)) {
        target.copy_from_slice(field);
    } else {
        debug_assert!(false, "a field of {} bytes at {offset} of {}", field.len(), bytes.len());
    }
}

/// Returns the CRC-32 of some bytes.
#[inline]
pub(crate) fn crc32(bytes: &[u8]) -> u32 {
    crc32_of(&[bytes])
}

/// Returns the CRC-32 of the concatenation of `pieces`.
#[inline]
pub(crate) fn crc32_of(pieces: &[&[u8]]) -> u32 {
    let mut hasher = Hasher::new();
    for piece in pieces {
        hasher.update(piece);
    }
    hasher.finalize()
}

/// Converts a stored timestamp to a `SystemTime`. Scans call this on their hot path.
#[inline]
pub(crate) fn time_of(micros: u64) -> SystemTime {
    UNIX_EPOCH.checked_add(Duration::from_micros(micros)).unwrap_or(UNIX_EPOCH)
}

/// Converts a `SystemTime` to a stored timestamp: microseconds since 1970, or 0 for earlier times.
pub(crate) fn micros_of(time: SystemTime) -> u64 {
    let since_epoch = host::unix_time(time);
    u64::try_from(since_epoch.as_micros()).unwrap_or(u64::MAX)
}

/// Encodes a fixed-size block: `magic`, the fields that `put_fields` writes, and a CRC-32 of all preceding bytes.
pub(crate) fn with_crc<const LEN: usize>(magic: &[u8], put_fields: impl FnOnce(&mut [u8])) -> [u8; LEN] {
    let mut bytes = [0; LEN];
    put(&mut bytes, 0, magic);
    put_fields(&mut bytes);
    if let Some((contents, crc)) = bytes.split_last_chunk_mut() {
        *crc = crc32(contents).to_le_bytes();
    }
    bytes
}

/// Returns true if the last four bytes are the checksum of the others.
pub(crate) fn has_crc(bytes: &[u8]) -> bool {
    bytes.split_last_chunk().is_some_and(|(contents, crc)| *crc == crc32(contents).to_le_bytes())
}

/// Declares a struct of integers and booleans, each stored at a fixed offset. A boolean takes four bytes.
///
/// The struct gets two methods. `put_into` writes all fields into a buffer. `read_from` reads them back, and returns
/// `None` if the buffer is too short.
macro_rules! on_disk {
    ($(#[$about:meta])* $visibility:vis struct $name:ident {
        $($(#[$about_field:meta])* $field_visibility:vis $field:ident: $kind:ident at $offset:literal,)*
    }) => {
        $(#[$about])*
        $visibility struct $name {
            $($(#[$about_field])* $field_visibility $field: $kind,)*
        }

        impl $name {
            pub(crate) fn put_into(&self, bytes: &mut [u8]) {
                $($crate::bytes::put(bytes, $offset, &$crate::bytes::field!($kind, of self.$field));)*
            }

            pub(crate) fn read_from(bytes: &[u8]) -> Option<$name> {
                Some($name {
                    $($field: $crate::bytes::field!($kind, from *bytes.get($offset..)?.first_chunk()?),)*
                })
            }
        }
    };
}

/// Converts a field of an `on_disk!` struct: `of value` gives its bytes, and `from bytes` gives its value.
macro_rules! field {
    (bool, of $flag:expr) => {
        u32::from($flag).to_le_bytes()
    };
    (bool, from $bytes:expr) => {
        u32::from_le_bytes($bytes) == 1
    };
    ($number:ident, of $value:expr) => {
        $value.to_le_bytes()
    };
    ($number:ident, from $bytes:expr) => {
        $number::from_le_bytes($bytes)
    };
}

pub(crate) use {field, on_disk};
