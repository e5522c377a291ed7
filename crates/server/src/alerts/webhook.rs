//! Posts one message to a webhook when an alert begins to fire, and one when it is resolved.

use std::sync::Arc;
use std::time::Duration;

use reqwest::StatusCode;
use tokio::time::{sleep, sleep_until};

use crate::alerts::message::{Message, Status, target};
use crate::alerts::outbox::{Entry, Key, Outbox, RETRY_DELAY_MAX, RETRY_DELAY_MIN};
use crate::alerts::rule::Rule;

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
        let Some(url) = rule.state().config.webhook.clone().map(|url| url.0) else { break };
        if next_pending(&rule.state().webhook, &rejected).is_none() {
            break;
        }
        if let Some(pause) = rule.pacer.blocked_for(&url) {
            if error.is_some() {
                break;
            }
            // The URL may be corrected meanwhile.
            return Some(pause.min(RETRY_DELAY_MAX));
        }
        sleep_until(rule.pacer.reserve(&url)).await;

        let (key, as_firing, body, format, receivers, generation) = {
            let state = rule.state();
            let is_same_url = state.config.webhook.as_ref().is_some_and(|current| current.0 == url);
            if !is_same_url || rule.pacer.blocked_for(&url).is_some() {
                continue;
            }
            let Some((key, Entry { alert, is_announced, .. })) = next_pending(&state.webhook, &rejected)
            else {
                break;
            };
            let status = if *is_announced { Status::Resolved } else { Status::Firing };
            let message = Message { rule: &state.config.name, key, alert, status, link: state.link(alert) };
            let format = state.config.format;
            (
                key.clone(),
                !is_announced,
                message.body(format),
                format,
                state.receivers.clone(),
                state.webhook.generation,
            )
        };

        let result = receivers.post(&target(url.clone(), format), &body).await;
        if let Some(pause) = result.as_ref().err().and_then(|failure| failure.retry_after) {
            rule.pacer.block(&url, pause);
        }
        let outbox = &mut rule.state().webhook;
        match result {
            _ if outbox.generation != generation => return None,
            Ok(()) => outbox.acknowledge(&key, as_firing),
            Err(failure) => {
                let status = failure.status.filter(|status| *status != StatusCode::TOO_MANY_REQUESTS);
                let status = status.filter(|_| failure.retry_after.is_none());
                error = Some(failure);
                let Some(status) = status else { break };
                note_rejection(outbox, &key, status);
                rejected.push(key);
            }
        }
    }

    let mut state = rule.state();
    let name = state.config.name.clone();
    let backoff = state.webhook.finish_round(&name, error.clone())?;
    Some(
        error
            .and_then(|failure| failure.retry_after)
            .map_or(backoff, |pause| pause.clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX)),
    )
}

fn next_pending<'a>(outbox: &'a Outbox, rejected: &[Key]) -> Option<(&'a Key, &'a Entry)> {
    let is_pending =
        |(key, entry): &(&Key, &Entry)| !(entry.is_firing && entry.is_announced || rejected.contains(*key));
    outbox
        .entries
        .iter()
        .filter(is_pending)
        .min_by_key(|(_, entry)| (entry.rejections, entry.alert.since_unix_ms))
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
