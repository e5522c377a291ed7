//! Generates the Iceberg metadata of a dataset's table: the metadata JSON, the manifest list and the manifests.
//!
//! The metadata is derived anew for each snapshot, from the store's manifest chain and the log alone. Object names
//! depend on their content, so an object never changes, and engines can cache it.
//!
//! The table has no history, so time travel fails, and so does an incremental scan from a snapshot that was current
//! earlier. Engines cache, by a manifest's name, which snapshot added it. So each manifest of sealed files is added by an
//! ancestor snapshot of its own, which stays the same for as long as the manifests up to it do.

use std::borrow::Cow;
use std::collections::HashMap;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use chunk_store::{Manifest, SharedChunk};
use host::unix_ms;
use serde_json::Value;

use crate::files::field_ids::TableColumn;
use crate::iceberg::dataset::Dataset;
use crate::iceberg::footers::Footers;
use crate::iceberg::manifests::{
    EncodedManifest, ListedManifest, ManifestWriter, Provenance, groups, manifest_list, placeholder_list,
};
use crate::iceberg::metadata::{Operation, Snapshot, TableMetadata, Totals, summary};
use crate::iceberg::schema::Schema;

/// The table's `last-updated-ms`, fixed at 2010-01-01. `DuckDB` rejects a table that was updated after its
/// transaction began.
const LAST_UPDATED_MS: u64 = 1_262_304_000_000;

/// A snapshot is dated this much earlier than it was first seen. `DuckDB` reads each table as of the time at which
/// its transaction began, by its own clock, and the catalog cannot tell that from a query for an earlier time.
const BACKDATING_MS: u64 = 60_000;

/// The id of a placeholder snapshot that stands for all earlier times, so that time travel fails. No real snapshot
/// has this id.
const PLACEHOLDER_SNAPSHOT_ID: u64 = 1;
const PLACEHOLDER_LIST_NAME: &str = "earlier-states-are-not-kept.avro";

/// The Iceberg metadata of a table at one snapshot.
#[derive(Debug)]
pub struct IcebergTable {
    /// The snapshot id, which is derived from the content.
    pub snapshot: u64,
    /// The number of its files.
    pub files: u64,
    /// The number of its rows.
    pub rows: u64,
    /// The metadata, in the form in which a catalog returns it.
    pub metadata: Value,
    /// The name of the object with the same metadata.
    pub metadata_name: String,
    /// The name of the manifest list, which engines read before any rows.
    pub list_name: String,
    /// All metadata objects with their names, relative to the table's location.
    pub objects: Vec<(String, Bytes)>,
}

/// A cache of one table's Iceberg manifests and Parquet footers, which later snapshots reuse.
#[derive(Debug, Default)]
pub struct IcebergManifests {
    /// The column ranges (minimum and maximum) that were read from Parquet footers. For a file without known ranges,
    /// a manifest has only the ranges of its block and record numbers.
    pub footers: Footers,
    /// Is added to the sequence number of the next snapshot. Raise it if the dataset may have lost records, so that the
    /// sequence numbers never go back.
    pub sequence_offset: u64,
    /// The Iceberg manifests of the sealed chunks. They are valid for `cache_key`.
    sealed: Vec<EncodedManifest>,
    cache_key: Option<CacheKey>,
    last_snapshot: Option<SnapshotTime>,
}

/// The timestamp that was given to a snapshot, so that the same snapshot keeps it.
#[derive(Clone, Copy, Debug)]
struct SnapshotTime {
    id: u64,
    /// When the snapshot was first seen, less [`BACKDATING_MS`], in milliseconds since the Unix epoch.
    time_ms: u64,
}

/// The inputs from which the cached manifests were generated.
#[derive(Debug, PartialEq)]
struct CacheKey {
    chunks: Arc<Vec<SharedChunk>>,
    schema: Value,
    location: String,
    /// [`Footers::version`] when the manifests were generated.
    footers_version: u64,
}

/// The snapshots of a table, of which each adds one manifest to its parent, with their objects.
struct Lineage<'a> {
    location: &'a str,
    dir: String,
    schema: &'a Schema,
    listed: Vec<ListedManifest>,
    metadata: TableMetadata,
    objects: Vec<(String, Bytes)>,
}

