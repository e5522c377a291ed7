//! Encodes Iceberg's manifests, which list the data files of a table, and its manifest lists.
//!
//! These Avro files are unrelated to the store's own [`Manifest`]s, each of which describes one chunk. A column's
//! *range* is its minimum, maximum and null count in one file.

use std::collections::HashSet;
use std::fmt::Display;

use apache_avro::Reader;
use apache_avro::types::Value;
use blake3::Hasher;
use bytes::Bytes;
use chunk_store::{ColumnRange, FileEntry, Manifest};

use crate::files::field_ids::TableColumn;
use crate::files::stored_shape::generation;
use crate::iceberg::avro::AvroWriter;
use crate::iceberg::dataset::Dataset;
use crate::iceberg::footers::Footers;
use crate::iceberg::metadata::Totals;
use crate::iceberg::schema::Schema;
use crate::inference::RECORD;

/// An Iceberg manifest.
#[derive(Clone, Debug)]
pub(crate) struct EncodedManifest {
    /// The result of [`ManifestWriter::digest`], which identifies the content.
    pub(crate) digest: String,
    pub(crate) bytes: Bytes,
    pub(super) totals: Totals,
}

/// What a manifest says about the snapshots that have added its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Provenance {
    /// Nothing. They are added, and inherit the snapshot from the manifest list.
    Inherited,
    /// Each file has the sequence number of its chunk plus `offset`, and names the snapshot with that number, or `snapshot_min`.
    Existing { offset: u64, snapshot_min: u64 },
    /// They have those sequence numbers too, and are added by `snapshot`.
    Added { offset: u64, snapshot: u64 },
}

/// An entry of a manifest list.
#[derive(Clone, Debug)]
pub(crate) struct ListedManifest {
    pub(crate) url: String,
    pub(crate) bytes: u64,
    /// The snapshot that has added it, with its sequence number.
    pub(crate) snapshot: i64,
    pub(crate) sequence: u64,
    /// The lowest sequence number of its files.
    pub(crate) sequence_min: u64,
    /// Whether its files count as added by that snapshot, or as existing.
    pub(crate) is_added: bool,
    pub(crate) files: u64,
    pub(crate) rows: u64,
}

/// Encodes the Iceberg manifests of one table.
pub(crate) struct ManifestWriter<'a> {
    /// The name of the table's Parquet file within each chunk.
    pub(crate) file: &'a str,
    /// The URL below which the chunks are.
    pub(crate) location: &'a str,
    pub(crate) columns: &'a [TableColumn],
    pub(crate) schema: &'a Schema,
    pub(crate) footers: &'a Footers,
    pub(crate) dataset: &'a Dataset,
}

