//! `Reader`: decodes the protocol's integers, strings and arrays from a request.

use bytes::{Buf, Bytes};

use crate::{Code, Outcome, Refusal, Topics};

/// The limit on the total number of array elements in one request. Each element costs memory and adds to the response.
const ITEMS_MAX: usize = 20_000;

pub(crate) struct Reader {
    bytes: Bytes,
    version: i16,
    items_left: usize,
    /// Whether this is a flexible version: strings and arrays have varint lengths, and structs end with tagged fields.
    is_flexible: bool,
}

fn cut_short<E>(_: E) -> Refusal {
    Code::InvalidRequest.because("the request ends within a field")
}

fn not_text<E>(_: E) -> Refusal {
    Code::InvalidRequest.because("a text of the request is not UTF-8")
}

pub(crate) fn required<T>(value: Option<T>) -> Outcome<T> {
    value.ok_or_else(|| Code::InvalidRequest.because("a field of the request must not be null"))
}

impl Reader {
    pub(crate) fn new(bytes: Bytes, version: i16) -> Reader {
        Reader { bytes, version, items_left: ITEMS_MAX, is_flexible: false }
    }

    pub(crate) fn version(&self) -> i16 {
        self.version
    }

    /// Switches to the flexible encoding, and skips the tagged fields of the request header.
    pub(crate) fn become_flexible(&mut self) -> Outcome<()> {
        self.is_flexible = true;
        self.skip_tags()
    }

    pub(crate) fn skip_tags(&mut self) -> Outcome<()> {
        if !self.is_flexible {
            return Ok(());
        }
        for _ in 0..self.varint()? {
            let _tag = self.varint()?;
            let len = self.varint()?;
            self.take(len)?;
        }
        Ok(())
    }

    fn varint(&mut self) -> Outcome<i32> {
        let mut number = 0;
        for shift in [0, 7, 14, 21] {
            let byte = self.bytes.try_get_u8().map_err(cut_short)?;
            number |= i32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(cut_short(()))
    }

    pub(crate) fn rest(self) -> Bytes {
        self.bytes
    }

    pub(crate) fn i8(&mut self) -> Outcome<i8> {
        self.bytes.try_get_i8().map_err(cut_short)
    }

    pub(crate) fn bool(&mut self) -> Outcome<bool> {
        Ok(self.i8()? != 0)
    }

    pub(crate) fn i16(&mut self) -> Outcome<i16> {
        self.bytes.try_get_i16().map_err(cut_short)
    }

    pub(crate) fn i32(&mut self) -> Outcome<i32> {
        self.bytes.try_get_i32().map_err(cut_short)
    }

    pub(crate) fn i64(&mut self) -> Outcome<i64> {
        self.bytes.try_get_i64().map_err(cut_short)
    }

    /// Reads a field that was added in `version`. Returns `None` for older requests.
    pub(crate) fn since<T>(
        &mut self,
        version: i16,
        read: impl FnOnce(&mut Reader) -> Outcome<T>,
    ) -> Outcome<Option<T>> {
        if self.version >= version { read(self).map(Some) } else { Ok(None) }
    }

    /// Consumes `len` bytes. A negative length means null.
    fn take(&mut self, len: i32) -> Outcome<Option<Bytes>> {
        let Ok(len) = usize::try_from(len) else { return Ok(None) };
        if len > self.bytes.len() {
            return Err(cut_short(()));
        }
        Ok(Some(self.bytes.split_to(len)))
    }

    /// Reads a byte array without copying, so the result keeps the whole request buffer alive. Null is read as empty.
    pub(crate) fn shared_bytes(&mut self) -> Outcome<Bytes> {
        let len = self.i32()?;
        Ok(self.take(len)?.unwrap_or_default())
    }

    pub(crate) fn bytes(&mut self) -> Outcome<Bytes> {
        Ok(Bytes::copy_from_slice(&self.shared_bytes()?))
    }

    pub(crate) fn nullable_text(&mut self) -> Outcome<Option<String>> {
        let len = if self.is_flexible { self.varint()? - 1 } else { self.i16()?.into() };
        let Some(bytes) = self.take(len)? else { return Ok(None) };
        String::from_utf8(bytes.to_vec()).map(Some).map_err(not_text)
    }

    pub(crate) fn text(&mut self) -> Outcome<String> {
        required(self.nullable_text()?)
    }

    pub(crate) fn nullable_list<T>(
        &mut self,
        mut item: impl FnMut(&mut Reader) -> Outcome<T>,
    ) -> Outcome<Option<Vec<T>>> {
        let count = if self.is_flexible { self.varint()? - 1 } else { self.i32()? };
        let Ok(count) = usize::try_from(count) else { return Ok(None) };
        self.count_items(count)?;
        (0..count).map(|_| item(self)).collect::<Outcome<_>>().map(Some)
    }

    fn count_items(&mut self, count: usize) -> Outcome<()> {
        let too_many =
            || Code::InvalidRequest.because(format!("the lists of a request have at most {ITEMS_MAX} items"));
        self.items_left = self.items_left.checked_sub(count).ok_or_else(too_many)?;
        Ok(())
    }

    /// Validates a topic name and its array of fixed-size partitions, and returns them unparsed. Only for non-flexible
    /// versions.
    pub(crate) fn topic_unread(&mut self, partition_bytes: usize) -> Outcome<Bytes> {
        let mut rest = &self.bytes[..];
        let len = required(usize::try_from(rest.try_get_i16().map_err(cut_short)?).ok())?;
        let (name, mut rest) = rest.split_at_checked(len).ok_or_else(|| cut_short(()))?;
        str::from_utf8(name).map_err(not_text)?;
        let count = usize::try_from(rest.try_get_i32().map_err(cut_short)?).unwrap_or(0);
        let header_len = self.bytes.len() - rest.len();
        let remaining = rest.len();
        self.count_items(count)?;
        if count * partition_bytes > remaining {
            return Err(cut_short(()));
        }
        Ok(self.bytes.split_to(header_len + count * partition_bytes))
    }

    /// Reads an array. Null is read as empty.
    pub(crate) fn list<T>(&mut self, item: impl FnMut(&mut Reader) -> Outcome<T>) -> Outcome<Vec<T>> {
        Ok(self.nullable_list(item)?.unwrap_or_default())
    }

    /// Reads an array of topics with their partitions. `fields` reads the fields after each partition index.
    pub(crate) fn nullable_topics<T>(
        &mut self,
        fields: impl Fn(&mut Reader) -> Outcome<T>,
    ) -> Outcome<Option<Topics<T>>> {
        self.nullable_list(|reader| {
            let name = reader.text()?;
            let partitions = reader.list(|reader| Ok((reader.i32()?, fields(reader)?)))?;
            Ok((name, partitions))
        })
    }

    pub(crate) fn topics<T>(&mut self, fields: impl Fn(&mut Reader) -> Outcome<T>) -> Outcome<Topics<T>> {
        required(self.nullable_topics(fields)?)
    }
}
