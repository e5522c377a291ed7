//! `Reader`: decodes the protocol's integers, strings and arrays from a request.

use bytes::{Buf, Bytes};

use crate::{ErrorCode, KafkaError, KafkaResult, PerPartition};

/// The limit on the total number of array elements in one request. Each element costs memory and adds to the response.
const ITEMS_MAX: usize = 20_000;

pub(crate) struct Reader {
    bytes: Bytes,
    version: i16,
    items_left: usize,
    /// Whether this is a flexible version: strings and arrays have varint lengths, and structs end with tagged fields.
    is_flexible: bool,
}

fn truncated_error<E>(_: E) -> KafkaError {
    ErrorCode::InvalidRequest.with_message("the request ends within a field")
}

fn utf8_error<E>(_: E) -> KafkaError {
    ErrorCode::InvalidRequest.with_message("a string in the request is not valid UTF-8")
}

pub(crate) fn required<T>(value: Option<T>) -> KafkaResult<T> {
    value.ok_or_else(|| ErrorCode::InvalidRequest.with_message("a field of the request must not be null"))
}

impl Reader {
    pub(crate) fn new(bytes: Bytes, version: i16) -> Reader {
        Reader { bytes, version, items_left: ITEMS_MAX, is_flexible: false }
    }

    pub(crate) fn version(&self) -> i16 {
        self.version
    }

    /// Switches to the flexible encoding, and skips the tagged fields of the request header.
    pub(crate) fn enable_flexible(&mut self) -> KafkaResult<()> {
        self.is_flexible = true;
        self.skip_tags()
    }

    pub(crate) fn skip_tags(&mut self) -> KafkaResult<()> {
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

    fn varint(&mut self) -> KafkaResult<i32> {
        let mut number = 0;
        for shift in [0, 7, 14, 21] {
            let byte = self.bytes.try_get_u8().map_err(truncated_error)?;
            number |= i32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number);
            }
        }
        Err(truncated_error(()))
    }

    pub(crate) fn into_remaining(self) -> Bytes {
        self.bytes
    }

    pub(crate) fn i8(&mut self) -> KafkaResult<i8> {
        self.bytes.try_get_i8().map_err(truncated_error)
    }

    pub(crate) fn bool(&mut self) -> KafkaResult<bool> {
        Ok(self.i8()? != 0)
    }

    pub(crate) fn i16(&mut self) -> KafkaResult<i16> {
        self.bytes.try_get_i16().map_err(truncated_error)
    }

    pub(crate) fn i32(&mut self) -> KafkaResult<i32> {
        self.bytes.try_get_i32().map_err(truncated_error)
    }

    pub(crate) fn i64(&mut self) -> KafkaResult<i64> {
        self.bytes.try_get_i64().map_err(truncated_error)
    }

    pub(crate) fn uuid(&mut self) -> KafkaResult<u128> {
        self.bytes.try_get_u128().map_err(truncated_error)
    }

    /// Reads a field that was added in `version`. Returns `None` for older requests.
    pub(crate) fn since_version<T>(
        &mut self,
        version: i16,
        read: impl FnOnce(&mut Reader) -> KafkaResult<T>,
    ) -> KafkaResult<Option<T>> {
        if self.version >= version { read(self).map(Some) } else { Ok(None) }
    }

    /// Consumes `len` bytes. A negative length means null.
    fn take(&mut self, len: i32) -> KafkaResult<Option<Bytes>> {
        let Ok(len) = usize::try_from(len) else { return Ok(None) };
        if len > self.bytes.len() {
            return Err(truncated_error(()));
        }
        Ok(Some(self.bytes.split_to(len)))
    }

    /// Reads a byte array without copying, so the result keeps the whole request buffer alive. Null is read as empty.
    pub(crate) fn shared_bytes(&mut self) -> KafkaResult<Bytes> {
        let len = self.i32()?;
        Ok(self.take(len)?.unwrap_or_default())
    }

    pub(crate) fn bytes(&mut self) -> KafkaResult<Bytes> {
        Ok(Bytes::copy_from_slice(&self.shared_bytes()?))
    }

    pub(crate) fn nullable_string(&mut self) -> KafkaResult<Option<String>> {
        let len = if self.is_flexible { self.varint()? - 1 } else { self.i16()?.into() };
        let Some(bytes) = self.take(len)? else { return Ok(None) };
        String::from_utf8(bytes.to_vec()).map(Some).map_err(utf8_error)
    }

    pub(crate) fn string(&mut self) -> KafkaResult<String> {
        required(self.nullable_string()?)
    }

    pub(crate) fn nullable_array<T>(
        &mut self,
        mut item: impl FnMut(&mut Reader) -> KafkaResult<T>,
    ) -> KafkaResult<Option<Vec<T>>> {
        let count = if self.is_flexible { self.varint()? - 1 } else { self.i32()? };
        let Ok(count) = usize::try_from(count) else { return Ok(None) };
        self.charge_items(count)?;
        (0..count).map(|_| item(self)).collect::<KafkaResult<_>>().map(Some)
    }

    fn charge_items(&mut self, count: usize) -> KafkaResult<()> {
        let too_many = || {
            ErrorCode::InvalidRequest
                .with_message(format!("the arrays in a request can have at most {ITEMS_MAX} items"))
        };
        self.items_left = self.items_left.checked_sub(count).ok_or_else(too_many)?;
        Ok(())
    }

    /// Validates a topic name and its array of fixed-size partitions, and returns them unparsed. Only for non-flexible
    /// versions.
    pub(crate) fn raw_topic(&mut self, partition_bytes: usize) -> KafkaResult<Bytes> {
        let mut rest = &self.bytes[..];
        let len = required(usize::try_from(rest.try_get_i16().map_err(truncated_error)?).ok())?;
        let (name, mut rest) = rest.split_at_checked(len).ok_or_else(|| truncated_error(()))?;
        str::from_utf8(name).map_err(utf8_error)?;
        let count = usize::try_from(rest.try_get_i32().map_err(truncated_error)?).unwrap_or(0);
        let header_len = self.bytes.len() - rest.len();
        let remaining = rest.len();
        self.charge_items(count)?;
        if count * partition_bytes > remaining {
            return Err(truncated_error(()));
        }
        Ok(self.bytes.split_to(header_len + count * partition_bytes))
    }

    /// Reads an array. Null is read as empty.
    pub(crate) fn array<T>(
        &mut self,
        item: impl FnMut(&mut Reader) -> KafkaResult<T>,
    ) -> KafkaResult<Vec<T>> {
        Ok(self.nullable_array(item)?.unwrap_or_default())
    }

    /// Reads an array of topics with their partitions. `fields` reads the fields after each partition index.
    pub(crate) fn nullable_topics<T>(
        &mut self,
        fields: impl Fn(&mut Reader) -> KafkaResult<T>,
    ) -> KafkaResult<Option<PerPartition<T>>> {
        self.nullable_array(|reader| {
            let name = reader.string()?;
            let partitions = reader.array(|reader| {
                let partition = (reader.i32()?, fields(reader)?);
                reader.skip_tags()?;
                Ok(partition)
            })?;
            reader.skip_tags()?;
            Ok((name, partitions))
        })
    }

    pub(crate) fn topics<T>(
        &mut self,
        fields: impl Fn(&mut Reader) -> KafkaResult<T>,
    ) -> KafkaResult<PerPartition<T>> {
        required(self.nullable_topics(fields)?)
    }
}
