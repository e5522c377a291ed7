//! `Store`: the handle to the manifests and chunk files of one dataset, at a URL. It opens the storage backend
//! ([`Place`]) for that URL, and reads chunk files with verification.
//!
//! It also has two *checks* of the backend: that it can delete objects, and that it enforces conditional writes, on
//! which the commit of a chunk depends. That check runs *races*, in which many writers try to create the same object.

use std::path::PathBuf;
use std::sync::{Arc, RwLock};
use std::time::Duration;
use std::{io, thread};

use buckets::Settings;
use bytes::Bytes;
use host::{Clock, Disk};
use object_store::ObjectStore;
use url::Url;

use crate::connection_settings::ConnectionSettings;
use crate::disk_place::DiskPlace;
use crate::epoch::Epoch;
use crate::error::Error;
use crate::folder_place::FolderPlace;
use crate::manifest::{
    FileEntry, MANIFEST_BYTES_MAX, MANIFESTS, Manifest, digest_of, manifest_name, sequence_of,
};
use crate::outage_retry::{Insisting, OutageRetry};
use crate::place::{Copies, Created, EmptyPlace, Place, ReadBack};
use crate::remote_place::RemotePlace;

/// The number of concurrent writers in a check, and of their clients. Some bugs only show with several connections.
const WRITERS: usize = 16;
const CLIENTS: usize = 4;
/// How many further endpoints one check can cover, so that each endpoint has two writers.
const ENDPOINTS_MAX: usize = WRITERS / 2 - 1;
/// How often the writers race. A store with a narrow race window fails only some of the races.
const RACES: usize = 8;
/// The size of the object that the writers race to create. It is large enough that the writes overlap.
const PROBE_BYTES: usize = 192 << 10;

/// The objects of one dataset. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct Store {
    url: Arc<str>,
    /// The connection options, for reopening the store by its URL. `None` if the caller supplied the backend.
    connection: Option<ConnectionSettings>,
    place: Arc<dyn Place>,
    copies: Option<Arc<dyn Copies>>,
    read_back: Option<Arc<dyn ReadBack>>,
    outage_retry: OutageRetry,
}

/// The result of checking a store's conditional writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checked {
    /// How many races were run.
    pub races: usize,
    /// How many writers took part in each.
    pub writers: usize,
    /// The highest number of winners in one race. It must be 1.
    pub winners_max: usize,
}

impl Store {
    /// Opens the store at a URL: `file:///directory`, `s3://bucket/prefix`, `gs://bucket/prefix` or
    /// `az://container/prefix`.
    ///
    /// # Errors
    /// [`Error::Plan`] when it is none of these; [`Error::Store`].
    pub fn open(url: &str) -> Result<Store, Error> {
        Store::open_by(url, &ConnectionSettings::default())
    }

    /// Opens the store at a URL, and overrides the environment's endpoint, for example with another node of a cluster.
    ///
    /// # Errors
    /// Those of [`Store::open`]. A directory has no endpoints.
    pub fn open_at(url: &str, endpoint: Option<&str>) -> Result<Store, Error> {
        Store::open_by(
            url,
            &ConnectionSettings { endpoint: endpoint.map(str::to_owned), ..ConnectionSettings::default() },
        )
    }

    /// Opens the store at a URL with the given endpoint and certificates.
    ///
    /// # Errors
    /// Those of [`Store::open`]; [`Error::Plan`] also for a certificate file that cannot be used.
    pub fn open_by(url: &str, connection: &ConnectionSettings) -> Result<Store, Error> {
        Store::open_with_retry(url, connection, OutageRetry::default())
    }

    fn open_with_retry(
        url: &str,
        connection: &ConnectionSettings,
        outage_retry: OutageRetry,
    ) -> Result<Store, Error> {
        let parsed = Url::parse(url).map_err(|error| {
            Error::plan(
                "store",
                format!("{url:?} is not a valid URL ({error}); for a directory, write file:// and its absolute path"),
            )
        })?;
        let place: Arc<dyn Place> = if parsed.scheme() == "file" {
            if connection.endpoint.is_some() {
                return Err(Error::plan("store", format!("{url}: a directory has no endpoints")));
            }
            let path = parsed.to_file_path();
            let path = path.map_err(|()| Error::plan("store", format!("{url}: not a local path")))?;
            let failed = |error: io::Error| Error::Store { what: error.to_string(), is_transient: false };
            Arc::new(DiskPlace::new(Disk::open(&path).map_err(failed)?))
        } else {
            Arc::new(RemotePlace::open(
                &parsed,
                &Settings::from_environment(),
                connection,
                outage_retry.clone(),
            )?)
        };
        Ok(Store { connection: Some(connection.clone()), outage_retry, ..Store::of(url, place) })
    }

