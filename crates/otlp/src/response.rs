//! Encodes the bodies of OTLP responses.

use prost::Message;
use serde_json::json;

use crate::encoding::Encoding;
use crate::signal::Signal;

/// OTLP's partial success: some items of a request were rejected, while the others were stored. Clients do not retry
/// them.
#[derive(Clone, PartialEq, Message)]
pub struct PartialSuccess {
    /// The number of rejected items.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// The error message for the first rejected item.
    #[prost(string, tag = "2")]
    pub why: String,
}

#[derive(Clone, PartialEq, Message)]
struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    partial_success: Option<PartialSuccess>,
}

#[derive(Clone, PartialEq, Message)]
struct Status {
    #[prost(int32, tag = "1")]
    code: i32,
    #[prost(string, tag = "2")]
    message: String,
}

/// Encodes the response to a request whose rows were stored.
pub fn encode_success(signal: Signal, encoding: Encoding, rejected: Option<PartialSuccess>) -> Vec<u8> {
    match (encoding, rejected) {
        (Encoding::Protobuf, partial_success) => ExportResponse { partial_success }.encode_to_vec(),
        (Encoding::Json, None) => b"{}".to_vec(),
        (Encoding::Json, Some(PartialSuccess { count, why })) => {
            let key = signal.choose(["rejectedLogRecords", "rejectedSpans", "rejectedDataPoints"]);
            json!({ "partialSuccess": { key: count.to_string(), "errorMessage": why } })
                .to_string()
                .into_bytes()
        }
    }
}

/// Encodes the error response for an HTTP status, as a `google.rpc.Status`.
pub fn encode_error(encoding: Encoding, status: u16, message: &str) -> Vec<u8> {
    let code = crate::grpc::status_code(status).into();
    match encoding {
        Encoding::Protobuf => Status { code, message: message.to_owned() }.encode_to_vec(),
        Encoding::Json => json!({ "code": code, "message": message }).to_string().into_bytes(),
    }
}
