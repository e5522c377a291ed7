//! A minimal Avro writer for Iceberg's manifests: integers, strings, bytes, arrays and nullable fields.

use std::io::Write;

use flate2::Compression;
use flate2::write::DeflateEncoder;

/// A buffer of records in Avro's binary encoding, which the caller writes field by field.
#[derive(Debug, Default)]
pub(crate) struct AvroWriter {
    bytes: Vec<u8>,
}

impl AvroWriter {
    /// Writes an `int` or a `long`, as a zigzag varint.
    pub(crate) fn number(&mut self, value: i64) {
        let mut remaining_bits = ((value << 1) ^ (value >> 63)).cast_unsigned();
        while remaining_bits > 0x7f {
            self.bytes.push(0x80 | (remaining_bits & 0x7f) as u8);
            remaining_bits >>= 7;
        }
        self.bytes.push((remaining_bits & 0x7f) as u8);
    }

    /// Writes an unsigned count as a `long`. A count above `i64::MAX` would be capped, but does not occur.
    pub(crate) fn count(&mut self, value: u64) {
        self.number(i64::try_from(value).unwrap_or(i64::MAX));
    }

    /// Writes a `string` or `bytes`.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.count(bytes.len() as u64);
        self.bytes.extend_from_slice(bytes);
    }

    /// Begins the value of a nullable field, by selecting the second branch of the union `[null, T]`.
    pub(crate) fn some(&mut self) {
        self.number(1);
    }

    /// Writes null as the value of a nullable field.
    pub(crate) fn none(&mut self) {
        self.number(0);
    }

    /// Writes an `array`, each item with `write`.
    pub(crate) fn list<T>(&mut self, items: &[T], write: impl Fn(&mut AvroWriter, &T)) {
        if !items.is_empty() {
            self.count(items.len() as u64);
            for item in items {
                write(self, item);
            }
        }
        // An array is a sequence of blocks, and ends with an empty one.
        self.number(0);
    }

    /// Like [`AvroWriter::file`], with the codec `deflate`, which every reader has.
    pub(crate) fn compressed_file(self, schema: &str, metadata: &[(&str, &str)], count: u64) -> Vec<u8> {
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::fast());
        let bytes =
            encoder.write_all(&self.bytes).and_then(|()| encoder.finish()).expect("a vector takes all bytes");
        AvroWriter { bytes }.file(schema, &[metadata, &[("avro.codec", "deflate")]].concat(), count)
    }

    /// Returns an Avro container file that has the `count` written records in one block.
    pub(crate) fn file(self, schema: &str, metadata: &[(&str, &str)], count: u64) -> Vec<u8> {
        // The sync marker may be any 16 bytes that are unlikely to occur in the data. A digest keeps the file
        // deterministic.
        let digest = blake3::hash(&self.bytes);
        let sync_marker = digest.as_bytes().first_chunk::<16>().unwrap_or(&[0; 16]);

        let mut file = AvroWriter { bytes: b"Obj\x01".to_vec() };
        let default_metadata = [("avro.schema", schema), ("avro.codec", "null")];
        let is_overridden = |name| metadata.iter().any(|(given_name, _)| *given_name == name);
        let header_entries: Vec<_> =
            default_metadata.iter().filter(|(name, _)| !is_overridden(*name)).chain(metadata).collect();
        file.list(&header_entries, |file, (name, value)| {
            file.bytes(name.as_bytes());
            file.bytes(value.as_bytes());
        });
        file.bytes.extend_from_slice(sync_marker);

        if count > 0 {
            file.count(count);
            file.bytes(&self.bytes);
            file.bytes.extend_from_slice(sync_marker);
        }
        file.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_texts_are_as_the_specification_has_them() {
        let mut rows = AvroWriter::default();
        for value in [0, -1, 1, -64, 64, i64::MIN] {
            rows.number(value);
        }
        rows.bytes(b"foo");
        rows.list(&[3, 27], |rows, item| rows.number(*item));
        let wanted: &[&[u8]] = &[
            &[0, 1, 2, 0x7f, 0x80, 1],
            &[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1],
            &[6, 0x66, 0x6f, 0x6f],
            &[4, 6, 0x36, 0],
        ];
        assert_eq!(rows.bytes, wanted.concat());
    }
}
