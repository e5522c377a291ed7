//! The start of a daemon's named streams: claims their namespace, and continues the tables of a lost machine.

use std::path::PathBuf;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use chunk_store::Store;
use rtrans::Reader;
use sealer::{Continuation, continue_store};
use tokio::runtime::Handle;

use crate::error::Error;
use crate::named::claim::{Claim, IfClaimed, claim, successor};
use crate::named::dir::{Claimed, Description, Identity, StreamsDir};
use crate::named::name::{expect_stream_name, table_of};
use crate::named::plan::OwnPlan;

/// How long a start waits to hear whether its namespace was taken over. A store that is away must not delay it.
const ANSWER_MAX: Duration = Duration::from_secs(1);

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
}

impl Site {
    /// Returns the store of one table.
    pub(crate) fn store_of(&self, namespace: &str, table: &str) -> Store {
        self.store.below(&format!("{namespace}/{table}"))
    }

    /// Opens the directory, and makes sure that the namespace is its own. Returns the number of its claim.
    pub(crate) fn enter(&self, runtime: &Handle) -> Result<(StreamsDir, u64), Error> {
        let (dir, identity) = StreamsDir::open(&self.dir)?;
        let store = (!self.is_store_in_dir).then(|| self.store.url().to_owned());
        if let Some(known) = &identity.claim {
            self.expect_same(known, store.as_deref())?;
            if self.if_claimed == IfClaimed::Refuse {
                return self.expect_still_own(known.number, runtime).map(|()| (dir, known.number));
            }
        } else if !self.store.url().starts_with("file:") {
            self.store.check()?;
        }
        let own = Claim {
            owner: identity.owner.clone(),
            place: format!("{} on {}", dir.root().display(), self.machine),
        };
        let number = claim(&self.store, &self.namespace, &own, self.if_claimed)?;
        // This comes before the claim is noted, so that a start after a crash does it again.
        self.continue_tables(&dir)?;
        let claim = Some(Claimed { store, namespace: self.namespace.clone(), number });
        dir.save_identity(&Identity { claim, ..identity }).map(|()| (dir, number))
    }

    fn expect_same(&self, known: &Claimed, store: Option<&str>) -> Result<(), Error> {
        if (known.store.as_deref(), &known.namespace) == (store, &self.namespace) {
            return Ok(());
        }
        Err(Error::Invalid(format!(
            "the tables of {} are in the namespace {} of {}, and cannot move",
            self.dir.display(),
            known.namespace,
            known.store.as_deref().unwrap_or("its own store")
        )))
    }

    fn expect_still_own(&self, number: u64, runtime: &Handle) -> Result<(), Error> {
        let (site, (sender, answer)) = (self.clone(), sync_channel(1));
        runtime.spawn_blocking(move || drop(sender.send(successor(&site.store, &site.namespace, number))));
        match answer.recv_timeout(ANSWER_MAX) {
            Ok(Ok(Some(taken))) => Err(Error::Claimed(taken)),
            // The question is asked again while the daemon runs.
            _ => Ok(()),
        }
    }

    /// Gives each table of the namespace a stream whose log continues it.
    fn continue_tables(&self, dir: &StreamsDir) -> Result<(), Error> {
        let (here, removed) = (dir.streams()?, dir.removals()?);
        for table in self.store.place().folders(&self.namespace)? {
            let store = self.store_of(&self.namespace, &table);
            let Some(first) = store.manifest(1)?.filter(|_| !removed.contains(&table)) else { continue };
            let description = Description { name: first.dataset, pins: Vec::new() };
            if expect_stream_name(&description.name).is_err() || table_of(&description.name) != table {
                continue;
            }
            if !here.contains_key(&table) {
                dir.make(&table, &description)?;
            }
            let plan = OwnPlan::new(&description, &store, Duration::ZERO).plan;
            // One damaged table must not keep the others from going on. Its own conditions report it.
            match continue_store(&plan, &Reader::open(dir.log_of(&table))?, &store, Continuation::default()) {
                Err(error) if error.is_transient() => return Err(error.into()),
                Err(error) => {
                    tracing::warn!(stream = description.name, %error, "its log does not continue its table");
                }
                Ok(_) => {}
            }
        }
        Ok(())
    }
}
