//! `loghold serve`: the daemon. It owns a hold and some streams, and translates the requests of engines, programs
//! and shells into calls of them.

mod access;
mod away;
mod certificate;
mod chosen;
mod daemon;
mod door;
mod forward;
mod held;
mod http;
mod jobs;
mod kafka;
mod keys;
mod named;
mod operations;
mod patience;
mod peers;
mod plans;
mod query;
mod refusals;
mod rights;
mod s3;
mod standby;
mod supervisor;
mod to_owner;
mod token;
mod worker;

use std::io::{IsTerminal, stderr};
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{OptionFuture, maybe_done};
use host::locked;
use http_server::Patience;
use rustix::process::Signal;
use sd_notify::NotifyState;
use serde::Serialize;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use crate::args::serve::ServeArguments;
use crate::process::again::{begin_again, begin_overtaken, was_overtaken};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::{server_runtime, start_thread};
use crate::process::secrets::without_secrets;
use crate::process::stop_signal::{Signals, StopSignal, end_of};
use crate::server::access::Sockets;
use crate::server::chosen::Chosen;
use crate::server::daemon::Daemon;
use crate::server::standby::Next;
use crate::server::supervisor::Supervisor;
use crate::terminal::notes::Notes;
use crate::terminal::output::{print_object, say_json};

/// How long the hold and the logs may take to close. Answers that have begun get 8 s before that, and the whole
/// stop takes 10 s at most. What is not closed by then is left as a kill would leave it, which loses nothing.
const CLOSE_MAX: Duration = Duration::from_millis(1500);

/// The journal's farewell may take until this long after the signal, and at least the second time.
const FAREWELL_MAX: [Duration; 2] = [Duration::from_millis(8500), Duration::from_millis(500)];

/// If answers wait for the bucket, the farewell waits only this long for them, because a standby waits for it.
const HELD_DRAIN_MAX: Duration = Duration::from_millis(600);

/// An engine that takes no byte for this long is disconnected, because its answer keeps a file in the cache.
const STALL_MAX: Duration = Duration::from_mins(1);

/// Printed once engines can connect. Its fields are an interface.
#[derive(Debug, Serialize)]
struct Serving {
    /// `None` if no bucket is served.
    s3: Option<String>,
    /// The address for operators.
    http: Option<String>,
    /// The address for Kafka's clients.
    #[serde(skip_serializing_if = "Option::is_none")]
    kafka: Option<SocketAddr>,
    buckets: Vec<Served>,
}

#[derive(Debug, Serialize)]
struct Served {
    name: String,
    url: String,
}

/// Runs `loghold serve` until it is stopped.
pub(crate) fn run(arguments: &ServeArguments) -> Outcome<Exit> {
    if arguments.json_messages || arguments.json_log {
        say_json();
    }
    let runtime = server_runtime()?;
    let ended = start(&runtime);
    // Open requests to stores are abandoned.
    runtime.shutdown_background();
    ended
}

fn start(runtime: &Runtime) -> Outcome<Exit> {
    let chosen = Arc::new(Chosen::read()?);
    if let Some(location) = &chosen.location {
        location.ensure_no_foreign_entries()?;
    }
    for warning in chosen.warnings() {
        tracing::warn!("{warning}");
    }
    let (may_stand_by, mut stood_by) =
        match standby::wait(&chosen, runtime, |sockets| report(&chosen, sockets)) {
            Err(failure) => return standby::after_failure(failure, None, (&chosen, runtime)),
            Ok(Next::Start { may_stand_by }) => (may_stand_by, None),
            Ok(Next::TakeOver(stood_by)) => (true, Some(stood_by)),
            Ok(Next::End(exit)) => return Ok(exit),
        };
    let sockets = stood_by.as_mut().and_then(|stood_by| stood_by.sockets.take());
    let (supervisor, sockets) = match Supervisor::start(Arc::clone(&chosen), sockets, runtime.handle()) {
        Err(failure) if may_stand_by && named::is_of_namespace(&failure) => return Err(begin_again()),
        Err(failure) => return standby::after_failure(failure, stood_by, (&chosen, runtime)),
        Ok(started) => started,
    };
    let is_handed = sockets.is_handed;
    let ended = runtime.block_on(async {
        // Signals are heard before the start is reported, because a caller that sees the report may send one at once.
        let (has_reported, hangups) =
            (stood_by.as_ref().is_some_and(|own| own.has_reported), Signals::listen(&[Signal::HUP])?);
        let stop = stood_by.map_or_else(StopSignal::listen, |stood_by| Ok(stood_by.hand_over()))?;
        if let [.., Some(kafka)] = sockets.addresses() {
            supervisor.daemon.kafka.get_or_init(|| kafka);
        }
        if !has_reported {
            report(&chosen, &sockets)?;
            say(&supervisor.daemon, &sockets);
        }
        let listeners = sockets.listeners()?;
        drop(sockets);
        Outcome::Ok(serve(supervisor, listeners, (stop, hangups)).await)
    })?;
    match ended {
        // Systemd starts it again, with its sockets.
        Err(streams::Error::Claimed(why)) if !is_handed => {
            Notes::new(&chosen.settings).tell(&format!("{why}, so this one stands by"));
            Err(begin_overtaken())
        }
        ended => Ok(ended?),
    }
}

