//! The bodies that webhooks get. In each format, log text has no markup and mentions nobody.

use api::reports::alerts::Alert;
use cli::config::alerts::WebhookFormat;
use serde_json::{Value, json};
use url::Url;

use crate::alerts::outbox::{Key, rfc3339};

/// Chat services limit the length of a message. Discord's is the lowest, with 2,000 characters.
const QUOTED_CHARS_MAX: usize = 600;
const LINK_BYTES_MAX: usize = 1000;

/// A card has at most 28 KB.
const CARD_LINK_BYTES_MAX: usize = 8000;

/// Discord's flag `SUPPRESS_EMBEDS`, without which it would fetch the link.
const SUPPRESS_EMBEDS: u32 = 1 << 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Firing,
    Resolved,
}

#[derive(Debug)]
pub(super) struct Message<'a> {
    pub(super) rule: &'a str,
    pub(super) key: &'a Key,
    pub(super) alert: &'a Alert,
    pub(super) status: Status,
    pub(super) link: Option<String>,
}

/// Returns the URL to post to. Without `wait`, Discord reports no error for a message that it does not store.
pub(super) fn target(mut url: Url, format: WebhookFormat) -> Url {
    if format == WebhookFormat::Discord && url.query_pairs().all(|(key, _)| key != "wait") {
        url.query_pairs_mut().append_pair("wait", "true");
    }
    url
}

impl Message<'_> {
    pub(super) fn body(&self, format: WebhookFormat) -> Value {
        match format {
            WebhookFormat::Json => json!({
                "status": if self.status == Status::Firing { "firing" } else { "resolved" },
                "text": self.text(format),
                "alert": self.key.alert_name(self.rule),
                "rule": self.rule,
                "labels": self.alert.labels,
                "value": self.alert.value,
                "summary": self.alert.summary,
                "since": rfc3339(self.alert.since_unix_ms),
                "url": self.link,
            }),
            WebhookFormat::Text => json!({"text": self.text(format)}),
            WebhookFormat::Discord => {
                json!({"content": self.text(format), "allowed_mentions": {"parse": []}, "flags": SUPPRESS_EMBEDS})
            }
            WebhookFormat::Teams => self.card(),
        }
    }

    fn heading(&self) -> String {
        let name = self.rule;
        match (self.key, self.status) {
            (Key::Test, _) => format!("TEST: {name}"),
            (Key::Row(_), Status::Firing) => format!("FIRING: {name}"),
            (Key::Row(_), Status::Resolved) => format!("RESOLVED: {name}"),
            (Key::Failure, Status::Firing) => format!("FIRING: the alert rule {name} fails"),
            (Key::Failure, Status::Resolved) => format!("The alert rule {name} works again. Its error was"),
        }
    }

    fn shown_link(&self, bytes_max: usize) -> Option<&String> {
        self.link.as_ref().filter(|link| self.status != Status::Resolved && link.len() <= bytes_max)
    }

    /// Log text is one code span, in which it has no markup.
    fn text(&self, format: WebhookFormat) -> String {
        let quoted = escaped(&self.alert.description(), format).map(|text| format!("`{text}`"));
        let lines = [Some(self.heading()), quoted, self.shown_link(LINK_BYTES_MAX).cloned()];
        lines.into_iter().flatten().collect::<Vec<_>>().join("\n")
    }

    /// Unlike a `TextBlock`, a `TextRun` has no Markdown.
    fn card(&self) -> Value {
        let block = |run: Value| json!({"type": "RichTextBlock", "inlines": [run]});
        let mut body = vec![block(json!({"type": "TextRun", "text": self.heading(), "weight": "Bolder"}))];
        if let Some(text) = escaped(&self.alert.description(), WebhookFormat::Teams) {
            body.push(block(json!({"type": "TextRun", "text": text, "fontType": "Monospace"})));
        }

        let mut card = serde_json::Map::new();
        card.insert("$schema".to_owned(), "http://adaptivecards.io/schemas/adaptive-card.json".into());
        card.insert("type".to_owned(), "AdaptiveCard".into());
        card.insert("version".to_owned(), "1.2".into());
        card.insert("body".to_owned(), body.into());
        if let Some(link) = self.shown_link(CARD_LINK_BYTES_MAX) {
            card.insert(
                "actions".to_owned(),
                json!([{"type": "Action.OpenUrl", "title": "Open in Loghold", "url": link}]),
            );
        }
        let attachment = json!({"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": null, "content": card});
        json!({"type": "message", "attachments": [attachment]})
    }
}

/// Slack and Google Chat read mentions and links in angle brackets even in code, unless they are entities, which Discord
/// and Teams would show as they are. A zero-width space breaks `@name`, Teams' `<at>` and its `{{DATE(…)}}`.
fn escaped(text: &str, format: WebhookFormat) -> Option<String> {
    let has_entities = matches!(format, WebhookFormat::Json | WebhookFormat::Text);
    let is_card = format == WebhookFormat::Teams;
    let mut span = String::new();
    for (count, character) in text.chars().enumerate() {
        if count >= QUOTED_CHARS_MAX || span.len() >= 2 * QUOTED_CHARS_MAX {
            span.push('…');
            break;
        }
        match character {
            '&' if has_entities => span.push_str("&amp;"),
            '<' if has_entities => span.push_str("&lt;"),
            '>' if has_entities => span.push_str("&gt;"),
            '<' | '{' if is_card => span.extend([character, '\u{200b}']),
            '@' => span.push_str("@\u{200b}"),
            '`' => span.push('\''),
            '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => span.push(' '),
            _ if character.is_control() => span.push(' '),
            _ => span.push(character),
        }
    }
    (!span.trim().is_empty()).then(|| span.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_message_fits_discord() {
        for character in ["x", "@", "😀"] {
            let summary = Some(character.repeat(2000));
            let alert = Alert { labels: [].into(), value: None, summary, since_unix_ms: 0, seen_unix_ms: 0 };
            let link = Some("l".repeat(LINK_BYTES_MAX));
            let message = Message {
                rule: &"r".repeat(100),
                key: &Key::Failure,
                alert: &alert,
                status: Status::Firing,
                link,
            };
            assert!(message.text(WebhookFormat::Discord).encode_utf16().count() <= 2000);
        }
    }
}
