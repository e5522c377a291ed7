//! `Writer`: encodes the protocol's integers, strings and arrays into a response.

use crate::{KafkaResult, PerPartition};

/// A response encoder. Its methods chain, so that the code lists the fields in wire order.
pub(crate) struct Writer {
    bytes: Vec<u8>,
    version: i16,
    /// Whether this is a flexible version: strings and arrays have varint lengths, and structs end with tagged fields.
    is_flexible: bool,
}

fn length(len: usize) -> i32 {
    i32::try_from(len).expect("a response is far smaller than 2 GiB")
}

impl Writer {
    /// Starts a response with a placeholder for the length prefix.
    pub(crate) fn new(correlation_id: i32, version: i16) -> Writer {
        let mut writer = Writer { bytes: Vec::new(), version, is_flexible: false };
        writer.i32(0).i32(correlation_id);
        writer
    }

    /// Encodes a structure that the protocol carries as opaque bytes.
    pub(crate) fn embedded(write: impl FnOnce(&mut Writer) -> &mut Writer) -> Vec<u8> {
        let mut writer = Writer { bytes: Vec::new(), version: 0, is_flexible: false };
        write(&mut writer);
        writer.bytes
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        let len = length(self.bytes.len() - 4).to_be_bytes();
        self.bytes.splice(..4, len);
        self.bytes
    }

    fn put(&mut self, bytes: &[u8]) -> &mut Writer {
        self.bytes.extend_from_slice(bytes);
        self
    }

    /// Switches to the flexible encoding, and writes the empty tagged fields of the response header.
    pub(crate) fn enable_flexible(&mut self) -> &mut Writer {
        self.is_flexible = true;
        self.empty_tags()
    }

    /// Ends a struct with an empty set of tagged fields, in flexible versions.
    pub(crate) fn empty_tags(&mut self) -> &mut Writer {
        if self.is_flexible { self.put(&[0]) } else { self }
    }

    /// Ends a struct with `len` bytes of padding in a tagged field that clients ignore. Does nothing in non-flexible
    /// versions.
    pub(crate) fn padding_tag(&mut self, len: usize) -> &mut Writer {
        const UNKNOWN_TAG: usize = 10_000;
        if self.is_flexible {
            self.varint(1).varint(UNKNOWN_TAG).varint(len).put(&vec![0; len])
        } else {
            self
        }
    }

    fn varint(&mut self, mut number: usize) -> &mut Writer {
        while number >= 0x80 {
            self.put(&[number.to_le_bytes()[0] | 0x80]);
            number >>= 7;
        }
        self.put(&[number.to_le_bytes()[0]])
    }

    fn array_len(&mut self, count: usize) -> &mut Writer {
        if self.is_flexible { self.varint(count + 1) } else { self.i32(length(count)) }
    }

    pub(crate) fn i8(&mut self, number: i8) -> &mut Writer {
        self.put(&number.to_be_bytes())
    }

    pub(crate) fn bool(&mut self, value: bool) -> &mut Writer {
        self.i8(value.into())
    }

    pub(crate) fn i16(&mut self, number: i16) -> &mut Writer {
        self.put(&number.to_be_bytes())
    }

    pub(crate) fn i32(&mut self, number: i32) -> &mut Writer {
        self.put(&number.to_be_bytes())
    }

    pub(crate) fn i64(&mut self, number: i64) -> &mut Writer {
        self.put(&number.to_be_bytes())
    }

    pub(crate) fn uuid(&mut self, id: u128) -> &mut Writer {
        self.put(&id.to_be_bytes())
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> &mut Writer {
        self.i32(length(bytes.len())).put(bytes)
    }

    /// Writes a string, truncated to the protocol's maximum length. Only an error message that quotes the request can
    /// be that long.
    pub(crate) fn string(&mut self, text: &str) -> &mut Writer {
        let text = text.get(..text.floor_char_boundary(i16::MAX.unsigned_abs().into())).unwrap_or_default();
        if self.is_flexible {
            self.varint(text.len() + 1);
        } else {
            self.i16(i16::try_from(text.len()).unwrap_or(0));
        }
        self.put(text.as_bytes())
    }

    pub(crate) fn nullable_string(&mut self, text: Option<&str>) -> &mut Writer {
        match text {
            Some(text) => self.string(text),
            None if self.is_flexible => self.varint(0),
            None => self.i16(-1),
        }
    }

    /// Writes the error code of a result, or 0 on success.
    pub(crate) fn error_code<T>(&mut self, result: &KafkaResult<T>) -> &mut Writer {
        self.i16(result.as_ref().map_or_else(|error| error.code as i16, |_| 0))
    }

    /// Writes the error message of a result, or null on success.
    pub(crate) fn error_message<T>(&mut self, result: &KafkaResult<T>) -> &mut Writer {
        self.nullable_string(result.as_ref().err().map(|error| error.message.as_str()))
    }

    /// Writes fields that were added in API version `version`. Does nothing if the response has an older version.
    pub(crate) fn since_version(
        &mut self,
        version: i16,
        write: impl FnOnce(&mut Writer) -> &mut Writer,
    ) -> &mut Writer {
        if self.version >= version { write(self) } else { self }
    }

    /// Writes a `throttle_time_ms` of 0, for responses that have had this field since `version`.
    pub(crate) fn throttle_time_since(&mut self, version: i16) -> &mut Writer {
        self.since_version(version, |out| out.i32(0))
    }

    pub(crate) fn is_before_version(&self, version: i16) -> bool {
        self.version < version
    }

    pub(crate) fn array<T>(
        &mut self,
        items: &[T],
        item: impl for<'w> Fn(&'w mut Writer, &T) -> &'w mut Writer,
    ) -> &mut Writer {
        items.iter().fold(self.array_len(items.len()), item)
    }

    pub(crate) fn empty_array(&mut self) -> &mut Writer {
        self.array_len(0)
    }

    /// Writes an array of topics with their partitions. `fields` writes the fields after each partition index.
    pub(crate) fn topics<T>(
        &mut self,
        topics: &PerPartition<T>,
        fields: impl for<'w> Fn(&'w mut Writer, &T) -> &'w mut Writer,
    ) -> &mut Writer {
        self.array(topics, |out, (name, partitions)| out.topic(name, partitions, &fields))
    }

    pub(crate) fn topic<T>(
        &mut self,
        name: &str,
        partitions: &[(i32, T)],
        fields: impl for<'w> Fn(&'w mut Writer, &T) -> &'w mut Writer,
    ) -> &mut Writer {
        self.string(name)
            .array(partitions, |out, (index, partition)| fields(out.i32(*index), partition).empty_tags())
            .empty_tags()
    }
}