    /// Opens the store at a URL for reading. A directory that does not exist is not created, and counts as
    /// empty.
    ///
    /// # Errors
    /// Those of [`Store::open`].
    pub fn open_to_read(url: &str) -> Result<Store, Error> {
        match missing_dir(url) {
            Some(_) => Ok(Store::of(url, Arc::new(EmptyPlace))),
            None => Store::open(url),
        }
    }

    /// Returns the store at the root of a disk, which may be a simulated one.
    ///
    /// # Errors
    /// [`Error::Store`].
    pub fn on_disk(url: &str, disk: &Disk) -> Result<Store, Error> {
        Ok(Store::of(url, Arc::new(DiskPlace::new(disk.clone()))))
    }

    /// Returns a store on the caller's own backend. The URL is only for display.
    pub fn of(url: &str, place: Arc<dyn Place>) -> Store {
        Store {
            url: url.trim_end_matches('/').into(),
            connection: None,
            place,
            copies: None,
            read_back: None,
            outage_retry: OutageRetry::default(),
        }
    }

    /// Returns the store below the path of a URL, with the caller's own client and its credentials.
    ///
    /// ```
    /// let client = std::sync::Arc::new(chunk_store::object_store::memory::InMemory::new());
    /// let store = chunk_store::Store::of_client("s3://bucket/eth", client)?;
    /// assert!(chunk_store::ManifestChain::of(&store).next_after(0)?.is_empty());
    /// # Ok::<(), chunk_store::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::Plan`] when it is no URL.
    pub fn of_client(url: &str, client: Arc<dyn ObjectStore>) -> Result<Store, Error> {
        let parsed = Url::parse(url)
            .map_err(|error| Error::plan("store", format!("{url:?} is not a valid URL: {error}")))?;
        Ok(Store::of(url, Arc::new(RemotePlace::of(client, &parsed)?)))
    }

    /// Returns the store in a subfolder of this one, such as `a/b`. The two share their client.
    #[must_use]
    pub fn below(&self, folder: &str) -> Store {
        let place = FolderPlace { parent: Arc::clone(&self.place), folder: folder.to_owned() };
        Store {
            outage_retry: self.outage_retry.clone(),
            ..Store::of(&format!("{}/{folder}", self.url), Arc::new(place))
        }
    }

    /// Returns the same store with this timeout for an unresponsive bucket. A slow request is still awaited while the
    /// bucket responds to probes. A store that was not opened by its URL is returned unchanged.
    ///
    /// # Errors
    /// Those of [`Store::open`].
    #[doc(alias = "timeout")]
    pub fn with_patience(&self, answer_max: Duration) -> Result<Store, Error> {
        let Some(connection) = self.connection.clone() else { return Ok(self.clone()) };
        let connection = ConnectionSettings { answer_max: Some(answer_max), ..connection };
        Store::open_with_retry(&self.url, &connection, self.outage_retry.clone())
    }

    /// Makes requests retry through a short outage while the guard lives, also in the stores derived from this one. It
    /// only affects a bucket that was opened by its URL.
    #[doc(alias = "retry")]
    pub fn insist(&self) -> Insisting {
        self.outage_retry.begin()
    }

    /// Makes every rejection of the credentials a transient error, also in the stores derived from this one. By default
    /// it is only transient after that kind of request has succeeded once. This is for servers, which must survive
    /// expired credentials.
    #[must_use]
    pub fn retrying_denials(self) -> Store {
        self.outage_retry.permit_all();
        self
    }

    /// Reads the files of chunks from local copies where these exist.
    #[must_use]
    pub fn with_copies(self, copies: Arc<dyn Copies>) -> Store {
        Store { copies: Some(copies), ..self }
    }

