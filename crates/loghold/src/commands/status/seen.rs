//! `Seen`: everything that `status` and `top` show, and the two ways to ask for it.

use std::time::Duration;

use data_manager::Hold;
use reqwest::Method;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::args::stream::WatchedArguments;
use crate::commands::chunk::{LOOK_TIME_MAX, LOOKED_AT_MAX, look_through_for};
use crate::commands::status::report::StatusReport;
use crate::commands::stream::client::Client;
use crate::context::Context;
use crate::exit::{Failure, Outcome};
use crate::operation::{Operation, Rows, Work};
use crate::runtime::runtime;
use crate::table_report::{PlannedTable, StreamRow, StreamsReport};

/// How long the command waits until the directories of many chunks are looked through. This is enough if the
/// start has read them anyway, because there was no index.
const LOOK_TIME_MANY_MAX: Duration = Duration::from_millis(100);

/// A daemon that takes longer for an answer counts as silent.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// `/v1/overview` has these fields too, except for the streams.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Seen {
    pub(super) status: StatusReport,
    pub(super) fetched_bytes: u64,
    #[serde(default)]
    pub(super) streams: Option<StreamsReport>,
    #[serde(default)]
    pub(super) tables: Vec<PlannedTable>,
}

/// The status as JSON. Its fields are an interface.
#[derive(Debug, Serialize)]
pub(super) struct Shown<'a> {
    #[serde(flatten)]
    status: &'a StatusReport,
    #[serde(skip_serializing_if = "Option::is_none")]
    streams: Option<&'a [StreamRow]>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    tables: &'a [PlannedTable],
}

/// How thoroughly the hold is examined.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Looking {
    /// Its directories are looked through first, unless there are many chunks.
    Through,
    /// Only what is already known is reported.
    Quickly,
}

/// Whom the command asks.
#[derive(Debug)]
pub(super) enum Asked {
    /// The daemon that has the data directories, or else the directories themselves.
    Directories,
    /// A daemon's API. `is_named` is false if the command line has not named it.
    Daemon { client: Box<Client>, is_named: bool },
}

#[derive(Debug, Deserialize)]
struct Overview {
    #[serde(flatten)]
    seen: Seen,
    #[serde(default)]
    has_streams: bool,
}

impl Seen {
    pub(super) fn shown(&self) -> Shown<'_> {
        Shown {
            status: &self.status,
            streams: self.streams.as_ref().map(|all| &*all.streams),
            tables: &self.tables,
        }
    }
}

impl Asked {
    pub(super) fn of(watched: &WatchedArguments, context: &Context) -> Outcome<Asked> {
        let is_named = watched.server.is_some();
        if is_named && !context.settings.given.data_dir.is_empty() {
            return Err(Failure::usage("--server and --data-dir contradict each other: give one of them"));
        }
        if !is_named && !context.settings.data_dirs().is_empty() {
            return Ok(Asked::Directories);
        }
        let server = watched.server(std::env::var("LOGHOLD_HTTP").ok().as_deref());
        let mut client = Client::new(
            &server.map_err(|why| Failure::usage(format!("LOGHOLD_HTTP: {why}")))?,
            &context.settings,
        )?;
        client.patience = Duration::ZERO;
        Ok(Asked::Daemon { client: Box::new(client), is_named })
    }

    pub(super) fn look(&self, context: &Context, looking: &Looking) -> Outcome<Seen> {
        let Asked::Daemon { client, is_named } = self else {
            let open: fn(&Context) -> Outcome<Hold> =
                if matches!(looking, Looking::Through) { Context::look } else { Context::glance };
            return context.access(open)?.ask(looking);
        };
        let seen = runtime()?.block_on(async {
            let Overview { mut seen, has_streams } = get(client, "overview", &[]).await?;
            if has_streams {
                seen.streams = Some(get(client, "streams", &[("last-hour", "true")]).await?);
            }
            Outcome::Ok(seen)
        });
        seen.map_err(|failure| {
            if *is_named || client.has_connected() {
                return failure;
            }
            Failure::usage(format!("no data directory is given, and {}", failure.message))
                .hint("start `loghold serve DIR`, name a daemon with --server, or name a data directory with --data-dir")
        })
    }
}

async fn get<T: DeserializeOwned>(client: &Client, path: &str, query: &[(&str, &str)]) -> Outcome<T> {
    client.ask(|| client.request_in_api(Method::GET, &[path], query).timeout(SILENCE_MAX)).await
}

impl Operation for Looking {
    const NAME: &'static str = "status";
    type Row = ();
    type Report = Seen;

    fn run(&self, work: &Work, _: &mut Rows<'_, ()>) -> Outcome<Seen> {
        if matches!(self, Looking::Through) {
            let has_many = work.hold.totals().ready > LOOKED_AT_MAX as u64;
            look_through_for(work, if has_many { LOOK_TIME_MANY_MAX } else { LOOK_TIME_MAX });
        }
        let parts = work.health.parts();
        Ok(Seen {
            status: StatusReport::of(&work.hold, &work.health),
            fetched_bytes: work.hold.totals().fetched_bytes,
            streams: parts.as_ref().and_then(|parts| parts.streams()),
            tables: parts.map(|parts| parts.tables()).unwrap_or_default(),
        })
    }
}
