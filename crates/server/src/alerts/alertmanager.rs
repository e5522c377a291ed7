//! Posts a rule's alerts to Alertmanager's API v2, which deduplicates them. It keeps them only in memory, and its peers do
//! not share them. So each peer gets the firing alerts again and again, also while the rule's query is slow or fails, and
//! the resolved ones for five minutes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use api::reports::alerts::Alert;
use cli::config::alerts::SecretUrl;
use quantity::milliseconds;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use url::Url;

use crate::alerts::outbox::{Entry, Key, RESOLVED_MAX, RETRY_DELAY_MAX, now_unix_ms, rfc3339};
use crate::alerts::rule::{Peer, Rule, State};

const REPEAT_INTERVAL: Duration = Duration::from_secs(20);
const RESOLVED_REPEAT_TIME: Duration = Duration::from_mins(5);

/// An alert is valid for three intervals of its rule, and at least for this long, so that it outlasts a few retries.
const VALIDITY_MIN: Duration = Duration::from_mins(2);

/// Alertmanager keeps the later end of an alert, unless the new one has passed by its own clock.
const CLOCK_SKEW_MAX: Duration = Duration::from_mins(1);

/// Returns when the peer is removed, or is retired and has heard enough.
pub(super) async fn run(rule: Arc<Rule>, url: SecretUrl) {
    let mut changes = rule.alertmanagers_due.subscribe();
    let mut resolved = Resolved::default();
    loop {
        if let Some(pause) = rule.pacer.blocked_for(&url.0) {
            sleep(pause.min(RETRY_DELAY_MAX)).await;
            continue;
        }
        changes.mark_unchanged();
        let Some((sent, body)) = prepare(&rule, &url, &mut resolved) else { return };

        // An empty list is sent too, so that a wrong URL is noticed before the first alert.
        let receivers = rule.state().receivers.clone();
        let result = receivers.post(&alerts_url(url.0.clone()), &body).await;
        if let Some(pause) = result.as_ref().err().and_then(|failure| failure.retry_after) {
            rule.pacer.block(&url.0, pause);
        }

        let retry_delay = {
            let mut state = rule.state();
            let name = state.config.name.clone();
            let Some(Peer { outbox, .. }) = state.peer_mut(&url) else { return };
            for (key, entry) in sent.into_iter().filter(|_| result.is_ok()) {
                outbox.acknowledge(&key, entry.is_firing);
                resolved.add(key, entry);
            }
            outbox.finish_round(&name, result.err())
        };
        match retry_delay {
            Some(delay) => sleep(delay).await,
            None => drop(timeout(REPEAT_INTERVAL, changes.changed()).await),
        }
    }
}

/// The alerts whose resolution a peer has accepted lately, each with the time of that.
#[derive(Debug, Default)]
struct Resolved(BTreeMap<Key, (Alert, u64)>);

impl Resolved {
    fn add(&mut self, key: Key, entry: Entry) {
        if !entry.is_firing && entry.is_announced && self.0.len() < RESOLVED_MAX {
            self.0.insert(key, (entry.alert, now_unix_ms()));
        }
    }
}

/// Returns the entries of the peer's outbox, and the body with them.
fn prepare(rule: &Rule, url: &SecretUrl, resolved: &mut Resolved) -> Option<(BTreeMap<Key, Entry>, Value)> {
    let now_ms = now_unix_ms();
    let is_recent = |time_ms: u64| now_ms < time_ms + milliseconds(RESOLVED_REPEAT_TIME);
    let mut state = rule.state();
    let peer = state.peer_mut(url)?;
    let entries = peer.outbox.entries.clone();
    resolved.0.retain(|key, (_, at_ms)| is_recent(*at_ms) && !entries.contains_key(key));
    if peer
        .retired_unix_ms
        .is_some_and(|at_ms| !is_recent(at_ms) || (entries.is_empty() && resolved.0.is_empty()))
    {
        state.peers.retain(|peer| peer.url != *url);
        return None;
    }

    let ended_at = |time_ms: u64| time_ms.saturating_sub(milliseconds(CLOCK_SKEW_MAX));
    let mut body = Vec::new();
    for (key, entry) in &entries {
        let end_ms = match (entry.is_firing, entry.is_announced) {
            (true, _) => now_ms + milliseconds(VALIDITY_MIN.max(3 * state.config.every)),
            // It has ended during an outage. As a resolved alert it would notify nobody, so it fires and then expires.
            (false, false) => now_ms + milliseconds(VALIDITY_MIN),
            (false, true) => ended_at(now_ms),
        };
        body.push(alert_json(&state, key, &entry.alert, end_ms));
    }
    body.extend(
        resolved.0.iter().map(|(key, (alert, at_ms))| alert_json(&state, key, alert, ended_at(*at_ms))),
    );
    Some((entries, body.into()))
}

/// Returns the body of a test alert, which expires by itself.
pub(super) fn test_body(state: &State, alert: &Alert) -> Value {
    json!([alert_json(state, &Key::Test, alert, alert.since_unix_ms + milliseconds(VALIDITY_MIN))])
}

pub(super) fn alerts_url(mut url: Url) -> Url {
    let base = url.path().trim_end_matches('/').trim_end_matches("/api/v2/alerts");
    url.set_path(&format!("{base}/api/v2/alerts"));
    url
}

fn alert_json(state: &State, key: &Key, alert: &Alert, end_ms: u64) -> Value {
    let name = &state.config.name;
    let mut labels = alert.labels.clone();
    labels.insert("alertname".to_owned(), key.alert_name(name).to_owned());
    if !matches!(key, Key::Row(_)) {
        labels.insert("rule".to_owned(), name.clone());
    }
    let annotations = [("value", &alert.value), ("summary", &alert.summary)];
    let annotations: serde_json::Map<String, Value> = annotations
        .into_iter()
        .filter_map(|(name, text)| Some((name.to_owned(), text.clone()?.into())))
        .collect();
    json!({
        "labels": labels,
        "annotations": annotations,
        "startsAt": rfc3339(alert.since_unix_ms),
        "endsAt": rfc3339(alert.since_unix_ms.max(end_ms)),
        "generatorURL": state.link(alert).unwrap_or_default(),
    })
}
