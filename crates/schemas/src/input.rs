//! `Input`: reads the primitives that Avro and Protobuf share.

use std::fmt;

/// The most nested records, lists and maps in a value. JSON parsers commonly stop at 128 levels.
pub(crate) const DEPTH_MAX: usize = 100;

pub(crate) const TOO_DEEP: DecodeError = DecodeError::Invalid("it is nested more than 100 levels deep");
pub(crate) const TRUNCATED: DecodeError = DecodeError::Invalid("it is shorter than its schema requires");

pub(crate) type Decoded<T = ()> = Result<T, DecodeError>;

/// Why a key or value cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// Its JSON would pass the limit.
    TooLarge,
    /// It does not match its schema, for this reason.
    Invalid(&'static str),
}

#[derive(Clone, Copy)]
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl<'a> Input<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub(crate) fn take(&mut self, len: u64) -> Decoded<&'a [u8]> {
        self.0.split_off(..usize::try_from(len).unwrap_or(usize::MAX)).ok_or(TRUNCATED)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Decoded<[u8; N]> {
        let (bytes, rest) = self.0.split_first_chunk().ok_or(TRUNCATED)?;
        self.0 = rest;
        Ok(*bytes)
    }

    #[inline]
    pub(crate) fn varint(&mut self) -> Decoded<u64> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 && (shift < 63 || byte <= 1) {
                return Ok(value);
            }
        }
        Err(DecodeError::Invalid("an integer has more than 64 bits"))
    }

    #[inline]
    pub(crate) fn zigzag(&mut self) -> Decoded<i64> {
        self.varint().map(unzigzag)
    }
}

#[inline]
pub(crate) fn unzigzag(bits: u64) -> i64 {
    (bits >> 1).cast_signed() ^ -(bits & 1).cast_signed()
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DecodeError::TooLarge => "its JSON would be too large",
            DecodeError::Invalid(reason) => reason,
        })
    }
}

impl std::error::Error for DecodeError {}
