//! The HTTP API for operators and their programs: the web page, the state of the hold as JSON, metrics,
//! probes, a stream of events, and the log.

mod answers;
mod body;
mod call;
mod coverage;
mod events;
mod headers;
mod history;
mod log;
mod log_keys;
mod log_stream;
mod metrics;
mod page;
mod paths;
mod permission;
mod process;
mod ready;
#[cfg(test)]
mod reference;
mod reply;

use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use data_manager::AwayDir;
use data_manager::descriptor::INPUT_BYTES_MAX;
use fleet::Board;
use futures_util::StreamExt;
use futures_util::stream::{select, unfold};
use host::{Clock, locked};
use http_body_util::{BodyExt, StreamBody};
use http_server::{Listener, Server};
use hyper::body::{Frame, Incoming};
use hyper::header::{CACHE_CONTROL, HeaderMap, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Method, Request, Response};
use prometheus_client::encoding;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

use crate::chunk_report::milliseconds;
use crate::commands::chunk::find::{Found, found};
use crate::commands::log::RECORD_BYTES_MAX;
use crate::commands::log::served::LOG;
use crate::commands::sealing::seal::SealerLag;
use crate::commands::serve::api::body::{expect_empty, whole};
use crate::commands::serve::api::call::Call;
use crate::commands::serve::api::events::{Events, Place, written};
use crate::commands::serve::api::headers::{LAST_EVENT_ID, accepts, parsed, single};
use crate::commands::serve::api::history::History;
use crate::commands::serve::api::log_stream::{ReadRequest, RecordStream};
use crate::commands::serve::api::metrics::Snapshot;
use crate::commands::serve::api::permission::expect_permitted;
use crate::commands::serve::api::reply::{
    Answer, Body, EVENTS, LINES, OPEN_METRICS, PLAIN_METRICS, Problem, created, json, of_kind, text,
};
use crate::commands::serve::end_of;
use crate::commands::serve::engines::Engines;
use crate::commands::serve::jobs::JobList;
use crate::commands::serve::operations::Daemon;
use crate::commands::serve::token::Token;
use crate::commands::status::report::StatusReport;
use crate::health::parts;

/// The most event streams at the same time.
const STREAMS_MAX: usize = 2048;

/// The most readers of the log at the same time, and the most followers. Each of them has a thread.
const READERS_MAX: usize = 256;

/// How often the page gets the whole state.
const LOOK_EVERY: Duration = Duration::from_secs(1);

pub(super) use crate::commands::serve::api::log::OfferedLog;

/// Who can send requests through a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Client {
    Anybody,
    /// Only the user of this program can open the socket.
    OwnUser,
}

/// Everything that the API reports on, or can change.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) daemon: Daemon,
    pub(super) cache_bytes_max: u64,
    pub(super) log: Option<Arc<OfferedLog>>,
    pub(super) jobs: JobList,
    /// The fleet that this worker belongs to.
    pub(super) fleet: Option<Board>,
    pub(super) token: Option<Token>,
    pub(super) engines: Option<Engines>,
    /// What operators connect to.
    pub(super) server: Server,
    /// Data directories whose disks are not mounted.
    pub(super) away: Vec<AwayDir>,
}

/// The running API.
#[derive(Debug)]
pub(super) struct Api {
    offer: Offer,
    events: Arc<Events>,
    history: Mutex<History>,
    /// How far behind each sealer was at the last look.
    lags: Mutex<Vec<SealerLag>>,
    streams: Arc<Semaphore>,
    readers: Arc<Semaphore>,
    followers: Arc<Semaphore>,
    /// Streams end when the sender is dropped.
    running: watch::Receiver<()>,
}

