//! `LiveStore`: an `ObjectStore` that adds the unsealed records of a log to its store, for engines that find a
//! table's files by listing directories instead of through Iceberg.
//!
//! Two stores occur here. The *underlying store* is a whole bucket or directory. The *sealed store* is the folder in
//! it that has the plan's chunks and manifests.

use std::collections::{BTreeSet, HashSet};
use std::fmt;
use std::future::ready;
use std::sync::{Arc, Mutex};

use async_trait::async_trait;
use chunk_store::object_store::path::Path;
use chunk_store::object_store::{
    self, CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore,
    PutMultipartOptions, PutOptions, PutPayload, PutResult,
};
use chunk_store::{Error, Store};
use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt};
use host::{Clock, locked};
use rtrans::Reader;
use tokio::task::spawn_blocking;

use crate::files::scratch::Scratch;
use crate::iceberg::dataset::Dataset;
use crate::plan::{Layout, Plan};
use crate::read::live_tables::LiveTables;
use crate::read::objects::Objects;

/// The memory limit for the files of unsealed records, including those of earlier listings. There is no disk to spill
/// them to.
const MEMORY_BYTES_MAX: u64 = 256 << 20;

/// A function that returns the current snapshot of a dataset. It may block the thread.
pub type Snapshots = Arc<dyn Fn() -> Result<Dataset, Error> + Send + Sync>;

/// A view of the sealed store in which each record exists exactly once: in a live chunk, or in files that are built from
/// the log. Any engine can read it by listing files.
///
/// A listing includes only published chunks. It omits a chunk that is still being written, and chunks that a compaction
/// has replaced. The unsealed records follow, in files like those of a chunk. The names of their directories end in
/// `-head` and depend on their content, so an engine reads exactly the records that it has listed.
///
/// If the log has diverged from the sealed records, the two are never shown together: listings of the chunks fail.
///
/// Writes go to the underlying store unchanged.
#[derive(Clone)]
pub struct LiveStore {
    store: Arc<dyn ObjectStore>,
    /// The URL of the root of `store`, without a trailing slash. A file's key in `objects` is `{url}/{path}`.
    url: Arc<str>,
    /// The path in `store` at which the sealed store begins.
    prefix: Path,
    layout: Layout,
    /// The files of unsealed records, which exist only in this process.
    objects: Objects,
    snapshots: Snapshots,
}

impl LiveStore {
    /// Creates the view. `store` is the bucket or directory, in which the `sealed` store begins at `prefix`.
    /// `log` is the log that is sealed into it.
    pub fn new(
        store: Arc<dyn ObjectStore>,
        prefix: Path,
        plan: Plan,
        sealed: &Store,
        log: Reader,
    ) -> LiveStore {
        let scratch = Scratch::in_memory(MEMORY_BYTES_MAX);
        let clock = Clock::system();
        let objects = Objects::new(&scratch, &clock);
        let layout = plan.layout;
        let sealed = sealed.clone();
        let new_tables = move || LiveTables::new(plan.clone(), &sealed, &scratch, &clock);

        let state = Mutex::new((log, new_tables()));
        let objects_to_sweep = objects.clone();
        let snapshots = move || {
            let mut state = locked(&state);
            let (log, tables) = &mut *state;
            // The log's directory may have been replaced, for example by a backup.
            if let Err(rtrans::Error::Replaced { path }) = log.expect_in_place() {
                *log = Reader::open(path)?;
                *tables = new_tables();
            }
            objects_to_sweep.sweep();
            tables.refresh(log)?;
            tables.snapshot(log)
        };

        LiveStore::over((store, "live:"), (prefix, layout), objects, Arc::new(snapshots))
    }

    /// Like [`LiveStore::new`], for a program that provides the snapshots itself. `url` stands for the root of
    /// `store` in the keys of `objects`.
    pub fn over(
        (store, url): (Arc<dyn ObjectStore>, &str),
        (prefix, layout): (Path, Layout),
        objects: Objects,
        snapshots: Snapshots,
    ) -> LiveStore {
        LiveStore { store, url: url.into(), prefix, layout, objects, snapshots }
    }

    /// Returns a snapshot of the tables. It has each record exactly once, including the newest.
    ///
    /// # Errors
    /// Errors of the store and the log, wrapped.
    pub async fn dataset(&self) -> object_store::Result<Dataset> {
        Ok(self.snapshot_with_files().await?.0)
    }

    /// Takes a snapshot, and returns it with the files of its unsealed records, which are readable from now on.
    async fn snapshot_with_files(&self) -> object_store::Result<(Dataset, Vec<ObjectMeta>)> {
        let live = self.clone();
        let snapshot_with_files = move || {
            let dataset = (live.snapshots)()?;
            let location = format!("{}/{}", live.url, live.prefix);
            let urls = live.objects.keep_head(location.trim_end_matches('/'), &dataset);
            let files = urls
                .iter()
                .filter_map(|url| live.objects.meta(url, &Path::parse(url.strip_prefix(&*live.url)?).ok()?));
            Ok((dataset, files.collect()))
        };
        let read_error =
            |error: Error| object_store::Error::Generic { store: "log", source: Box::new(error) };
        spawn_blocking(snapshot_with_files).await?.map_err(read_error)
    }

