//! Alerts: runs the queries of the config file's `[alerts.NAME]` tables, and notifies their receivers.
//!
//! Each rule has one task that evaluates it and one for each kind of receiver, so neither a slow query nor a slow receiver
//! delays the others. They share the rule's [`Rule`], which is only in memory. Only the server that owns the streams
//! starts them.

mod alertmanager;
mod evaluation;
mod receivers;
mod rule;
mod webhook;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use api::health::condition::HealthCondition;
use api::reports::alerts::AlertRuleReport;
use cli::config::alerts::AlertRule;
use host::locked;
use streams::{Streams, Task};
use tokio::runtime::Handle;

use crate::alerts::evaluation::QueryRunner;
pub(crate) use crate::alerts::evaluation::RunningQuery;
pub(crate) use crate::alerts::receivers::Receivers;
use crate::alerts::rule::Rule;
use crate::auth::permissions::Permissions;

/// The running rules, by name.
#[derive(Debug, Default)]
pub(crate) struct Alerts(Mutex<BTreeMap<String, RunningRule>>);

/// Dropping it stops the rule.
#[derive(Debug)]
struct RunningRule {
    rule: Arc<Rule>,
    _tasks: [Task; 3],
}

impl Alerts {
    /// Starts, updates and stops rules. A rule that keeps its name keeps its alerts, so a reload repeats no notification.
    pub(crate) fn apply(
        &self,
        rules: &[AlertRule],
        receivers: &Receivers,
        run_query: impl QueryRunner,
        runtime: &Handle,
    ) {
        let mut running = locked(&self.0);
        running.retain(|name, _| rules.iter().any(|rule| rule.name == *name));
        for config in rules {
            if let Some(known) = running.get(&config.name) {
                known.rule.reconfigure(config, receivers);
                continue;
            }
            let rule = Arc::new(Rule::new(config, receivers));
            let tasks = [
                Task::spawn(runtime, evaluation::run(Arc::clone(&rule), run_query.clone())),
                Task::spawn(runtime, webhook::run(Arc::clone(&rule))),
                Task::spawn(runtime, alertmanager::run(Arc::clone(&rule))),
            ];
            running.insert(config.name.clone(), RunningRule { rule, _tasks: tasks });
        }
    }

    pub(crate) fn stop(&self) {
        locked(&self.0).clear();
    }

    pub(crate) fn conditions(&self) -> Vec<HealthCondition> {
        locked(&self.0).values().flat_map(|running| running.rule.conditions()).collect()
    }

    /// Returns the rules whose results a client could also query itself.
    pub(crate) fn report(&self, permissions: &Permissions, streams: &Streams) -> Vec<AlertRuleReport> {
        let rules: Vec<_> = locked(&self.0).values().map(|running| Arc::clone(&running.rule)).collect();
        rules.iter().filter_map(|rule| rule.report(permissions, streams)).collect()
    }
}
