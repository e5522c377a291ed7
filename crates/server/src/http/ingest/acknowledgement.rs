//! `Acknowledgement`: the response to a native append, in a form that its client takes for a success.

use api::reports::protocol::Appended;
use axum::body::Body;
use hyper::header::HeaderMap;
use hyper::{Response, StatusCode};
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

use crate::http::response::{Created, HandlerResponse};
use crate::http::routing::parameters::SuccessStatusParam;

/// Identifies the SDKs of `PostHog`. They need the key `results`, and count the events that it omits as stored.
const POSTHOG_HEADER: &str = "posthog-request-id";

#[derive(Debug)]
pub(crate) struct Acknowledgement {
    appended: Appended,
    status: StatusCode,
    needs_results: bool,
}

impl Acknowledgement {
    pub(crate) fn new(
        appended: Appended,
        status: Option<SuccessStatusParam>,
        headers: &HeaderMap,
    ) -> Acknowledgement {
        let status = status.map_or(Self::STATUS, |status| status.0);
        Acknowledgement { appended, status, needs_results: headers.contains_key(POSTHOG_HEADER) }
    }
}

impl HandlerResponse for Acknowledgement {
    const STATUS: StatusCode = StatusCode::CREATED;

    fn schema(schemas: &mut SchemaGenerator) -> Option<Schema> {
        Created::<Appended>::schema(schemas)
    }

    fn into_response(self) -> Response<Body> {
        let mut response = if self.status == StatusCode::NO_CONTENT {
            Response::new(Body::empty())
        } else if self.needs_results {
            let mut body = json!(self.appended);
            if let Value::Object(fields) = &mut body {
                fields.insert("results".to_owned(), json!({}));
            }
            Created(body).into_response()
        } else {
            Created(self.appended).into_response()
        };
        *response.status_mut() = self.status;
        response
    }
}
