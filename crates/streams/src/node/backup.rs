//! `back_up`: online backup of a data directory.
//!
//! Each stream is copied consistently: first its table and its base, and then its log, which contains every record that
//! their copies lack. Writing the backup's identity file is the commit point.

use std::collections::BTreeSet;
use std::path::Path;

use chunk_store::{Join, ManifestChain, Origin, Role, Store, open_consumer};
use host::Clock;
use rtrans::{Likeness, Reader, TransId};
use sealer::copy_table;
use serde_json::Value;

use crate::base::{Base, store as base_store};
use crate::error::{Error, Superseded};
use crate::journal::is_reconciled;
use crate::journal::remote_files::RemoteFiles;
use crate::log::location::LogLocation;
use crate::metadata::StreamMetadata;
use crate::metadata::definitions::{DEFINITIONS, StoredDefinitions};
use crate::metadata::dir::{MEMBERS, STREAMS, StreamsDir};
use crate::metadata::identity::{BackupState, ClaimedNamespace, Identity, STORE};
use crate::metadata::name::SEALER;
use crate::metadata::store::MetadataStore;

/// How often the copy of a stream is attempted. A retry is needed if the log drops records that were sealed after the
/// table was copied, because the backup would lack them.
const ATTEMPTS_MAX: usize = 16;

/// The result of backing up one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackupReport {
    /// The name of the stream.
    pub name: String,
    /// The id of the last record in the copied log, or 0 if it never had one.
    pub last_record: u64,
    /// The total size of the log and the table.
    pub bytes: u64,
    /// Damage found in the stream. The backup contains whatever could be read.
    pub damage: Option<String>,
}

struct BackupJob {
    from: StreamsDir,
    to: StreamsDir,
    /// The stores to copy the tables from and to. `None` if the backup includes no tables.
    tables: Option<TableStores>,
}

struct TableStores {
    source: MetadataStore,
    /// The store inside the backup directory, into which the tables are copied.
    target: MetadataStore,
}

/// Copies a data directory into an empty or missing one, which a server can then open. If `store` is given, the tables
/// are copied too, into a store inside the backup. `report` is called for each stream.
///
/// # Errors
/// [`Error::Invalid`] for an unsuitable source or target; disk, log and store errors. After an error, the backup cannot
/// be opened.
pub fn back_up(
    dir: &Path,
    to: &Path,
    store: Option<&Store>,
    report: &mut dyn FnMut(BackupReport),
) -> Result<(), Error> {
    let Some(claim) = Identity::read(dir)?.and_then(|identity| identity.claim) else {
        return Err(Error::Invalid(format!("no server has used {} yet", dir.display())));
    };
    if store.is_none() && claim.store.is_none() {
        return Err(Error::Invalid(format!(
            "the tables are stored in {}, so a backup must include them",
            dir.display()
        )));
    }
    let from = StreamsDir::open_read_only(dir)?;
    from.ensure_no_transit()?;
    ensure_not_standby(&from, &claim)?;

    let _retry_guard = store.map(Store::insist);
    let source =
        store.map(|store| MetadataStore { store: store.clone(), namespace: claim.namespace.clone() });
    let stored_tables = match &source {
        Some(source) => source.tables()?,
        None => BTreeSet::new(),
    };

    let to = open_empty(to, from.root(), store.is_some())?;
    to.save_identity(&Identity { backup: Some(BackupState::Unfinished), ..Identity::default() })?;
    let target = MetadataStore {
        store: Store::on_disk("", to.disk())?.below(STORE),
        namespace: claim.namespace.clone(),
    };
    let tables = source.map(|source| TableStores { source, target });
    let job = BackupJob { from, to, tables };

    let local_streams = job.from.streams()?;
    for table in stored_tables.iter().filter(|table| !local_streams.contains_key(*table)) {
        if job.is_only_in_store(table)? {
            report(skipped_report(table, "it is in the store, but not in the data directory"));
        }
    }
    for (table, metadata) in local_streams {
        // One damaged stream must not prevent the backup of the others.
        if let Err(error) = metadata {
            report(skipped_report(&table, &error.source.to_string()));
            continue;
        }
        match job.copy_stream(&table) {
            Ok(Some(copied)) => report(copied),
            Ok(None) => {}
            Err(error) if concerns_one_stream(&error) => report(skipped_report(&table, &error.to_string())),
            Err(error) => return Err(error),
        }
    }

    if let Some(groups) = job.from.groups() {
        job.to.save_groups(&groups)?;
    }
    job.from.copy_members(&job.to)?;
    job.copy_definitions()?;

    job.from.ensure_no_transit()?;
    let claim = if store.is_some() { ClaimedNamespace { store: None, number: 0, ..claim } } else { claim };
    job.to.save_identity(&Identity {
        claim: Some(claim),
        backup: Some(BackupState::Finished),
        ..Identity::default()
    })
}