    /// Lists the snapshot's chunks and unsealed records, and all objects that belong to no chunk. The snapshot is
    /// taken first, so that each of its chunks is among the listed objects.
    async fn list_visible(
        self,
        prefix: Path,
    ) -> object_store::Result<BoxStream<'static, object_store::Result<ObjectMeta>>> {
        let (dataset, mut head_files) = self.snapshot_with_files().await?;
        // An engine that lists folder by folder may reach a folder of unsealed records after a newer snapshot has replaced it. So look that
        // folder's files up in `objects`, which still keeps them.
        if prefix.filename().is_some_and(|folder| folder.ends_with("-head")) {
            let locations = dataset.files().map(|file| prefix.clone().join(file));
            head_files = locations.filter_map(|file| self.objects.meta(&self.url_of(&file), &file)).collect();
        }
        head_files.retain(|file| file.location.prefix_matches(&prefix));

        let visible_chunks: HashSet<String> = dataset.chunks.iter().map(|chunk| chunk.path.clone()).collect();
        let stored_objects = self.store.list(Some(&prefix).filter(|prefix| !prefix.as_ref().is_empty()));
        let is_visible = move |meta: &ObjectMeta| {
            ready(self.chunk_of(&meta.location).is_none_or(|chunk| visible_chunks.contains(&chunk)))
        };
        Ok(stored_objects.try_filter(is_visible).chain(stream::iter(head_files).map(Ok)).boxed())
    }

    /// Returns the directory of the chunk that an object belongs to, if it belongs to one.
    fn chunk_of(&self, location: &Path) -> Option<String> {
        let segments: Vec<String> =
            location.prefix_match(&self.prefix)?.map(|part| part.as_ref().to_owned()).collect();
        let (_, dir) = segments.split_last()?;
        self.is_chunk_folder(dir.first()?).then(|| dir.join("/"))
    }

    /// Returns whether a folder at the top of the sealed store is for chunks.
    fn is_chunk_folder(&self, top: &str) -> bool {
        match self.layout {
            Layout::Loghold => top == "chunks",
            // In SQD's layout (that of its blockchain archives), the top-level folders have numbers as names.
            Layout::Sqd => top.bytes().all(|byte| byte.is_ascii_digit()),
        }
    }

    /// Returns whether there may be chunks below a path. Other listings do not depend on the log.
    fn may_have_chunks(&self, prefix: &Path) -> bool {
        let top = prefix.prefix_match(&self.prefix).and_then(|mut parts| parts.next());
        self.prefix.prefix_matches(prefix) || top.is_some_and(|top| self.is_chunk_folder(top.as_ref()))
    }

    fn url_of(&self, location: &Path) -> String {
        format!("{}/{location}", self.url)
    }
}

impl fmt::Debug for LiveStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LiveStore").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl fmt::Display for LiveStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Live({})", self.store)
    }
}

#[async_trait]
impl ObjectStore for LiveStore {
    async fn get_opts(&self, location: &Path, options: GetOptions) -> object_store::Result<GetResult> {
        match self.objects.get(&self.url_of(location), location, &options).await {
            Some(response) => response,
            None => self.store.get_opts(location, options).await,
        }
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, object_store::Result<ObjectMeta>> {
        let listed_path = prefix.cloned().unwrap_or_default();
        if !self.may_have_chunks(&listed_path) {
            return self.store.list(prefix);
        }
        stream::once(self.clone().list_visible(listed_path)).try_flatten().boxed()
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> object_store::Result<ListResult> {
        let listed_path = prefix.cloned().unwrap_or_default();
        // A listing above the sealed store always includes the folder that leads to it, even if the store is empty.
        let folder_to_store = self.prefix.prefix_match(&listed_path).and_then(|mut parts| parts.next());
        if folder_to_store.is_some() || !self.may_have_chunks(&listed_path) {
            let mut listing = self.store.list_with_delimiter(prefix).await?;
            listing.common_prefixes.extend(folder_to_store.map(|folder| listed_path.clone().join(folder)));
            listing.common_prefixes.sort();
            listing.common_prefixes.dedup();
            return Ok(listing);
        }

        // Derive the direct children from a recursive listing, because only that listing has the right chunks.
        let mut folders = BTreeSet::new();
        let mut objects = Vec::new();
        let mut all_objects = self.list(prefix);
        while let Some(meta) = all_objects.try_next().await? {
            let parts: Vec<_> =
                meta.location.prefix_match(&listed_path).into_iter().flatten().take(2).collect();
            if let [folder, _] = parts.as_slice() {
                folders.insert(listed_path.clone().join(folder.clone()));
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
        self.store.put_opts(location, payload, opts).await
    }

    async fn put_multipart_opts(
        &self,
        location: &Path,
        opts: PutMultipartOptions,
    ) -> object_store::Result<Box<dyn MultipartUpload>> {
        self.store.put_multipart_opts(location, opts).await
    }

    fn delete_stream(
        &self,
        locations: BoxStream<'static, object_store::Result<Path>>,
    ) -> BoxStream<'static, object_store::Result<Path>> {
        self.store.delete_stream(locations)
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> object_store::Result<()> {
        self.store.copy_opts(from, to, options).await
    }
}
