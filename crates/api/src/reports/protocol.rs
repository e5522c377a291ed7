//! The parts of the HTTP API that the server and the client commands share: error codes, media types and responses.

use std::borrow::Cow;

use cli::process::exit::{Cause, CommandError, Exit};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The media type of length-prefixed records. Each length has 4 bytes, little-endian.
pub const FRAMES: &str = "application/x-loghold-records";

/// Every error code of the API, with its HTTP status, the CLI's exit code, and its title. `None` means [`Exit::Error`].
pub const ERROR_CODES: [(&str, u16, Option<Exit>, &str); 35] = [
    ("invalid", 400, Some(Exit::Usage), "The request is invalid"),
    ("old_client", 400, None, "The loghold command is too old for this server"),
    ("no_token", 401, None, "A valid token is required"),
    ("no_scope", 403, None, "The token lacks the required scope"),
    ("other_host", 403, None, "The Host header is not allowed"),
    ("other_origin", 403, None, "Cross-origin requests are not allowed"),
    ("too_many_streams", 403, None, "The maximum number of streams is reached"),
    ("not_found", 404, Some(Exit::NotFound), "Not found"),
    ("no_log", 404, None, "This server has no log"),
    ("no_stream", 404, Some(Exit::NotFound), "The stream does not exist"),
    ("no_fleet", 404, None, "This server is not part of a fleet"),
    ("no_method", 405, None, "The path does not support this method"),
    ("not_acceptable", 406, None, "None of the accepted media types is available"),
    ("too_slow", 408, None, "The request was not received in time"),
    ("conflict", 409, None, "The log is not in the expected state"),
    ("name_taken", 409, None, "Another stream uses this table name"),
    ("incomplete", 409, Some(Exit::Incomplete), "Part of the data is missing"),
    ("locked", 409, Some(Exit::Locked), "The data is locked by another process"),
    ("not_seen", 409, None, "A consumer has not read all of the records"),
    ("sealed", 409, None, "The records are already sealed"),
    ("unconfirmed", 409, Some(Exit::Usage), "The change would delete rows and needs confirmation"),
    ("taken_back", 409, None, "The change was started and then reverted"),
    ("rolled_back", 410, None, "The records were rolled back and replaced"),
    ("trimmed", 410, None, "The records were trimmed from the log"),
    ("too_large", 413, None, "The request or a record is too large"),
    ("unsupported", 415, None, "The body encoding is not supported"),
    ("key_reused", 422, None, "The idempotency key was used for a different request"),
    ("too_much_memory", 422, None, "The query exceeded its memory limit"),
    ("corrupt", 500, Some(Exit::Corrupt), "Data is corrupt and could not be repaired"),
    ("error", 500, None, "The operation failed"),
    ("source_fails", 502, Some(Exit::SourceFails), "A source or a store failed"),
    ("busy", 503, None, "The server is busy: retry later"),
    ("too_many", 503, None, "Too many streaming responses are open"),
    ("timed_out", 504, Some(Exit::TimedOut), "The operation timed out"),
    ("disk_full", 507, Some(Exit::DiskFull), "The disk is full"),
];

/// The placeholder id of a stream that an earlier version created without an id. No new stream has this id.
pub const NO_ID: &str = "none";

/// The result of an append.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct Appended {
    pub first: Option<u64>,
    pub records: u64,
    pub durability: Cow<'static, str>,
    /// Warnings about how a CSV body was interpreted. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl From<streams::Appended> for Appended {
    fn from(streams::Appended { first, records, durability: reached, .. }: streams::Appended) -> Appended {
        Appended {
            first: first.map(rtrans::TransId::get),
            records,
            durability: reached.name().into(),
            notes: Vec::new(),
        }
    }
}

/// The records that remain after a trim. Its fields are stable.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct Trimmed {
    pub first: Option<u64>,
    pub last: Option<u64>,
    pub records_removed: u64,
    /// Human-readable notes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
}

impl From<streams::Trimmed> for Trimmed {
    fn from(streams::Trimmed { first, last, records_removed, notes }: streams::Trimmed) -> Trimmed {
        Trimmed { first, last, records_removed, notes }
    }
}

/// An error response (an RFC 9457 problem), as a client command deserializes it.
#[derive(Debug, Deserialize)]
pub struct ProblemResponse {
    pub code: String,
    detail: String,
    hint: Option<String>,
}

impl From<ProblemResponse> for CommandError {
    fn from(response: ProblemResponse) -> CommandError {
        let entry = ERROR_CODES.iter().find(|(code, ..)| *code == response.code);
        let exit = entry.and_then(|(_, _, exit, _)| *exit).unwrap_or(Exit::Error);
        let cause = if response.code == "no_scope" { Cause::MissingScope } else { Cause::Request };
        CommandError { exit, message: response.detail, hint: response.hint, cause }
    }
}

/// Marks the notes of a stream that advise unwrapping batches. Notes are plain strings in the API.
pub const EACH_ADVICE: &str = "?each=";

const POSITION_START: &str = " (line ";

/// Returns the end of a query error's message, which gives its position in the SQL text.
pub fn position_suffix(line: u64, column: u64) -> String {
    format!("{POSITION_START}{line}, column {column})")
}

/// Returns the message of a query error without its [`position_suffix`].
pub fn without_position(message: &str) -> &str {
    message.rsplit_once(POSITION_START).map_or(message, |(start, _)| start)
}
