//! `back_up`: copies the directory of a daemon, which may run meanwhile.
//!
//! Each stream is copied as it was at one moment: first its table, and then its log, which has all records that this state
//! of the table lacks. The identity of the copy is the commit point.

use std::path::Path;

use chunk_store::{Join, ManifestChain, Origin, Role, Store, open_consumer};
use host::Clock;
use rtrans::{Reader, TransId};
use sealer::copy_table;
use serde_json::Value;

use crate::error::Error;
use crate::log::home::Home;
use crate::site::card::Card;
use crate::site::cards::Cards;
use crate::site::dir::{STREAMS, StreamsDir};
use crate::site::identity::{Backup, Claimed, Identity, STORE};
use crate::site::journal::absent::OldFiles;
use crate::site::journal::has_joined;
use crate::site::name::SEALER;

/// How often a stream is copied again because its log was trimmed beyond the copy of its table.
const TRIES_MAX: usize = 16;

/// What a backup has of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BackedUp {
    /// The name of the stream.
    pub name: String,
    /// The number of its last record, or 0.
    pub last_record: u64,
    /// The size of its log and its table.
    pub bytes: u64,
    /// The damage that it has. The copy has what could be read.
    pub damage: Option<String>,
}

struct Copying {
    from: StreamsDir,
    to: StreamsDir,
    /// The tables, and where their copies go.
    tables: Option<[Cards; 2]>,
}

/// Copies a daemon's directory into an empty or missing one, which `Streams::enter` can open. With the daemon's store, the
/// copy gets the tables too, in a store of its own. `done` is told of each stream.
///
/// # Errors
/// [`Error::Invalid`] for the wrong directories; those of the disks, the logs and the store. The copy cannot be opened then.
pub fn back_up(
    dir: &Path,
    to: &Path,
    store: Option<&Store>,
    done: &mut dyn FnMut(BackedUp),
) -> Result<(), Error> {
    let never = || Error::Invalid(format!("no daemon has served {} yet", dir.display()));
    let claim = Identity::of(dir)?.and_then(|identity| identity.claim).ok_or_else(never)?;
    if store.is_none() && claim.store.is_none() {
        return Err(Error::Invalid(format!(
            "the tables are in {}, so no copy can do without them",
            dir.display()
        )));
    }
    let from = StreamsDir::open_to_read(dir)?;
    expect_streams_here(&from, &claim)?;
    let _insisting = store.map(Store::insist);
    let cards = store.map(|store| Cards { store: store.clone(), namespace: claim.namespace.clone() });
    let stored = cards.iter().map(Cards::tables).next().transpose()?.unwrap_or_default();
    let to = open_empty(to, from.root(), store.is_some())?;
    to.save_identity(&Identity { backup: Some(Backup::Unfinished), ..Identity::default() })?;
    let own = Store::on_disk("", to.disk())?.below(STORE);
    let tables = cards.map(|cards| [cards, Cards { store: own, namespace: claim.namespace.clone() }]);
    let copying = Copying { from, to, tables };
    let own = copying.from.streams()?;
    for table in stored.iter().filter(|table| !own.contains_key(*table)) {
        if copying.is_only_in_store(table)? {
            done(left_out(table, "the store has it, and the directory does not"));
        }
    }
    for (table, card) in own {
        // One damaged stream must not keep the others from their backup.
        let copied = match card.map(|_| copying.copy(&table)) {
            Err(no) => Some(left_out(&table, &no.why)),
            Ok(Err(Error::Superseded(why))) => Some(left_out(&table, &why)),
            Ok(copied) => copied?,
        };
        copied.into_iter().for_each(&mut *done);
    }
    copying.from.groups().map_or(Ok(()), |groups| copying.to.save_groups(&groups))?;
    let claim = if store.is_some() { Claimed { store: None, number: 0, ..claim } } else { claim };
    copying.to.save_identity(&Identity {
        claim: Some(claim),
        backup: Some(Backup::Finished),
        ..Identity::default()
    })
}

