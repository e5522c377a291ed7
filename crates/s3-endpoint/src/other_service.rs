//! Refuses requests that are meant for another service of AWS. They come here if `AWS_ENDPOINT_URL` names this
//! endpoint, because that variable applies to all services.

use http_server::header;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Response, StatusCode};

use crate::answer::{Body, whole, xml};

const CODE: &str = "NotThisService";
const MESSAGE: &str =
    "this endpoint only serves S3: name it in AWS_ENDPOINT_URL_S3, and not in AWS_ENDPOINT_URL";

/// Returns the refusal, in a form that the client shows, if the signature or the body names another service.
pub(crate) fn refusal(headers: &HeaderMap) -> Option<Response<Body>> {
    let scope = header(headers, AUTHORIZATION).and_then(|text| text.split_once("/aws4_request"));
    let service = scope.and_then(|(scope, _)| scope.rsplit('/').next());
    let is_form =
        header(headers, CONTENT_TYPE).is_some_and(|kind| kind.starts_with("application/x-www-form"));
    // Requests for credentials by a web identity are forms without a signature.
    if service.map_or(!is_form, |service| service.starts_with("s3") || service == "storage") {
        return None;
    }
    let mut answer = if is_form {
        xml(format!(
            "<ErrorResponse><Error><Code>{CODE}</Code><Message>{MESSAGE}</Message></Error></ErrorResponse>"
        ))
    } else {
        let mut answer =
            Response::new(whole(format!(r#"{{"__type":"{CODE}","message":"{MESSAGE}"}}"#).into()));
        answer.headers_mut().insert("x-amzn-errortype", HeaderValue::from_static(CODE));
        answer
    };
    *answer.status_mut() = StatusCode::FORBIDDEN;
    Some(answer)
}
