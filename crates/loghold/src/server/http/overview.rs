//! Handlers for server-wide state: status, overview, history, sealer progress and events. The JSON field names are a
//! stable API.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use futures_util::StreamExt;
use futures_util::stream::{select, unfold};
use host::locked;
use hyper::Response;
use s3_endpoint::Endpoint;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use streams::Output;

use crate::health::Parts;
use crate::health::trouble::Trouble;
use crate::operations::bundle::Bundle;
use crate::operations::lease::LeaseReport;
use crate::operations::status::StatusReport;
use crate::plans::why::{WhyReport, report_on};
use crate::process::exit::{Failure, Outcome};
use crate::process::stop_signal::end_of;
use crate::reports::table::PlannedTable;
use crate::server::http::LOOK_EVERY;
use crate::server::http::api::{Api, unix_ms};
use crate::server::http::call::{Call, blocking};
use crate::server::http::endless::endless;
use crate::server::http::events::{Place, written};
use crate::server::http::headers::{LAST_EVENT_ID, parsed};
use crate::server::http::history::{History, Sample};
use crate::server::http::log::LogReport;
use crate::server::http::parameters::{Nothing, Switch, is_on};
use crate::server::http::reply::{EVENTS, Json, Problem};
use crate::server::jobs::{JobReport, shown_without_secrets};
use crate::server::rights::{Rights, Scope};

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Sealing {
    /// One entry for each sealer that runs inside `serve`: those of plans, and then those of named streams.
    sealing: Vec<SealingOf>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct SealingOf {
    /// The name of its stream. The sealer of a plan has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<String>,
    state: Option<WhyReport>,
    /// Why the state is not known.
    problem: Option<String>,
}

/// Everything that the status page shows. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Overview {
    version: &'static str,
    /// When the program was started.
    began_unix_ms: u64,
    unix_ms: u64,
    status: StatusReport,
    /// Whether the daemon has a directory for named streams. `/v1/streams` lists them.
    has_streams: bool,
    /// The tables that plans make of logs.
    tables: Vec<PlannedTable>,
    /// The address for engines.
    engines: Option<String>,
    /// Bytes of chunks that were downloaded from sources since the start.
    fetched_bytes: u64,
    /// For each data directory, the time until its disk is full if it continues to fill as in the last hour;
    /// null if it does not fill.
    full_in_ms: Vec<Option<u64>>,
    cache: Option<CacheReport>,
    /// Counts of the responses to engines since the start.
    buckets: Vec<BucketReport>,
    leases: Vec<LeaseReport>,
    log: Option<LogReport>,
    /// Commands that run inside `serve`.
    jobs: Vec<JobReport>,
}

/// The responses to requests for a bucket, by result.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct BucketReport {
    name: String,
    answered: u64,
    /// Requests with a mistake of the client, such as for an object that does not exist.
    refused: u64,
    failed: u64,
}

impl BucketReport {
    fn of(endpoint: &Endpoint) -> Vec<BucketReport> {
        let report = |(name, [found, not_modified, refused, failed]): (&str, [u64; 4])| BucketReport {
            name: name.to_owned(),
            answered: found + not_modified,
            refused,
            failed,
        };
        endpoint.answers().read().map(report).collect()
    }
}

