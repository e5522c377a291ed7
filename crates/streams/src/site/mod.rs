//! What the named streams of a daemon share: one directory for their logs, and one namespace of a store for their tables.

pub(crate) mod backup;
pub(crate) mod card;
pub(crate) mod cards;
pub(crate) mod claim;
pub(crate) mod copies;
pub(crate) mod dir;
pub(crate) mod identity;
pub(crate) mod journal;
mod kafka_files;
pub(crate) mod name;
pub(crate) mod own_files;
pub(crate) mod room;
pub(crate) mod rules;
pub(crate) mod settings;

use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;

use chunk_store::Store;
use host::{Clock, Disk, locked};
use url::Url;

use crate::error::Error;
use crate::output::StoreSpace;
use crate::site::cards::Cards;
use crate::site::claim::{Claim, Door, IfClaimed, Promise, Tenure, last_number};
use crate::site::copies::Copies;
use crate::site::dir::StreamsDir;
use crate::site::identity::{Claimed, Identity, STORE};
use crate::site::journal::{Journal, JournalSettings};
use crate::site::room::{Room, store_space};
use crate::site::rules::Rules;

/// Where a daemon's named streams and their tables are.
#[derive(Clone, Debug)]
pub struct Site {
    /// The directory of the logs.
    pub dir: PathBuf,
    /// The store that all namespaces share.
    pub store: Store,
    /// Whether the store lies in the directory, and so may be moved with it.
    pub is_store_in_dir: bool,
    /// The namespace of the tables.
    pub namespace: String,
    /// What to do if another directory has the namespace.
    pub if_claimed: IfClaimed,
    /// The name of the machine, by which other daemons name this one.
    pub machine: String,
    /// How other daemons reach this one.
    pub door: Option<Door>,
    /// `None` for a store in a directory, which goes with the machine anyway.
    pub journal: Option<JournalSettings>,
}

/// A site whose directory this process has.
#[derive(Debug)]
pub(crate) struct OpenSite {
    pub(crate) site: Site,
    pub(crate) dir: Arc<StreamsDir>,
    pub(crate) tenure: Arc<Tenure>,
    pub(crate) journal: Option<Journal>,
    pub(crate) cards: Cards,
    pub(crate) room: Room,
    pub(crate) copies: Copies,
    pub(crate) clock: Clock,
    pub(crate) rules: Mutex<Arc<Rules>>,
    /// Whether the store may have tables that the directory does not continue, so that the start has to wait for it.
    pub(crate) is_taking_over: bool,
    /// Whether another directory, or a later state of this one, has had the namespace since.
    pub(crate) has_gone_on: bool,
}

impl Site {
    /// The folder in the directory for the store, unless that is somewhere else.
    pub const STORE: &str = STORE;

    pub(crate) fn cards_of(&self, namespace: &str) -> Cards {
        Cards { store: self.store.clone(), namespace: namespace.to_owned() }
    }

    /// Finds the claim that this process follows. The claim itself is not written yet.
    pub(crate) fn open(self, dir: StreamsDir, rules: Rules, clock: &Clock) -> Result<OpenSite, Error> {
        let (store, takes_over) = (
            (!self.is_store_in_dir).then(|| self.store.url().to_owned()),
            self.if_claimed == IfClaimed::TakeOver,
        );
        let identity = match Identity::on(dir.disk()) {
            // The options say all that the file did.
            Err(Error::Invalid(_)) if takes_over && store.is_some() => Identity::default(),
            read => read?.unwrap_or_default(),
        };
        let known = self.known_claim(&identity, store.as_deref(), &dir)?;
        if known.is_none() && last_number(&self.store, &self.namespace)? == 0 {
            own_files::ensure_unused_namespace(&self.store, &self.namespace)?;
        }
        if known.is_none() && !self.store.url().starts_with("file:") {
            self.store.check()?;
        }
        let number = if takes_over { last_number(&self.store, &self.namespace)? } else { known.unwrap_or(0) };
        if takes_over && known != Some(number) {
            if number == 0 {
                tracing::warn!(
                    namespace = self.namespace,
                    "no daemon has had it, so there is nothing to take over"
                );
            }
            // Another daemon has had these tables since, and may have added to them.
            dir.removals()?.iter().try_for_each(|table| dir.end_removal(table))?;
        }
        let (dir, before) = (Arc::new(dir), Claimed { store, namespace: self.namespace.clone(), number });
        let claim = self.claim_of(&dir, self.journal.map(|journal| journal.promise(&dir)).transpose()?);
        let tenure = Arc::new(Tenure::after(before, (Arc::clone(&dir), identity), &self.store, claim));
        Ok(OpenSite {
            journal: self
                .journal
                .map(|settings| Journal::open(settings, (&dir, &tenure), clock))
                .transpose()?,
            tenure,
            cards: self.cards_of(&self.namespace),
            copies: Copies::new(&self.namespace),
            room: Room::default(),
            clock: clock.clone(),
            rules: Mutex::new(Arc::new(rules)),
            has_gone_on: known.is_some_and(|known| known < number),
            is_taking_over: takes_over || known.is_none(),
            dir,
            site: self,
        })
    }