/// Rejects the directory of a standby, whose backup would look like that of a server without streams.
fn ensure_not_standby(dir: &StreamsDir, claim: &ClaimedNamespace) -> Result<(), Error> {
    let has_journal = claim.store.as_ref().is_some_and(|url| !url.starts_with("file:"));
    if has_journal && dir.tables()?.is_empty() && !is_reconciled(dir, claim.number)? {
        return Err(Error::Invalid(format!(
            "{} lacks the streams, because its server is a standby or has not finished a failover: back up the \
             owner's directory",
            dir.root().display()
        )));
    }
    Ok(())
}

/// Returns whether an error is about the contents of a stream. A failure of a disk or a store ends the backup instead.
fn concerns_one_stream(error: &Error) -> bool {
    use rtrans::Error::{BadParameters, Corrupt, NewerFormat, NotALog, Unsupported};
    match error {
        _ if error.is_name_collision() => true,
        Error::Superseded(_)
        | Error::DataDir(_)
        | Error::Tables(sealer::Error::Damaged { .. } | sealer::Error::NewerFormat { .. }) => true,
        Error::Log(error) | Error::Tables(sealer::Error::Log(error)) => {
            matches!(
                error,
                Corrupt(_) | NewerFormat { .. } | NotALog { .. } | BadParameters { .. } | Unsupported { .. }
            )
        }
        _ => false,
    }
}

fn skipped_report(table: &str, reason: &str) -> BackupReport {
    BackupReport {
        name: table.to_owned(),
        last_record: 0,
        bytes: 0,
        damage: Some(format!("it was skipped: {reason}")),
    }
}

fn open_empty(to: &Path, original: &Path, has_tables: bool) -> Result<StreamsDir, Error> {
    let absolute = std::path::absolute(to)?;
    if let Some(existing) = absolute.ancestors().find_map(|ancestor| ancestor.canonicalize().ok())
        && let Ok(original) = original.canonicalize()
        && existing.starts_with(original)
    {
        return Err(Error::Invalid(format!(
            "{} is inside the directory that is being backed up",
            to.display()
        )));
    }

    let disk = host::Disk::open(to)?;
    // `lost+found` does not count as content, because the root of a new file system has it.
    if disk.list(Path::new(""))?.iter().any(|entry| entry.name != "lost+found") {
        return Err(Error::Invalid(format!(
            "{} is not empty, and a backup never overwrites files",
            to.display()
        )));
    }

    if has_tables {
        disk.create_dir_all(Path::new(STORE))?;
    }
    disk.create_dir_all(Path::new(MEMBERS))?;
    let backup = StreamsDir::open_on(disk, None)?;

    // Give the backup the permissions of the original. Its root may be a mount point of another user, whose permissions
    // cannot be changed, so do the same for the subfolders that contain records or client data.
    for (folder, template) in [("", ""), (STREAMS, STREAMS), (STORE, STREAMS), (MEMBERS, STREAMS)] {
        let path = to.join(folder);
        if let Err(error) = host::if_exists(host::restrict_like(&path, &original.join(template))) {
            tracing::warn!(path = %path.display(), %error, "cannot apply the permissions of the original");
        }
    }
    Ok(backup)
}

