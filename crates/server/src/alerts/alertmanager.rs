//! Posts a rule's alerts to Alertmanager's API v2, which deduplicates them. It resolves an alert at its `endsAt`, so they
//! are repeated while they fire, also while the rule's query is slow or fails.

use std::sync::Arc;
use std::time::Duration;

use quantity::milliseconds;
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};
use url::Url;

use crate::alerts::receivers::{Entry, Key, now_unix_ms, rfc3339};
use crate::alerts::rule::{Rule, State};

const REPEAT_INTERVAL: Duration = Duration::from_secs(20);

/// An alert is valid for three intervals of its rule, and at least for this long, so that it outlasts a few retries.
const VALIDITY_MIN: Duration = Duration::from_mins(2);

/// Alertmanager keeps the later end of an alert, unless the new one has passed by its own clock.
const CLOCK_SKEW_MAX: Duration = Duration::from_mins(1);

pub(super) async fn run(rule: Arc<Rule>) {
    loop {
        match deliver(&rule).await {
            Some(retry_delay) => sleep(retry_delay).await,
            None => drop(timeout(REPEAT_INTERVAL, rule.alertmanager_due.notified()).await),
        }
    }
}

/// Returns the pause before a retry, if one is needed.
async fn deliver(rule: &Rule) -> Option<Duration> {
    let (sent, body, url, receivers, generation) = {
        let state = rule.state();
        let outbox = &state.alertmanager;
        let url = alerts_url(state.config.alertmanager.as_ref()?.0.clone());
        let sent: Vec<_> = outbox.entries.iter().map(|(key, entry)| (key.clone(), entry.is_firing)).collect();
        let body: Value = outbox.entries.iter().map(|(key, entry)| alert(&state, key, entry)).collect();
        (sent, body, url, state.receivers.clone(), outbox.generation)
    };
    // An empty list is sent too, so that a wrong URL is noticed before the first alert.
    let result = receivers.post(&url, &body).await;
    let mut state = rule.state();
    let name = state.config.name.clone();
    let outbox = &mut state.alertmanager;
    if outbox.generation != generation {
        return None;
    }
    for (key, as_firing) in sent.iter().filter(|_| result.is_ok()) {
        outbox.acknowledge(key, *as_firing);
    }
    outbox.finish_round(&name, result.err().map(|failure| failure.reason))
}

fn alerts_url(mut url: Url) -> Url {
    let base = url.path().trim_end_matches('/').trim_end_matches("/api/v2/alerts");
    url.set_path(&format!("{base}/api/v2/alerts"));
    url
}

fn alert(state: &State, key: &Key, entry: &Entry) -> Value {
    let name = &state.config.name;
    let mut labels = entry.alert.labels.clone();
    labels.insert("alertname".to_owned(), key.alert_name(name).to_owned());
    if *key == Key::Failure {
        labels.insert("rule".to_owned(), name.clone());
    }
    let annotations = [("value", &entry.alert.value), ("summary", &entry.alert.summary)];
    let annotations: serde_json::Map<String, Value> = annotations
        .into_iter()
        .filter_map(|(name, text)| Some((name.to_owned(), text.clone()?.into())))
        .collect();
    let now_ms = now_unix_ms();
    let end_ms = match (entry.is_firing, entry.is_announced) {
        (true, _) => now_ms + milliseconds(VALIDITY_MIN.max(3 * state.config.every)),
        // It has ended during an outage. As a resolved alert it would notify nobody, so it fires and then expires.
        (false, false) => now_ms + milliseconds(VALIDITY_MIN),
        (false, true) => now_ms.saturating_sub(milliseconds(CLOCK_SKEW_MAX)),
    };
    let since_ms = entry.alert.since_unix_ms;
    json!({
        "labels": labels,
        "annotations": annotations,
        "startsAt": rfc3339(since_ms),
        "endsAt": rfc3339(since_ms.max(end_ms)),
        "generatorURL": state.link().unwrap_or_default(),
    })
}