    /// Returns the URL without a trailing slash.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Reads a single manifest; `None` if it does not exist. Its predecessors are not checked, and in a store with
    /// epochs only a chain can tell whether it is valid.
    ///
    /// # Errors
    /// [`Error::Damaged`]; [`Error::Store`].
    pub fn manifest(&self, sequence: u64) -> Result<Option<Manifest>, Error> {
        let name = manifest_name(sequence);
        let Some(bytes) = self.place().get(&name, MANIFEST_BYTES_MAX)? else { return Ok(None) };
        let manifest = Manifest::decode(&name, &bytes)?;
        if manifest.sequence != sequence {
            return Err(Error::damaged(
                name,
                format!("it identifies itself as manifest {}", manifest.sequence),
            ));
        }
        Ok(Some(manifest))
    }

    /// Returns the name of the dataset; `None` if nothing is sealed.
    ///
    /// # Errors
    /// [`Error::Damaged`]; [`Error::Store`].
    pub fn dataset(&self) -> Result<Option<String>, Error> {
        if let Some(first) = self.manifest(1)? {
            return Ok(Some(first.dataset));
        }

        // A lifecycle rule of the bucket may have deleted the oldest objects.
        if let Some(hinted_epoch) = Epoch::hint(self)?
            && let Some(epoch) = Epoch::newest(self, hinted_epoch - 1)?
        {
            return Ok(Some(epoch.head.dataset));
        }

        // A damaged store must not look empty, because another store could then take its name.
        let mut first_readable = Ok(None);
        for sequence in self.place().list(MANIFESTS, "")?.iter().filter_map(|name| sequence_of(name)) {
            first_readable = self.manifest(sequence);
            if !matches!(first_readable, Err(Error::Damaged { .. })) {
                break;
            }
        }
        Ok(first_readable?.map(|manifest| manifest.dataset))
    }

    /// Reads a file of a chunk, and checks its length and digest.
    ///
    /// # Errors
    /// [`Error::Damaged`] when the file is missing or differs from what was sealed; [`Error::Store`].
    pub fn read_file(&self, chunk: &Manifest, file: &str) -> Result<Bytes, Error> {
        let name = chunk.object_name(file);
        let entry =
            chunk.files.get(file).ok_or_else(|| Error::damaged(&name, "the manifest has no such file"))?;
        if let Some(copy) = self.verified_copy(chunk, file, entry) {
            return Ok(copy);
        }
        let bytes = self.place().get(&name, entry.bytes)?;
        ensure_as_sealed(&name, entry, bytes.as_ref().map(|bytes| (bytes.len() as u64, digest_of(bytes))))?;
        Ok(bytes.unwrap_or_default())
    }

    /// Like [`Store::read_file`], for the same file of a few chunks. The requests to a bucket run concurrently.
    ///
    /// # Errors
    /// The first of those of [`Store::read_file`].
    pub fn read_files(&self, chunks: &[Manifest], file: &str) -> Result<Vec<Bytes>, Error> {
        let is_bucket = ["s3:", "gs:", "az:"].iter().any(|scheme| self.url.starts_with(scheme));
        if !is_bucket || chunks.len() == 1 {
            return chunks.iter().map(|chunk| self.read_file(chunk, file)).collect();
        }
        thread::scope(|scope| {
            let spawn_read =
                |chunk| thread::Builder::new().spawn_scoped(scope, move || self.read_file(chunk, file));
            let threads: Vec<_> = chunks.iter().map(spawn_read).collect();
            let results = threads.into_iter().zip(chunks).map(|(thread, chunk)| match thread {
                Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
                Err(_) => self.read_file(chunk, file),
            });
            results.collect()
        })
    }

    /// Reads all files of a chunk, and checks them.
    ///
    /// # Errors
    /// Those of [`Store::read_file`].
    pub fn verify(&self, chunk: &Manifest) -> Result<(), Error> {
        chunk.files.iter().try_for_each(|(file, entry)| self.verify_file(chunk, file, entry))
    }

    /// Lets [`Store::verify_written`] read through a cache.
    #[must_use]
    pub fn with_read_back(self, read_back: Arc<dyn ReadBack>) -> Store {
        Store { read_back: Some(read_back), ..self }
    }

    /// Like [`Store::verify`], for a chunk whose files have just been written.
    ///
    /// # Errors
    /// Those of [`Store::read_file`].
    pub fn verify_written(&self, chunk: &Manifest) -> Result<(), Error> {
        for (file, entry) in &chunk.files {
            let read_back = self.read_back.as_ref().filter(|_| file.ends_with(".parquet"));
            let digest = read_back.and_then(|cache| cache.digest(&chunk.object_name(file), entry.bytes));
            if digest.as_ref() != Some(&entry.blake3) {
                self.verify_file(chunk, file, entry)?;
            }
        }
        Ok(())
    }

