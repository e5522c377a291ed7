//! `PublishedTable`: writes the versions of one table's metadata, and deletes those that have expired.
//!
//! Any process may do both at any time, because a version only describes the manifest chain. The conditional put of the
//! next number orders the writers, and each must have read the chain as far as the version before its own.

use std::collections::HashSet;

use chunk_store::{Error, Manifest, ManifestChain, Store};

use crate::iceberg::dataset::Dataset;
use crate::iceberg::footers::Footers;
use crate::iceberg::manifests::{ManifestWriter, sequence_of, snapshot_id};
use crate::iceberg::metadata::{Operation, Snapshot, TableMetadata, Totals, summary};
use crate::iceberg::published::folder::{Folder, location_of, version_name};
use crate::iceberg::published::history::{Change, History, Position};
use crate::iceberg::published::snapshots::{SnapshotWriter, StoredManifests};
use crate::iceberg::schema::Schema;
use crate::iceberg::table::uuid;

#[derive(Debug)]
pub(super) struct PublishedTable {
    pub(super) name: String,
    /// The folder with the versions. That is the store's own if the table is its only one.
    pub(super) home: Folder,
    /// `iceberg/<table>`, which has the Avro files.
    files: Folder,
    /// The number of the last known version, or 0.
    pub(super) number: u64,
    /// That version, as far as the next one continues it.
    pub(super) metadata: TableMetadata,
    manifests: StoredManifests,
    footers: Footers,
}

impl PublishedTable {
    /// Reads the latest version. Returns the location of another program's table instead, if that is in the way.
    pub(super) fn open(
        store: &Store,
        name: &str,
        is_only_table: bool,
    ) -> Result<Result<PublishedTable, String>, Error> {
        let files = Folder::of_table(store, name);
        if files.is_foreign()? {
            return Ok(Err(files.location()));
        }
        let root = Folder::at_root(store);
        let home = if is_only_table && !root.is_foreign()? { root } else { files.clone() };
        let latest = home.latest()?;
        let mut metadata =
            latest.as_ref().and_then(|(_, bytes)| TableMetadata::decode(bytes)).unwrap_or_default();

        let mut manifests = StoredManifests::default();
        let list = metadata
            .snapshots
            .last()
            .and_then(|current| current.manifest_list.strip_prefix(&files.url_of("")));
        let listed = list.map(|name| files.manifests_of_list(name)).transpose()?.flatten();
        let names: HashSet<String> = files.names()?.into_iter().collect();
        match listed.filter(|listed| listed.is_subset(&names)) {
            Some(listed) => manifests = StoredManifests::of_list(listed),
            // The store was moved, or its Avro files are lost or corrupt.
            None => metadata.snapshots.clear(),
        }
        Ok(Ok(PublishedTable {
            name: name.to_owned(),
            home,
            files,
            number: latest.map_or(0, |(number, _)| number),
            metadata,
            manifests,
            footers: Footers::default(),
        }))
    }

    /// Returns the sequence number of the last manifest that the table shows.
    pub(super) fn sequence(&self) -> Option<u64> {
        self.metadata
            .position()
            .filter(|_| !self.metadata.snapshots.is_empty())
            .map(|position| position.sequence)
    }

    /// Writes a version that shows `dataset`, a snapshot of `chain`, unless the latest one does. Returns whether it has
    /// written one. After an error, the table must be opened again.
    pub(super) fn update(
        &mut self,
        chain: &ManifestChain,
        dataset: &Dataset,
        now_ms: u64,
    ) -> Result<bool, Error> {
        let published = self.metadata.position().filter(|_| !self.metadata.snapshots.is_empty());
        if published.as_ref().is_some_and(|published| *published == Position::of(dataset, published.offset)) {
            return Ok(false);
        }
        let history =
            published.map_or(History::Unknown, |published| History::since(&published, chain, dataset));

        let mut next = self.successor(chain.store());
        let mut offset = self.metadata.position().map_or(0, |published| published.offset);
        if !matches!(history, History::Known { .. }) {
            offset = offset.max((next.last_sequence_number + 2).saturating_sub(dataset.sequence));
        }
        next.set_position(&Position::of(dataset, offset));
        self.add_snapshots(&mut next, chain, dataset, history, now_ms)?;
        next.expire_before(0);
        self.commit(next, now_ms)?;
        Ok(true)
    }

