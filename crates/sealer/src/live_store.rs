//! `LiveStore`: a sealed store with the unsealed records of its log, for query engines.

use std::collections::{BTreeSet, HashSet};
use std::fmt;
use std::future::ready;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use chunk_store::object_store::memory::InMemory;
use chunk_store::object_store::path::Path;
use chunk_store::object_store::{
    self, CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    ObjectStoreExt, PutMultipartOptions, PutOptions, PutPayload, PutResult,
};
use chunk_store::{Error, Halt, Manifest, Origin, Store};
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use host::{Clock, locked};
use rtrans::{Place, Reader, TransId};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::dataset::{Dataset, SealedTables};
use crate::field_ids::{FieldIds, TableColumns};
use crate::kept_heads::KeptHeads;
use crate::plan::{Layout, Plan};
use crate::resume_point::ResumePoint;
use crate::scout::has_record;
use crate::sealing::{Base, Made, make};

/// How often a look begins again because records were sealed and trimmed, or rolled back, while it read them.
const RACES_MAX: usize = 16;

/// The store of a plan in which each record exists exactly once: in a live chunk, or in a table that is made
/// from the log whenever the store is listed. Any engine can read it by file names.
///
/// A listing has the chunks with a manifest. It leaves out a chunk that is still being written, and chunks
/// that a compaction has replaced. The unsealed records follow, in files like those of a chunk. Their
/// directory has a name that ends in `-head` and changes with every record, so an engine reads exactly the
/// records that it has listed.
///
/// A log with another history than the sealed records is never shown with them. Listings then fail.
///
/// Writes go to the underlying store unchanged.
#[derive(Clone, Debug)]
pub struct LiveStore {
    shared: Arc<Shared>,
}

struct Shared {
    store: Arc<dyn ObjectStore>,
    /// The path in `store` at which the sealed store begins.
    prefix: Path,
    plan: Plan,
    clock: Clock,
    state: Mutex<State>,
    tables: InMemory,
}

/// The state at the last look.
struct State {
    sealed: SealedTables,
    log: Reader,
    /// The tables of the unsealed records.
    head: Option<Head>,
    kept: KeptHeads,
    origin: Origin,
}

struct Head {
    /// Where the tables begin, and the last record in them. They show whether the tables are still current.
    resume: ResumePoint,
    last: Place,
    /// The manifest that a chunk of these records would have, and the columns of its files.
    manifest: Arc<Manifest>,
    tables: Arc<TableColumns>,
}

impl LiveStore {
    /// Creates the view. `store` is the bucket or directory, in which the plan's store begins at `prefix`.
    /// `sealed` is the plan's store itself, and `log` is the log that is sealed into it.
    pub fn new(
        store: Arc<dyn ObjectStore>,
        prefix: Path,
        plan: Plan,
        sealed: &Store,
        log: Reader,
    ) -> LiveStore {
        let (kept, origin) = (KeptHeads::default(), Origin::default());
        let state = State { sealed: SealedTables::of(sealed), log, head: None, kept, origin };
        let (clock, tables) = (Clock::system(), InMemory::new());
        LiveStore {
            shared: Arc::new(Shared { store, prefix, plan, clock, state: Mutex::new(state), tables }),
        }
    }

    /// Returns the plan by which the log is sealed.
    pub fn plan(&self) -> &Plan {
        &self.shared.plan
    }

