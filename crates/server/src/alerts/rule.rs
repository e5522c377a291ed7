//! `Rule`: the state of one alert rule. Its evaluation changes it, and the tasks of its receivers follow it.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use api::health::condition::HealthCondition;
use api::reports::alerts::{Alert, AlertRuleReport, Labels};
use cli::config::alerts::AlertRule;
use host::locked;
use quantity::milliseconds;
use streams::Streams;
use tokio::sync::Notify;

use crate::alerts::receivers::{Key, Outbox, Receivers};
use crate::auth::permissions::{Permissions, Scope};
use crate::query::TablesRead;

/// The most alerts that one rule has firing.
pub(super) const ALERTS_MAX: usize = 100;

#[derive(Debug)]
pub(super) struct Rule {
    state: Mutex<State>,
    /// Each wakes one task.
    pub(super) evaluation_due: Notify,
    pub(super) webhook_due: Notify,
    pub(super) alertmanager_due: Notify,
}

#[derive(Debug)]
pub(super) struct State {
    pub(super) config: AlertRule,
    pub(super) receivers: Receivers,
    /// The rows of the last result, and the rule's own failure.
    firing: BTreeMap<Key, Alert>,
    /// The tables of the query, from which all firing alerts come. Empty if they are not known.
    tables: TablesRead,
    /// A stream that the query reads.
    stream: Option<String>,
    evaluated_unix_ms: Option<u64>,
    pub(super) webhook: Outbox,
    pub(super) alertmanager: Outbox,
}

/// What one run of the query has found.
#[derive(Debug, Default)]
pub(super) struct Evaluation {
    pub(super) alerts: BTreeMap<Labels, Alert>,
    /// Why `alerts` may be incomplete.
    pub(super) error: Option<String>,
    pub(super) tables: TablesRead,
    pub(super) stream: Option<String>,
}

impl Rule {
    pub(super) fn new(config: &AlertRule, receivers: &Receivers) -> Rule {
        let state = State {
            config: config.clone(),
            receivers: receivers.clone(),
            firing: BTreeMap::new(),
            tables: TablesRead::default(),
            stream: None,
            evaluated_unix_ms: None,
            webhook: Outbox::default(),
            alertmanager: Outbox::default(),
        };
        let [evaluation_due, webhook_due, alertmanager_due] = Default::default();
        Rule { state: Mutex::new(state), evaluation_due, webhook_due, alertmanager_due }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        locked(&self.state)
    }

    pub(super) fn reconfigure(&self, config: &AlertRule, receivers: &Receivers) {
        let mut state = self.state();
        state.receivers = receivers.clone();
        let previous = std::mem::replace(&mut state.config, config.clone());
        if previous.webhook != config.webhook {
            state.webhook.start_again(config.webhook.is_some());
        }
        if previous.alertmanager != config.alertmanager {
            state.alertmanager.start_again(config.alertmanager.is_some());
        }
        if previous.sql != config.sql {
            state.tables = TablesRead::default();
        }
        if previous != *config {
            self.evaluation_due.notify_one();
            self.publish(&mut state);
        }
    }

    /// Only a complete result resolves alerts. A failure is an alert of its own.
    pub(super) fn update(&self, evaluation: Evaluation, now_ms: u64) {
        let Evaluation { alerts, error, tables, stream } = evaluation;
        let mut state = self.state();
        state.evaluated_unix_ms = Some(now_ms);
        state.stream = stream.or_else(|| state.stream.take());
        if let Some(error) = error {
            if !alerts.is_empty() && state.tables != tables {
                let has_older_alerts = state.firing.keys().any(|key| *key != Key::Failure);
                state.tables = if has_older_alerts { TablesRead::default() } else { tables };
            }
            let failure =
                Alert { labels: Labels::new(), value: None, summary: Some(error), since_unix_ms: now_ms };
            state.fire(Key::Failure, failure);
        } else {
            state.tables = tables;
            state.firing.retain(|key, _| matches!(key, Key::Row(labels) if alerts.contains_key(labels)));
        }
        for (labels, alert) in alerts {
            state.fire(Key::Row(labels), alert);
        }
        self.publish(&mut state);
    }

    fn publish(&self, state: &mut State) {
        if state.config.webhook.is_some() {
            state.webhook.follow(&state.firing);
        }
        if state.config.alertmanager.is_some() {
            state.alertmanager.follow(&state.firing);
        }
        self.webhook_due.notify_one();
        self.alertmanager_due.notify_one();
    }

    /// The scope `monitor` shows conditions, so they do not quote a query's error, which may have values of its tables.
    pub(super) fn conditions(&self) -> Vec<HealthCondition> {
        let state = self.state();
        let name = &state.config.name;
        let mut conditions = Vec::new();
        if state.firing.contains_key(&Key::Failure) {
            conditions.push(HealthCondition::new(
                "alert_rule_failing",
                format!("the alert rule {name} fails"),
                "`loghold status` lists the rules with their errors. A rule fails until its tables exist; \
                 if it is wrong, correct it and reload the service.",
            ));
        }
        for (receiver, outbox) in [("webhook", &state.webhook), ("Alertmanager", &state.alertmanager)] {
            conditions.extend(outbox.error.as_ref().map(|error| {
                HealthCondition::new(
                    "alert_delivery_failing",
                    format!("the alert rule {name} cannot notify its {receiver}: {error}"),
                    "Check the receiver and its URL. Notifications are retried automatically.",
                )
            }));
        }
        conditions
    }

    /// Returns `None` if the client may not read all that the rule reads.
    pub(super) fn report(&self, permissions: &Permissions, streams: &Streams) -> Option<AlertRuleReport> {
        let state = self.state();
        let may_read_all = permissions.allows_all(Scope::Read);
        let mut error = state.firing.get(&Key::Failure).and_then(|failure| failure.summary.clone());
        if !may_read_all {
            // An error may suggest the name of any table.
            error = error.map(|_| "a token that may read all streams shows why".to_owned());
        }
        let is_readable = may_read_all || state.tables.are_readable_with(permissions, streams);
        let rows = state.firing.iter().filter(|(key, _)| **key != Key::Failure);
        is_readable.then(|| AlertRuleReport {
            name: state.config.name.clone(),
            every_ms: milliseconds(state.config.every),
            sql: state.config.sql.clone(),
            receivers: state.config.receivers().into_iter().map(str::to_owned).collect(),
            stream: state.stream.clone(),
            evaluated_unix_ms: state.evaluated_unix_ms,
            error,
            firing: rows.map(|(_, alert)| alert.clone()).collect(),
        })
    }
}

impl State {
    /// Returns the address at which the web UI runs the rule's query.
    pub(super) fn link(&self) -> Option<String> {
        let page = self.receivers.page_url.as_ref()?;
        let Some(stream) = &self.stream else { return Some(format!("{page}/")) };
        let sql: String = url::form_urlencoded::byte_serialize(self.config.sql.as_bytes()).collect();
        // Chat programs would take the asterisks for markup.
        Some(format!("{page}/#/streams/{stream}?sql={}", sql.replace('*', "%2A")))
    }

    fn fire(&mut self, key: Key, alert: Alert) {
        let rows = self.firing.len() - usize::from(self.firing.contains_key(&Key::Failure));
        if let Some(known) = self.firing.get_mut(&key) {
            *known = Alert { since_unix_ms: known.since_unix_ms, ..alert };
        } else if rows < ALERTS_MAX || key == Key::Failure {
            self.firing.insert(key, alert);
        }
    }
}