    fn successor(&self, store: &Store) -> TableMetadata {
        let mut next = self.metadata.clone();
        if next.table_uuid.is_empty() || next.location != self.home.location() {
            next.table_uuid = uuid(&format!("{}/{}", location_of(store), self.name));
            next.location = self.home.location();
            next.forget_versions(|_| true);
        } else {
            next.log_version(self.home.url_of(&version_name(self.number)));
        }
        next
    }

    fn add_snapshots(
        &mut self,
        next: &mut TableMetadata,
        chain: &ManifestChain,
        dataset: &Dataset,
        history: History<'_>,
        now_ms: u64,
    ) -> Result<(), Error> {
        let missing_footers = self.footers.missing(&self.name, dataset);
        match dataset.footers(&self.name, chain.store(), &missing_footers) {
            // A lost file must not keep the others from being published. It only lacks its bounds.
            Err(Error::Damaged { .. }) => {}
            footers => self.footers.add(footers?),
        }
        self.footers.finish(dataset);

        let file = format!("{}.parquet", self.name);
        let columns = &*dataset.columns(&file).unwrap_or_default();
        let schema =
            &next.adopt_schema(dataset.shape().map_or_else(|| Schema::of(columns), Schema::of_shape));
        let location = &location_of(chain.store());
        let offset = next.position().map_or(0, |position| position.offset);
        let manifests =
            ManifestWriter { file: &file, location, columns, schema, footers: &self.footers, dataset };
        let mut writer =
            SnapshotWriter { folder: &self.files, manifests, stored: &mut self.manifests, offset };
        let mut draft = Draft {
            totals: next.totals(),
            last_id: next.snapshots.last().map(|last| last.id),
            metadata: next,
            schema_id: schema.id,
        };

        let History::Known { mut chunks, changes } = history else {
            let is_rewritten = matches!(history, History::Rewritten);
            if !is_rewritten {
                draft.last_id = None;
                draft.totals = Totals::default();
            }
            let id = snapshot_id(dataset.sequence - 1 + offset, dataset.sealed_manifests());
            let chunks: Vec<&Manifest> = dataset.sealed_manifests().collect();
            let list = writer.write_whole(id, draft.last_id, &chunks)?;
            let totals = writer.manifests.totals(chunks);
            draft.metadata.snapshots.clear();
            let operation = if is_rewritten { Operation::Overwrite } else { Operation::Append };
            draft.push(id, operation, [totals; 2], Some(list), now_ms);
            return Ok(());
        };

        // The snapshots before an overwrite have removed values, so they are only counted.
        let first_kept = changes.iter().rposition(|change| change.operation == Operation::Overwrite);
        if first_kept.is_some() {
            draft.metadata.snapshots.clear();
        }
        for (index, change) in changes.iter().enumerate() {
            change.apply(&mut chunks);
            let id = match change.chunk {
                Some(chunk) => snapshot_id(change.sequence + offset, [chunk]),
                None => snapshot_id(change.sequence + offset, chunks.iter().copied()),
            };
            let is_kept = Some(index) >= first_kept;
            let list = is_kept
                .then(|| writer.write_change(id, draft.last_id, &draft.metadata.snapshots, &chunks))
                .transpose()?;
            let totals =
                [writer.manifests.totals(change.chunk), writer.manifests.totals(chunks.iter().copied())];
            draft.push(id, change.operation, totals, list, time_of(change, chain, now_ms));
        }
        Ok(())
    }

    fn commit(&mut self, mut next: TableMetadata, now_ms: u64) -> Result<(), Error> {
        let newest_ms = next.snapshots.last().map_or(0, |snapshot| snapshot.timestamp_ms);
        next.last_updated_ms = now_ms.max(newest_ms).max(next.last_updated_ms + 1);
        let number = self.number + 1;
        // Versions are deleted from the oldest on, so the number was free before only if the previous one still exists.
        let is_committed = self.home.commit(number, next.encode().into())?;
        let is_outdated =
            is_committed && self.number > 0 && self.home.get(&version_name(self.number))?.is_none();
        if is_outdated {
            self.home.remove(&version_name(number))?;
        }
        if !is_committed || is_outdated {
            let what = format!("another process is also writing {}", self.home.location());
            return Err(Error::Store { what, is_transient: true });
        }

        self.number = number;
        self.metadata = next;
        self.home.set_hint(number)
    }

    /// Writes the hints of both folders. One may be outdated after a crash or a delayed write.
    pub(super) fn write_hints(&self) -> Result<(), Error> {
        if self.home.hint()? != Some(self.number.to_string()) {
            self.home.set_hint(self.home.versions()?.pop().unwrap_or(self.number))?;
        }
        if self.home.is_root() { self.files.remove_versions() } else { Ok(()) }
    }