/// Returns an error if the daemon has become unable to confirm changes.
async fn serve(
    supervisor: Supervisor,
    [for_engines, operators, for_kafka]: [Option<TcpListener>; 3],
    (mut stop, hangups): (StopSignal, Signals),
) -> Result<Exit, streams::Error> {
    let (daemon, http, others) =
        (Arc::clone(&supervisor.daemon), supervisor.http.clone(), Arc::clone(&supervisor.others));
    tokio::spawn(Arc::clone(&daemon).keep_looking());
    tokio::spawn(Arc::clone(&daemon).keep_learning());
    tokio::spawn(http.clone().keep_watching());
    let supervisor = Arc::new(Mutex::new(supervisor));
    let engines = async {
        let Some(listener) = for_engines else { return };
        let patience =
            Patience { stall_max: Some(STALL_MAX), ..patience::while_nobody_waits([&daemon.budget.answers]) };
        let (asked, server) = (Arc::clone(&daemon), daemon.engines_server.clone().with_patience(patience));
        let answer = move |request| {
            let endpoint = Arc::clone(&asked.now().engines.endpoint);
            let of_owner = others.may_want(&request).then(|| Box::pin(Arc::clone(&others).answer(&request)));
            async move {
                match OptionFuture::from(of_owner).await.flatten() {
                    Some(answer) => answer,
                    None => endpoint.answer(request).await,
                }
            }
        };
        server.serve(listener, answer, end_of(daemon.running())).await;
    };
    let mut served = pin!(maybe_done(async {
        tokio::join!(engines, http.serve_operators(operators), kafka::serve(&daemon, for_kafka))
    }));
    let ended = tokio::select! {
        exit = stop.received() => Ok(exit),
        () = keep_up(&supervisor, &daemon, hangups) => Ok(Exit::Terminated),
        // The hold could not be opened again.
        () = end_of(daemon.running()) => Ok(Exit::Error),
        why = daemon.streams.until_unable() => Err(why),
        () = served.as_mut().then(|()| std::future::pending()) => Ok(Exit::Error),
    };
    daemon.stop();
    let stopped_at = Instant::now();
    if daemon.streams.holds_answers() {
        drop(timeout(HELD_DRAIN_MAX, served.as_mut()).await);
    } else {
        served.as_mut().await;
    }
    if ended.is_ok() {
        tokio::join!(say_farewell(&daemon, stopped_at), served);
    }
    drop(timeout(CLOSE_MAX, aside(&supervisor, Supervisor::close)).await);
    ended.map(|exit| if exit == Exit::Terminated { Exit::Done } else { exit })
}

async fn say_farewell(daemon: &Daemon, stopped_at: Instant) {
    let streams = daemon.streams.clone();
    let end = (stopped_at + FAREWELL_MAX[0]).max(Instant::now() + FAREWELL_MAX[1]);
    let why = match timeout_at(end, chunk_store::spawn_store_work(move || streams.say_farewell())).await {
        Ok(Ok(Ok(()))) => return,
        Ok(Ok(Err(error))) => error.to_string(),
        _ => "it does not answer in time".to_owned(),
    };
    daemon.notes().tell(&if daemon.streams.holds_answers() {
        format!("the bucket has not heard of this stop, so a successor waits for some seconds: {why}")
    } else {
        format!("the bucket may lack the last changes, so keep the directory, and start the next daemon in it: {why}")
    });
}

