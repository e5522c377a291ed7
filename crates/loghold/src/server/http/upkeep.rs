//! The routes by which rows leave a stream's table: erasures, and the loss of files.

use quantity::milliseconds;
use schemars::JsonSchema;
use serde::Serialize;
use streams::{AcceptLoss, ERASED_MAX, Erase, Erasing, To};

use crate::reports::loss::LossReport;
use crate::server::http::body;
use crate::server::http::call::Call;
use crate::server::http::parameters::Nothing;
use crate::server::http::reply::{Json, Problem};

/// Room for the most records, each with 20 digits and some white space.
const BODY_BYTES_MAX: usize = 32 * ERASED_MAX;

const BEYOND_REACH: [&str; 3] = [
    "backups, old versions in the bucket, replicas of the log and their servers, and what readers have stored",
    "holds and other daemons: they drop their copies by themselves, but only while they run",
    "the names of columns that these records have made",
];

/// Each count is of records whose values may still be in that place.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct ErasingReport {
    in_table: u64,
    /// Replaced files of the store, and the daemon's copies of them.
    in_files: u64,
    /// How long these files stay.
    files_stay_ms: Option<u64>,
    in_log: u64,
    /// The consumers that have not read them yet.
    log_waits_for: Option<String>,
    /// Why the last step has failed. It is tried again.
    failure: Option<String>,
    /// The places where the daemon cannot remove values.
    beyond_reach: Vec<&'static str>,
}

impl From<Erasing> for ErasingReport {
    fn from(erasing: Erasing) -> ErasingReport {
        let Erasing { in_table, in_files, files_stay_for, in_log, log_waits_for, failure, .. } = erasing;
        let (files_stay_ms, beyond_reach) = (files_stay_for.map(milliseconds), BEYOND_REACH.into());
        ErasingReport { in_table, in_files, files_stay_ms, in_log, log_waits_for, failure, beyond_reach }
    }
}

pub(super) async fn erase(call: Call, _: Nothing) -> Result<Json<ErasingReport>, Problem> {
    let Call { api, headers, body, stream, .. } = call;
    let (body, _share) = body::read(&api.bodies, &headers, body, BODY_BYTES_MAX).await?;
    let unread = |error| Problem::invalid(format!("the body is no JSON array of values of _record: {error}"));
    let records: Vec<u64> = serde_json::from_slice(&body).map_err(unread)?;
    if records.len() > ERASED_MAX {
        return Err(Problem::new("too_large", format!("one erasure takes {ERASED_MAX} records at most")));
    }
    Ok(Json(api.streams().change(To::Name(&stream.unwrap_or_default()), Erase(records)).await?.into()))
}

pub(super) async fn erasures(
    Call { api, stream, .. }: Call,
    _: Nothing,
) -> Result<Json<ErasingReport>, Problem> {
    Ok(Json(api.streams().get(&stream.unwrap_or_default())?.erasing().await?.into()))
}

pub(super) async fn loss(Call { api, stream, .. }: Call, _: Nothing) -> Result<Json<LossReport>, Problem> {
    Ok(Json(LossReport::of_stream(api.streams().get(&stream.unwrap_or_default())?.losses().await?)))
}

pub(super) async fn accept_loss(
    Call { api, stream, .. }: Call,
    _: Nothing,
) -> Result<Json<LossReport>, Problem> {
    let losses = api.streams().change(To::Name(&stream.unwrap_or_default()), AcceptLoss).await?;
    Ok(Json(LossReport::of_stream(losses).once_accepted()))
}
