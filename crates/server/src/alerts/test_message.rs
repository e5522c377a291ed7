//! Sends a test message to each receiver of a rule, at once and without retries.

use api::reports::alerts::{Alert, Labels, TestDelivery, TestReport};
use futures_util::future::join_all;

use crate::alerts::alertmanager::{alerts_url, test_body};
use crate::alerts::message::{Message, Status, target};
use crate::alerts::outbox::{Key, now_unix_ms};
use crate::alerts::rule::Rule;

pub(super) async fn send(rule: &Rule) -> TestReport {
    let now_ms = now_unix_ms();
    let summary = Some("This is a test. Nothing is firing because of it.".to_owned());
    let alert =
        Alert { labels: Labels::new(), value: None, summary, since_unix_ms: now_ms, seen_unix_ms: now_ms };

    let mut requests = Vec::new();
    let receivers = {
        let state = rule.state();
        let config = &state.config;
        if let Some(url) = &config.webhook {
            let link = state.link(&alert);
            let message =
                Message { rule: &config.name, key: &Key::Test, alert: &alert, status: Status::Firing, link };
            requests.push((
                "webhook".to_owned(),
                target(url.0.clone(), config.format),
                message.body(config.format),
            ));
        }
        for url in &config.alertmanagers {
            requests.push((state.name_of_peer(url), alerts_url(url.0.clone()), test_body(&state, &alert)));
        }
        state.receivers.clone()
    };

    let deliver = async |(receiver, url, body)| {
        let error = receivers.post(&url, &body).await.err().map(|failure| failure.description());
        TestDelivery { receiver, error }
    };
    TestReport { deliveries: join_all(requests.into_iter().map(deliver)).await }
}