/// A copy of a directory that is waiting for its streams would look like that of a daemon without any.
fn expect_streams_here(dir: &StreamsDir, claim: &Claimed) -> Result<(), Error> {
    let has_journal = claim.store.as_ref().is_some_and(|url| !url.starts_with("file:"));
    if has_journal && dir.tables()?.is_empty() && !has_joined(dir, claim.number)? {
        return Err(Error::Invalid(format!(
            "{} lacks the streams, because its daemon stands by or has not finished a take-over: copy the owner's directory",
            dir.root().display()
        )));
    }
    Ok(())
}

fn left_out(table: &str, why: &str) -> BackedUp {
    BackedUp {
        name: table.to_owned(),
        last_record: 0,
        bytes: 0,
        damage: Some(format!("it was left out: {why}")),
    }
}

fn open_empty(to: &Path, original: &Path, has_tables: bool) -> Result<StreamsDir, Error> {
    let whole = std::path::absolute(to)?;
    let existing = whole.ancestors().find_map(|above| above.canonicalize().ok());
    if existing
        .zip(original.canonicalize().ok())
        .is_some_and(|(existing, original)| existing.starts_with(original))
    {
        return Err(Error::Invalid(format!("{} is within the directory that is to be copied", to.display())));
    }
    let disk = host::Disk::open(to)?;
    // The root of a new file system has this folder.
    if disk.list(Path::new(""))?.iter().any(|entry| entry.name != "lost+found") {
        return Err(Error::Invalid(format!("{} is not empty, and a backup replaces nothing", to.display())));
    }
    if has_tables {
        disk.create_dir_all(Path::new(STORE))?;
    }
    let copy = StreamsDir::open_on(disk, None)?;
    // The target may be a mount point of another user, so the folders with records are restricted too.
    for (folder, model) in [("", ""), (STREAMS, STREAMS), (STORE, STREAMS)] {
        let path = to.join(folder);
        if let Err(error) = host::if_there(host::restrict_like(&path, &original.join(model))) {
            tracing::warn!(path = %path.display(), %error, "it cannot get the permissions of the original");
        }
    }
    Ok(copy)
}

impl Copying {
    /// A stream enters the directory before the store, and its removal ends in the store first. So the directory is asked
    /// before and after the store.
    fn is_only_in_store(&self, table: &str) -> Result<bool, Error> {
        let Some([cards, _]) = &self.tables else { return Ok(false) };
        let is_here = || {
            Ok::<_, Error>(
                self.from.tables()?.into_iter().chain(self.from.removals()?).any(|own| own == table),
            )
        };
        let is_stored = || match cards.read(table) {
            Err(Error::Tables(sealer::Error::Damaged { .. })) => Ok(true),
            read => read.map(|stored| stored.card.is_some_and(|card| !card.is_removed)),
        };
        Ok(!is_here()? && is_stored()? && !is_here()?)
    }

    /// `None` if the stream is removed meanwhile.
    fn copy(&self, table: &str) -> Result<Option<BackedUp>, Error> {
        let mut failure =
            Error::Later(format!("the log of {table} is trimmed faster than its table can be copied"));
        for _ in 0..TRIES_MAX {
            let Some(card) = self.card(table)? else { return Ok(None) };
            let copied = self.try_copy(table, &card);
            // A pin that the copy of the table has must not be missing on the card, so that is read last.
            match (self.card(table)?.filter(|now| now.folder() == card.folder()), copied) {
                (Some(card), Ok(Some(copied))) => {
                    if let Some([_, own]) = &self.tables {
                        own.write(&card, &own.read(table)?)?;
                    }
                    return self.to.save_card(table, &card).map(|()| Some(copied));
                }
                (Some(_), Ok(None)) => {}
                (Some(_), Err(later @ Error::Later(_))) => failure = later,
                (Some(_), Err(error)) => return Err(error),
                (None, _) => {
                    self.to.clear(table)?;
                    self.tables
                        .iter()
                        .try_for_each(|[_, own]| own.store_in(&card.folder()).place().remove_folder(""))?;
                }
            }
        }
        Err(failure)
    }

