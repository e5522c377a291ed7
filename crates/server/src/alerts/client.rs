//! `Receivers`: posts to webhooks and Alertmanagers, and says why that fails without revealing their URLs.

use std::time::Duration;

use cli::process::exit::{CommandError, CommandResult, Exit, root_cause};
use host::Clock;
use reqwest::header::{CONTENT_TYPE, RETRY_AFTER};
use reqwest::{Client, Response, StatusCode};
use serde_json::Value;
use url::Url;

use crate::config::ServerConfig;
use crate::outbound;

/// How much of a response is read, and how much of that is shown.
const RESPONSE_BYTES_MAX: usize = 8 << 10;
const SHOWN_CHARS_MAX: usize = 300;

/// A shorter part of a URL's path, such as `api`, is no secret.
const SECRET_BYTES_MIN: usize = 6;

#[derive(Clone, Debug)]
pub(crate) struct Receivers {
    client: Client,
    /// The address of the web UI, without a slash at its end.
    pub(super) page_url: Option<String>,
}

#[derive(Clone, Debug)]
pub(super) struct DeliveryError {
    /// It has nothing of the message, so the scope `monitor` may see it.
    pub(super) reason: String,
    /// The beginning of the response's body, which may quote the message.
    response: String,
    /// `None` without a response.
    pub(super) status: Option<StatusCode>,
    pub(super) retry_after: Option<Duration>,
}

impl Receivers {
    pub(crate) fn new(config: &ServerConfig, page_url: Option<String>) -> CommandResult<Receivers> {
        let failed =
            |cause| CommandError::new(Exit::Error, format!("preparing the requests of alerts: {cause}"));
        Ok(Receivers { client: outbound::client(config).map_err(failed)?, page_url })
    }

    pub(super) async fn post(&self, url: &Url, body: &Value) -> Result<(), DeliveryError> {
        let request = self.client.post(url.clone()).header(CONTENT_TYPE, "application/json");
        let response = request.body(body.to_string()).send().await.map_err(|error| DeliveryError {
            reason: root_cause(&error.without_url()),
            response: String::new(),
            status: None,
            retry_after: None,
        })?;
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }

        let retry_after =
            response.headers().get(RETRY_AFTER).and_then(|value| parse_retry_after(value.to_str().ok()?));
        let response = without_url(&beginning_of(response).await, url);
        Err(DeliveryError {
            reason: format!("it responds with {status}"),
            response,
            status: Some(status),
            retry_after,
        })
    }
}

impl DeliveryError {
    /// Returns the reason with the receiver's own words.
    pub(super) fn description(&self) -> String {
        if self.response.is_empty() {
            self.reason.clone()
        } else {
            format!("{}: {}", self.reason, self.response)
        }
    }
}

/// The header has seconds or a date. Discord may send a fraction.
fn parse_retry_after(text: &str) -> Option<Duration> {
    match text.trim().parse() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds).ok(),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(Clock::system().wall()).ok(),
    }
}

async fn beginning_of(mut response: Response) -> String {
    let mut body = Vec::new();
    while body.len() < RESPONSE_BYTES_MAX
        && let Ok(Some(chunk)) = response.chunk().await
    {
        body.extend_from_slice(&chunk);
    }
    String::from_utf8_lossy_owned(body)
}

/// Returns a response on one short line. A receiver may repeat the URL in any encoding, so each word of it is masked.
fn without_url(response: &str, url: &Url) -> String {
    let parts =
        [url.username(), url.password().unwrap_or_default(), url.path(), url.query().unwrap_or_default()];
    let decoded = parts.map(|part| percent_encoding::percent_decode_str(part).decode_utf8_lossy());
    let spellings = parts.into_iter().chain(decoded.iter().map(AsRef::as_ref));
    let words = spellings.flat_map(|part| part.split(['/', '&', '=', '+', ':', '@', ' ']));
    let mut secrets: Vec<&str> = words.filter(|word| word.len() >= SECRET_BYTES_MIN).collect();
    secrets.extend(url.password().filter(|password| !password.is_empty()));
    secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));

    let masked = secrets.into_iter().fold(response.to_owned(), |text, secret| text.replace(secret, "***"));
    let words = masked.split(|character: char| character.is_whitespace() || character.is_control());
    let line = words.filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
    line.chars().take(SHOWN_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_shows_no_part_of_the_url_in_any_encoding() {
        let url = "https://bot:pw@example.com/api/T0KEN-1?sig=abcdef%2Bghijkl".parse().unwrap();
        let response = "no\n hook \\/api\\/T0KEN-1 for pw: abcdef%2Bghijkl abcdef+ghijkl";
        assert_eq!(without_url(response, &url), "no hook \\/api\\/*** for ***: *** ***+***");
    }

    #[test]
    fn retry_after_has_seconds_or_a_date() {
        let in_a_minute = httpdate::fmt_http_date(Clock::system().wall() + Duration::from_mins(1));
        assert!(parse_retry_after(&in_a_minute).is_some_and(|pause| (50..=60).contains(&pause.as_secs())));
        assert_eq!(
            ["0.5", "-1", "soon"].map(parse_retry_after),
            [Some(Duration::from_millis(500)), None, None]
        );
    }
}