/// The cache of objects that engines read from buckets.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct CacheReport {
    /// Bytes in the cache.
    held_bytes: u64,
    /// Bytes that the files of these objects take on the disk. This is what the limit counts.
    disk_bytes: u64,
    /// The most bytes that the cache may have.
    held_bytes_max: u64,
    /// Bytes that engines were sent from local disks since the start.
    local_bytes: u64,
    /// Bytes that were downloaded from buckets since the start.
    source_bytes: u64,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct Following {
    /// Send the whole state, as in `/v1/overview`, once a second
    overview: Option<Switch>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Sealers {
    /// Leave out the named streams, each of which takes some requests to the store
    only_plans: Option<Switch>,
}

pub(super) fn description(call: &Call, _: Nothing) -> Result<Json<Value>, Problem> {
    Ok(Json(call.api.description.clone()))
}

pub(super) fn status(call: &Call, _: Nothing) -> Result<Json<StatusReport>, Problem> {
    let status = StatusReport::of(&call.now.worker.hold, &call.api.daemon.health);
    let permissions = &call.sender.rights;
    Ok(Json(if permissions.has(Scope::Monitor) { status } else { status_for(status, permissions) }))
}

pub(super) fn bundle(call: &Call, _: Nothing) -> Result<Json<Bundle>, Problem> {
    Ok(Json(Bundle::of(&call.now.worker.hold, &call.api.daemon.health)))
}

/// Authorization filter for a token that can read only some streams. Removes the hold's data and the conditions of
/// other streams, and reduces server-wide conditions to their code.
fn status_for(mut status: StatusReport, permissions: &Rights) -> StatusReport {
    status.troubles.retain(|condition| {
        condition.stream.as_ref().is_none_or(|stream| permissions.has_for(Scope::Read, stream))
    });
    status.troubles.iter_mut().filter(|condition| condition.stream.is_none()).for_each(Trouble::hide_details);
    StatusReport {
        is_well: status.troubles.is_empty(),
        datasets: Vec::new(),
        missing: Vec::new(),
        missing_chunks: 0,
        sources: Vec::new(),
        ..status
    }
}

/// Returns the overview, without the parts that the caller is not authorized to read.
fn overview_for(api: &Api, permissions: &Rights) -> Overview {
    let full = overview(api);
    if permissions.has(Scope::Read) {
        return full;
    }
    Overview {
        status: status_for(full.status, permissions),
        tables: Vec::new(),
        buckets: Vec::new(),
        leases: Vec::new(),
        log: None,
        jobs: Vec::new(),
        ..full
    }
}

pub(super) fn whole(call: &Call, _: Nothing) -> Result<Json<Overview>, Problem> {
    Ok(Json(overview_for(&call.api, &call.sender.rights)))
}

pub(super) fn history(call: &Call, _: Nothing) -> Result<Json<History>, Problem> {
    Ok(Json(locked(&call.api.history).clone()))
}

pub(super) fn sealing(call: &Call, Sealers { only_plans }: Sealers) -> Result<Json<Sealing>, Problem> {
    let progress = |output: &Output| -> Outcome<WhyReport> {
        let (plan, store, log) = output.parts()?;
        report_on(&plan, &log, &store)
    };
    let plan_outputs = call.now.logs.sealers.iter().map(|(_, output)| (None, Arc::clone(output)));
    let named = if is_on(only_plans.as_ref()) { Vec::new() } else { call.api.streams().named() };
    let stream_outputs =
        named.iter().filter_map(|stream| Some((Some(stream.name().to_owned()), stream.outputs().pop()?)));
    let entries = plan_outputs.chain(stream_outputs).map(|(stream, output)| match progress(&output) {
        Ok(state) => SealingOf { stream, state: Some(state), problem: None },
        Err(error) => SealingOf { stream, state: None, problem: Some(error.message) },
    });
    Ok(Json(Sealing { sealing: entries.collect() }))
}

pub(super) fn events(call: &Call, params: Following) -> Result<Response<Body>, Problem> {
    let api = &call.api;
    let with_overview = is_on(params.overview.as_ref());
    let after = parsed(&call.headers, LAST_EVENT_ID, |id| Place::parse(id).ok_or("no event has such an id"))?;
    let permit = api.event_streams.take()?;
    if !call.sender.rights.has(Scope::Read) {
        // Hold events need read access to all streams. A token for only some streams gets just its filtered overview.
        if !with_overview {
            call.expect(Scope::Read)?;
        }
        let initial = (Arc::clone(api), Arc::clone(&call.sender.rights), permit, Duration::ZERO);
        let overviews = unfold(initial, |(api, permissions, permit, delay)| async move {
            tokio::time::sleep(delay).await;
            let encode = {
                let api = Arc::clone(&api);
                let permissions = Arc::clone(&permissions);
                move || Ok(written("", "overview", &overview_for(&api, &permissions)))
            };
            let text = blocking(encode).await.ok()?;
            Some((Ok::<_, Infallible>(text), (api, permissions, permit, LOOK_EVERY)))
        });
        return Ok(endless(EVENTS, Body::from_stream(overviews.take_until(end_of(api.daemon.running())))));
    }
    let snapshot = |id_line: &str| {
        if with_overview {
            written(id_line, "overview", &overview(api))
        } else {
            written(id_line, "status", &StatusReport::of(&call.now.worker.hold, &api.daemon.health))
        }
    };
    let overviews = with_overview.then(|| api.events.overview.subscribe());
    let subscription = api.events.reader(after, snapshot);
    let events = unfold((subscription, permit), |(mut subscription, permit)| async {
        Some((subscription.next().await?, (subscription, permit)))
    });
    let overviews = unfold(overviews, |overviews| async {
        let mut overviews = overviews?;
        overviews.changed().await.ok()?;
        let text = overviews.borrow_and_update().clone();
        Some((text, Some(overviews)))
    });
    let events = select(events, overviews).take_until(end_of(api.daemon.running()));
    Ok(endless(EVENTS, Body::from_stream(events.map(Ok::<_, Infallible>))))
}

pub(super) fn overview(api: &Api) -> Overview {
    let current = api.daemon.now();
    let hold = &current.worker.hold;
    let status = StatusReport::of(hold, &api.daemon.health);
    let floor = hold.limits().free_bytes_min;
    let cache = current.engines.cache().map(|(cache, held_bytes_max)| {
        let counters = cache.counters();
        CacheReport {
            held_bytes: counters.held_bytes,
            disk_bytes: counters.disk_bytes,
            held_bytes_max,
            local_bytes: counters.local_bytes,
            source_bytes: counters.source_bytes,
        }
    });
    let sealers = current.logs.sealers.iter().map(|(job, output)| JobReport {
        name: format!(
            "the sealer of {}",
            output.known_plan().map_or_else(|| output.settings().name, |plan| plan.dataset.clone())
        ),
        command: shown_without_secrets(&job.shown),
        failed_with: output.sealer_failure().map(|error| Failure::from(error).exit as u8),
    });
    let full_in_ms =
        (0..status.data_dirs.len()).map(|disk| locked(&api.history).full_in_ms(disk, floor)).collect();
    Overview {
        version: env!("CARGO_PKG_VERSION"),
        began_unix_ms: api.events.run,
        unix_ms: unix_ms(),
        buckets: BucketReport::of(&current.engines.endpoint),
        full_in_ms,
        status,
        has_streams: api.streams().site().is_some(),
        tables: api.daemon.tables(),
        engines: current.engines_url(),
        fetched_bytes: hold.totals().fetched_bytes,
        cache,
        leases: hold.leases().iter().map(LeaseReport::new).collect(),
        // A log that cannot be read is omitted here. `/v1/log` reports the error.
        log: current
            .logs
            .offered
            .as_ref()
            .and_then(|stream| Some(LogReport::of(stream, stream.state(usize::MAX).ok()?))),
        jobs: api.daemon.jobs().iter().map(|job| job.report()).chain(sealers).collect(),
    }
}

pub(super) fn sample(api: &Api) -> Sample {
    let current = api.daemon.now();
    let hold = &current.worker.hold;
    let cache = current.engines.cache().map(|(cache, _)| cache.counters());
    Sample {
        unix_ms: unix_ms(),
        fetched_bytes: hold.totals().fetched_bytes,
        local_bytes: cache.map_or(0, |counters| counters.local_bytes),
        source_bytes: cache.map_or(0, |counters| counters.source_bytes),
        free_bytes: hold.data_dirs().iter().map(|dir| dir.free_bytes).collect(),
    }
}
