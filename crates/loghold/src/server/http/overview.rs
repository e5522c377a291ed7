//! Answers the calls about the daemon as a whole. The fields of the JSON are an interface.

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
        let report = |(name, [found, unchanged, refused, failed]): (&str, [u64; 4])| BucketReport {
            name: name.to_owned(),
            answered: found + unchanged,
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
    let (status, rights) =
        (StatusReport::of(&call.now.worker.hold, &call.api.daemon.health), &call.sender.rights);
    Ok(Json(if rights.has(Scope::Monitor) { status } else { status_for(status, rights) }))
}

pub(super) fn bundle(call: &Call, _: Nothing) -> Result<Json<Bundle>, Problem> {
    Ok(Json(Bundle::of(&call.now.worker.hold, &call.api.daemon.health)))
}

/// Leaves out what a reader of some streams must not know. Of a condition of the whole daemon it only gets the code.
fn status_for(mut status: StatusReport, rights: &Rights) -> StatusReport {
    status
        .troubles
        .retain(|trouble| trouble.stream.as_ref().is_none_or(|stream| rights.has_for(Scope::Read, stream)));
    status.troubles.iter_mut().filter(|trouble| trouble.stream.is_none()).for_each(Trouble::hide_details);
    let (datasets, missing, sources) = Default::default();
    StatusReport {
        is_well: status.troubles.is_empty(),
        datasets,
        missing,
        missing_chunks: 0,
        sources,
        ..status
    }
}

fn overview_for(api: &Api, rights: &Rights) -> Overview {
    let all = overview(api);
    if rights.has(Scope::Read) {
        return all;
    }
    let (tables, buckets, leases, log, jobs) = Default::default();
    Overview { status: status_for(all.status, rights), tables, buckets, leases, log, jobs, ..all }
}

pub(super) fn whole(call: &Call, _: Nothing) -> Result<Json<Overview>, Problem> {
    Ok(Json(overview_for(&call.api, &call.sender.rights)))
}

pub(super) fn history(call: &Call, _: Nothing) -> Result<Json<History>, Problem> {
    Ok(Json(locked(&call.api.history).clone()))
}

pub(super) fn sealing(call: &Call, Sealers { only_plans }: Sealers) -> Result<Json<Sealing>, Problem> {
    let why = |output: &Output| -> Outcome<WhyReport> {
        let (plan, store, log) = output.parts()?;
        report_on(&plan, &log, &store)
    };
    let of_plans = call.now.logs.sealers.iter().map(|(_, output)| (None, Arc::clone(output)));
    let named = if is_on(only_plans.as_ref()) { Vec::new() } else { call.api.streams().named() };
    let of_named =
        named.iter().filter_map(|stream| Some((Some(stream.name().to_owned()), stream.outputs().pop()?)));
    let of_all = of_plans.chain(of_named).map(|(stream, output)| match why(&output) {
        Ok(state) => SealingOf { stream, state: Some(state), problem: None },
        Err(failure) => SealingOf { stream, state: None, problem: Some(failure.message) },
    });
    Ok(Json(Sealing { sealing: of_all.collect() }))
}

pub(super) fn events(call: &Call, following: Following) -> Result<Response<Body>, Problem> {
    let (api, with_overview) = (&call.api, is_on(following.overview.as_ref()));
    let after = parsed(&call.headers, LAST_EVENT_ID, |id| Place::parse(id).ok_or("no event has such an id"))?;
    let place = api.event_streams.take()?;
    if !call.sender.rights.has(Scope::Read) {
        // The events are about the hold, so a reader of some streams gets only its part of the state.
        call.expect(Scope::Read).or_else(|refusal| with_overview.then_some(()).ok_or(refusal))?;
        let first = (Arc::clone(api), Arc::clone(&call.sender.rights), place, Duration::ZERO);
        let overviews = unfold(first, |(api, rights, place, pause)| async move {
            tokio::time::sleep(pause).await;
            let own = (Arc::clone(&api), Arc::clone(&rights));
            let text =
                blocking(move || Ok(written("", "overview", &overview_for(&own.0, &own.1)))).await.ok()?;
            Some((Ok::<_, Infallible>(text), (api, rights, place, LOOK_EVERY)))
        });
        return Ok(endless(EVENTS, Body::from_stream(overviews.take_until(end_of(api.daemon.running())))));
    }
    let state = |id: &str| {
        if with_overview {
            written(id, "overview", &overview(api))
        } else {
            written(id, "status", &StatusReport::of(&call.now.worker.hold, &api.daemon.health))
        }
    };
    let overviews = with_overview.then(|| api.events.overview.subscribe());
    let reader = api.events.reader(after, state);
    let events = unfold((reader, place), |(mut reader, place)| async {
        Some((reader.next().await?, (reader, place)))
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
    let now = api.daemon.now();
    let hold = &now.worker.hold;
    let (status, floor) = (StatusReport::of(hold, &api.daemon.health), hold.limits().free_bytes_min);
    let cache = now.engines.cache().map(|(cache, held_bytes_max)| {
        let counters = cache.counters();
        CacheReport {
            held_bytes: counters.held_bytes,
            disk_bytes: counters.disk_bytes,
            held_bytes_max,
            local_bytes: counters.local_bytes,
            source_bytes: counters.source_bytes,
        }
    });
    let sealers = now.logs.sealers.iter().map(|(job, output)| JobReport {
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
        buckets: BucketReport::of(&now.engines.endpoint),
        full_in_ms,
        status,
        has_streams: api.streams().site().is_some(),
        tables: api.daemon.tables(),
        engines: now.engines_url(),
        fetched_bytes: hold.totals().fetched_bytes,
        cache,
        leases: hold.leases().iter().map(LeaseReport::new).collect(),
        // `/v1/log` reports why a log cannot be read.
        log: now
            .logs
            .offered
            .as_ref()
            .and_then(|stream| Some(LogReport::of(stream, stream.state(usize::MAX).ok()?))),
        jobs: api.daemon.jobs().iter().map(|job| job.report()).chain(sealers).collect(),
    }
}

pub(super) fn sample(api: &Api) -> Sample {
    let now = api.daemon.now();
    let (hold, cache) = (&now.worker.hold, now.engines.cache().map(|(cache, _)| cache.counters()));
    Sample {
        unix_ms: unix_ms(),
        fetched_bytes: hold.totals().fetched_bytes,
        local_bytes: cache.map_or(0, |counters| counters.local_bytes),
        source_bytes: cache.map_or(0, |counters| counters.source_bytes),
        free_bytes: hold.data_dirs().iter().map(|dir| dir.free_bytes).collect(),
    }
}
