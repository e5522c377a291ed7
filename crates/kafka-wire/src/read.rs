//! `Reader`: takes the protocol's numbers, texts and lists from the front of a request.

use bytes::{Buf, Bytes};

use crate::{Code, Outcome, Refusal, Topics};

/// All lists of one request together have at most so many items. Each takes memory, and gets a part of the response.
const ITEMS_MAX: usize = 20_000;

pub(crate) struct Reader {
    bytes: Bytes,
    version: i16,
    items_left: usize,
    /// Whether texts and lists have lengths of variable size, and structures end with tagged fields.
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

    /// Reads the rest as a version with tagged fields, of which the header has some too.
    pub(crate) fn become_flexible(&mut self) -> Outcome<()> {
        self.is_flexible = true;
        self.skip_tags()
    }

    pub(crate) fn skip_tags(&mut self) -> Outcome<()> {
        for _ in 0..if self.is_flexible { self.varint()? } else { 0 } {
            let (_tag, len) = (self.varint()?, self.varint()?);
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

    /// Reads a field that requests have from this version on.
    pub(crate) fn since<T>(
        &mut self,
        version: i16,
        read: impl FnOnce(&mut Reader) -> Outcome<T>,
    ) -> Outcome<Option<T>> {
        (self.version >= version).then(|| read(self)).transpose()
    }

    /// A negative length stands for null.
    fn take(&mut self, len: i32) -> Outcome<Option<Bytes>> {
        match usize::try_from(len) {
            Ok(len) if len > self.bytes.len() => Err(cut_short(())),
            len => Ok(len.ok().map(|len| self.bytes.split_to(len))),
        }
    }

    /// Returns a part of the request, which keeps the whole of it in memory. Null counts as empty.
    pub(crate) fn shared_bytes(&mut self) -> Outcome<Bytes> {
        let len = self.i32()?;
        Ok(self.take(len)?.unwrap_or_default())
    }

    pub(crate) fn bytes(&mut self) -> Outcome<Bytes> {
        Ok(Bytes::copy_from_slice(&self.shared_bytes()?))
    }

    pub(crate) fn nullable_text(&mut self) -> Outcome<Option<String>> {
        let len = if self.is_flexible { self.varint()? - 1 } else { self.i16()?.into() };
        let text = self.take(len)?.map(|bytes| String::from_utf8(bytes.to_vec())).transpose();
        text.map_err(not_text)
    }

    pub(crate) fn text(&mut self) -> Outcome<String> {
        required(self.nullable_text()?)
    }

    pub(crate) fn nullable_list<T>(
        &mut self,
        mut item: impl FnMut(&mut Reader) -> Outcome<T>,
    ) -> Outcome<Option<Vec<T>>> {
        let Ok(count) = usize::try_from(if self.is_flexible { self.varint()? - 1 } else { self.i32()? })
        else {
            return Ok(None);
        };
        self.count_items(count)?;
        (0..count).map(|_| item(self)).collect::<Outcome<_>>().map(Some)
    }

    fn count_items(&mut self, count: usize) -> Outcome<()> {
        let too_many =
            || Code::InvalidRequest.because(format!("the lists of a request have at most {ITEMS_MAX} items"));
        self.items_left = self.items_left.checked_sub(count).ok_or_else(too_many)?;
        Ok(())
    }

    /// Returns the bytes of a topic's name and of its partitions, which all have the same length. The version has no tagged fields.
    pub(crate) fn topic_unread(&mut self, partition_bytes: usize) -> Outcome<Bytes> {
        let mut rest = &self.bytes[..];
        let len = required(usize::try_from(rest.try_get_i16().map_err(cut_short)?).ok())?;
        let (name, mut rest) = rest.split_at_checked(len).ok_or_else(|| cut_short(()))?;
        str::from_utf8(name).map_err(not_text)?;
        let count = usize::try_from(rest.try_get_i32().map_err(cut_short)?).unwrap_or(0);
        let (head, left) = (self.bytes.len() - rest.len(), rest.len());
        self.count_items(count)?;
        if count * partition_bytes > left {
            return Err(cut_short(()));
        }
        Ok(self.bytes.split_to(head + count * partition_bytes))
    }

    /// Null counts as empty.
    pub(crate) fn list<T>(&mut self, item: impl FnMut(&mut Reader) -> Outcome<T>) -> Outcome<Vec<T>> {
        Ok(self.nullable_list(item)?.unwrap_or_default())
    }

    /// Reads topics with their partitions. `fields` reads what follows the number of a partition.
    pub(crate) fn nullable_topics<T>(
        &mut self,
        fields: impl Fn(&mut Reader) -> Outcome<T>,
    ) -> Outcome<Option<Topics<T>>> {
        self.nullable_list(|topic| Ok((topic.text()?, topic.list(|part| Ok((part.i32()?, fields(part)?)))?)))
    }

    pub(crate) fn topics<T>(&mut self, fields: impl Fn(&mut Reader) -> Outcome<T>) -> Outcome<Topics<T>> {
        required(self.nullable_topics(fields)?)
    }
}
