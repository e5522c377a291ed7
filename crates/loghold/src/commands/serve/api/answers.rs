//! Answers the calls that concern the hold, and what belongs to it. The fields of the JSON are an interface.

use std::sync::Arc;
use std::time::Duration;

use data_manager::Hold;
use data_manager::assignment::{Assignment, Priority};
use data_manager::dataset::Dataset;
use data_manager::descriptor::parse_descriptors;
use data_manager::options::Limits;
use host::locked;
use hyper::{Response, StatusCode};
use quantity::{parse_bytes, parse_rate};
use s3_endpoint::Endpoint;
use schemars::JsonSchema;
use serde::Serialize;
use service::{chunks_of, look};

use crate::args::lease::{LeaseBreakArguments, LeaseCommand, LeaseRenewArguments};
use crate::args::{StateName, VerifyArguments, WhyArguments};
use crate::chunk_report::{BlocksReport, ChunkReport, order};
use crate::commands::chunk::get::expect_no_files;
use crate::commands::chunk::verify::Damage;
use crate::commands::chunk::{is_in_states, why};
use crate::commands::fleet::report::{FleetReport, report};
use crate::commands::lease::LeaseReport;
use crate::commands::sealing::seal;
use crate::commands::sealing::why::WhyReport;
use crate::commands::serve::api::call::{Call, parse, parse_place, parse_record_ref, show_place, value_of};
use crate::commands::serve::api::coverage::Run;
use crate::commands::serve::api::history::Sample;
use crate::commands::serve::api::log::{LogReport, OfferedLog};
use crate::commands::serve::api::paths::openapi;
use crate::commands::serve::api::reply::{Answer, Body, Problem, created, json, text};
use crate::commands::serve::api::{Api, coverage, ready, unix_ms};
use crate::commands::serve::jobs::JobReport;
use crate::commands::serve::operations::Daemon;
use crate::commands::status::report::{BlocksHere, StatusReport};
use crate::exit::{Failure, Outcome};
use crate::health::troubles_of;
use crate::id_prefix::IdPrefix;
use crate::input::as_utf8;
use crate::notes::Notes;
use crate::operation::Operation;
use crate::selection::{FileReport, Question, Selection, lease_named, made_up_name, owner_text};
use crate::stop_signal::Until;

/// The most files in one answer.
const FILES_MAX: usize = 100_000;

/// Rows of a page: the default and the maximum.
const ROWS: usize = 1000;
const ROWS_MAX: usize = 10_000;