    /// Lists the store. The chain is read first, then the log, and the objects last, so that each record is
    /// in a chunk or in a table of the log.
    async fn listed(
        self,
        prefix: Option<Path>,
    ) -> object_store::Result<BoxStream<'static, object_store::Result<ObjectMeta>>> {
        let chunks = self.look(|state| {
            let head = state.head.iter().map(|head| &*head.manifest);
            let chunks = state.sealed.chain.live().into_iter().chain(head);
            Ok(chunks.map(|chunk| chunk.path.clone()).collect::<HashSet<String>>())
        });
        let (shared, chunks) = (Arc::clone(&self.shared), chunks.await?);
        let counts = move |meta: &ObjectMeta| ready(shared.counts(&chunks, &meta.location));
        let tables = self.shared.tables.list(prefix.as_ref());
        Ok(self.shared.store.list(prefix.as_ref()).chain(tables).try_filter(counts).boxed())
    }

    /// Returns the records as tables. Each record is there once, also the newest.
    ///
    /// # Errors
    /// Errors of the store and the log, wrapped.
    pub async fn dataset(&self) -> object_store::Result<Dataset> {
        self.look(|state| {
            let sealed = state.sealed.dataset()?;
            Ok(match &state.head {
                None => sealed,
                Some(head) => Dataset {
                    tables: Arc::clone(&head.tables),
                    head: Some(Arc::clone(&head.manifest)),
                    ..sealed
                },
            })
        })
        .await
    }

    /// Checks that the store can be read, that the log continues it, and that no record is missing between them.
    /// This makes no tables, so it costs little.
    ///
    /// # Errors
    /// [`Error::Halted`] and [`Error::Damaged`] when listings fail for such a reason; errors of the store and the
    /// log.
    pub async fn check(&self) -> Result<(), Error> {
        let shared = Arc::clone(&self.shared);
        let check = move || {
            let mut state = locked(&shared.state);
            shared.refresh(&mut state, |shared, state| shared.join(state).map(drop))?;
            state.sealed.dataset().map(drop)
        };
        spawn_blocking(check)
            .await
            .map_err(|error| Error::Store { what: error.to_string(), is_transient: false })?
    }

    /// Reads what is new in the store and the log, and returns what `show` finds then.
    async fn look<T: Send + 'static>(
        &self,
        show: impl FnOnce(&mut State) -> Result<T, Error> + Send + 'static,
    ) -> object_store::Result<T> {
        let shared = Arc::clone(&self.shared);
        let look = move || {
            let mut state = locked(&shared.state);
            shared.refresh(&mut state, Shared::make_head)?;
            show(&mut state)
        };
        let unread = |error: Error| object_store::Error::Generic { store: "log", source: Box::new(error) };
        spawn_blocking(look).await?.map_err(unread)
    }
}

impl Shared {
    /// Reads what is new, and then does `work`. That is repeated if a sealer or a rollback came in between.
    fn refresh(
        &self,
        state: &mut State,
        work: fn(&Shared, &mut State) -> Result<(), Error>,
    ) -> Result<(), Error> {
        // A backup may have been put in the log's place.
        if let Err(rtrans::Error::Replaced { path }) = state.log.expect_in_place() {
            (state.log, state.head) = (Reader::open(path)?, None);
        }
        let any = TransId::new(u64::MAX).unwrap_or(TransId::FIRST);
        for _ in 0..RACES_MAX {
            state.sealed.chain.refresh()?;
            state.log.refresh()?;
            let (known, began) = (state.sealed.chain.next_sequence(), state.log.moment());
            let made = work(self, state);
            if let Err(Error::Halted(Halt::TrimmedUnsealed { .. })) = made {
                state.sealed.chain.refresh()?;
                if state.sealed.chain.next_sequence() != known {
                    continue;
                }
            }
            match state.log.expect_kept(any, began) {
                Err(rtrans::Error::RolledBack { .. }) => state.head = None,
                _ => return made,
            }
        }
        let what = "reading the unsealed records: the log was trimmed or rolled back all the time".to_owned();
        Err(Error::Store { what, is_transient: true })
    }

    /// Returns where the log continues the store, and checks that it has all records that the store lacks. An
    /// empty store begins where the log does, unless a sealer had put earlier records into it.
    fn join(&self, state: &mut State) -> Result<Option<ResumePoint>, Error> {
        let resume =
            ResumePoint::to_read(&self.plan, &mut state.sealed.chain, &mut state.origin, &state.log)?;
        let Some(resume) = resume else { return Ok(None) };
        let (next, first) = (resume.in_log, state.log.first_id());
        if next < first {
            return Err(Halt::TrimmedUnsealed { next, first }.into());
        }
        if state.sealed.chain.head().is_none()
            && first > TransId::FIRST
            && let Some(position) =
                state.log.consumer_status(&self.plan.consumer)?.and_then(|own| own.position)
            && state.sealed.chain.store().manifest(1)?.is_none()
        {
            return Err(Halt::StoreBehind { position, sealed: None }.into());
        }
        Ok(Some(resume))
    }