impl Dataset {
    /// Generates the Iceberg metadata of one of [the tables](Dataset::all_tables), whose files are below the URL
    /// `location`. `None` if there is no such table.
    pub fn iceberg(
        &self,
        table: &str,
        location: &str,
        manifests: &mut IcebergManifests,
    ) -> Option<IcebergTable> {
        let file = format!("{table}.parquet");
        let columns = &*self.columns(&file)?;
        let schema = self.shape().map_or_else(|| Schema::of(columns), Schema::of_shape);
        let (sealed, head) = manifests.encode(self, &file, location, columns, &schema);

        let dir = format!("iceberg/{table}/metadata");
        let mut metadata = TableMetadata::default();
        metadata.table_uuid = uuid(&format!("{location}/{table}"));
        location.clone_into(&mut metadata.location);
        metadata.last_updated_ms = LAST_UPDATED_MS;
        metadata.add_schema(&schema);
        let mut lineage = Lineage {
            location,
            dir: dir.clone(),
            schema: &schema,
            listed: Vec::new(),
            metadata,
            objects: Vec::new(),
        };
        for (sequence, manifest) in (1..).zip(&sealed) {
            lineage.add(lineage.next_id(sequence, manifest), sequence, 0, manifest);
        }

        // The sequence number grows with each record and with each manifest of the store.
        let sequence = manifests.sequence_offset + self.sequence + self.last_record();
        let id = lineage.next_id(sequence, &head);
        let seen_ms = self.seen_at.map_or(0, unix_ms);
        let backdated_ms = seen_ms.saturating_sub(BACKDATING_MS).max(LAST_UPDATED_MS + 1);
        let time_ms = match manifests.last_snapshot {
            // The same snapshot keeps its timestamp, unless the clock has been set back to before it.
            Some(last) if last.id == id && last.time_ms <= backdated_ms => last.time_ms,
            _ => backdated_ms,
        };
        manifests.last_snapshot = Some(SnapshotTime { id, time_ms });

        let list_name = lineage.add(id, sequence, time_ms, &head);
        let placeholder = lineage.placeholder();
        let Lineage { metadata, mut objects, .. } = lineage;
        let Totals { files, rows, .. } = metadata.totals();
        let metadata = metadata.without_history(placeholder);
        let text = metadata.to_string();
        // ClickHouse needs a version that fits in 32 bits. The UUID keeps the names apart.
        let version = (sequence - manifests.sequence_offset) % (1 << 31);
        let metadata_name = format!("{dir}/{version:05}-{}.metadata.json", uuid(&text));

        objects.push((format!("{dir}/{PLACEHOLDER_LIST_NAME}"), placeholder_list().into()));
        objects.push((metadata_name.clone(), text.into()));
        Some(IcebergTable { snapshot: id, files, rows, metadata, metadata_name, list_name, objects })
    }
}

impl Lineage<'_> {
    fn last_id(&self) -> Option<u64> {
        self.metadata.snapshots.last().map(|last| last.id)
    }

    /// Derives the id of the snapshot that would add `manifest`: a positive `long` above the placeholder's id.
    fn next_id(&self, sequence: u64, manifest: &EncodedManifest) -> u64 {
        let digest = blake3::hash(format!("{:?} {sequence} {}", self.last_id(), manifest.digest).as_bytes());
        let id =
            digest.as_bytes().first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes) & (u64::MAX >> 1));
        id.max(PLACEHOLDER_SNAPSHOT_ID + 1)
    }

    /// Adds a snapshot, and returns the name of its manifest list.
    fn add(&mut self, id: u64, sequence: u64, time_ms: u64, manifest: &EncodedManifest) -> String {
        let EncodedManifest { digest, bytes, totals: added } = manifest.clone();
        if added.files > 0 {
            let name = format!("{}/m-{digest}.{id}.avro", self.dir);
            self.listed.push(ListedManifest {
                url: format!("{}/{name}", self.location),
                bytes: bytes.len() as u64,
                snapshot: id.cast_signed(),
                sequence,
                sequence_min: sequence,
                is_added: true,
                files: added.files,
                rows: added.rows,
            });
            self.objects.push((name, bytes));
        }

        let parent = self.last_id();
        let list_name = format!("{}/snap-{id}.avro", self.dir);
        let list = manifest_list(&self.listed, id.cast_signed(), parent.map(u64::cast_signed), sequence);
        self.objects.push((list_name.clone(), list.into()));

        let before = self.metadata.totals();
        self.metadata.last_sequence_number = sequence;
        self.metadata.snapshots.push(Snapshot {
            id,
            parent,
            sequence_number: sequence,
            timestamp_ms: time_ms,
            manifest_list: format!("{}/{list_name}", self.location),
            schema_id: self.schema.id,
            summary: summary(Operation::Append, before, added, [before, added].into_iter().sum()),
        });
        list_name
    }

    /// For an earlier time, `DuckDB` would show an ancestor or an empty table. This snapshot's list makes it fail.
    fn placeholder(&self) -> Snapshot {
        Snapshot {
            id: PLACEHOLDER_SNAPSHOT_ID,
            parent: None,
            sequence_number: 0,
            timestamp_ms: 1,
            manifest_list: format!("{}/{}/{PLACEHOLDER_LIST_NAME}", self.location, self.dir),
            schema_id: self.schema.id,
            summary: [("operation".to_owned(), "append".to_owned())].into(),
        }
    }
}