impl Api {
    /// Answers requests of operators and from shells, until the sender of `running` is dropped.
    pub(super) async fn serve(
        offer: Offer,
        operators: Option<TcpListener>,
        shells: Option<UnixListener>,
        running: watch::Receiver<()>,
    ) {
        if operators.is_none() && shells.is_none() {
            return;
        }
        let api = Arc::new(Api {
            events: Events::follow(&offer.daemon.hold, unix_ms()),
            offer,
            history: Mutex::default(),
            lags: Mutex::default(),
            streams: Arc::new(Semaphore::new(STREAMS_MAX)),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
            followers: Arc::new(Semaphore::new(READERS_MAX)),
            running,
        });
        if let Some(log) = &api.offer.log {
            let log = Arc::downgrade(log);
            parts::add(move || log.upgrade().map(|log| log.troubles()).unwrap_or_default());
        }
        tokio::spawn(Arc::clone(&api).keep_watching());
        let server = api.offer.server.clone();
        tokio::join!(
            api.answer_at(operators, server, Client::Anybody),
            api.answer_at(shells, Server::default(), Client::OwnUser),
        );
    }

    async fn answer_at(self: &Arc<Api>, listener: Option<impl Listener>, server: Server, client: Client) {
        let Some(listener) = listener else { return };
        let api = Arc::clone(self);
        let answer = move |request| Arc::clone(&api).answer(request, client);
        server.serve(listener, answer, end_of(self.running.clone())).await;
    }

    /// Takes samples for the history, and publishes the whole state while somebody watches.
    async fn keep_watching(self: Arc<Api>) {
        let mut looks = tokio::time::interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let looks_a_sample = history::EVERY.as_secs() / LOOK_EVERY.as_secs();
        for look in (0..looks_a_sample).cycle() {
            looks.tick().await;
            if look == 0 {
                locked(&self.history).add(self.sample());
                let api = Arc::clone(&self);
                // The log's disk may hang, so nothing waits for this.
                drop(tokio::task::spawn_blocking(move || api.look_at_sealers()));
            }
            if self.events.is_watched() {
                let api = Arc::clone(&self);
                // If it fails, the next look tries again.
                let _failed = tokio::task::spawn_blocking(move || api.events.show(&api.overview())).await;
            }
        }
    }

