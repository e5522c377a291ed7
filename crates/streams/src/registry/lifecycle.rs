//! Creates and removes named streams.

use std::hash::BuildHasher;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use tokio::sync::OwnedMutexGuard;

use crate::error::Error;
use crate::metadata::StreamMetadata;
use crate::metadata::name::table_of;
use crate::metadata::settings::Setting;
use crate::metadata::store::StoredMetadata;
use crate::node::Node;
use crate::node::definitions::VIEW_PREFIX;
use crate::registry::{StreamKey, Streams, TABLE_LOCK_STRIPES, UnreadableStream};
use crate::stream::named::NamedState;
use crate::stream::{NamedStream, Stream};
use crate::task::blocking;

/// The most file descriptors that have to be free when a stream is created.
const HANDLES_RESERVE_MAX: usize = 128;

impl Streams {
    /// Constructs a named stream and adds it to the journal. The stream is not registered yet.
    pub(super) fn new_named_stream(&self, metadata: StreamMetadata, node: &Arc<Node>) -> NamedStream {
        let table = table_of(&metadata.name);
        let location = node.dir.log_location(&table, &metadata.name);
        let stream =
            Stream::named(self.new_log(location), self.0.objects.scratch(), NamedState::new(metadata, node));
        if let Some(journal) = &node.journal {
            journal.add_log(&table, stream.log());
        }
        stream
    }

    /// Registers a named stream, and starts its background tasks.
    pub(super) fn register_named(&self, stream: &Stream) {
        let table = table_of(stream.name());
        self.register(StreamKey::Table(table.clone()), stream);
        let mut state = locked(&self.0.state);
        state.named_count += 1;
        state.unreadable.remove(&table);
    }

    /// Returns the stream with this name, and creates it if necessary.
    pub(crate) async fn get_or_create(
        &self,
        name: &str,
        settings: Vec<Setting>,
    ) -> Result<NamedStream, Error> {
        let streams = self.clone();
        let name = name.to_owned();
        let table_lock = self.lock_table(&table_of(&name)).await;
        blocking(move || {
            let _table_lock = table_lock;
            streams.create_locked(&name, &settings)?;
            streams.get(&name)
        })
        .await
    }

    /// Creates a stream. The caller must hold the lock that serializes creation and removal for the stream's table.
    fn create_locked(&self, name: &str, settings: &[Setting]) -> Result<(), Error> {
        let node = self.node()?;
        let table = table_of(name);
        if let Some(existing) = self.by_table(&table)? {
            if existing.name() == name {
                return Ok(());
            }
            return Err(Error::NameTaken { stream: name.to_owned(), table });
        }
        if node.definitions.current().is_ok_and(|all| all.contains_key(&format!("{VIEW_PREFIX}{table}"))) {
            return Err(Error::Invalid(format!(
                "{table} is a view, so no stream can have a table of that name: `loghold view rm {table}` removes it"
            )));
        }
        ensure_spare_handles(name)?;

        {
            let mut state = locked(&self.0.state);
            let streams_max = node.defaults().streams_max;
            if state.pending_removals.contains(&table) {
                return Err(Error::unavailable(format!(
                    "the stream {name} was removed, and its store still has files of it"
                )));
            }
            if state.named_count >= streams_max {
                return Err(Error::TooManyStreams(streams_max));
            }
            // Count the stream before creating it, so that concurrent creations cannot exceed the limit on the number
            // of streams.
            state.named_count += 1;
        }

        let mut metadata = StreamMetadata::new(name, node.now_ms());
        for setting in settings {
            setting.apply(&mut metadata, node.now_ms());
        }
        let result = node.dir.create_stream(&table, &metadata, &self.0.clock);
        if result.is_ok() {
            self.register_named(&self.new_named_stream(metadata, node));
        }

        // Undo the provisional increment that enforced the stream limit. If the creation succeeded, `register_named`
        // has counted the stream itself.
        locked(&self.0.state).named_count -= 1;
        result
    }

    /// Takes the striped lock that serializes the creation and the removal of a table's stream.
    pub(super) async fn lock_table(&self, table: &str) -> OwnedMutexGuard<()> {
        let stripe = usize::from(self.0.hasher.hash_one(table).to_le_bytes()[0]) % TABLE_LOCK_STRIPES;
        Arc::clone(self.0.table_locks.get(stripe).expect("the index is a remainder")).lock_owned().await
    }