    fn verify_file(&self, chunk: &Manifest, file: &str, entry: &FileEntry) -> Result<(), Error> {
        if self.verified_copy(chunk, file, entry).is_some() {
            return Ok(());
        }
        let name = chunk.object_name(file);
        let mut hasher = blake3::Hasher::new();
        let exists = self.place().get_pieces(&name, entry.bytes, &mut |piece| {
            hasher.update(piece);
        })?;
        ensure_as_sealed(&name, entry, exists.then(|| (hasher.count(), hasher.finalize().to_string())))
    }

    /// Returns the local copy of a file, if there is one that matches the manifest.
    fn verified_copy(&self, chunk: &Manifest, file: &str, entry: &FileEntry) -> Option<Bytes> {
        let copy = self.copies.as_ref()?.find(chunk, file, entry.bytes);
        copy.filter(|bytes| bytes.len() as u64 == entry.bytes && digest_of(bytes) == entry.blake3)
    }

    /// Returns the storage backend.
    pub fn place(&self) -> &dyn Place {
        &*self.place
    }

    /// Checks that the store enforces conditional writes: 16 writers race to create one object, eight times in a row,
    /// and only one may succeed each time.
    ///
    /// # Errors
    /// [`Error::StoreRefused`] when a race had no winner or several, or when another writer's content is
    /// stored; [`Error::Store`].
    pub fn check(&self) -> Result<Checked, Error> {
        self.check_beside(&[])
    }

    /// Like [`Store::check`], with writers at other endpoints of the store too. Each endpoint has to return
    /// the winner's content.
    ///
    /// # Errors
    /// Those of [`Store::check`]; [`Error::Plan`] for more than 7 other endpoints.
    pub fn check_beside(&self, others: &[Store]) -> Result<Checked, Error> {
        if others.len() > ENDPOINTS_MAX {
            let what = format!("at most {ENDPOINTS_MAX} more endpoints can be tried, not {}", others.len());
            return Err(Error::plan("endpoint", what));
        }

        let endpoints = others.len().saturating_add(1);
        let mut clients: Vec<Store> = [self].into_iter().chain(others).cloned().collect();
        while clients.len() < CLIENTS {
            // If the store cannot be opened again, the writers share a client.
            let reopened =
                self.connection.as_ref().and_then(|connection| Store::open_by(&self.url, connection).ok());
            clients.push(reopened.unwrap_or_else(|| self.clone()));
        }

        let stamp = unique_name();
        let mut checked = Checked { races: RACES, writers: WRITERS, winners_max: 0 };
        for race in 0..RACES {
            let name = format!("check/{stamp}-{race}");
            let winners = self.race(&name, &clients, endpoints);
            // A failed delete does not affect the result. Maintenance reports a store that cannot delete.
            let _does_no_harm = self.place.remove(&name);
            checked.winners_max = checked.winners_max.max(winners?);
        }
        Ok(checked)
    }

    /// Checks that objects can be deleted, one at a time and in bulk. Retention, erasure and compaction depend on both.
    ///
    /// # Errors
    /// [`Error::Store`], which names the permission if one is missing. Up to three small objects then stay in `check/`.
    pub fn check_deletion(&self) -> Result<(), Error> {
        let folder = format!("check/{}", unique_name());
        let names = ["a", "b", "c"].map(|name| format!("{folder}/{name}"));
        for name in &names {
            self.place.put(name, Bytes::from_static(b"\n"))?;
        }

        let [single, ..] = &names;
        let deleted = self.place.remove(single).and_then(|()| {
            if self.place.get(single, u64::MAX)?.is_some() {
                let what = format!("it still has {single} after confirming the deletion");
                return Err(Error::Store { what, is_transient: false });
            }
            self.place.remove_folder(&folder)
        });
        deleted.map_err(|error| Error::Store {
            what: format!(
                "the store does not delete objects, so expired and erased rows stay in it: {error}"
            ),
            is_transient: error.is_transient(),
        })
    }

