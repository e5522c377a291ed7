//! What needs care in this process: in its hold, in its fleet, and in the parts of `serve`.

mod advice;
pub(crate) mod outlook;
pub(crate) mod trouble;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};

use data_manager::Hold;
use host::{Clock, locked};

use crate::health::outlook::KnownFleet;
use crate::health::trouble::{Trouble, troubles};
use crate::reports::table::{PlannedTable, StreamsReport};

/// The parts of `serve` besides its hold.
pub(crate) trait Parts: fmt::Debug + Send + Sync {
    /// Asks each part what is wrong with it now. None of them waits for a disk or a store.
    fn troubles(&self) -> Vec<Trouble>;

    /// Returns the named streams, if the daemon has a directory for them. It may wait for the disk.
    fn streams(&self) -> Option<StreamsReport>;

    /// Returns the tables of its plans. It may wait for the disk.
    fn tables(&self) -> Vec<PlannedTable>;
}

/// Whom to ask what needs care. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    /// `None` in a command that has a process of its own.
    parts: Option<Weak<dyn Parts>>,
    pub(crate) fleet: KnownFleet,
    /// Since when there has been a problem with each code. Only a daemon is asked repeatedly.
    since: Arc<Mutex<BTreeMap<Cow<'static, str>, u64>>>,
}

impl Health {
    pub(crate) fn of(parts: Weak<dyn Parts>) -> Health {
        Health { parts: Some(parts), ..Health::default() }
    }

    /// Returns the other parts of `serve`, if this is its process.
    pub(crate) fn parts(&self) -> Option<Arc<dyn Parts>> {
        self.parts.as_ref().and_then(Weak::upgrade)
    }

    /// Returns what needs care now.
    pub(crate) fn troubles(&self, hold: &Hold) -> Vec<Trouble> {
        let mut troubles = troubles(&hold.totals(), &hold.data_dirs(), &hold.sources());
        troubles.extend(self.fleet.outlook().iter().flat_map(outlook::troubles));
        troubles.extend(self.fleet.trouble_of_store());
        let Some(parts) = self.parts() else { return troubles };
        troubles.extend(parts.troubles());
        let now = Clock::system().monotonic_coarse_ms();
        let mut since = locked(&self.since);
        since.retain(|code, _| troubles.iter().any(|trouble| trouble.code == *code));
        for trouble in &mut troubles {
            let began = *since.entry(trouble.code.clone()).or_insert(now);
            trouble.for_ms = Some(now.saturating_sub(began));
        }
        troubles
    }
}
