//! `Rule`: the state of one alert rule. Its evaluation changes it, and the tasks of its receivers follow it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use api::health::condition::HealthCondition;
use api::reports::alerts::{AffectedQuery, Alert, AlertRuleReport, Labels, QueryKind};
use cli::config::alerts::{AlertRule, SecretUrl};
use host::locked;
use quantity::milliseconds;
use sealer::Pin;
use streams::Streams;
use tokio::sync::{Notify, watch};

use crate::alerts::client::{DeliveryError, Receivers};
use crate::alerts::outbox::{Key, Outbox, now_unix_ms, rfc3339};
use crate::alerts::pacing::Pacer;
use crate::auth::permissions::{Permissions, Scope};
use crate::query::{ColumnsRead, TablesRead};

/// The most alerts that one rule has firing.
pub(super) const ALERTS_MAX: usize = 100;

#[derive(Debug)]
pub(super) struct Rule {
    state: Mutex<State>,
    pub(super) pacer: Arc<Pacer>,
    /// These wake the tasks.
    pub(super) evaluation_due: Notify,
    pub(super) webhook_due: Notify,
    pub(super) alertmanagers_due: watch::Sender<()>,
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
    pub(super) peers: Vec<Peer>,
    /// What the evaluations of this SQL have read.
    columns: ColumnsRead,
    schema_change: Option<SchemaChange>,
    misfits: KnownMisfits,
}

/// The misfits in the columns that a rule reads. Further ones may hide the rows that keep an alert firing.
#[derive(Debug, Default)]
struct KnownMisfits {
    /// Their number in each column when the firing alerts began. `None` accepts those of the next evaluation.
    counts: Option<BTreeMap<String, u64>>,
    is_failing: bool,
}

/// How a pin has changed the query's result. The rule fails until it is reloaded.
#[derive(Debug)]
struct SchemaChange {
    effect: String,
    /// A reload with the same SQL accepts the change, unless that would resolve an alert.
    is_reloaded: bool,
}

/// One Alertmanager.
#[derive(Debug)]
pub(super) struct Peer {
    pub(super) url: SecretUrl,
    pub(super) outbox: Outbox,
    /// When the configuration has lost it. It then gets only the resolution of its alerts.
    pub(super) retired_unix_ms: Option<u64>,
}

/// What one run of the query has found.
#[derive(Debug, Default)]
pub(super) struct Evaluation {
    pub(super) alerts: BTreeMap<Labels, Alert>,
    /// Why `alerts` may be incomplete.
    pub(super) error: Option<String>,
    pub(super) tables: TablesRead,
    pub(super) columns: ColumnsRead,
    pub(super) stream: Option<String>,
}

impl Rule {
    pub(super) fn new(config: &AlertRule, receivers: &Receivers, pacer: Arc<Pacer>) -> Rule {
        let mut state = State {
            config: config.clone(),
            receivers: receivers.clone(),
            firing: BTreeMap::new(),
            tables: TablesRead::default(),
            stream: None,
            evaluated_unix_ms: None,
            webhook: Outbox::default(),
            peers: Vec::new(),
            columns: ColumnsRead::default(),
            schema_change: None,
            misfits: KnownMisfits::default(),
        };
        state.update_peers();
        let [evaluation_due, webhook_due] = Default::default();
        Rule {
            state: Mutex::new(state),
            pacer,
            evaluation_due,
            webhook_due,
            alertmanagers_due: watch::Sender::new(()),
        }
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
        state.update_peers();
        if previous.sql != config.sql {
            state.tables = TablesRead::default();
            state.columns = ColumnsRead::default();
            state.schema_change = None;
        }
        if let Some(change) = &mut state.schema_change {
            change.is_reloaded = true;
        }
        let accepts_misfits = state.misfits.is_failing || previous.sql != config.sql;
        if accepts_misfits {
            state.misfits = KnownMisfits::default();
        }
        if previous != *config || state.schema_change.is_some() || accepts_misfits {
            self.evaluation_due.notify_one();
            self.publish(&mut state);
        }
    }

    /// Resolves the alerts of a removed rule in its Alertmanagers, which would otherwise keep them for three intervals.
    pub(super) fn retire(&self) {
        let mut state = self.state();
        state.config.alertmanagers.clear();
        state.update_peers();
        self.alertmanagers_due.send_replace(());
    }

