//! The node: what all named streams of a server share. That is one data directory for their logs, and one namespace in
//! a store for their tables.

pub(crate) mod backup;
mod backup_store;
pub(crate) mod definitions;
pub(crate) mod disk_space;
pub(crate) mod standby;
pub(crate) mod table_cache;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use chunk_store::Store;
use host::{Clock, Disk, locked};
use url::Url;

use crate::error::{Error, NotOwner};
use crate::journal::{Journal, JournalSettings};
use crate::metadata::claim::{Claim, Claims, Endpoints, JournalGuarantee};
use crate::metadata::defaults::StreamDefaults;
use crate::metadata::dir::StreamsDir;
use crate::metadata::identity::{Identity, STORE};
use crate::metadata::name::random_id;
use crate::metadata::own_files;
use crate::metadata::ownership::{ClaimState, IfClaimed, Ownership};
use crate::metadata::store::MetadataStore;
use crate::node::definitions::Definitions;
use crate::node::disk_space::{DiskSpace, store_space};
use crate::node::table_cache::TableCacheHandle;
use crate::output::StoreSpace;

/// Where a server keeps its named streams and their tables.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// The data directory, which contains the logs.
    pub dir: PathBuf,
    /// The store that all namespaces share.
    pub store: Store,
    /// Whether the store is inside the data directory, and so can be moved along with it.
    pub is_store_in_dir: bool,
    /// The namespace of the tables.
    pub namespace: String,
    /// What to do if another server owns the namespace.
    pub if_claimed: IfClaimed,
    /// The name of this machine, which other servers use in messages.
    pub machine: String,
    /// How other servers reach this one.
    pub endpoints: Option<Endpoints>,
    /// The settings for replicating the logs to the bucket. `None` for a store on a local disk, where a journal would
    /// be lost together with the machine.
    pub journal: Option<JournalSettings>,
}

/// A data directory that this process has locked, with its namespace.
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) config: NodeConfig,
    pub(crate) dir: Arc<StreamsDir>,
    pub(crate) ownership: Arc<Ownership>,
    pub(crate) journal: Option<Journal>,
    pub(crate) metadata_store: MetadataStore,
    pub(crate) definitions: Definitions,
    pub(crate) disk_space: DiskSpace,
    pub(crate) cache: TableCacheHandle,
    pub(crate) clock: Clock,
    pub(crate) defaults: Mutex<Arc<StreamDefaults>>,
    /// Whether this server is taking over the namespace, so the store's tables may have records from another server's
    /// logs. Startup then needs the store to be reachable.
    pub(crate) is_taking_over: bool,
    /// Whether the namespace has a later claim than this directory's, by another directory or a newer copy of this one.
    pub(crate) has_later_claim: bool,
}

impl NodeConfig {
    /// The folder of the default store, inside the data directory.
    pub const STORE: &str = STORE;

    pub(crate) fn metadata_store(&self, namespace: &str) -> MetadataStore {
        MetadataStore { store: self.store.clone(), namespace: namespace.to_owned() }
    }

    /// Opens the node (the state that all named streams share), and determines which ownership claim in the store this
    /// process succeeds. Does not write the new claim yet.
    pub(crate) fn open(
        self,
        dir: StreamsDir,
        defaults: StreamDefaults,
        clock: &Clock,
    ) -> Result<Node, Error> {
        let store_url = (!self.is_store_in_dir).then(|| self.store.url().to_owned());
        let takes_over = self.if_claimed == IfClaimed::TakeOver;
        let identity = match Identity::read_from_disk(dir.disk()) {
            Ok(identity) => identity.unwrap_or_default(),
            // The file that binds the data directory to its store and namespace is damaged. A takeover with an external
            // store does not need that file, because the options name both.
            Err(Error::Invalid(_)) if takes_over && store_url.is_some() => Identity::default(),
            Err(error) => return Err(error),
        };
        let own_claim = self.own_claim_number(&identity, store_url.as_deref(), &dir)?;
        let claims = Claims::new(&self.store, &self.namespace);
        dir.warn_about_histories_set_aside();

        if own_claim.is_none() {
            if claims.numbers_after(0)?.is_empty() {
                own_files::ensure_unused_namespace(&self.store, &self.namespace)?;
            }
            if !self.store.url().starts_with("file:") {
                self.store.check()?;
                // Only a warning: a server that cannot delete loses no data.
                if let Err(error) = self.store.check_deletion() {
                    tracing::warn!("{error}");
                }
            }
        }

        // A normal start succeeds the store's latest claim only if this directory wrote it. The store may be
        // unreachable now, so that is decided when the claim is written.
        let previous = match (self.if_claimed, own_claim) {
            (IfClaimed::TakeOver, _) => Some(claims.latest_ever()?.unwrap_or_default()),
            (IfClaimed::Elected, Some(number)) => claims.get(number)?,
            _ => None,
        };
        let place = self.place(&dir);
        let rival = previous.as_ref().filter(|previous| !identity.has_written(previous, &place));
        let has_later_claim =
            takes_over && own_claim.is_some() && rival.is_some_and(|rival| rival.number > 0);

        if takes_over && let Some(rival) = rival {
            if rival.number == 0 {
                tracing::warn!(
                    namespace = self.namespace,
                    "no server has owned it, so there is nothing to take over"
                );
            }
            // Abandon the stream removals that this data directory left unfinished: another server has owned the
            // namespace since, and may have added rows to those tables.
            for table in dir.pending_removals()? {
                dir.end_removal(&table)?;
            }
        }

        let dir = Arc::new(dir);

        let guarantee = match self.journal {
            Some(settings) => Some(settings.guarantee(&dir)?),
            None => None,
        };
        let claim = self.new_claim(&dir, guarantee);
        let state = ClaimState { previous, identity };
        let ownership = Arc::new(Ownership::new(claims, store_url, Arc::clone(&dir), state, claim, clock));
        let journal = match self.journal {
            Some(settings) => Some(Journal::open(settings, &dir, &ownership, clock)?),
            None => None,
        };

        Ok(Node {
            journal,
            ownership,
            metadata_store: self.metadata_store(&self.namespace),
            cache: TableCacheHandle::new(&self.namespace),
            definitions: Definitions::load(&dir),
            disk_space: DiskSpace::default(),
            clock: clock.clone(),
            defaults: Mutex::new(Arc::new(defaults)),
            has_later_claim,
            is_taking_over: takes_over || own_claim.is_none(),
            dir,
            config: self,
        })
    }