impl IcebergManifests {
    /// Returns the non-empty manifests of the sealed files, and that of the others. Only those that have changed are encoded again.
    fn encode(
        &mut self,
        dataset: &Dataset,
        file: &str,
        location: &str,
        columns: &[TableColumn],
        schema: &Schema,
    ) -> (Vec<EncodedManifest>, EncodedManifest) {
        let writer = ManifestWriter { file, location, columns, schema, footers: &self.footers, dataset };
        let cache_key = CacheKey {
            chunks: Arc::clone(&dataset.chunks),
            schema: schema.json.clone(),
            location: location.to_owned(),
            footers_version: self.footers.version,
        };

        if self.cache_key.as_ref() != Some(&cache_key) {
            let cache =
                mem::take(&mut self.sealed).into_iter().map(|manifest| (manifest.digest.clone(), manifest));
            let mut cache: HashMap<String, EncodedManifest> = cache.collect();
            let chunks: Vec<&Manifest> = dataset.sealed_manifests().collect();
            for group in groups(&chunks) {
                let digest = writer.digest(group);
                self.sealed.push(
                    cache
                        .remove(&digest)
                        .unwrap_or_else(|| writer.manifest(group, digest, Provenance::Inherited)),
                );
            }
        }
        self.cache_key = Some(cache_key);

        let head: Vec<&Manifest> = dataset.head.iter().map(|part| &part.manifest).collect();
        let head = writer.manifest(&head, writer.digest(&head), Provenance::Inherited);
        (self.sealed.iter().filter(|manifest| manifest.totals.files > 0).cloned().collect(), head)
    }
}

/// Returns the name under which all snapshots share an object. For a manifest, that is its name without the snapshot
/// id.
pub(crate) fn shared_name(name: &str) -> Cow<'_, str> {
    let is_manifest =
        |start: &str| start.rsplit_once("/metadata/m-").is_some_and(|(_, digest)| digest.len() == 32);
    match name.strip_suffix(".avro").and_then(|name| name.rsplit_once('.')) {
        Some((start, _)) if is_manifest(start) => format!("{start}.avro").into(),
        _ => name.into(),
    }
}