    /// Deletes what describes the chain before the manifest `mark`. That refers to obsolete files, and its bounds may have
    /// values of removed rows. The table must show that manifest. After an error, it must be opened again.
    pub(super) fn expire(&mut self, store: &Store, mark: u64, now_ms: u64) -> Result<(), Error> {
        let offset = self.metadata.position().map_or(0, |position| position.offset);
        let mark = mark + offset;
        let expired = expired_versions(&self.home, mark)?;
        let mut next = self.successor(store);
        next.expire_before(mark);
        let urls: HashSet<String> = expired.iter().map(|name| self.home.url_of(name)).collect();
        next.forget_versions(|url| urls.contains(url));
        self.commit(next, now_ms)?;

        expired.iter().try_for_each(|name| self.home.remove(name))?;

        // The files are listed first, so that each version which needs one of them is known below.
        let mut unused: HashSet<String> = self.files.settled_avro_files(&self.home)?.into_iter().collect();
        if self.home.versions()?.pop() != Some(self.number) {
            let what = format!("another process is also writing {}", self.home.location());
            return Err(Error::Store { what, is_transient: true });
        }
        // A reader may have loaded any version that is left, also one whose snapshots a later erasure has removed.
        let mut lists = HashSet::new();
        for name in self.home.versions()?.into_iter().map(version_name) {
            let mut version =
                self.home.get(&name)?.and_then(|bytes| TableMetadata::decode(&bytes)).unwrap_or_default();
            version.expire_before(mark);
            lists.extend(version.snapshots.into_iter().map(|snapshot| snapshot.manifest_list));
        }
        for name in lists.iter().filter_map(|url| url.rsplit('/').next()) {
            unused.remove(name);
            // No engine can read a snapshot whose list is lost or corrupt, so that needs no manifests.
            for manifest in self.files.manifests_of_list(name)?.unwrap_or_default() {
                unused.remove(&manifest);
            }
        }
        unused.iter().try_for_each(|name| self.files.remove(name))
    }
}

/// The metadata of the next version, while it gets its snapshots.
struct Draft<'a> {
    metadata: &'a mut TableMetadata,
    schema_id: u32,
    last_id: Option<u64>,
    totals: Totals,
}

impl Draft<'_> {
    /// Adds a snapshot. Without a list, it only becomes the parent of the next one.
    fn push(
        &mut self,
        id: u64,
        operation: Operation,
        [added, total]: [Totals; 2],
        list: Option<String>,
        time_ms: u64,
    ) {
        let before = std::mem::replace(&mut self.totals, total);
        let parent = self.last_id.replace(id);
        let metadata = &mut *self.metadata;
        metadata.last_sequence_number = sequence_of(id);
        let Some(manifest_list) = list else { return };

        // Time travel to a moment that a version has covered must keep its result.
        let earliest_ms =
            metadata.snapshots.last().map_or(0, |last| last.timestamp_ms).max(metadata.last_updated_ms) + 1;
        metadata.snapshots.push(Snapshot {
            id,
            parent,
            sequence_number: sequence_of(id),
            timestamp_ms: time_ms.max(earliest_ms),
            manifest_list,
            schema_id: self.schema_id,
            summary: summary(operation, before, added, total),
        });
    }
}

/// An append has the time of its last record, and a compaction that of the snapshot before it. Removals are published at
/// once.
fn time_of(change: &Change<'_>, chain: &ManifestChain, now_ms: u64) -> u64 {
    let appended_ms = change.chunk.and_then(|chunk| chain.appended_ms(chunk));
    match (change.operation, appended_ms) {
        (Operation::Append, Some([_, last_ms])) => last_ms.min(now_ms),
        (Operation::Replace, _) => 0,
        _ => now_ms,
    }
}

/// Returns the names of the first versions of a folder, up to one that has the sequence number `mark`.
fn expired_versions(folder: &Folder, mark: u64) -> Result<Vec<String>, Error> {
    let mut expired = Vec::new();
    for name in folder.versions()?.into_iter().map(version_name) {
        let metadata = folder.get(&name)?.and_then(|bytes| TableMetadata::decode(&bytes));
        if metadata.and_then(|metadata| metadata.position()).is_some_and(|at| at.sequence + at.offset >= mark)
        {
            break;
        }
        expired.push(name);
    }
    Ok(expired)
}