    fn claim_of(&self, dir: &StreamsDir, journal: Option<Promise>) -> Claim {
        let place = format!("{} on {}", dir.root().display(), self.machine);
        Claim { owner: String::new(), place, journal, door: self.door.clone() }
    }

    /// Returns the number of the directory's last claim of this namespace, if it has had one.
    fn known_claim(
        &self,
        identity: &Identity,
        store: Option<&str>,
        dir: &StreamsDir,
    ) -> Result<Option<u64>, Error> {
        let Some(known) = &identity.claim else { return Ok(None) };
        let (shown, is_backup) = (self.dir.display(), identity.backup.is_some());
        if is_backup && known.store.is_some() && self.if_claimed == IfClaimed::Refuse {
            let what = format!(
                "{shown} is a backup, and its daemon may still have the namespace {}",
                known.namespace
            );
            return Err(Error::Claimed(what));
        }
        if (known.store.as_deref(), &known.namespace) == (store, &self.namespace) {
            return Ok(Some(known.number));
        }
        if !(is_backup && known.store.is_none() && known.namespace == self.namespace) {
            return Err(Error::Invalid(format!(
                "the tables of {shown} are in the namespace {} of {}, and cannot move",
                known.namespace,
                known.store.as_deref().unwrap_or("its own store")
            )));
        }
        if !dir.streams()?.is_empty() && self.cards_of(&self.namespace).tables()?.is_empty() {
            let what = format!(
                "{} has no table of this backup: copy all of {shown}/{STORE} there first",
                self.store.url()
            );
            return Err(Error::Invalid(what));
        }
        tracing::warn!(
            "remove {shown}/{STORE} once this start has succeeded: nothing reads it then, and no erasure reaches it"
        );
        Ok(None)
    }
}

impl OpenSite {
    pub(crate) fn rules(&self) -> Arc<Rules> {
        Arc::clone(&locked(&self.rules))
    }

    /// Returns when the journal has all that was changed in a table, if there is a journal.
    pub(crate) fn pass_journal(&self, table: &str) -> Result<(), Error> {
        self.journal.iter().try_for_each(|journal| journal.pass(table))
    }

    /// Returns when the journal has lost the files that a table's log has lost. See [`Journal::purge`].
    pub(crate) fn purge_journal(&self, table: &str, step: u64) -> Result<(), Error> {
        self.journal.iter().try_for_each(|journal| journal.purge(table, step))
    }

    /// Fails if another daemon has taken over while this one stalled. See [`Journal::expect_current`].
    pub(crate) async fn expect_current(&self) -> Result<(), Error> {
        match &self.journal {
            Some(journal) => Box::pin(journal.expect_current()).await,
            None => Ok(()),
        }
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.wall().duration_since(UNIX_EPOCH).map_or(0, quantity::milliseconds)
    }

    /// Takes room for so many bytes of records.
    pub(crate) fn take_room(&self, bytes: usize) -> Result<(), Error> {
        self.room.take(bytes).then_some(()).ok_or_else(|| Error::Later(self.lacks_room()))
    }

    pub(crate) fn lacks_room(&self) -> String {
        let needed = match self.rules().keep_free {
            0 => "needed for sealing".to_owned(),
            bytes => format!("needed for sealing, or for --keep-free {}", quantity::show_bytes(bytes)),
        };
        format!("the disk of {} is nearly full, and what is left is {needed}", self.dir.root().display())
    }

    /// Returns how many bytes the store can take without stopping appends. `None` unless it is a directory.
    pub(crate) fn room_in_store(&self) -> Option<u64> {
        Some(self.store_space()?.spare)
    }

    /// `None` unless the store is a directory.
    pub(crate) fn store_space(&self) -> Option<StoreSpace> {
        Some(store_space(self.store_disk()?.space().ok()?, self.rules().keep_free))
    }

    pub(crate) fn store_disk(&self) -> Option<Disk> {
        let url = Url::parse(self.site.store.url()).ok().filter(|url| url.scheme() == "file")?;
        Disk::open_existing(&url.to_file_path().ok()?).ok()
    }
}
