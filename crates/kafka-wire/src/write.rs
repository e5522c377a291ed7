//! `Writer`: adds the protocol's numbers, texts and lists to a response.

use crate::{Outcome, Topics};

/// Each method returns the writer, so that the fields of a response can be read in their order.
pub(crate) struct Writer {
    bytes: Vec<u8>,
    version: i16,
    /// Whether texts and lists have lengths of variable size, and structures end with tagged fields.
    is_flexible: bool,
}

fn length(len: usize) -> i32 {
    i32::try_from(len).expect("a response is far smaller than 2 GiB")
}

impl Writer {
    /// Begins a response, with room for its length.
    pub(crate) fn new(correlation: i32, version: i16) -> Writer {
        let mut writer = Writer { bytes: Vec::new(), version, is_flexible: false };
        writer.i32(0).i32(correlation);
        writer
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

    /// Writes the rest as a version with tagged fields, of which the header has some too.
    pub(crate) fn become_flexible(&mut self) -> &mut Writer {
        self.is_flexible = true;
        self.no_tags()
    }

    /// Ends a structure.
    pub(crate) fn no_tags(&mut self) -> &mut Writer {
        if self.is_flexible { self.put(&[0]) } else { self }
    }

    /// Ends a structure with a tagged field of so many zeros, which no client knows.
    pub(crate) fn padded(&mut self, len: usize) -> &mut Writer {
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

    fn count(&mut self, count: usize) -> &mut Writer {
        if self.is_flexible { self.varint(count + 1) } else { self.i32(length(count)) }
    }

    pub(crate) fn i8(&mut self, number: i8) -> &mut Writer {
        self.put(&number.to_be_bytes())
    }

    pub(crate) fn bool(&mut self, is_true: bool) -> &mut Writer {
        self.i8(is_true.into())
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

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> &mut Writer {
        self.i32(length(bytes.len())).put(bytes)
    }

    /// A text that is too long for the protocol is cut. Only a message that quotes a request can be that long.
    pub(crate) fn text(&mut self, text: &str) -> &mut Writer {
        let text = text.get(..text.floor_char_boundary(i16::MAX.unsigned_abs().into())).unwrap_or_default();
        if self.is_flexible {
            self.varint(text.len() + 1)
        } else {
            self.i16(i16::try_from(text.len()).unwrap_or(0))
        }
        .put(text.as_bytes())
    }

    pub(crate) fn nullable_text(&mut self, text: Option<&str>) -> &mut Writer {
        match text {
            Some(text) => self.text(text),
            None if self.is_flexible => self.varint(0),
            None => self.i16(-1),
        }
    }

    /// Writes the error code of an outcome, which is 0 for a success.
    pub(crate) fn code<T>(&mut self, outcome: &Outcome<T>) -> &mut Writer {
        self.i16(outcome.as_ref().map_or_else(|refusal| refusal.code as i16, |_| 0))
    }

    /// Writes the message of an outcome, which is null for a success.
    pub(crate) fn why<T>(&mut self, outcome: &Outcome<T>) -> &mut Writer {
        self.nullable_text(outcome.as_ref().err().map(|refusal| refusal.why.as_str()))
    }

    /// Writes fields that responses have from this version on.
    pub(crate) fn since(
        &mut self,
        version: i16,
        write: impl FnOnce(&mut Writer) -> &mut Writer,
    ) -> &mut Writer {
        if self.version >= version { write(self) } else { self }
    }

    /// Says that the client need not slow down, if the response has that field.
    pub(crate) fn unthrottled_since(&mut self, version: i16) -> &mut Writer {
        self.since(version, |out| out.i32(0))
    }

    pub(crate) fn is_before(&self, version: i16) -> bool {
        self.version < version
    }

    pub(crate) fn list<T>(
        &mut self,
        items: &[T],
        item: impl for<'w> Fn(&'w mut Writer, &T) -> &'w mut Writer,
    ) -> &mut Writer {
        items.iter().fold(self.count(items.len()), item)
    }

    pub(crate) fn empty_list(&mut self) -> &mut Writer {
        self.count(0)
    }

    /// Writes topics with their partitions. `fields` writes what follows the number of a partition.
    pub(crate) fn topics<T>(
        &mut self,
        topics: &Topics<T>,
        fields: impl for<'w> Fn(&'w mut Writer, &T) -> &'w mut Writer,
    ) -> &mut Writer {
        self.list(topics, |out, topic| out.topic(topic, &fields))
    }

    pub(crate) fn topic<T>(
        &mut self,
        (name, parts): &(String, Vec<(i32, T)>),
        fields: impl for<'w> Fn(&'w mut Writer, &T) -> &'w mut Writer,
    ) -> &mut Writer {
        self.text(name).list(parts, |out, (number, part)| fields(out.i32(*number), part))
    }
}