impl BackupJob {
    /// Copies the schemas and views. They come after the streams, so that each copied record has its schema.
    fn copy_definitions(&self) -> Result<(), Error> {
        let mut file = self.from.definitions()?.unwrap_or_default();
        if let Some(stores) = &self.tables {
            file.merge(&stores.source.definitions()?.file);
        }
        if file.is_empty() {
            return Ok(());
        }
        if let Some(stores) = &self.tables {
            stores.target.write_definitions(&file, &StoredDefinitions::default())?;
        }
        self.to.save_definitions(&file)?;
        Ok(host::make_private(&self.to.root().join(DEFINITIONS))?)
    }

    /// Returns whether the store has a live stream for `table` that the data directory lacks. A stream is created in
    /// the directory first, and its removal finishes in the store first. So checking the directory both before and
    /// after the store rules out a concurrent creation or removal.
    fn is_only_in_store(&self, table: &str) -> Result<bool, Error> {
        let Some(stores) = &self.tables else { return Ok(false) };
        if self.is_in_directory(table)? {
            return Ok(false);
        }
        let is_in_store = match stores.source.read(table) {
            Ok(latest) => latest.metadata.is_some_and(|metadata| !metadata.is_removed),
            Err(Error::Tables(sealer::Error::Damaged { .. } | sealer::Error::NewerFormat { .. })) => true,
            Err(error) => return Err(error),
        };
        Ok(is_in_store && !self.is_in_directory(table)?)
    }

    fn is_in_directory(&self, table: &str) -> Result<bool, Error> {
        let live = self.from.tables()?;
        let removed = self.from.pending_removals()?;
        Ok(live.iter().chain(&removed).any(|name| name == table))
    }

    /// Copies one stream, with retries. Returns `None` if the stream has been removed meanwhile.
    fn copy_stream(&self, table: &str) -> Result<Option<BackupReport>, Error> {
        let mut last_error =
            Error::unavailable(format!("the log of {table} is trimmed faster than its table can be copied"));
        for _ in 0..ATTEMPTS_MAX {
            let Some(before) = self.merged_metadata(table)? else { return Ok(None) };
            let attempt = self.try_copy_stream(table, &before);

            // Read the stream's metadata after copying its table, so that it includes every pin (type override) that
            // the copy has.
            let Some(metadata) =
                self.merged_metadata(table)?.filter(|after| after.folder() == before.folder())
            else {
                // The stream was removed or recreated during the copy.
                self.discard(table, &before)?;
                continue;
            };

            match attempt {
                Ok(Some(copied)) => {
                    if let Some(stores) = &self.tables {
                        stores.target.write(&metadata, &stores.target.read(table)?)?;
                    }
                    self.to.save_metadata(table, &metadata)?;
                    return Ok(Some(copied));
                }
                Ok(None) => {}
                Err(transient @ Error::Unavailable(_)) => last_error = transient,
                Err(error) => {
                    if concerns_one_stream(&error) {
                        self.discard(table, &before)?;
                    }
                    return Err(error);
                }
            }
        }
        Err(last_error)
    }

    /// Deletes the partial copy of a stream. A server could otherwise adopt its table without its pending erasures.
    fn discard(&self, table: &str, metadata: &StreamMetadata) -> Result<(), Error> {
        self.to.clear(table)?;
        if let Some(stores) = &self.tables {
            stores.target.store_in(&metadata.folder()).place().remove_folder("")?;
        }
        Ok(())
    }