    /// Returns the contents of this server's claim. Its id and its predecessor are filled in when it is written.
    fn new_claim(&self, dir: &StreamsDir, guarantee: Option<JournalGuarantee>) -> Claim {
        Claim {
            owner: String::new(),
            place: self.place(dir),
            journal: guarantee,
            door: self.endpoints.clone(),
            follows: None,
            secret: Some(random_id() + &random_id()),
        }
    }

    /// Returns the store's directory, or `None` for a bucket.
    fn store_path(&self) -> Option<PathBuf> {
        Url::parse(self.store.url()).ok().filter(|url| url.scheme() == "file")?.to_file_path().ok()
    }

    /// Describes where this server runs.
    fn place(&self, dir: &StreamsDir) -> String {
        format!("{} on {}", dir.root().display(), self.machine)
    }

    /// Returns the number of the directory's last claim on this namespace, if any. Fails if the directory belongs to
    /// another store or namespace. The exception is a backup whose own store has been copied to the configured one.
    fn own_claim_number(
        &self,
        identity: &Identity,
        store_url: Option<&str>,
        dir: &StreamsDir,
    ) -> Result<Option<u64>, Error> {
        let Some(claimed) = &identity.claim else { return Ok(None) };
        let path = self.dir.display();
        let is_backup = identity.backup.is_some();
        if is_backup && claimed.store.is_some() && self.if_claimed != IfClaimed::TakeOver {
            return Err(
                NotOwner::Backup { dir: self.dir.clone(), namespace: claimed.namespace.clone() }.into()
            );
        }
        if claimed.store.as_deref() == store_url && claimed.namespace == self.namespace {
            return Ok(Some(claimed.number));
        }
        let is_backup_with_tables = is_backup && claimed.store.is_none();
        if !is_backup_with_tables || claimed.namespace != self.namespace {
            return Err(Error::Invalid(format!(
                "the tables of {path} are in the namespace {} of {}, and cannot be moved",
                claimed.namespace,
                claimed.store.as_deref().unwrap_or("its own store")
            )));
        }
        self.ensure_copy_of_backup(identity, dir)?;
        Ok(None)
    }
}

impl Node {
    pub(crate) fn defaults(&self) -> Arc<StreamDefaults> {
        Arc::clone(&locked(&self.defaults))
    }

    /// Blocks until all changes to a table are committed in the journal. Does nothing without a journal.
    pub(crate) fn flush_journal(&self, table: &str) -> Result<(), Error> {
        match &self.journal {
            Some(journal) => journal.flush(table),
            None => Ok(()),
        }
    }

    /// Blocks until a checkpoint has removed the journal's copies of the data files that were deleted from the table's
    /// log. See [`Journal::purge`].
    pub(crate) fn purge_journal(&self, table: &str, purge_id: u64) -> Result<(), Error> {
        match &self.journal {
            Some(journal) => journal.purge(table, purge_id),
            None => Ok(()),
        }
    }

    /// Fencing for queries: fails if another server is known to have taken over, because the tables here would lack its
    /// records and its erasures. See [`Journal::ensure_current`].
    pub(crate) async fn ensure_current(&self) -> Result<(), Error> {
        if let Some(journal) = &self.journal {
            Box::pin(journal.ensure_current()).await?;
        }
        self.ownership.ensure_not_fenced()
    }

    pub(crate) fn now_ms(&self) -> u64 {
        host::unix_ms(self.clock.wall())
    }

    /// Reserves disk space for an append. On a nearly full disk, this applies backpressure with a retryable error.
    pub(crate) fn reserve_disk_space(&self, bytes: usize) -> Result<(), Error> {
        if !self.disk_space.try_reserve(bytes) {
            return Err(Error::unavailable(self.disk_full_message()));
        }
        Ok(())
    }

    pub(crate) fn disk_full_message(&self) -> String {
        let needed = match self.defaults().keep_free {
            0 => "needed for sealing".to_owned(),
            bytes => format!("needed for sealing, or for --keep-free {}", quantity::show_bytes(bytes)),
        };
        format!(
            "the disk of {} is nearly full, and the remaining space is {needed}",
            self.dir.root().display()
        )
    }

    /// Returns how many bytes can be written to the store before appends are rejected. `None` unless the store is on a
    /// local disk.
    pub(crate) fn spare_store_bytes(&self) -> Option<u64> {
        Some(self.store_space()?.spare)
    }

    /// Returns the free space on the store's disk, or `None` unless the store is on a local disk.
    pub(crate) fn store_space(&self) -> Option<StoreSpace> {
        Some(store_space(self.store_disk()?.space().ok()?, self.defaults().keep_free))
    }

    pub(crate) fn store_disk(&self) -> Option<Disk> {
        Disk::open_existing(&self.config.store_path()?).ok()
    }
}