    /// Removes a stream with its log and its table. If the store fails midway, the stream is gone, and the deletion of
    /// its files is retried in the background.
    pub(crate) async fn remove(&self, stream: NamedStream) -> Result<(), Error> {
        let streams = self.clone();
        let table = stream.state.table.clone();
        let table_lock = self.lock_table(&table).await;
        blocking(move || {
            let node = streams.node()?;
            let _table_lock = table_lock;
            // While this removal waited for the table's lock, another one may have removed the stream, and its name may
            // have been reused.
            stream.unless_removed(|_| node.dir.ensure_in_place())?;

            {
                let mut state = locked(&streams.0.state);
                state.entries.remove(&StreamKey::Table(table.clone()));
                state.named_count -= 1;
            }
            stream.end();
            if let Err(error) = node.dir.begin_removal(&table) {
                // Renaming the stream's folder commits the removal, and a failed rename may still have taken effect.
                // Only the next start can tell, so the stream counts as unreadable until then.
                locked(&streams.0.state)
                    .unreadable
                    .insert(table, UnreadableStream { error: error.clone(), lacks_metadata: false });
                return Err(error);
            }

            locked(&streams.0.state).pending_removals.insert(table.clone());
            streams.finish_removal(&table).map_err(|error| {
                let message = format!(
                    "the stream was removed; its files will be deleted when the store allows it: {error}"
                );
                sealer::Error::Store { what: message, is_transient: true }.into()
            })
        })
        .await
    }

    /// Deletes a removed stream from the disk, the store, the bucket cache and the journal. Idempotent. The caller must
    /// hold the lock from `lock_table`.
    pub(super) fn finish_removal(&self, table: &str) -> Result<(), Error> {
        let node = self.node()?;
        if !locked(&self.0.state).pending_removals.contains(table) {
            return Ok(());
        }

        let local = node.dir.delete_removed_log(table)?;
        node.ownership.ensure_owner()?;
        // Commit the removal in the journal before deleting any table file, so that a failover cannot restore a stream
        // whose table is partly deleted.
        node.flush_journal(table)?;

        let stored = node.metadata_store.read(table)?;
        // Derive the tombstone from the local metadata, which alone identifies the removed stream. The store's copy may
        // describe a newer stream of the same name, or already be the tombstone.
        let tombstone = match local.and_then(|local| local.merge(stored.metadata.as_ref())) {
            Some(merged) => {
                let tombstone = merged.into_tombstone();
                write_tombstone(node, table, &tombstone, &stored)?;
                Some(tombstone)
            }
            None => stored.metadata.filter(|metadata| metadata.is_removed),
        };

        if let Some(tombstone) = tombstone {
            let folder = tombstone.folder();
            // NFS and FUSE cannot remove the directory of an open file.
            node.cache.close_files();
            node.metadata_store.delete_table_files(&folder)?;
            node.cache.evict(&folder, Duration::ZERO)?;
        }

        node.purge_journal(table, u64::MAX)?;
        node.dir.end_removal(table)?;
        locked(&self.0.state).pending_removals.remove(table);
        Ok(())
    }
}

/// Records a removal in the store. On a full disk, deletes the table's files to make space, and tries again.
fn write_tombstone(
    node: &Node,
    table: &str,
    tombstone: &StreamMetadata,
    previous: &StoredMetadata,
) -> Result<(), Error> {
    let write = || match node.metadata_store.write(tombstone, previous)? {
        Some(_) => Ok(()),
        None => Err(Error::unavailable(format!("the stream metadata of {table} has changed"))),
    };
    match write() {
        Err(_) if node.disk_space.is_full() => {
            node.metadata_store.delete_table_files(&tombstone.folder())?;
            write()
        }
        result => result,
    }
}

/// Keeps file descriptors free for queries and the other streams. On some file systems, even an idle stream holds a few.
fn ensure_spare_handles(stream: &str) -> Result<(), Error> {
    // The test opens these descriptors itself, so several at once would use them up.
    static TESTING: Mutex<()> = Mutex::new(());
    let _turn = locked(&TESTING);
    match host::ensure_handles(host::spare_handles().min(HANDLES_RESERVE_MAX)) {
        Err(error) if host::lacks_handles(&error) => Err(Error::unavailable(format!(
            "the server has too few file descriptors left to create the stream {stream}: raise its limit (`ulimit -n`)"
        ))),
        _ => Ok(()),
    }
}