/// Follows the files of settings and the mounts of the disks. Returns when the terminal is closed.
async fn keep_up(supervisor: &Arc<Mutex<Supervisor>>, daemon: &Daemon, mut hangups: Signals) {
    let had_terminal = stderr().is_terminal();
    loop {
        let work = tokio::select! {
            // A closed terminal sends the same signal, and is no terminal afterwards.
            _ = hangups.received() => if had_terminal && !stderr().is_terminal() { return } else { Supervisor::reload },
            () = away::changed(daemon) => Supervisor::follow_mounts,
        };
        if let Err(failure) = aside(supervisor, work).await {
            daemon.notes().say(&failure.message);
        }
    }
}

/// Lets the supervisor work in a thread of its own, so that requests and signals are answered meanwhile.
async fn aside(supervisor: &Arc<Mutex<Supervisor>>, work: fn(&mut Supervisor)) -> Outcome<()> {
    let (supervisor, (done, heard)) = (Arc::clone(supervisor), oneshot::channel());
    start_thread("supervisor", move || {
        work(&mut locked(&supervisor));
        let _nobody_waits = done.send(());
    })?;
    heard.await.map_err(|_| {
        Failure::new(Exit::Error, "the settings could not be applied, because of a fault of the program")
    })
}

/// Prints the addresses, once clients can be served at them.
fn report(chosen: &Chosen, sockets: &Sockets) -> Outcome<()> {
    let (Chosen { arguments, settings, .. }, [engines, http, kafka]) = (chosen, sockets.addresses());
    if arguments.tls_cert.is_none() && http.iter().chain(&kafka).any(|address| !address.ip().is_loopback()) {
        Notes::new(settings)
            .say("tokens and records cross the network unencrypted: --tls-cert protects them");
    }
    let served = arguments
        .bucket
        .iter()
        .filter(|bucket| chosen.location.is_none() || bucket.name != named::BUCKET)
        .map(|bucket| Served { name: bucket.name.clone(), url: without_secrets(bucket.url.as_str()) });
    // A socket from systemd is there without buckets too.
    let addresses = [engines.filter(|_| !arguments.bucket.is_empty()), http];
    let [s3, http] = addresses.map(|address| Some(format!("{}://{}", chosen.scheme(), address?)));
    let serving = Serving { s3, http, kafka, buckets: served.collect() };
    // Whoever has read the first report may have closed the pipe since.
    if !was_overtaken() {
        print_object(settings.format, &serving, || {
            let buckets =
                serving.buckets.iter().map(|bucket| format!("s3://{}  {}", bucket.name, bucket.url));
            let address = serving.s3.clone().map(|address| ("address", address));
            let http = serving.http.clone().map(|address| ("operators", address));
            let kafka = serving.kafka.map(|address| ("kafka", address.to_string()));
            address.into_iter().chain(http).chain(kafka).chain(buckets.map(|line| ("bucket", line))).collect()
        })?;
    }
    // Without systemd there is nobody to notify.
    let _nobody_waits = sd_notify::notify(&[NotifyState::Ready]);
    Ok(())
}

/// Says what people can do next.
fn say(daemon: &Daemon, sockets: &Sockets) {
    let (now, [_, http, _]) = (daemon.now(), sockets.addresses());
    daemon.notes().say(&match (daemon.streams.site().zip(http), now.engines.address) {
        (Some((site, http)), _) => format!(
            "send records to {}://{http}/v1/streams/NAME/records, and query them with `loghold query`; their Parquet goes to {}/{}; ^C stops",
            now.chosen.scheme(),
            without_secrets(site.store.url()),
            site.namespace
        ),
        (None, Some(_)) => "engines can read now; ^C stops (`loghold serve --help` has their settings)".to_owned(),
        (None, None) => "other commands can use this data directory; no bucket is served, as none is named; ^C stops".to_owned(),
    });
}
