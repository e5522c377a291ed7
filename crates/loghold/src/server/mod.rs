//! `loghold serve`: the daemon. It owns a hold and some streams, and translates the requests of engines, programs
//! and shells into calls of them.

mod access;
mod away;
mod certificate;
mod chosen;
mod daemon;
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
mod refusals;
mod rights;
mod s3;
mod supervisor;
mod token;
mod worker;

use std::io::{IsTerminal, stderr};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use host::locked;
use http_server::Patience;
use rustix::process::Signal;
use sd_notify::NotifyState;
use serde::Serialize;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::args::serve::ServeArguments;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::{server_runtime, start_thread};
use crate::process::secrets::without_secrets;
use crate::process::stop_signal::{Signals, StopSignal, end_of};
use crate::server::chosen::Chosen;
use crate::server::daemon::Daemon;
use crate::server::supervisor::Supervisor;
use crate::terminal::notes::Notes;
use crate::terminal::output::{print_object, say_json};

/// How long the hold and the logs may take to close. Answers that have begun get 8 s before that, and the whole
/// stop takes 10 s at most. What is not closed by then is left as a kill would leave it, which loses nothing.
const CLOSE_MAX: Duration = Duration::from_millis(1500);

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
    let (supervisor, sockets) = Supervisor::start(Chosen::read()?, runtime.handle())?;
    let ended = runtime.block_on(async { serve(supervisor, sockets.listeners()?).await });
    // Open requests to stores are abandoned.
    runtime.shutdown_background();
    ended
}

async fn serve(
    supervisor: Supervisor,
    [for_engines, operators, for_kafka]: [Option<TcpListener>; 3],
) -> Outcome<Exit> {
    // Signals are heard before the start is reported, because a caller that sees the report may send one at once.
    let (mut stop, hangups) = (StopSignal::listen()?, Signals::listen(&[Signal::HUP])?);
    let (daemon, http) = (Arc::clone(&supervisor.daemon), supervisor.http.clone());
    tokio::spawn(Arc::clone(&daemon).keep_looking());
    tokio::spawn(http.clone().keep_watching());
    if let Some(address) = for_kafka.as_ref().and_then(|socket| socket.local_addr().ok()) {
        daemon.kafka.get_or_init(|| address);
    }
    say(&daemon, operators.as_ref().and_then(|socket| socket.local_addr().ok()))?;
    // Without systemd there is nobody to notify.
    let _nobody_waits = sd_notify::notify(&[NotifyState::Ready]);
    let supervisor = Arc::new(Mutex::new(supervisor));
    let engines = async {
        let Some(listener) = for_engines else { return };
        let patience =
            Patience { stall_max: Some(STALL_MAX), ..patience::while_nobody_waits([&daemon.budget.answers]) };
        let (asked, server) = (Arc::clone(&daemon), daemon.engines_server.clone().with_patience(patience));
        let answer = move |request| Arc::clone(&asked.now().engines.endpoint).answer(request);
        server.serve(listener, answer, end_of(daemon.running())).await;
    };
    let stopped = async {
        let exit = tokio::select! {
            exit = stop.received() => exit,
            () = keep_up(&supervisor, &daemon, hangups) => Exit::Terminated,
            // The hold could not be opened again.
            () = end_of(daemon.running()) => Exit::Error,
        };
        daemon.stop();
        if exit == Exit::Terminated { Exit::Done } else { exit }
    };
    let (exit, ..) =
        tokio::join!(stopped, engines, http.serve_operators(operators), kafka::serve(&daemon, for_kafka));
    drop(timeout(CLOSE_MAX, aside(&supervisor, Supervisor::close)).await);
    Ok(exit)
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

fn say(daemon: &Daemon, http: Option<SocketAddr>) -> Outcome<()> {
    let now = daemon.now();
    let (arguments, settings) = (&now.chosen.arguments, &now.chosen.settings);
    let notes = Notes::new(settings);
    let (scheme, addresses) = (now.chosen.scheme(), [now.engines.address, http]);
    if arguments.tls_cert.is_none()
        && http.iter().chain(daemon.kafka.get()).any(|address| !address.ip().is_loopback())
    {
        notes.say("tokens and records cross the network unencrypted: --tls-cert protects them");
    }
    let served = arguments
        .bucket
        .iter()
        .filter(|bucket| now.chosen.location.is_none() || bucket.name != named::BUCKET)
        .map(|bucket| Served { name: bucket.name.clone(), url: without_secrets(bucket.url.as_str()) });
    let [s3, http] = addresses.map(|address| Some(format!("{scheme}://{}", address?)));
    let serving = Serving { s3, http, kafka: daemon.kafka.get().copied(), buckets: served.collect() };
    print_object(settings.format, &serving, || {
        let buckets = serving.buckets.iter().map(|bucket| format!("s3://{}  {}", bucket.name, bucket.url));
        let address = serving.s3.clone().map(|address| ("address", address));
        let http = serving.http.clone().map(|address| ("operators", address));
        let kafka = serving.kafka.map(|address| ("kafka", address.to_string()));
        address.into_iter().chain(http).chain(kafka).chain(buckets.map(|line| ("bucket", line))).collect()
    })?;
    if let Some((site, http)) = daemon.streams.site().zip(serving.http.as_ref()) {
        notes.say(&format!(
            "send records to {http}/v1/streams/NAME/records, and query them with `loghold sql`; their Parquet goes to {}/{}; ^C stops",
            without_secrets(site.store.url()),
            site.namespace
        ));
        return Ok(());
    }
    notes.say(match serving.s3 {
        Some(_) => "engines can read now; ^C stops (`loghold serve --help` has their settings)",
        None => "other commands can use this data directory; no bucket is served, as none is named; ^C stops",
    });
    Ok(())
}
