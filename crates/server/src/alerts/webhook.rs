//! Posts one message to a webhook when an alert begins to fire, and one when it is resolved.

use std::sync::Arc;
use std::time::Duration;

use reqwest::StatusCode;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::alerts::receivers::{Entry, Key, Outbox, rfc3339};
use crate::alerts::rule::{Rule, State};

/// Chat services limit the length of a message. Discord's is the lowest, with 2,000 characters.
const QUOTED_CHARS_MAX: usize = 600;
const LINK_BYTES_MAX: usize = 1000;

/// A receiver may reject one message and accept the others, so a round goes on after a few rejections.
const ROUND_REJECTIONS_MAX: usize = 3;
const REJECTIONS_MAX: u32 = 20;

pub(super) async fn run(rule: Arc<Rule>) {
    loop {
        match deliver(&rule).await {
            Some(retry_delay) => sleep(retry_delay).await,
            None => rule.webhook_due.notified().await,
        }
    }
}

/// Sends what is pending. Returns the pause before a retry, if one is needed.
async fn deliver(rule: &Rule) -> Option<Duration> {
    let mut rejected = Vec::new();
    let mut error = None;
    while rejected.len() < ROUND_REJECTIONS_MAX {
        let (key, as_firing, body, url, receivers, generation) = {
            let state = rule.state();
            let is_pending = |(key, entry): &(&Key, &Entry)| {
                !(entry.is_firing && entry.is_announced || rejected.contains(*key))
            };
            let pending = state.webhook.entries.iter().filter(is_pending);
            let next = pending.min_by_key(|(_, entry)| (entry.rejections, entry.alert.since_unix_ms));
            let (Some((key, entry)), Some(url)) = (next, &state.config.webhook) else { break };
            let as_firing = !entry.is_announced;
            let body = message(&state, key, entry, as_firing);
            (key.clone(), as_firing, body, url.0.clone(), state.receivers.clone(), state.webhook.generation)
        };

        let result = receivers.post(&url, &body).await;
        let outbox = &mut rule.state().webhook;
        match result {
            _ if outbox.generation != generation => return None,
            Ok(()) => outbox.acknowledge(&key, as_firing),
            Err(failure) => {
                error = Some(failure.reason);
                let Some(status) = failure.status.filter(|status| *status != StatusCode::TOO_MANY_REQUESTS)
                else {
                    break;
                };
                note_rejection(outbox, &key, status);
                rejected.push(key);
            }
        }
    }

    let mut state = rule.state();
    let name = state.config.name.clone();
    state.webhook.finish_round(&name, error)
}

/// Gives up on an alert that has ended, if the receiver keeps rejecting the message itself.
fn note_rejection(outbox: &mut Outbox, key: &Key, status: StatusCode) {
    let Some(entry) = outbox.entries.get_mut(key) else { return };
    entry.rejections = entry.rejections.saturating_add(1);
    let is_about_message =
        [StatusCode::BAD_REQUEST, StatusCode::PAYLOAD_TOO_LARGE, StatusCode::UNPROCESSABLE_ENTITY]
            .contains(&status);
    if is_about_message && !entry.is_firing && entry.rejections >= REJECTIONS_MAX {
        tracing::warn!(
            "a webhook keeps responding with {status} to an alert that has ended, so that is discarded"
        );
        outbox.entries.remove(key);
    }
}

fn message(state: &State, key: &Key, Entry { alert, .. }: &Entry, is_firing: bool) -> Value {
    let name = &state.config.name;
    let heading = match (key, is_firing) {
        (Key::Row(_), true) => format!("FIRING: {name}"),
        (Key::Row(_), false) => format!("RESOLVED: {name}"),
        (Key::Failure, true) => format!("FIRING: the alert rule {name} fails"),
        (Key::Failure, false) => format!("The alert rule {name} works again. Its error was"),
    };
    let link = state.link();
    let shown_link = link.clone().filter(|link| is_firing && link.len() <= LINK_BYTES_MAX);
    let lines: Vec<String> =
        [Some(heading), quoted(&alert.description()), shown_link].into_iter().flatten().collect();
    json!({
        "status": if is_firing { "firing" } else { "resolved" },
        "text": lines.join("\n"),
        "alert": key.alert_name(name),
        "rule": name,
        "labels": alert.labels,
        "value": alert.value,
        "summary": alert.summary,
        "since": rfc3339(alert.since_unix_ms),
        "url": link,
    })
}

/// Returns log text as one code span, in which it has no markup. Slack reads mentions and links in angle brackets even
/// there, unless they are entities, and others read `@name`, which a zero-width space breaks.
fn quoted(text: &str) -> Option<String> {
    let mut span = String::new();
    for (count, character) in text.chars().enumerate() {
        if count >= QUOTED_CHARS_MAX || span.len() >= 2 * QUOTED_CHARS_MAX {
            span.push('…');
            break;
        }
        match character {
            '&' => span.push_str("&amp;"),
            '<' => span.push_str("&lt;"),
            '>' => span.push_str("&gt;"),
            '@' => span.push_str("@\u{200b}"),
            '`' => span.push('\''),
            '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => span.push(' '),
            _ if character.is_control() => span.push(' '),
            _ => span.push(character),
        }
    }
    (!span.trim().is_empty()).then(|| format!("`{}`", span.trim()))
}
