//! Collects the health conditions of this process: of its data manager, its fleet, and the components of `serve`.

mod advice;
pub mod condition;
pub mod fleet_view;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};

use data_manager::DataManagerImpl;
use host::{Clock, locked};

use crate::health::condition::{HealthCondition, manager_conditions};
use crate::health::fleet_view::FleetView;
use crate::reports::alerts::AlertRuleReport;
use crate::reports::table::{PlannedTable, StreamsReport};

/// The components of `serve` other than the hold, as health checks and status reports see them.
pub trait ServerComponents: fmt::Debug + Send + Sync {
    /// Returns the current health conditions of all components. Never blocks on a disk or a store.
    fn conditions(&self) -> Vec<HealthCondition>;

    /// Returns a message for each facility that the system lacks.
    fn warnings(&self) -> Vec<String>;

    /// Returns the report on the named streams, if the server has a directory for them. May block on the disk.
    fn streams(&self) -> Option<StreamsReport>;

    /// Returns the alert rules, with what is firing.
    fn alert_rules(&self) -> Vec<AlertRuleReport>;

    /// Returns the tables that the server's sealing plans define. May block on the disk.
    fn tables(&self) -> Vec<PlannedTable>;
}

/// A handle for querying the health of this process. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// The server's components, whose health is reported too. `None` in a standalone command, which runs outside
    /// `serve`.
    components: Option<Weak<dyn ServerComponents>>,
    /// The fleet's state as this process's worker last saw it. Empty unless a worker is running.
    pub fleet: FleetView,
    /// When each active condition code was first seen, in monotonic milliseconds. Tracked only in a server, which is
    /// polled repeatedly.
    first_seen_ms: Arc<Mutex<BTreeMap<Cow<'static, str>, u64>>>,
}

impl Health {
    /// Creates a handle that also reports the health of the server's components.
    pub fn for_server(parts: Weak<dyn ServerComponents>) -> Health {
        Health { components: Some(parts), ..Health::default() }
    }

    /// Returns the server's components, or `None` outside `serve`.
    pub(crate) fn components(&self) -> Option<Arc<dyn ServerComponents>> {
        self.components.as_ref().and_then(Weak::upgrade)
    }

    /// Returns the current health conditions. In a server, each also says how long it has lasted.
    pub fn conditions(&self, manager: &DataManagerImpl) -> Vec<HealthCondition> {
        let mut conditions = manager_conditions(&manager.totals(), &manager.data_dirs(), &manager.sources());
        if let Some(fleet_health) = self.fleet.fleet_health() {
            conditions.extend(fleet_view::fleet_conditions(&fleet_health));
        }
        conditions.extend(self.fleet.lost_store_condition());
        let Some(components) = self.components() else { return conditions };
        conditions.extend(components.conditions());
        let now = Clock::system().monotonic_coarse_ms();
        let mut first_seen = locked(&self.first_seen_ms);
        first_seen.retain(|code, _| conditions.iter().any(|condition| condition.code == *code));
        for condition in &mut conditions {
            let began = *first_seen.entry(condition.code.clone()).or_insert(now);
            condition.for_ms = Some(now.saturating_sub(began));
        }
        conditions
    }
}