    /// Returns a stream's local metadata, merged with the store's if the backup includes tables.
    fn merged_metadata(&self, table: &str) -> Result<Option<StreamMetadata>, Error> {
        let Some(local) = self.from.metadata(table).map_err(|error| error.source)? else {
            return Ok(None);
        };
        let Some(stores) = &self.tables else { return Ok(Some(local)) };
        match local.merge(stores.source.read(table)?.metadata.as_ref()) {
            Some(merged) => Ok(Some(merged)),
            None => Err(Superseded::Backup(local.name).into()),
        }
    }

    /// Copies a stream's table and base, then its log, and then its groups' offsets. Returns `None` if the parts do not fit together,
    /// as when the log was meanwhile trimmed past the end of the copied table.
    fn try_copy_stream(&self, table: &str, metadata: &StreamMetadata) -> Result<Option<BackupReport>, Error> {
        let folder = metadata.folder();
        let mut chain = None;
        let mut damage = None;
        if let Some(stores) = &self.tables {
            match copy_table(&stores.source.store_in(&folder), &stores.target.store_in(&folder)) {
                Ok((copied_chain, lost)) => {
                    chain = Some(copied_chain);
                    damage = lost.map(|lost| lost.to_string());
                }
                Err(error @ (sealer::Error::Damaged { .. } | sealer::Error::NewerFormat { .. })) => {
                    damage = Some(format!("its table was skipped: {error}"));
                }
                Err(error) => return Err(error.into()),
            }
        }

        let mut base = CopiedBase::default();
        if let Some(stores) = &self.tables {
            base = copy_base(&stores.source.store_in(&folder), &stores.target.store_in(&folder))?;
            damage = damage.or(base.damage.take());
        }

        self.to.clear(table)?;
        if self.from.has_unfinished_replacement(table) || !self.from.diverged_logs(table)?.is_empty() {
            return Err(Error::data_dir(format!(
                "the log of {table} has not been reconciled with its table yet"
            )));
        }
        self.to.save_erasures(table, &self.from.erasures::<Value>(table)?)?;
        if let Some(index) = self.from.offset_index::<Value>(table) {
            self.to.save_offset_index(table, &index)?;
        }
        let location = self.to.log_location(table, table);
        let copied = match self.from.log_location(table, table).open_reader() {
            Ok(log) => log.backup(location.path())?,
            Err(error) => {
                let damage = Some(format!("its log was skipped: {error}"));
                return Ok(Some(BackupReport {
                    name: metadata.name.clone(),
                    last_record: 0,
                    bytes: 0,
                    damage,
                }));
            }
        };
        if let Some(stores) = &self.tables {
            damage = damage.or(fetch_remote_files(&location, &stores.source, table)?);
        }

        let log = location.open_reader()?;
        if !self.copy_group_offsets(table, &log)? {
            return Ok(None);
        }
        if let Some(stores) = &self.tables
            && log.first_id().get() > base.end
            && base_store::latest(&stores.source.store_in(&folder))?.number > base.number
        {
            return Ok(None);
        }
        let mut bytes = copied.bytes;
        if let Some(stores) = &self.tables
            && let Some(chain) = &chain
        {
            bytes += chain.live().into_iter().map(chunk_store::Manifest::bytes).sum::<u64>();
            if !align_sealer_with_table(&log, &stores.target.store_in(&folder))? {
                return Ok(None);
            }
        }
        if damage.is_none()
            && !copied.findings.is_sound()
            && let Some(finding) = copied.findings.list.first()
        {
            damage = Some(format!("its log is corrupt: {}", finding.at));
        }
        let last_record = log.next_id().get() - 1;
        Ok(Some(BackupReport { name: metadata.name.clone(), last_record, bytes, damage }))
    }