    /// Runs one race, and returns the number of winners. The first `endpoints` clients each use a different endpoint.
    fn race(&self, name: &str, clients: &[Store], endpoints: usize) -> Result<usize, Error> {
        // All writers start when this lock is released. With a barrier, they would wait forever for a thread that
        // could not be spawned.
        let start_lock = RwLock::new(());
        let outcomes = thread::scope(|scope| {
            let start_gate = start_lock.write();
            let mut writers = Vec::new();
            for (number, client) in (0..WRITERS).zip(clients.iter().cycle()) {
                let start_lock = &start_lock;
                let write = move || {
                    drop(start_lock.read());
                    client.place.put_new(name, probe_content(number))
                };
                let spawned =
                    thread::Builder::new().name("store-check".to_owned()).spawn_scoped(scope, write);
                writers.push(spawned);
            }
            drop(start_gate);
            writers.into_iter().map(join_writer).collect::<Vec<_>>()
        });

        let mut winners = Vec::new();
        for (number, outcome) in outcomes.iter().enumerate() {
            if matches!(outcome, Ok(Created::Now)) {
                winners.push(number);
            }
        }
        // Two winners prove a bug, whatever the others report. With fewer, an error may be the cause.
        if winners.len() < 2
            && let Some(error) = outcomes.into_iter().find_map(Result::err)
        {
            return Err(error);
        }
        if winners.is_empty() {
            // The winner's response was lost, and its client's retry was rejected.
            let stored = self.place.get(name, PROBE_BYTES as u64)?;
            winners.extend((0..WRITERS).find(|number| stored == Some(probe_content(*number))));
        }

        let refused = |what: String| Err(Error::StoreRefused { what });
        let [winner] = winners.as_slice() else {
            return refused(format!(
                "of {WRITERS} concurrent writers of one object, {} succeeded",
                winners.len()
            ));
        };
        for client in clients.iter().take(endpoints) {
            if client.place.get(name, PROBE_BYTES as u64)? != Some(probe_content(*winner)) {
                return refused(
                    "the object contains the data of a writer whose write was rejected".to_owned(),
                );
            }
        }
        if self.place.put_new(name, probe_content(WRITERS))? != Created::Before {
            return refused("a later writer was able to overwrite the object".to_owned());
        }
        Ok(winners.len())
    }
}

/// Compares a file with its manifest entry. `length_and_digest` is `None` if the file is missing.
fn ensure_as_sealed(
    name: &str,
    entry: &FileEntry,
    length_and_digest: Option<(u64, String)>,
) -> Result<(), Error> {
    let (len, digest) = length_and_digest.ok_or_else(|| Error::damaged(name, "it is missing"))?;
    if (len, &digest) == (entry.bytes, &entry.blake3) {
        return Ok(());
    }
    let wanted = format!("{} bytes with {}", entry.bytes, entry.blake3);
    Err(Error::damaged(
        name,
        format!("it has {len} bytes with the BLAKE3 {digest}, and should have {wanted}"),
    ))
}

/// Returns a name that no other check uses.
fn unique_name() -> String {
    let clock = Clock::system();
    let stamp = format!("{:?} {:?} {}", clock.wall(), clock.monotonic(), std::process::id());
    hex::encode(blake3::hash(stamp.as_bytes()).as_bytes()).chars().take(16).collect()
}

/// Returns the content that one writer writes.
fn probe_content(writer: usize) -> Bytes {
    let fill_byte = u8::try_from(writer).unwrap_or(u8::MAX);
    vec![fill_byte; PROBE_BYTES].into()
}

fn join_writer(
    spawned: io::Result<thread::ScopedJoinHandle<'_, Result<Created, Error>>>,
) -> Result<Created, Error> {
    let failed = |what: String| Error::Store { what, is_transient: false };
    let handle = spawned.map_err(|error| failed(format!("starting a thread: {error}")))?;
    handle.join().unwrap_or_else(|_| Err(failed("a writer thread of the check panicked".to_owned())))
}

/// Returns the directory of a `file://` store if it does not exist, in which case [`Store::open`] would create it.
/// Returns `None` if the directory cannot be checked, because opening the store reports why.
pub fn missing_dir(store: &str) -> Option<PathBuf> {
    let url = Url::parse(store).ok().filter(|url| url.scheme() == "file")?;
    let path = url.to_file_path().ok()?;
    (!path.try_exists().unwrap_or(true)).then_some(path)
}