    fn card(&self, table: &str) -> Result<Option<Card>, Error> {
        let card = self.from.card(table).map_err(|no| Error::Disk(no.why))?;
        let Some((card, [cards, _])) = card.as_ref().zip(self.tables.as_ref()) else { return Ok(card) };
        let superseded = || {
            Error::Superseded(format!(
                "the stream {} of this directory was removed from its store",
                card.name
            ))
        };
        card.meet(cards.read(table)?.card.as_ref()).map(Some).ok_or_else(superseded)
    }

    /// `None` if the log was trimmed beyond the table's copy.
    fn try_copy(&self, table: &str, card: &Card) -> Result<Option<BackedUp>, Error> {
        let copy = |[from, to]: &[Cards; 2]| {
            copy_table(&from.store_in(&card.folder()), &to.store_in(&card.folder()))
        };
        let (chain, mut damage) = match self.tables.as_ref().map(copy).transpose() {
            Err(damaged @ sealer::Error::Damaged { .. }) => {
                (None, Some(format!("its table was left out: {damaged}")))
            }
            copied => {
                copied?.map_or((None, None), |(chain, lost)| (Some(chain), lost.map(|lost| lost.to_string())))
            }
        };
        self.to.clear(table)?;
        if self.from.joining::<Value>(table)?.is_some() {
            return Err(Error::Later(format!("the log of {table} has not joined its table yet")));
        }
        self.to.save_erasures(table, &self.from.erasures::<Value>(table)?)?;
        let home = self.to.home_of(table, table);
        let copied = match self.from.home_of(table, table).reader() {
            Ok(log) => log.backup(home.path())?,
            Err(error) => {
                let damage = Some(format!("its log was left out: {error}"));
                return Ok(Some(BackedUp { name: card.name.clone(), last_record: 0, bytes: 0, damage }));
            }
        };
        if let Some([cards, _]) = &self.tables {
            fetch_old_files(&home, cards, table)?;
        }
        let log = home.reader()?;
        let in_table: u64 =
            chain.iter().flat_map(ManifestChain::live).map(chunk_store::Manifest::bytes).sum();
        if let Some([_, own]) = self.tables.as_ref().filter(|_| chain.is_some())
            && !joins(&log, &own.store_in(&card.folder()))?
        {
            return Ok(None);
        }
        let in_log = copied.findings.list.first().filter(|_| !copied.findings.is_sound());
        damage = damage.or(in_log.map(|found| format!("its log is damaged: {}", found.at)));
        let last_record = log.next_id().get() - 1;
        Ok(Some(BackedUp { name: card.name.clone(), last_record, bytes: copied.bytes + in_table, damage }))
    }
}

/// After a take-over, the old files of a log may be only in the journal. A copy with tables must not need that.
fn fetch_old_files(copy: &Home, cards: &Cards, table: &str) -> Result<(), Error> {
    if !copy.reader()?.has_absent_files() {
        return Ok(());
    }
    let log = copy.writer(&Clock::system())?;
    log.fetch_from(OldFiles::read(&cards.store, &cards.namespace)?.of(table))?;
    // A checkpoint of the daemon may have moved them meanwhile.
    log.fetch_all().map_err(|error| Error::Later(error.to_string()))?;
    Ok(log.close()?)
}

/// Sets the sealer of a log's copy back to the end of the table's copy. Returns false if the log lacks records in between.
fn joins(log: &Reader, store: &Store) -> Result<bool, Error> {
    let mut chain = ManifestChain::of(store);
    chain.refresh()?;
    let next = match Origin::default().join(&mut chain, log) {
        Ok(Join::At(_)) if chain.head().is_none() => TransId::FIRST,
        Ok(Join::At(next)) => next,
        // The original needs a take-over too.
        Ok(Join::Behind) | Err(sealer::Error::Halted(_)) => return Ok(true),
        Err(error) => return Err(error.into()),
    };
    if log.consumer_status(SEALER)?.is_some_and(|sealer| sealer.position >= Some(next)) {
        open_consumer(log, SEALER, Role::Sealer)?.reset(next.previous())?;
    }
    Ok(next >= log.first_id())
}
