//! `Progress`: signals that a request is moving bytes, and the HTTP client that signals it for uploads.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{TryStreamExt, stream};
use http_body_util::BodyExt;
use object_store::client::{
    HttpError, HttpErrorKind, HttpRequest, HttpRequestBody, HttpResponse, HttpService,
};
use reqwest::{Body, Client};
use tokio::sync::watch;

/// An upload reports progress after each piece of this size.
const PIECE_BYTES: usize = 64 << 10;

/// A body up to this size fits into the connection's buffers at once, so it has no progress to report.
const BUFFERED_BYTES_MAX: usize = 256 << 10;

/// Signals that a request is moving bytes. Clones share the signal.
///
/// As an extension of a put request, it advances whenever the connection accepts a piece of the body. The last pieces
/// may then still wait in a socket buffer or a proxy, so an upload without progress is not necessarily stuck. Clients
/// with settings that change certificate validation do not report uploads.
#[derive(Clone, Debug)]
pub struct Progress(watch::Sender<()>);

impl Default for Progress {
    fn default() -> Progress {
        Progress(watch::Sender::new(()))
    }
}

impl Progress {
    /// Reports that bytes have moved.
    pub fn advance(&self) {
        self.0.send_replace(());
    }

    /// Completes at the next progress.
    pub async fn advanced(&self) {
        let _self_is_a_sender = self.0.subscribe().changed().await;
    }

    /// Completes once there has been no progress for `time`.
    pub async fn stalled(&self, time: Duration) {
        let mut progress = self.0.subscribe();
        while tokio::time::timeout(time, progress.changed()).await.is_ok() {}
    }
}

/// Sends requests like `object_store`'s own client, and reports the progress of those with a [`Progress`] extension.
#[derive(Debug)]
pub(crate) struct ProgressClient(pub(crate) Client);

#[async_trait]
impl HttpService for ProgressClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let is_large = request.body().content_length() > BUFFERED_BYTES_MAX;
        let Some(progress) = request.extensions().get::<Progress>().filter(|_| is_large).cloned() else {
            return HttpService::call(&self.0, request).await;
        };
        let (parts, body) = request.into_parts();
        let request = self.0.request(parts.method, parts.uri.to_string()).headers(parts.headers);
        let sent = request.body(in_pieces(body, progress)).send().await.map_err(http_error)?;
        let status = sent.status();
        let headers = sent.headers().clone();
        let mut response = HttpResponse::new(sent.bytes().await.map_err(http_error)?.into());
        *response.status_mut() = status;
        *response.headers_mut() = headers;
        Ok(response)
    }
}

/// The connection polls for the next piece only when it has written the earlier ones.
fn in_pieces(body: HttpRequestBody, progress: Progress) -> Body {
    let split = |frame: Bytes| {
        let starts = (0..frame.len()).step_by(PIECE_BYTES);
        let piece = move |start: usize| frame.slice(start..frame.len().min(start + PIECE_BYTES));
        stream::iter(starts.map(piece).map(Ok::<Bytes, HttpError>))
    };
    Body::wrap_stream(body.into_data_stream().map_ok(split).try_flatten().map_ok(move |piece| {
        progress.advance();
        piece
    }))
}

/// The kind decides whether `object_store` retries. `Interrupted` says that the request may have had its effect.
fn http_error(error: reqwest::Error) -> HttpError {
    let kind = if error.is_builder() {
        HttpErrorKind::Unknown
    } else if error.is_timeout() {
        HttpErrorKind::Timeout
    } else if error.is_connect() {
        HttpErrorKind::Connect
    } else {
        HttpErrorKind::Interrupted
    };
    HttpError::new(kind, error.without_url())
}