    /// Returns what a pin would do to the rule.
    pub(super) fn affected_by(&self, table: &str, pin: &Pin) -> Option<AffectedQuery> {
        let state = self.state();
        let effect = state.columns.effect_of(table, pin)?;
        Some(AffectedQuery { kind: QueryKind::AlertRule, name: state.config.name.clone(), effect })
    }

    pub(super) fn is_silenced_by(&self, table: &str, pin: &Pin) -> bool {
        self.state().columns.is_silenced_by(table, pin)
    }

    /// Only a complete result resolves alerts. A failure is an alert of its own.
    pub(super) fn update(&self, evaluation: Evaluation, now_ms: u64) {
        let Evaluation { alerts, error, tables, columns, stream } = evaluation;
        let mut state = self.state();
        let alerts = state.with_known_labels(&alerts);
        let misfits = columns.misfits();
        let error = state.check_schemas(columns, error.is_none().then_some(&alerts)).or(error);
        let error = error.or_else(|| state.check_misfits(misfits, &alerts));

        state.evaluated_unix_ms = Some(now_ms);
        state.stream = stream.or_else(|| state.stream.take());
        if let Some(error) = error {
            if !alerts.is_empty() && state.tables != tables {
                let has_older_alerts = state.firing.keys().any(|key| *key != Key::Failure);
                state.tables = if has_older_alerts { TablesRead::default() } else { tables };
            }
            let failure = Alert {
                labels: Labels::new(),
                value: None,
                summary: Some(error),
                since_unix_ms: now_ms,
                seen_unix_ms: now_ms,
            };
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
        for peer in state.peers.iter_mut().filter(|peer| peer.retired_unix_ms.is_none()) {
            peer.outbox.follow(&state.firing);
        }
        self.webhook_due.notify_one();
        self.alertmanagers_due.send_replace(());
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
                 if it is wrong, or a pin has changed its columns, correct it and reload the service.",
            ));
        }
        for (receiver, error) in state.delivery_errors() {
            conditions.push(HealthCondition::new(
                "alert_delivery_failing",
                format!("the alert rule {name} cannot notify its {receiver}: {}", error.reason),
                "Check the receiver, its URL and the rule's format: `loghold alert test NAME` prints the receiver's \
                 response. Notifications are retried automatically.",
            ));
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
            // A response may quote any earlier message.
            delivery_errors: (state.delivery_errors().into_iter())
                .map(|(name, error)| {
                    format!(
                        "{name}: {}",
                        if may_read_all { error.description() } else { error.reason.clone() }
                    )
                })
                .collect(),
        })
    }
}

impl State {
    pub(super) fn peer_mut(&mut self, url: &SecretUrl) -> Option<&mut Peer> {
        self.peers.iter_mut().find(|peer| peer.url == *url)
    }

    /// Returns why a pin makes the rule fail, if one does. There are no `alerts` if the query has failed.
    fn check_schemas(
        &mut self,
        columns: ColumnsRead,
        alerts: Option<&BTreeMap<Labels, Alert>>,
    ) -> Option<String> {
        if self.schema_change.is_none() {
            let change = self.columns.change_until(&columns);
            self.schema_change = change.map(|effect| SchemaChange { effect, is_reloaded: false });
        }

        let is_kept = |key: &Key| match key {
            Key::Row(labels) => alerts.is_some_and(|alerts| alerts.contains_key(labels)),
            _ => true,
        };
        if let Some(SchemaChange { effect, is_reloaded }) = &self.schema_change {
            if !is_reloaded {
                return Some(format!(
                    "{effect}; rewrite the rule if necessary, and reload the configuration"
                ));
            }
            if !self.firing.keys().all(is_kept) {
                return Some(format!(
                    "{effect}; that would resolve alerts, so edit the rule's SQL, and reload"
                ));
            }
        }

        self.schema_change = None;
        self.columns.extend(columns, alerts.is_none());
        None
    }