    async fn answer(self: Arc<Api>, request: Request<Incoming>, client: Client) -> Response<Body> {
        let mut answer = self.try_answer(request, client).await.unwrap_or_else(|problem| problem.response());
        let fixed = [(CACHE_CONTROL, "no-store"), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
        answer.headers_mut().extend(fixed.map(|(name, value)| (name, HeaderValue::from_static(value))));
        answer
    }

    async fn try_answer(self: Arc<Api>, request: Request<Incoming>, client: Client) -> Answer {
        let (head, body) = request.into_parts();
        let (path, headers) = (head.uri.path(), &head.headers);
        let file = page::file(path);
        let call = Call::read(&head.method, path, head.uri.query().unwrap_or_default());
        let is_probe = call.as_ref().is_ok_and(|call| matches!(call.route(), (_, "/livez" | "/readyz")));
        if client != Client::OwnUser {
            expect_permitted(headers, self.offer.token.as_ref(), file.is_some() || is_probe)?;
        }
        if let Some(meant) = single(headers, LOG)? {
            self.log()?.expect_directory(meant)?;
        }
        if let Some(file) = file {
            if !matches!(head.method, Method::GET | Method::HEAD) {
                return Err(Problem::no_method("GET", format!("{path} takes GET, and not {}", head.method)));
            }
            return Ok(file);
        }
        let call = call?;
        call.expect_usable(headers)?;
        if call.takes_body() {
            return self.take_body(&call, headers, body, client).await;
        }
        expect_empty(body).await?;
        match call.route() {
            (_, "/metrics") => {
                let accepts_open = accepts(headers, "application/openmetrics-text");
                blocking(move || self.metrics(accepts_open)).await
            }
            // The liveness probe needs nothing that other requests could use up.
            (_, "/livez") => Ok(text("text/plain", "ok\n")),
            (_, "/v1/log/records") => self.records(call.reading(headers)?).await,
            (_, "/v1/events") => {
                let with_overview = call.is_on("overview")?;
                let after =
                    parsed(headers, LAST_EVENT_ID, |id| Place::parse(id).ok_or("no event has such an id"))?;
                blocking(move || self.follow(after, with_overview)).await
            }
            // Looks in memory first. Only chunks that are not found there need the disks.
            (_, "/v1/find") => {
                let (dataset, block) = (call.dataset()?, call.block()?);
                match self.offer.daemon.hold.find_chunk(dataset.id, block) {
                    Some(chunk) => Ok(json(&Found::new(&chunk))),
                    None => {
                        blocking(move || Ok(json(&found(&self.offer.daemon.hold, &dataset, block)?))).await
                    }
                }
            }
            _ => blocking(move || self.answered(&call)).await,
        }
    }

    /// Answers the calls that have a body: an assignment, or an append.
    async fn take_body(
        self: Arc<Api>,
        call: &Call,
        headers: &HeaderMap,
        body: Incoming,
        client: Client,
    ) -> Answer {
        if call.route() == ("PUT", "/v1/assignment") {
            let name = call.one("name")?.unwrap_or_default().to_owned();
            let body = whole(body, INPUT_BYTES_MAX).await?;
            return blocking(move || self.assign(name, body.into())).await;
        }
        let (mut appending, log) = (call.appending(headers)?, self.log()?);
        let bytes_max = match client {
            Client::OwnUser => 2 * RECORD_BYTES_MAX,
            // Clients at the network address may send less, because the body is kept in memory.
            Client::Anybody => rtrans::Options::default().record_bytes_max,
        };
        appending.body = whole(body, bytes_max as usize).await?;
        Ok(created(json(&log.append(appending).await?)))
    }

    fn metrics(&self, accepts_open: bool) -> Answer {
        let mut shown = String::new();
        encoding::text::encode(&mut shown, &Snapshot::of(self).registry())
            .map_err(|error| Problem::new("error", error.to_string()))?;
        Ok(if accepts_open { text(OPEN_METRICS, shown) } else { text(PLAIN_METRICS, metrics::plain(&shown)) })
    }

    fn follow(&self, after: Option<Place>, with_overview: bool) -> Answer {
        let place = place(&self.streams)?;
        let state = |id: &str| {
            if with_overview {
                written(id, "overview", &self.overview())
            } else {
                written(id, "status", &StatusReport::of(&self.offer.daemon.hold))
            }
        };
        let overviews = with_overview.then(|| self.events.overview.subscribe());
        let reader = self.events.reader(after, state);
        let events = unfold((reader, place), |(mut reader, place)| async {
            Some((reader.next().await?, (reader, place)))
        });
        let overviews = unfold(overviews, |overviews| async {
            let mut overviews = overviews?;
            overviews.changed().await.ok()?;
            let text = overviews.borrow_and_update().clone();
            Some((text, Some(overviews)))
        });
        let events = select(events, overviews).take_until(end_of(self.running.clone()));
        Ok(of_kind(EVENTS, StreamBody::new(events.map(|text| Ok(Frame::data(text)))).boxed_unsync()))
    }

    async fn records(&self, reading: ReadRequest) -> Answer {
        // Followers have permits of their own. They stay for long, and must not keep out other readers.
        let places = if reading.follows { &self.followers } else { &self.readers };
        let (log, place, running) = (self.log()?, place(places)?, self.running.clone());
        let kind = if reading.as_events { EVENTS } else { LINES };
        let (sender, receiver) = mpsc::channel(log_stream::RUNS_BEHIND_MAX);
        let stream = blocking(move || RecordStream::begin(&log, reading, sender)).await?;
        tokio::task::spawn_blocking(move || {
            stream.send(&running);
            drop(place);
        });
        let runs = unfold(receiver, |mut runs| async { Some((runs.recv().await?, runs)) });
        Ok(of_kind(kind, StreamBody::new(runs.map(|run| Ok(Frame::data(run)))).boxed_unsync()))
    }
}

/// Runs work that may wait for disks in a thread of its own, so that it does not delay connections.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Problem> + Send + 'static,
) -> Result<T, Problem> {
    let has_a_fault = |_| Err(Problem::new("error", "the program has a fault here: its log has more"));
    tokio::task::spawn_blocking(work).await.unwrap_or_else(has_a_fault)
}

fn place(room: &Arc<Semaphore>) -> Result<OwnedSemaphorePermit, Problem> {
    let full = |_| Problem::new("too_many", "as many streams are open as there may be");
    Arc::clone(room).try_acquire_owned().map_err(full)
}

fn unix_ms() -> u64 {
    Clock::system().wall().duration_since(UNIX_EPOCH).map_or(0, milliseconds)
}