/// Parts of a dataset's blocks: the default and the maximum.
const PARTS: usize = 1024;
const PARTS_MAX: usize = 4096;

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Datasets {
    datasets: Vec<BlocksHere>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Coverage {
    /// The blocks from the first to the last known one.
    blocks: BlocksReport,
    /// The requested blocks, in order and without gaps.
    runs: Vec<Run>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Chunks {
    chunks: Vec<ChunkReport>,
    /// The value of `after` for the next page; null on the last page.
    next: Option<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Files {
    files: Vec<FileReport>,
    /// Blocks of the range that are not here.
    gaps: Vec<BlocksReport>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Leases {
    leases: Vec<LeaseReport>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Leased {
    lease: LeaseReport,
    files: Vec<FileReport>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Assigned {
    /// The name of the last assignment, once all its chunks are here.
    applied: Option<String>,
    /// The number of chunks that are wanted, but not here.
    missing_chunks: usize,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Verified {
    damaged: Vec<Damage>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Sealing {
    /// One entry for each sealer that runs inside `serve`.
    sealing: Vec<SealingOf>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct SealingOf {
    state: Option<WhyReport>,
    /// Why the state is not known.
    problem: Option<String>,
}

/// The limits of downloads. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct LimitsReport {
    /// The most bytes per second, over all downloads.
    bytes_per_second_max: Option<u64>,
    /// The most requests to sources at the same time.
    connections_max: u32,
    /// Bytes that stay free on each disk.
    free_bytes_min: u64,
}

/// Everything that the status page shows. Its fields are stable.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Overview {
    version: &'static str,
    /// When the program was started.
    began_unix_ms: u64,
    unix_ms: u64,
    status: StatusReport,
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
    /// The most bytes that the cache may have.
    held_bytes_max: u64,
    /// Bytes that engines were sent from local disks since the start.
    local_bytes: u64,
    /// Bytes that were downloaded from buckets since the start.
    source_bytes: u64,
}

impl Api {
    /// Answers a call that may have to read directories, or go through a million chunks.
    pub(super) fn answered(&self, call: &Call) -> Answer {
        let hold = &self.offer.daemon.hold;
        Ok(match call.route() {
            (_, "/readyz") => self.ready(call.is_on("verbose")?),
            (_, "/openapi.json") => json(&openapi()),
            (_, "/v1/status") => json(&StatusReport::of(hold)),
            (_, "/v1/overview") => json(&self.overview()),
            (_, "/v1/history") => json(&*locked(&self.history)),
            (_, "/v1/fleet") => json(&self.fleet()?),
            (_, "/v1/datasets") => {
                let datasets = hold.datasets().into_iter().map(|id| BlocksHere::of(hold, &id));
                json(&Datasets { datasets: datasets.collect() })
            }
            (_, "/v1/coverage") => json(&coverage_of(hold, call)?),
            (_, "/v1/chunks") => json(&page_of_chunks(hold, call)?),
            (_, "/v1/chunks/{id}") => {
                json(&ChunkReport::new(&why::chunk_of(hold, &parse(&call.name, IdPrefix::parse)?)?))
            }
            (_, "/v1/why") => {
                let (subject, block) = (call.needed("dataset", str::parse)?, Some(call.block()?));
                json(&Chunks { chunks: self.ask(&WhyArguments { subject, block })?, next: None })
            }
            (_, "/v1/files") => {
                let found = find_files(hold, call)?;
                let gaps = found.gaps.iter().map(BlocksReport::from).collect();
                json(&Files { files: found.files, gaps })
            }
            ("GET", "/v1/leases") => json(&Leases { leases: self.ask(&LeaseCommand::Ls)? }),
            (_, "/v1/leases") => created(json(&take_lease(hold, call)?)),
            ("PUT", "/v1/leases/{name}") => {
                let renewal = LeaseRenewArguments { name: call.name.clone(), lifetime: call.lifetime()? };
                json(&self.ask(&LeaseCommand::Renew(renewal))?.pop())
            }
            (_, "/v1/leases/{name}") => {
                let names = vec![call.name.clone()];
                json(&self.ask(&LeaseCommand::Break(LeaseBreakArguments { names }))?.pop())
            }
            (_, "/v1/assignment") => json(&Assigned::of(hold)),
            (_, "/v1/verify") => {
                let ids = call.all("only", IdPrefix::parse)?;
                json(&Verified { damaged: self.ask(&VerifyArguments { ids, rate: None })?.damaged })
            }
            (method, "/v1/limits") => {
                if method == "PUT" {
                    hold.set_limits(changed_limits(hold.limits(), call)?).map_err(Failure::from)?;
                }
                let Limits { bytes_per_second_max, connections_max, free_bytes_min, .. } = hold.limits();
                json(&LimitsReport { bytes_per_second_max, connections_max, free_bytes_min })
            }
            (_, "/v1/sealing") => json(&self.sealing()),
            _ => return self.answered_by_log(call),
        })
    }

    fn answered_by_log(&self, call: &Call) -> Answer {
        let (log, name) = (self.log(), call.name.as_str());
        Ok(match call.route() {
            (_, "/v1/log") => json(&log?.report()?),
            ("PUT", "/v1/log/consumers/{name}") => {
                let position = call.needed("position", parse_record_ref)?;
                json(&log?.commit(name, position)?)
            }
            (_, "/v1/log/consumers/{name}") => json(&log?.remove_consumer(name)?),
            (_, "/v1/log/keep") => {
                let keep = call.keeping()?;
                json(&log?.set_keep(keep)?)
            }
            (_, "/v1/log/truncate") => {
                let arguments = call.truncating()?;
                json(&log?.truncate(arguments)?)
            }
            (_, "/v1/log/trim") => {
                let arguments = call.trimming()?;
                json(&log?.trim(&arguments)?)
            }
            (method, path) => {
                return Err(Problem::new("error", format!("{method} {path} is answered elsewhere")));
            }
        })
    }

    /// Runs the operation of a command.
    fn ask<O: Operation>(&self, operation: &O) -> Outcome<O::Report> {
        let work = self.offer.daemon.work(Notes::none(), Until::default());
        operation.run(&work, &mut |_| Ok(()))
    }

    pub(super) fn log(&self) -> Result<Arc<OfferedLog>, Problem> {
        let none = || Problem::new("no_log", "no log is offered here: `loghold serve --log DIR` offers one");
        self.offer.log.clone().ok_or_else(none)
    }

    fn fleet(&self) -> Result<FleetReport, Problem> {
        let detail = "this worker is in no fleet: `loghold serve --fleet URL` joins one";
        let fleet = self.offer.fleet.as_ref().ok_or_else(|| Problem::new("no_fleet", detail))?;
        Ok(report(fleet)?)
    }

    fn ready(&self, is_verbose: bool) -> Response<Body> {
        let hold = &self.offer.daemon.hold;
        let checks = ready::checks(hold.wait_looked(Duration::ZERO), &hold.data_dirs(), &self.offer.away);
        let is_ready = checks.iter().all(|(_, problem)| problem.is_none());
        let lines = checks.iter().filter_map(|(what, problem)| match problem {
            Some(problem) => Some(format!("[-] {what}: {problem}")),
            None => is_verbose.then(|| format!("[+] {what}")),
        });
        let verdict = if is_ready { "ready" } else { "not ready" };
        // These conditions need attention, but queries can still be sent here.
        let troubles = if is_verbose { troubles_of(hold) } else { Vec::new() };
        let troubles = troubles.iter().map(|trouble| format!("[!] {trouble}"));
        let lines = lines.chain(troubles).chain([verdict.to_owned(), String::new()]);
        let mut answer = text("text/plain", lines.collect::<Vec<_>>().join("\n"));
        if !is_ready {
            *answer.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
        }
        answer
    }

    pub(super) fn overview(&self) -> Overview {
        let hold = &self.offer.daemon.hold;
        let status = StatusReport::of(hold);
        let floor = hold.limits().free_bytes_min;
        let engines = self.offer.engines.as_ref();
        let cache = engines.map(|engines| engines.cache.counters()).map(|counters| CacheReport {
            held_bytes: counters.held_bytes,
            held_bytes_max: self.offer.cache_bytes_max,
            local_bytes: counters.local_bytes,
            source_bytes: counters.source_bytes,
        });
        let history = locked(&self.history);
        Overview {
            version: env!("CARGO_PKG_VERSION"),
            began_unix_ms: self.events.run,
            unix_ms: unix_ms(),
            buckets: engines.map(|engines| BucketReport::of(&engines.endpoint)).unwrap_or_default(),
            full_in_ms: (0..status.data_dirs.len()).map(|disk| history.full_in_ms(disk, floor)).collect(),
            status,
            fetched_bytes: hold.totals().fetched_bytes,
            cache,
            leases: hold.leases().iter().map(LeaseReport::new).collect(),
            // `/v1/log` reports why a log cannot be read.
            log: self.offer.log.as_ref().and_then(|log| log.report().ok()),
            jobs: self.offer.jobs.reports(),
        }
    }

    pub(super) fn sample(&self) -> Sample {
        let hold = &self.offer.daemon.hold;
        let cache = self.offer.engines.as_ref().map(|engines| engines.cache.counters());
        Sample {
            unix_ms: unix_ms(),
            fetched_bytes: hold.totals().fetched_bytes,
            local_bytes: cache.map_or(0, |counters| counters.local_bytes),
            source_bytes: cache.map_or(0, |counters| counters.source_bytes),
            free_bytes: hold.data_dirs().iter().map(|dir| dir.free_bytes).collect(),
        }
    }

    /// Makes the wanted set exactly what the descriptors name.
    pub(super) fn assign(&self, name: String, body: Vec<u8>) -> Answer {
        let Daemon { hold, settings, wishes, .. } = &self.offer.daemon;
        if body.trim_ascii().is_empty() {
            return Err(Problem::invalid(
                "the request has no descriptors: `[]` wants nothing, and removes all chunks",
            ));
        }
        let descriptors = parse_descriptors(&as_utf8(body)).map_err(Problem::invalid)?;
        if !settings.allows_files() {
            expect_no_files(&descriptors)?;
        }
        for each in &descriptors {
            hold.note_dataset(each.dataset.text());
        }
        let chunks = descriptors.iter().map(|each| (each.chunk(), Priority(each.priority))).collect();
        hold.apply(Assignment { id: name, chunks, ..Assignment::default() }).map_err(Failure::from)?;
        // Notes are needed only for chunks that are still to come. The notes of earlier assignments go too.
        let noted = wishes.add(&descriptors).and_then(|()| wishes.settle(hold));
        noted.map_err(|error| Failure::io("noting what is asked for", &error))?;
        Ok(json(&Assigned::of(hold)))
    }

    /// Notes how many records wait for each sealer.
    pub(super) fn look_at_sealers(&self) {
        let lags = self.offer.jobs.sealers().filter_map(|(sealer, _)| seal::lag(sealer).ok()).collect();
        *locked(&self.lags) = lags;
    }

    fn sealing(&self) -> Sealing {
        let of_all = self.offer.jobs.sealers().map(|(sealer, settings)| match seal::why(sealer, settings) {
            Ok(state) => SealingOf { state: Some(state), problem: None },
            Err(failure) => SealingOf { state: None, problem: Some(failure.message) },
        });
        Sealing { sealing: of_all.collect() }
    }
}

fn coverage_of(hold: &Hold, call: &Call) -> Result<Coverage, Problem> {
    let (dataset, blocks) = (call.dataset()?, call.blocks()?);
    let parts = call.number("parts", 1..=PARTS_MAX)?.unwrap_or(PARTS);
    let here = hold.coverage(dataset.id);
    let mut unready = hold.statuses_unready();
    unready.retain(|status| status.dataset_id == dataset.id);
    let missing = coverage::missing(&unready);
    let whole = coverage::whole(&here, &missing);
    let runs = coverage::runs(&here, &missing, blocks.as_ref().unwrap_or(&whole), parts);
    Ok(Coverage { blocks: BlocksReport::from(&whole), runs })
}

/// Returns a page of the list of chunks.
fn page_of_chunks(hold: &Hold, call: &Call) -> Result<Chunks, Problem> {
    let dataset = call.optional("dataset", Dataset::parse)?;
    let states = call.all("state", value_of::<StateName>)?;
    // The last chunk of the previous page.
    let after = call.optional("after", parse_place)?;
    let rows = call.number("limit", 1..=ROWS_MAX)?.unwrap_or(ROWS);
    let mut statuses = hold.statuses();
    statuses.extend(hold.partial_chunks());
    statuses.retain(|status| {
        dataset.as_ref().is_none_or(|dataset| status.dataset_id == dataset.id)
            && (states.is_empty() || is_in_states(status, &states))
            && after.is_none_or(|after| order(status) > after)
    });
    statuses.sort_by_key(order);
    let last = statuses.get(rows.saturating_sub(1)).filter(|_| statuses.len() > rows);
    let next = last.map(|last| show_place(&order(last)));
    Ok(Chunks { chunks: statuses.iter().take(rows).map(ChunkReport::new).collect(), next })
}

impl Assigned {
    fn of(hold: &Hold) -> Assigned {
        let missing = hold.statuses_unready().iter().filter(|status| status.is_wanted).count();
        Assigned { applied: hold.applied(), missing_chunks: missing }
    }
}

fn take_lease(hold: &Hold, call: &Call) -> Result<Leased, Problem> {
    let (name, owner) = (call.one("name")?, call.one("owner")?.unwrap_or_default());
    let lifetime = call.lifetime()?;
    let mut found = find_files(hold, call)?;
    found.expect_no_gaps(&call.dataset()?)?;
    let name = name.map_or_else(|| made_up_name("http"), str::to_owned);
    found.lease(hold, (&name, &owner_text(owner)), lifetime)?;
    let lease = LeaseReport::new(&lease_named(hold, &name)?);
    Ok(Leased { lease, files: found.files })
}

/// Returns the files of the requested blocks, and pins their chunks. Checks these chunks on the disks first,
/// as `loghold files` does.
fn find_files(hold: &Hold, call: &Call) -> Result<Selection, Problem> {
    let (dataset, blocks) = (call.dataset()?, call.blocks()?);
    let tables = call.all("table", str::parse)?;
    look(hold, chunks_of(hold, dataset.id, blocks.as_ref())).map_err(Failure::from)?;
    let question = Question { dataset: &dataset, blocks: blocks.as_ref(), tables: &tables };
    let found = Selection::find(hold, question)?;
    let count = found.files.len();
    if count > FILES_MAX {
        return Err(Problem::invalid(format!("these are {count} files: ask for {FILES_MAX} at the most")));
    }
    Ok(found)
}

/// Returns the limits with those replaced that the call names.
fn changed_limits(limits: Limits, call: &Call) -> Result<Limits, Problem> {
    // Both `none` and 0 remove the limit.
    let rate = |text: &str| if text == "none" { Ok(0) } else { parse_rate(text) };
    let rate = call.optional("limit-rate", rate)?.map(|rate| Some(rate).filter(|rate| *rate > 0));
    let connections = call.number("connections", 1..=1024)?;
    Ok(Limits {
        bytes_per_second_max: rate.unwrap_or(limits.bytes_per_second_max),
        connections_max: connections.unwrap_or(limits.connections_max),
        connections_per_source_max: connections.unwrap_or(limits.connections_per_source_max),
        free_bytes_min: call.optional("keep-free", parse_bytes)?.unwrap_or(limits.free_bytes_min),
        ..limits
    })
}
