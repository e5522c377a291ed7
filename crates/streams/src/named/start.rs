//! The start of a daemon's named streams: claims their namespace, and continues the tables of a lost machine.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use chunk_store::Store;
use rtrans::Reader;
use sealer::{Continuation, continue_store};
use tokio::runtime::Handle;

use crate::error::Error;
use crate::named::claim::{IfClaimed, Tenure, last_number};
use crate::named::dir::{Claimed, Description, StreamsDir};
use crate::named::name::{expect_stream_name, table_of};
use crate::named::plan::plan_of;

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

    /// Opens the directory, and claims the namespace.
    pub(crate) fn enter(&self, runtime: &Handle) -> Result<(Arc<StreamsDir>, Arc<Tenure>), Error> {
        let (dir, identity) = StreamsDir::open(&self.dir)?;
        let (dir, store) = (Arc::new(dir), (!self.is_store_in_dir).then(|| self.store.url().to_owned()));
        let known = identity
            .claim
            .as_ref()
            .map(|known| self.expect_same(known, store.as_deref()).map(|()| known.number));
        let known = known.transpose()?;
        if known.is_none() && !self.store.url().starts_with("file:") {
            self.store.check()?;
        }
        let number = match self.if_claimed {
            IfClaimed::Refuse => known.unwrap_or(0),
            IfClaimed::TakeOver => last_number(&self.store, &self.namespace)?,
        };
        if self.if_claimed == IfClaimed::TakeOver && known != Some(number) {
            if number == 0 {
                tracing::warn!(
                    namespace = self.namespace,
                    "no daemon has had it, so there is nothing to take over"
                );
            }
            // Another daemon has had these tables since, and may have added to them.
            dir.removals()?.iter().try_for_each(|table| dir.end_removal(table))?;
        }
        let before = Claimed { store, namespace: self.namespace.clone(), number };
        let place = format!("{} on {}", dir.root().display(), self.machine);
        let tenure = Arc::new(Tenure::after(before, (Arc::clone(&dir), identity), &self.store, place));
        if known.is_some() && self.if_claimed == IfClaimed::Refuse {
            claim_in_time(&tenure, runtime)?;
        } else {
            tenure.expect_own()?;
            self.continue_tables(&dir)?;
        }
        Ok((dir, tenure))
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

    /// Gives each table of the namespace a stream whose log continues it.
    fn continue_tables(&self, dir: &StreamsDir) -> Result<(), Error> {
        let removed = dir.removals()?;
        for table in self.store.place().folders(&self.namespace)? {
            let store = self.store_of(&self.namespace, &table);
            let name = match store.dataset() {
                Err(error @ sealer::Error::Damaged { .. }) => {
                    tracing::warn!(table, %error, "the name of its stream cannot be read");
                    continue;
                }
                read => read?,
            };
            let Some(name) = name.filter(|_| !removed.contains(&table)) else { continue };
            let description = Description { name, pins: Vec::new() };
            if expect_stream_name(&description.name).is_err() || table_of(&description.name) != table {
                continue;
            }
            let is_new = matches!(dir.description(&table), Ok(None));
            let made = if is_new { dir.make(&table, &description) } else { dir.make_log(&table) };
            let plan = plan_of(&description, &store, Duration::ZERO);
            let continued = made.and_then(|()| {
                Ok(continue_store(
                    &plan,
                    &Reader::open(dir.log_of(&table))?,
                    &store,
                    Continuation::default(),
                )?)
            });
            // One damaged table must not keep the others from going on. Its own conditions report it.
            match continued {
                Err(Error::Tables(error)) if error.is_transient() => return Err(error.into()),
                Err(error) => {
                    tracing::warn!(stream = description.name, %error, "its log does not continue its table");
                }
                Ok(_) => {}
            }
        }
        Ok(())
    }
}

/// Fails if the store says in time that another daemon has the namespace. Otherwise the claim is written later.
fn claim_in_time(tenure: &Arc<Tenure>, runtime: &Handle) -> Result<(), Error> {
    let (own, (sender, answer)) = (Arc::clone(tenure), sync_channel(1));
    runtime.spawn_blocking(move || drop(sender.send(own.expect_own())));
    drop(answer.recv_timeout(ANSWER_MAX));
    tenure.expect_not_lost()
}