/// Derives a UUID from a string, for the fields in which clients expect one.
pub(crate) fn uuid(text: &str) -> String {
    let hex = blake3::hash(text.as_bytes()).to_hex();
    let part = |from: usize, to: usize| hex.get(from..to).unwrap_or_default();
    // UUID version 8 is for custom formats.
    format!("{}-{}-8{}-8{}-{}", part(0, 8), part(8, 12), part(13, 16), part(17, 20), part(20, 32))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use chunk_store::{FileEntry, FileKind};
    use serde_json::json;

    use super::*;
    use crate::iceberg::dataset::PartFiles;

    const LOCATION: &str = "s3://bucket/store";

    /// Returns a dataset with chunks of ten blocks each.
    fn dataset(chunks: u64) -> Dataset {
        let chunk = |number: u64| Manifest {
            chunk: blake3::hash(&number.to_le_bytes()).to_hex().to_string(),
            dataset: "trial".to_owned(),
            files: BTreeMap::from([(
                "readings.parquet".to_owned(),
                FileEntry {
                    blake3: String::new(),
                    bytes: 1_000,
                    kind: FileKind::Table,
                    rows: 10,
                    sha256: String::new(),
                },
            )]),
            first_block: number * 10,
            first_transid: number * 10 + 1,
            gaps: Vec::new(),
            last_block: number * 10 + 9,
            last_hash: None,
            last_record: String::new(),
            last_transid: number * 10 + 10,
            path: format!("chunks/{number}"),
            previous: None,
            replaces: Vec::new(),
            sequence: number + 1,
            version: 1,
        };
        let column = |id, name: &str, kind: &str| TableColumn {
            id,
            element: None,
            name: name.to_owned(),
            kind: kind.to_owned(),
        };
        let columns = vec![column(1, "block_number", "i64"), column(2, "value", "f64")];
        Dataset {
            tables: Arc::new(BTreeMap::from([("readings.parquet".to_owned(), columns)])),
            chunks: Arc::new((0..chunks).map(chunk).map(SharedChunk::from).collect()),
            sequence: chunks + 1,
            ..Dataset::default()
        }
    }

    fn table(chunks: u64, manifests: &mut IcebergManifests) -> IcebergTable {
        dataset(chunks).iceberg("readings", LOCATION, manifests).expect("the table is there")
    }

    /// Returns the names of the manifests.
    fn manifests(table: &IcebergTable) -> Vec<&String> {
        table.objects.iter().map(|(name, _)| name).filter(|name| name.contains("/m-")).collect()
    }

    #[test]
    fn one_content_has_one_name() {
        let mut cache = IcebergManifests::default();
        let first = table(300, &mut cache);
        for again in [table(300, &mut cache), table(300, &mut IcebergManifests::default())] {
            assert_eq!(again.objects, first.objects);
            assert_eq!(again.snapshot, first.snapshot);
        }
        let names: HashMap<&String, &Bytes> =
            first.objects.iter().map(|(name, bytes)| (name, bytes)).collect();
        for (name, bytes) in &table(301, &mut cache).objects {
            assert!(names.get(name).is_none_or(|before| *before == bytes), "{name} has other bytes now");
        }
    }

    #[test]
    fn a_seal_and_retention_each_change_one_manifest_of_a_few() {
        let mut cache = IcebergManifests::default();
        let mut contents = |dataset: Dataset| {
            let table = dataset.iceberg("readings", LOCATION, &mut cache).expect("the table is there");
            manifests(&table).into_iter().map(|name| shared_name(name).into_owned()).collect::<Vec<_>>()
        };
        let whole = dataset(30_000);
        let before = contents(whole.clone());
        assert!((8..60).contains(&before.len()), "{}", before.len());

        let expired = Dataset { chunks: Arc::new(whole.chunks.iter().skip(1).cloned().collect()), ..whole };
        for changed in [dataset(30_001), expired] {
            assert_eq!(contents(changed).iter().filter(|name| !before.contains(name)).count(), 1);
        }
    }

    #[test]
    fn what_is_not_sealed_is_in_the_last_manifest() {
        let mut cache = IcebergManifests::default();
        let sealed = dataset(3);
        let with_head = Dataset {
            chunks: Arc::new(sealed.chunks.iter().take(2).cloned().collect()),
            head: vec![Arc::new(PartFiles {
                manifest: sealed.chunks[2].manifest().clone(),
                files: Vec::new(),
                wide_columns: Vec::new(),
            })],
            ..sealed
        };
        let table = with_head.iceberg("readings", LOCATION, &mut cache).expect("the table is there");
        let summary = table.metadata.pointer("/snapshots/0/summary/total-records");
        assert_eq!(summary, Some(&json!("30")));
        assert_eq!(manifests(&table).len(), 2);
    }

    #[test]
    fn rejected_records_are_a_table() {
        let mut dataset = dataset(1);
        let tables = Arc::make_mut(&mut dataset.tables);
        tables.insert("_rejected.parquet".to_owned(), Vec::new());
        assert_eq!(dataset.tables().collect::<Vec<_>>(), ["readings"]);
        let describe = |name| dataset.iceberg(name, LOCATION, &mut IcebergManifests::default());
        assert!(describe("_rejected").is_some() && describe("winds").is_none());
    }
}