impl ManifestWriter<'_> {
    /// Returns a digest of the inputs of the manifest for these chunks, without encoding the manifest.
    pub(crate) fn digest(&self, chunks: &[&Manifest]) -> String {
        let mut hasher = Hasher::new();
        for part in [self.location, &self.schema.json.to_string()] {
            hasher.update(&(part.len() as u64).to_le_bytes()).update(part.as_bytes());
        }
        for chunk in chunks {
            let has_ranges = self.footers.range_count(self.dataset, chunk, self.file).is_some();
            hasher.update(chunk.path.as_bytes()).update(chunk.chunk.as_bytes()).update(&[has_ranges.into()]);
        }
        hasher.finalize().to_hex().chars().take(32).collect()
    }

    /// Counts the table's non-empty files in these chunks.
    pub(super) fn totals<'c>(&self, chunks: impl IntoIterator<Item = &'c Manifest>) -> Totals {
        let files =
            chunks.into_iter().filter_map(|chunk| chunk.files.get(self.file)).filter(|file| file.rows > 0);
        files.map(|file| Totals { files: 1, rows: file.rows, bytes: file.bytes }).sum()
    }

    /// Encodes the manifest that lists the table's non-empty files in these chunks.
    pub(crate) fn manifest(
        &self,
        chunks: &[&Manifest],
        digest: String,
        provenance: Provenance,
    ) -> EncodedManifest {
        let mut entries = AvroWriter::default();
        let totals = self.totals(chunks.iter().copied());
        for chunk in chunks {
            if let Some(entry) = chunk.files.get(self.file).filter(|entry| entry.rows > 0) {
                write_provenance(&mut entries, chunk, provenance);
                self.write_data_file(&mut entries, chunk, entry);
            }
        }

        let schema = self.schema.json.to_string();
        let id = self.schema.id.to_string();
        let metadata = [
            ("schema", schema.as_str()),
            ("schema-id", &id),
            ("partition-spec", "[]"),
            ("partition-spec-id", "0"),
            ("format-version", "2"),
            ("content", "data"),
        ];
        // The manifests of a live table never leave this server's scratch space, and a query waits for them.
        let is_stored = provenance != Provenance::Inherited;
        let encode = if is_stored { AvroWriter::compressed_file } else { AvroWriter::file };
        EncodedManifest {
            digest,
            bytes: encode(entries, ENTRY_SCHEMA, &metadata, totals.files).into(),
            totals,
        }
    }

    /// Writes the `data_file` of an entry, in the field order of [`ENTRY_SCHEMA`].
    fn write_data_file(&self, entries: &mut AvroWriter, chunk: &Manifest, entry: &FileEntry) {
        const DATA: i64 = 0;
        entries.number(DATA);
        entries.bytes(format!("{}/{}", self.location, chunk.object_name(self.file)).as_bytes());
        entries.bytes(b"PARQUET");
        entries.count(entry.rows);
        entries.count(entry.bytes);

        let ranges = self.column_ranges(chunk);
        let mut write_map = |ranges: &[ColumnRange], write_value: &dyn Fn(&mut AvroWriter, &ColumnRange)| {
            entries.some();
            entries.list(ranges, |entries, range| {
                entries.count(range.column.into());
                write_value(entries, range);
            });
        };
        // `column_sizes` and `nan_value_counts` are optional, but PyIceberg's metadata tables need an empty map.
        write_map(&[], &|_, _| {}); // column_sizes
        write_map(&ranges, &|entries, _| entries.count(entry.rows)); // value_counts
        write_map(&ranges, &|entries, range| entries.count(range.nulls)); // null_value_counts
        write_map(&[], &|_, _| {}); // nan_value_counts
        write_map(&ranges, &|entries, range| entries.bytes(&range.least)); // lower_bounds
        write_map(&ranges, &|entries, range| entries.bytes(&range.greatest)); // upper_bounds
    }

    /// Returns the ranges of a file's columns. If they are unknown, returns only the ranges of block and record
    /// numbers, from the chunk's manifest.
    fn column_ranges(&self, chunk: &Manifest) -> Vec<ColumnRange> {
        if self.footers.range_count(self.dataset, chunk, self.file) > Some(0) {
            // Leave out the columns that the table does not show: twins (hidden double columns), and `long` columns
            // that have since been widened.
            let visible_ids: HashSet<u32> = self.columns.iter().map(|column| column.id).collect();
            return self
                .footers
                .ranges(self.dataset, chunk, self.file, |id| visible_ids.contains(&id))
                .unwrap_or_default();
        }

        let record_range = (chunk.first_transid, chunk.last_transid);
        let ranges = self.columns.iter().filter_map(|column| {
            let (least, greatest) = match column.name.as_str() {
                // With an inferred schema, `block_number` and `transid` would be the user's columns.
                name if generation(chunk).is_some() => (name == RECORD).then_some(record_range)?,
                "block_number" => (chunk.first_block, chunk.last_block),
                "transid" => record_range,
                _ => return None,
            };
            let [least, greatest] = [least, greatest].map(|value| value.to_le_bytes().into());
            Some(ColumnRange { column: column.id, least, greatest, nulls: 0 })
        });
        ranges.collect()
    }
}

/// So many of the newest chunks are in small groups, because seals and compactions change them often.
const RECENT_CHUNKS: usize = 4096;

/// Splits chunks into the groups that share a manifest: of 256 on average, and of 4,096 before the recent chunks. Their
/// ids decide where a group ends, so a seal, a compaction or retention changes only the groups that it touches.
pub(crate) fn groups<'a>(chunks: &'a [&'a Manifest]) -> impl Iterator<Item = &'a [&'a Manifest]> {
    let ends_large_group = |chunk: &&Manifest| chunk.chunk.starts_with("000");
    let settled = chunks.iter().take(chunks.len().saturating_sub(RECENT_CHUNKS));
    let (large, small) = chunks
        .split_at(settled.copied().rposition(|chunk| ends_large_group(&chunk)).map_or(0, |last| last + 1));
    large
        .split_inclusive(ends_large_group)
        .chain(small.split_inclusive(|chunk| chunk.chunk.starts_with("00")))
}

/// The low bits of a stored snapshot's id, which follow from its chunks. After a restore, a sequence number may be used
/// again, and an incremental reader must not take the new snapshot for the one that it has read.
const DIGEST_BITS: u32 = 24;

/// Returns the id of the snapshot in a store that adds these chunks. Ids grow with the sequence number.
pub(crate) fn snapshot_id<'a>(sequence: u64, chunks: impl IntoIterator<Item = &'a Manifest>) -> u64 {
    let mut hasher = Hasher::new();
    for chunk in chunks {
        hasher
            .update(chunk.chunk.as_bytes())
            .update(chunk.previous.as_deref().unwrap_or_default().as_bytes());
    }
    let digest = hasher.finalize().as_bytes().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
    (sequence << DIGEST_BITS) | (digest >> (u64::BITS - DIGEST_BITS))
}