    /// Copies the offsets of a stream's groups. They are read after the log, so that it has every record that they need.
    /// A server limits them to the end of the copied log. Returns false if it could not, because the original log has
    /// begun a timeline that the copy does not know.
    fn copy_group_offsets(&self, table: &str, copied_log: &Reader) -> Result<bool, Error> {
        for consumer in self.from.consumers_with_offsets(table)? {
            let Some(last) = self.from.copy_offsets(&self.to, table, &consumer)? else { continue };
            if copied_log.look(last)? == Likeness::Other
                && self.from.log_location(table, table).open_reader()?.look(last)? != Likeness::Other
            {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

#[derive(Default)]
struct CopiedBase {
    /// The number of its manifest, or 0 if the stream has none.
    number: u64,
    /// The id after its last record.
    end: u64,
    damage: Option<String>,
}

/// Copies the compacted records of a topic. A restored server rebuilds damaged ones from the table.
fn copy_base(source: &Store, target: &Store) -> Result<CopiedBase, Error> {
    let latest = base_store::latest(source)?;
    let skipped = |reason: &str| CopiedBase {
        number: latest.number,
        end: 0,
        damage: (latest.number > 0).then(|| format!("its compacted records were skipped: {reason}")),
    };
    let Some(manifest) = latest.manifest.clone() else { return Ok(skipped("their manifest is corrupt")) };
    let base = Base::new(source, latest.number, manifest);
    match base_store::copy(&base, target) {
        Ok(()) => Ok(CopiedBase { number: base.number, end: base.end().get(), damage: None }),
        Err(sealer::Error::Damaged { .. }) if base_store::latest(source)?.number > base.number => {
            Err(Error::unavailable("a topic is compacted faster than it can be copied"))
        }
        Err(error @ sealer::Error::Damaged { .. }) => Ok(skipped(&error.to_string())),
        Err(error) => Err(error.into()),
    }
}

/// After a failover, a log's old files may exist only in the journal. A backup with tables must be self-contained, so
/// they are downloaded. Returns a description of the damage if the journal has lost some of their bytes.
fn fetch_remote_files(
    location: &LogLocation,
    source: &MetadataStore,
    table: &str,
) -> Result<Option<String>, Error> {
    if !location.open_reader()?.has_absent_files() {
        return Ok(None);
    }
    let log = location.open_writer(&Clock::system())?;
    let files = RemoteFiles::load(&source.store, &source.namespace)?;
    let _salvage = files.salvage(table);
    log.fetch_from(files.fetcher_for(table))?;
    // A failed download is reported as retryable, because a concurrent trim may have removed the file from the journal.
    log.fetch_all().map_err(|error| Error::unavailable_because(error.to_string(), error))?;
    log.close()?;
    let Some(lost) = files.lost_objects().remove(table).and_then(|mut objects| objects.pop_first()) else {
        return Ok(None);
    };
    if !RemoteFiles::load(&source.store, &source.namespace)?.refers_to(&lost) {
        return Err(Error::unavailable(format!("the log of {table} was trimmed while it was copied")));
    }
    Ok(Some(format!("its log is corrupt: the journal has lost {lost}")))
}

/// Rewinds the sealer's position in the copied log to the end of the copied table. Returns false if there is a gap
/// between the table and the log.
fn align_sealer_with_table(log: &Reader, store: &Store) -> Result<bool, Error> {
    let mut chain = ManifestChain::of(store);
    chain.refresh()?;
    let next = match Origin::default().join(&mut chain, log) {
        Ok(Join::At(_)) if chain.head().is_none() => TransId::FIRST,
        Ok(Join::At(next)) => next,
        // The original log does not continue its table either, so copying again would not help. Both the original and
        // the backup need `serve --take-over` to continue the table.
        Ok(Join::Behind) | Err(sealer::Error::Halted(_)) => return Ok(true),
        Err(error) => return Err(error.into()),
    };
    if log.consumer_status(SEALER)?.is_some_and(|sealer| sealer.position >= Some(next)) {
        open_consumer(log, SEALER, Role::Sealer)?.reset(next.previous())?;
    }
    Ok(next >= log.first_id())
}
