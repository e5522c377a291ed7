//! Alerts: runs the queries of the config file's `[alerts.NAME]` tables, and notifies their receivers.
//!
//! Each rule has one task that evaluates it and one for each receiver, so neither a slow query nor a slow receiver
//! delays the others. They share the rule's [`Rule`], which is only in memory. Only the server that owns the streams
//! starts them.

mod alertmanager;
mod client;
mod evaluation;
mod message;
mod outbox;
mod pacing;
mod rule;
mod test_message;
mod webhook;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use api::health::condition::HealthCondition;
use api::reports::alerts::{AffectedQuery, AlertRuleReport, TestReport};
use cli::config::alerts::{AlertRule, SecretUrl};
use host::locked;
use sealer::Pin;
use streams::{Streams, Task};
use tokio::runtime::Handle;

pub(crate) use crate::alerts::client::Receivers;
use crate::alerts::evaluation::QueryRunner;
pub(crate) use crate::alerts::evaluation::RunningQuery;
use crate::alerts::pacing::Pacer;
use crate::alerts::rule::Rule;
use crate::auth::permissions::Permissions;

#[derive(Debug, Default)]
pub(crate) struct Alerts {
    /// By name. A removed rule stays until its Alertmanagers have heard of that.
    rules: Mutex<BTreeMap<String, RunningRule>>,
    pacer: Arc<Pacer>,
}

/// Dropping it stops the rule.
#[derive(Debug)]
struct RunningRule {
    rule: Arc<Rule>,
    /// Those of the evaluation and the webhook. `None` once the rule is removed.
    tasks: Option<[Task; 2]>,
    peer_tasks: Vec<(SecretUrl, Task)>,
}

impl Alerts {
    /// Starts, updates and stops rules. A rule that keeps its name keeps its alerts, so a reload repeats no notification.
    /// There are `receivers` unless there are no rules.
    pub(crate) fn apply(
        &self,
        rules: &[AlertRule],
        receivers: Option<&Receivers>,
        run_query: impl QueryRunner,
        runtime: &Handle,
    ) {
        let mut all = locked(&self.rules);
        for (name, running) in all.iter_mut() {
            if rules.iter().all(|rule| rule.name != *name) && running.tasks.take().is_some() {
                running.rule.retire();
            }
        }
        // A rule that returns must not meet the resolutions of its predecessor.
        all.retain(|name, running| {
            let is_wanted = rules.iter().any(|rule| rule.name == *name);
            running.tasks.is_some() || !(is_wanted || running.rule.state().peers.is_empty())
        });

        let Some(receivers) = receivers else { return };
        for config in rules {
            let running = all.entry(config.name.clone()).or_insert_with(|| {
                let rule = Arc::new(Rule::new(config, receivers, Arc::clone(&self.pacer)));
                RunningRule { rule, tasks: None, peer_tasks: Vec::new() }
            });
            running.reconfigure(config, receivers, runtime);
            running.tasks.get_or_insert_with(|| {
                [
                    Task::spawn(runtime, evaluation::run(Arc::clone(&running.rule), run_query.clone())),
                    Task::spawn(runtime, webhook::run(Arc::clone(&running.rule))),
                ]
            });
        }
    }

    pub(crate) fn stop(&self) {
        locked(&self.rules).clear();
    }

    pub(crate) fn conditions(&self) -> Vec<HealthCondition> {
        self.configured().iter().flat_map(|rule| rule.conditions()).collect()
    }

    /// Returns `None` if there is no such rule.
    pub(crate) async fn send_test(&self, name: &str) -> Option<TestReport> {
        let rule = self.configured().into_iter().find(|rule| rule.state().config.name == name)?;
        Some(test_message::send(&rule).await)
    }

    /// Returns the rules whose result a pin of `table` would change. Only a client that sees a rule learns its name.
    pub(crate) fn affected_by(
        &self,
        table: &str,
        pin: &Pin,
        permissions: &Permissions,
        streams: &Streams,
    ) -> Vec<AffectedQuery> {
        let describe = |rule: &Arc<Rule>| {
            let affected = rule.affected_by(table, pin)?;
            let is_visible = rule.report(permissions, streams).is_some();
            Some(if is_visible {
                affected
            } else {
                AffectedQuery { name: "(hidden)".to_owned(), ..affected }
            })
        };
        self.configured().iter().filter_map(describe).collect()
    }

    /// Returns whether a rule would never fire again after a pin of `table`.
    pub(crate) fn is_any_silenced_by(&self, table: &str, pin: &Pin) -> bool {
        self.configured().iter().any(|rule| rule.is_silenced_by(table, pin))
    }

    /// Evaluates the rules with these names now.
    pub(crate) fn evaluate(&self, names: &[&str]) {
        for rule in self.configured().iter().filter(|rule| names.contains(&rule.state().config.name.as_str()))
        {
            rule.evaluation_due.notify_one();
        }
    }

    fn configured(&self) -> Vec<Arc<Rule>> {
        let all = locked(&self.rules);
        all.values()
            .filter(|running| running.tasks.is_some())
            .map(|running| Arc::clone(&running.rule))
            .collect()
    }

    /// Returns the rules whose results a client could also query itself.
    pub(crate) fn report(&self, permissions: &Permissions, streams: &Streams) -> Vec<AlertRuleReport> {
        self.configured().iter().filter_map(|rule| rule.report(permissions, streams)).collect()
    }
}

impl RunningRule {
    fn reconfigure(&mut self, config: &AlertRule, receivers: &Receivers, runtime: &Handle) {
        // The task of a retired peer may end at any time.
        let configured = self.rule.state().config.alertmanagers.clone();
        self.rule.reconfigure(config, receivers);
        if !config.alertmanagers.is_empty() {
            self.peer_tasks.retain(|(url, _)| configured.contains(url) && config.alertmanagers.contains(url));
        }
        for url in &config.alertmanagers {
            if self.peer_tasks.iter().all(|(other, _)| other != url) {
                let task = Task::spawn(runtime, alertmanager::run(Arc::clone(&self.rule), url.clone()));
                self.peer_tasks.push((url.clone(), task));
            }
        }
    }
}