    /// Makes tables of the unsealed records, if they have changed.
    fn make_head(&self, state: &mut State) -> Result<(), Error> {
        let resume = self.join(state)?;
        let (chain, log) = (&state.sealed.chain, &state.log);
        let Some((resume, last)) = resume.zip(log.last()).filter(|(resume, last)| *last >= resume.in_log)
        else {
            state.head = None;
            return Ok(());
        };
        let is_current = |head: &Head| {
            let digest = &head.manifest.last_record;
            (head.resume, head.last.id) == (resume, last)
                && has_record(log, head.last, resume.to_store(last), digest)
        };
        if state.head.as_ref().is_some_and(is_current) {
            return Ok(());
        }
        // Sealing the rest now would make the same tables.
        let mut field_ids = FieldIds::of(chain)?;
        field_ids.foresee(chain, &self.plan)?;
        let Made { mut manifest, last, files, .. } =
            make(&self.plan, &field_ids, log, &Base::of(chain, resume), last)?;
        manifest.path += "-head";
        let (manifest, tables) = (Arc::new(manifest), Arc::new(field_ids.tables));
        let runtime = Handle::current();
        for (name, bytes) in files {
            let path = self.path(&manifest.object_name(&name));
            runtime.block_on(self.tables.put(&path, bytes.into())).map_err(|error| unkept(&error))?;
        }
        for old in state.kept.add(&manifest, self.clock.monotonic()) {
            for name in old.files.keys() {
                let path = self.path(&old.object_name(name));
                runtime.block_on(self.tables.delete(&path)).map_err(|error| unkept(&error))?;
            }
        }
        state.head = Some(Head { resume, last, manifest, tables });
        Ok(())
    }

    fn path(&self, name: &str) -> Path {
        name.split('/').fold(self.prefix.clone(), Path::join)
    }

    /// Whether a listing includes an object. Files of chunks that are not live are left out.
    fn counts(&self, chunks: &HashSet<String>, location: &Path) -> bool {
        let Some(parts) = location.prefix_match(&self.prefix) else { return true };
        let name: Vec<String> = parts.map(|part| part.as_ref().to_owned()).collect();
        let Some((_, dir)) = name.split_last() else { return true };
        let is_of_chunk = match self.plan.layout {
            Layout::Loghold => dir.first().is_some_and(|top| top == "chunks"),
            // In SQD's layout the top directories have numbers as names.
            Layout::Sqd => dir.first().is_some_and(|top| top.bytes().all(|byte| byte.is_ascii_digit())),
        };
        !is_of_chunk || chunks.contains(&dir.join("/"))
    }
}

/// The tables are in memory, so this does not happen.
fn unkept(error: &object_store::Error) -> Error {
    Error::Store { what: error.to_string(), is_transient: false }
}

impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LiveStore").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl fmt::Display for LiveStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Live({})", self.shared.store)
    }
}

#[async_trait]
impl ObjectStore for LiveStore {
    async fn get_opts(&self, location: &Path, options: GetOptions) -> object_store::Result<GetResult> {
        match self.shared.tables.get_opts(location, options.clone()).await {
            Err(object_store::Error::NotFound { .. }) => self.shared.store.get_opts(location, options).await,
            found => found,
        }
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
        stream::once(self.clone().listed(prefix.cloned())).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> object_store::Result<ListResult> {
        let above = prefix.cloned().unwrap_or_default();
        let (mut folders, mut objects) = (BTreeSet::new(), Vec::new());
        let mut found = self.list(prefix);
        while let Some(meta) = found.try_next().await? {
            let parts: Vec<_> = meta.location.prefix_match(&above).into_iter().flatten().take(2).collect();
            if let [folder, _] = parts.as_slice() {
                folders.insert(above.clone().join(folder.clone()));
            } else {
                objects.push(meta);
            }
        }
        Ok(ListResult {
            common_prefixes: folders.into_iter().collect(),
            objects,
            extensions: object_store::Extensions::default(),
        })
    }

    async fn put_opts(
        &self,
        location: &Path,
        payload: PutPayload,
        opts: PutOptions,
    ) -> object_store::Result<PutResult> {
        self.shared.store.put_opts(location, payload, opts).await
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        opts: PutMultipartOptions,
    ) -> object_store::Result<Box<dyn MultipartUpload>> {
        self.shared.store.put_multipart_opts(location, opts).await
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, object_store::Result<Path>>,
    ) -> BoxStream<'static, object_store::Result<Path>> {
        self.shared.store.delete_stream(locations)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> object_store::Result<()> {
        self.shared.store.copy_opts(from, to, options).await
    }
}
