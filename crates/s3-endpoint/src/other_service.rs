//! Rejects requests meant for another AWS service. They arrive if `AWS_ENDPOINT_URL` names this endpoint, because that
//! variable applies to all services.

use http_server::header;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Response, StatusCode};

use crate::response::{Body, full_body, xml_response};

const CODE: &str = "NotThisService";
const MESSAGE: &str = "this endpoint only serves S3: set it in AWS_ENDPOINT_URL_S3, not in AWS_ENDPOINT_URL";

/// Returns an error response, in a format that the client displays, if the signature scope or the content type
/// indicates another service.
pub(crate) fn rejection(headers: &HeaderMap) -> Option<Response<Body>> {
    let scope = header(headers, AUTHORIZATION).and_then(|text| text.split_once("/aws4_request"));
    let service = scope.and_then(|(scope, _)| scope.rsplit('/').next());
    let is_form =
        header(headers, CONTENT_TYPE).is_some_and(|kind| kind.starts_with("application/x-www-form"));
    // STS requests for web identity credentials are unsigned forms.
    if service.map_or(!is_form, |service| service.starts_with("s3") || service == "storage") {
        return None;
    }
    let mut response = if is_form {
        xml_response(format!(
            "<ErrorResponse><Error><Code>{CODE}</Code><Message>{MESSAGE}</Message></Error></ErrorResponse>"
        ))
    } else {
        let mut response =
            Response::new(full_body(format!(r#"{{"__type":"{CODE}","message":"{MESSAGE}"}}"#).into()));
        response.headers_mut().insert("x-amzn-errortype", HeaderValue::from_static(CODE));
        response
    };
    *response.status_mut() = StatusCode::FORBIDDEN;
    Some(response)
}