    /// Returns why the result must resolve no alert, if it would, and the query has met new misfits.
    fn check_misfits(
        &mut self,
        misfits: BTreeMap<String, u64>,
        alerts: &BTreeMap<Labels, Alert>,
    ) -> Option<String> {
        let rows = || {
            self.firing.keys().filter_map(|key| if let Key::Row(labels) = key { Some(labels) } else { None })
        };
        let Some(known) = self.misfits.counts.as_ref().filter(|_| rows().next().is_some()) else {
            self.misfits = KnownMisfits { counts: Some(misfits), is_failing: false };
            return None;
        };
        let would_resolve = rows().any(|labels| !alerts.contains_key(labels));
        let new =
            misfits.into_iter().find(|(column, count)| would_resolve && known.get(column) < Some(count));
        self.misfits.is_failing = new.is_some();
        new.map(|(column, _)| {
            format!(
                "{column} has new values that do not match its type, and the rule sees them as NULL; `loghold stream show` \
                 names a pin for them, and a reload resolves the alerts without one"
            )
        })
    }

    /// An alert keeps its labels if a column of integers is widened, so that `7` becomes `7.0`.
    fn with_known_labels(&self, alerts: &BTreeMap<Labels, Alert>) -> BTreeMap<Labels, Alert> {
        let narrowed = |value: &str| match value.split_once('.') {
            Some((whole, zeros))
                if whole.parse::<i64>().is_ok() && zeros.bytes().all(|byte| byte == b'0') =>
            {
                whole.to_owned()
            }
            _ => value.to_owned(),
        };
        let is_firing = |labels: &Labels| self.firing.contains_key(&Key::Row(labels.clone()));
        let relabel = |(labels, alert): (&Labels, &Alert)| {
            let known: Labels = labels.iter().map(|(name, value)| (name.clone(), narrowed(value))).collect();
            let is_widened = is_firing(&known) && !is_firing(labels) && !alerts.contains_key(&known);
            let labels = if is_widened { known } else { labels.clone() };
            (labels.clone(), Alert { labels, ..alert.clone() })
        };
        alerts.iter().map(relabel).collect()
    }

    /// Its URL is a secret, so one of several peers is known by its position.
    pub(super) fn name_of_peer(&self, url: &SecretUrl) -> String {
        match self.config.alertmanagers.iter().position(|other| other == url) {
            Some(index) if self.config.alertmanagers.len() > 1 => format!("Alertmanager {}", index + 1),
            _ => "Alertmanager".to_owned(),
        }
    }

    /// Makes the peers those of the configuration. A corrected URL gets what the wrong one has missed. The old one gets no
    /// resolutions, because it may be another address of the same Alertmanager.
    fn update_peers(&mut self) {
        let urls = &self.config.alertmanagers;
        if urls.is_empty() {
            for peer in &mut self.peers {
                peer.retired_unix_ms.get_or_insert_with(now_unix_ms);
                peer.outbox.follow(&BTreeMap::new());
                // The request that announces an alert may be under way.
                peer.outbox.entries.values_mut().for_each(|entry| entry.is_announced = true);
            }
            return;
        }

        let mut missed = Outbox::default();
        for replaced in self.peers.extract_if(.., |peer| !urls.contains(&peer.url)) {
            missed = replaced.outbox;
        }
        missed.start_again(true);
        for url in urls {
            match self.peers.iter_mut().find(|peer| peer.url == *url) {
                Some(peer) => peer.retired_unix_ms = None,
                None => {
                    self.peers.push(Peer { url: url.clone(), outbox: missed.clone(), retired_unix_ms: None });
                }
            }
        }
    }

    fn delivery_errors(&self) -> Vec<(String, &DeliveryError)> {
        let peers = self.peers.iter().filter(|peer| peer.retired_unix_ms.is_none());
        let outboxes = peers.map(|peer| (self.name_of_peer(&peer.url), &peer.outbox));
        let outboxes = [("webhook".to_owned(), &self.webhook)].into_iter().chain(outboxes);
        outboxes.filter_map(|(name, outbox)| Some((name, outbox.error.as_ref()?))).collect()
    }

    /// Returns the address at which the web UI runs the rule's query as it was when it has last returned an alert.
    pub(super) fn link(&self, alert: &Alert) -> Option<String> {
        let page = self.receivers.page_url.as_ref()?;
        let Some(stream) = &self.stream else { return Some(format!("{page}/")) };
        let sql: String = url::form_urlencoded::byte_serialize(self.config.sql.as_bytes()).collect();
        // Chat programs would take the asterisks for markup.
        let sql = sql.replace('*', "%2A");
        // The time is rounded up, so that it includes the newest row.
        Some(format!("{page}/#/streams/{stream}?sql={sql}&at={}", rfc3339(alert.seen_unix_ms + 1)))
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