pub(crate) fn sequence_of(snapshot_id: u64) -> u64 {
    snapshot_id >> DIGEST_BITS
}

/// Writes the status of an entry, its snapshot id, and its two sequence numbers.
fn write_provenance(entries: &mut AvroWriter, chunk: &Manifest, provenance: Provenance) {
    const EXISTING: i64 = 0;
    const ADDED: i64 = 1;
    let (status, numbers) = match provenance {
        Provenance::Inherited => (ADDED, None),
        Provenance::Existing { offset, snapshot_min } => {
            let sequence = chunk.sequence + offset;
            (EXISTING, Some([snapshot_id(sequence, [chunk]).max(snapshot_min), sequence, sequence]))
        }
        Provenance::Added { offset, snapshot } => {
            (ADDED, Some([snapshot, chunk.sequence + offset, sequence_of(snapshot)]))
        }
    };
    entries.number(status);
    match numbers {
        None => (0..3).for_each(|_| entries.none()),
        Some(numbers) => {
            for number in numbers {
                entries.some();
                entries.count(number);
            }
        }
    }
}

/// Encodes a snapshot's manifest list.
pub(crate) fn manifest_list(
    manifests: &[ListedManifest],
    snapshot: i64,
    parent: Option<i64>,
    sequence: u64,
) -> Vec<u8> {
    let mut list = AvroWriter::default();
    for manifest in manifests {
        list.bytes(manifest.url.as_bytes());
        list.count(manifest.bytes);
        // The partition spec, and the content type for data.
        list.number(0);
        list.number(0);
        list.count(manifest.sequence);
        list.count(manifest.sequence_min);
        list.number(manifest.snapshot);
        // The number of files that were added, that existed and that were deleted, then the same for rows.
        for count in [manifest.files, manifest.rows] {
            for count in if manifest.is_added { [count, 0, 0] } else { [0, count, 0] } {
                list.count(count);
            }
        }
        // No partitions.
        list.number(0);
    }

    let snapshot = snapshot.to_string();
    let parent = parent.map_or_else(|| "null".to_owned(), |parent| parent.to_string());
    let sequence = sequence.to_string();
    let metadata = [
        ("snapshot-id", snapshot.as_str()),
        ("parent-snapshot-id", &parent),
        ("sequence-number", &sequence),
        ("format-version", "2"),
    ];
    list.file(LIST_SCHEMA, &metadata, manifests.len() as u64)
}

/// Returns the file name of a snapshot's manifest list, which ends in a digest of its bytes.
pub(crate) fn list_name(snapshot: impl Display, list: &[u8]) -> String {
    format!("snap-{snapshot}-{:.16}.avro", blake3::hash(list).to_hex().as_str())
}

/// Returns the file names of the manifests in the manifest list called `name`, or `None` if it is corrupt.
pub(crate) fn listed_manifests(name: &str, list: &[u8]) -> Option<HashSet<String>> {
    // Avro has no checksum here, and reads a list with a wrong count, or without its block, as a shorter one.
    if let Some((snapshot, digest)) =
        name.strip_circumfix("snap-", ".avro").and_then(|rest| rest.split_once('-'))
        && digest.len() == 16
        && name != list_name(snapshot, list)
    {
        return None;
    }
    let name_of = |entry: Value| {
        let Value::Record(fields) = entry else { return None };
        let Some((_, Value::String(url))) = fields.iter().find(|(name, _)| name == "manifest_path") else {
            return None;
        };
        url.rsplit('/').next().map(str::to_owned)
    };
    Reader::new(list).ok()?.map(|entry| name_of(entry.ok()?)).collect()
}

/// Encodes the empty manifest list of the placeholder snapshot, which stands for all earlier states of the table.
///
/// Time travel is not supported, and `DuckDB` would show an empty table for an earlier time. So the list names a
/// codec that `DuckDB` lacks, which makes such a query fail. The file has no data block, so the codec is never used,
/// and tools that scan all snapshots can still read it.
pub(crate) fn placeholder_list() -> Vec<u8> {
    AvroWriter::default().file(LIST_SCHEMA, &[("avro.codec", "bzip2"), ("format-version", "2")], 0)
}

const ENTRY_SCHEMA: &str = r#"{"type":"record","name":"manifest_entry","fields":[
{"name":"status","type":"int","field-id":0},
{"name":"snapshot_id","type":["null","long"],"default":null,"field-id":1},
{"name":"sequence_number","type":["null","long"],"default":null,"field-id":3},
{"name":"file_sequence_number","type":["null","long"],"default":null,"field-id":4},
{"name":"data_file","field-id":2,"type":{"type":"record","name":"r2","fields":[
{"name":"content","type":"int","field-id":134},
{"name":"file_path","type":"string","field-id":100},
{"name":"file_format","type":"string","field-id":101},
{"name":"partition","type":{"type":"record","name":"r102","fields":[]},"field-id":102},
{"name":"record_count","type":"long","field-id":103},
{"name":"file_size_in_bytes","type":"long","field-id":104},
{"name":"column_sizes","default":null,"field-id":108,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k117_v118","fields":[{"name":"key","type":"int","field-id":117},{"name":"value","type":"long","field-id":118}]}}]},
{"name":"value_counts","default":null,"field-id":109,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k119_v120","fields":[{"name":"key","type":"int","field-id":119},{"name":"value","type":"long","field-id":120}]}}]},
{"name":"null_value_counts","default":null,"field-id":110,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k121_v122","fields":[{"name":"key","type":"int","field-id":121},{"name":"value","type":"long","field-id":122}]}}]},
{"name":"nan_value_counts","default":null,"field-id":137,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k138_v139","fields":[{"name":"key","type":"int","field-id":138},{"name":"value","type":"long","field-id":139}]}}]},
{"name":"lower_bounds","default":null,"field-id":125,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k126_v127","fields":[{"name":"key","type":"int","field-id":126},{"name":"value","type":"bytes","field-id":127}]}}]},
{"name":"upper_bounds","default":null,"field-id":128,"type":["null",{"type":"array","logicalType":"map","items":
{"type":"record","name":"k129_v130","fields":[{"name":"key","type":"int","field-id":129},{"name":"value","type":"bytes","field-id":130}]}}]}
]}}]}"#;

const LIST_SCHEMA: &str = r#"{"type":"record","name":"manifest_file","fields":[
{"name":"manifest_path","type":"string","field-id":500},
{"name":"manifest_length","type":"long","field-id":501},
{"name":"partition_spec_id","type":"int","field-id":502},
{"name":"content","type":"int","field-id":517},
{"name":"sequence_number","type":"long","field-id":515},
{"name":"min_sequence_number","type":"long","field-id":516},
{"name":"added_snapshot_id","type":"long","field-id":503},
{"name":"added_files_count","type":"int","field-id":504},
{"name":"existing_files_count","type":"int","field-id":505},
{"name":"deleted_files_count","type":"int","field-id":506},
{"name":"added_rows_count","type":"long","field-id":512},
{"name":"existing_rows_count","type":"long","field-id":513},
{"name":"deleted_rows_count","type":"long","field-id":514},
{"name":"partitions","default":null,"field-id":507,"type":["null",{"type":"array","element-id":508,"items":
{"type":"record","name":"r508","fields":[
{"name":"contains_null","type":"boolean","field-id":509},
{"name":"contains_nan","type":["null","boolean"],"default":null,"field-id":518},
{"name":"lower_bound","type":["null","bytes"],"default":null,"field-id":510},
{"name":"upper_bound","type":["null","bytes"],"default":null,"field-id":511}]}}]}]}"#;

#[cfg(test)]
mod tests {
    use apache_avro::{Codec, DeflateSettings, Schema, Writer};

    use super::*;

    #[test]
    fn a_list_names_its_manifests_also_if_it_is_compressed_and_none_if_it_is_cut() {
        let listed = |name: &str| ListedManifest {
            url: format!("s3://bucket/m-0.avro/metadata/{name}"),
            bytes: 1,
            snapshot: 2,
            sequence: 3,
            sequence_min: 3,
            is_added: true,
            files: 1,
            rows: 1,
        };
        let plain = manifest_list(&[listed("m-a.avro"), listed("m-b.avro")], 2, None, 3);
        let schema = Schema::parse_str(LIST_SCHEMA).unwrap();
        let codec = Codec::Deflate(DeflateSettings::default());
        let mut writer = Writer::with_codec(&schema, Vec::new(), codec).unwrap();
        writer.extend(Reader::new(&plain[..]).unwrap().map(Result::unwrap)).unwrap();

        let expected = Some(HashSet::from(["m-a.avro".to_owned(), "m-b.avro".to_owned()]));
        assert_eq!(listed_manifests("snap-2.avro", &writer.into_inner().unwrap()), expected);
        assert_eq!(listed_manifests("snap-2.avro", &plain[..plain.len() - 20]), None);

        let name = list_name(2, &plain);
        assert_eq!(listed_manifests(&name, &plain), expected);
        for cut in 0..plain.len() {
            assert_eq!(listed_manifests(&name, &plain[..cut]), None, "cut at {cut}");
        }
    }
}
