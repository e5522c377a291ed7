//! `loghold serve`: the server's startup, main loop and shutdown. The server owns the streams and a data manager, and
//! translates HTTP, S3, Kafka, `PostgreSQL` and command-line requests into calls on them.

mod aggregate_cache;
mod alerts;
pub(crate) mod auth;
pub(crate) mod chunks;
mod config;
mod control_socket;
pub(crate) mod failover;
mod http;
mod kafka;
pub(crate) mod limits;
mod listeners;
mod mounts;
mod outbound;
mod postgres;
mod proxy;
mod query;
mod s3;
mod startup;
mod state;
mod supervisor;
mod views;

use std::io::{IsTerminal, stderr};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::restart::{restart, restart_as_fenced};
use cli::process::runtime::{server_runtime, spawn_detached};
use cli::process::stop_signal::{Signals, StopSignal, wait_closed};
use cli::terminal::notes::Notes;
use futures_util::FutureExt;
use futures_util::future::maybe_done;
use host::locked;
use http_server::Timeouts;
use rustix::process::Signal;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use crate::config::location;
use crate::failover::StartupAction;
use crate::limits::timeouts;
use crate::listeners::PerPort;
use crate::proxy::peer::notify_predecessor;
use crate::startup::{print_usage_hint, report_startup};
use crate::state::ServerState;
use crate::supervisor::Supervisor;

/// The timeout for closing the data manager and the logs at shutdown. In-flight responses get 8 s before that, so a
/// shutdown takes at most 10 s, plus up to 3 s for the audit of the store. Whatever is still open then is left as after
/// a crash, which loses no data.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(1500);

/// How long a stop waits for the Iceberg tables in the store.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for writing the handover (which lets a standby take over at once) to the journal, counted from the stop
/// signal.
const HANDOVER_TIMEOUT: Duration = Duration::from_millis(8500);

/// The minimum time for writing the handover to the journal, even if draining the requests has used up
/// [`HANDOVER_TIMEOUT`].
const HANDOVER_TIME_MIN: Duration = Duration::from_millis(500);

/// With `--ack bucket`, the timeout for draining requests before the handover. It is short, because a standby is
/// waiting for the handover.
const BUCKET_ACK_DRAIN_TIMEOUT: Duration = Duration::from_millis(600);

/// The timeout for the audit of schemas and views at shutdown. It runs beside that of the journal.
const DEFINITIONS_AUDIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout for an S3 client that has stopped reading. Its response pins a file in the bucket cache.
const S3_STALL_TIMEOUT: Duration = Duration::from_mins(1);

/// Runs `loghold serve` until it is stopped.
pub fn run() -> CommandResult<Exit> {
    // Before the first manifest list of Iceberg is read.
    schemas::accept_any_avro_names();
    let runtime = server_runtime()?;
    let result = start(&runtime);
    // Shut the runtime down without waiting, which abandons in-flight requests to object stores.
    runtime.shutdown_background();
    result
}

fn start(runtime: &Runtime) -> CommandResult<Exit> {
    let config = Arc::new(config::command_line::read()?);
    if let Some(location) = &config.location {
        location.ensure_no_foreign_entries()?;
    }
    for warning in config.warnings() {
        tracing::warn!("{warning}");
    }

    let (may_stand_by, mut promoted) =
        match failover::wait_for_ownership(&config, runtime, |sockets| report_startup(&config, sockets)) {
            Err(error) => return failover::handle_startup_error(error, None, &config, runtime),
            Ok(StartupAction::Start { may_stand_by }) => (may_stand_by, None),
            Ok(StartupAction::Failover(promoted)) => (true, Some(promoted)),
            Ok(StartupAction::Exit(exit)) => return Ok(exit),
        };

    let sockets =
        promoted.as_mut().and_then(|promoted| Some((promoted.sockets.take()?, promoted.if_claimed)));
    let (supervisor, sockets) = match Supervisor::start(Arc::clone(&config), sockets, runtime.handle()) {
        Err(error) if may_stand_by && location::is_namespace_conflict(&error) => return Err(restart()),
        Err(error) => return failover::handle_startup_error(error, promoted, &config, runtime),
        Ok(started) => started,
    };

    let is_socket_activated = sockets.is_socket_activated;
    let result = runtime.block_on(async {
        let has_reported = promoted.as_ref().is_some_and(|promoted| promoted.has_reported);
        // Install the signal handlers first: the parent process may send a signal as soon as the server has printed its
        // addresses.
        let hangups = Signals::listen(&[Signal::HUP])?;
        let stop = match promoted {
            Some(promoted) => promoted.complete_failover(),
            None => StopSignal::listen()?,
        };
        supervisor.server.addresses.get_or_init(|| sockets.addresses());
        supervisor.start_alerts()?;
        if !has_reported {
            report_startup(&config, &sockets)?;
            print_usage_hint(&supervisor.server, &sockets);
        }
        let listeners = sockets.listeners()?;
        drop(sockets);
        CommandResult::Ok(serve(supervisor, listeners, stop, hangups).await)
    })?;

    match result {
        // A fenced server restarts itself as a standby. Under socket activation it exits, and systemd restarts it.
        Err(streams::Error::NotOwner(reason)) if !is_socket_activated => {
            Notes::new(&config.settings)
                .print_line(&format!("{reason}, so this server restarts as a standby"));
            Err(restart_as_fenced())
        }
        result => Ok(result?),
    }
}

/// Serves all ports until shutdown. Returns an error if the server can no longer acknowledge writes, for example
/// because it was fenced.
async fn serve(
    supervisor: Supervisor,
    listeners: PerPort<TcpListener>,
    mut stop: StopSignal,
    hangups: Signals,
) -> Result<Exit, streams::Error> {
    let PerPort { s3: s3_listener, http: http_listener, kafka: kafka_listener, postgres: postgres_listener } =
        listeners;
    let server = Arc::clone(&supervisor.server);
    let http = supervisor.http.clone();
    let proxy = Arc::clone(&supervisor.namespace_proxy);

    tokio::spawn(Arc::clone(&server).run_periodic_checks());
    tokio::spawn(Arc::clone(&server).discover_fleet_tables());
    tokio::spawn(Arc::clone(&server).follow_certificate());
    tokio::spawn(http.clone().run_sampler());
    let has_journal = server.streams.replication_lag().is_some();
    if has_journal {
        tokio::spawn(notify_predecessor(server.streams.clone(), Arc::clone(&server.current().config)));
    }

    let supervisor = Arc::new(Mutex::new(supervisor));
    let s3 = async {
        let Some(listener) = s3_listener else { return };
        let timeouts = Timeouts {
            write_timeout: Some(S3_STALL_TIMEOUT),
            ..timeouts::response_timeouts([&server.budget.responses])
        };
        let state = Arc::clone(&server);
        let s3_server = server.s3_server.clone().with_timeouts(timeouts);
        let handler = move |request| {
            let endpoint = Arc::clone(&state.current().s3.endpoint);
            let proxied = proxy.may_proxy(&request).then(|| Box::pin(Arc::clone(&proxy).proxy(&request)));
            async move {
                if let Some(proxied) = proxied
                    && let Some(response) = proxied.await
                {
                    return response;
                }
                endpoint.handle(request).await
            }
        };
        s3_server.serve(listener, handler, wait_closed(server.shutdown_signal())).await;
    };

    let mut listening = pin!(maybe_done(async {
        tokio::join!(
            s3,
            http.serve_tcp(http_listener),
            kafka::serve(&server, kafka_listener),
            postgres::serve(&server, postgres_listener)
        )
    }));

    let mut is_yielding = false;
    let result = tokio::select! {
        exit = stop.received() => Ok(exit),
        () = reload_loop(&supervisor, &server, hangups) => Ok(Exit::Terminated),
        // `Supervisor` raises the shutdown signal if it cannot reopen the data manager.
        () = wait_closed(server.shutdown_signal()) => Ok(Exit::Error),
        reason = server.streams.wait_for_fatal_error() => Err(reason),
        () = server.streams.wait_until_due_to_yield(), if server.streams.acks_from_bucket() => {
            is_yielding = true;
            Ok(Exit::Terminated)
        }
        () = listening.as_mut().then(|()| std::future::pending()) => Ok(Exit::Error),
    };

    let stopped_at = Instant::now();
    if result.is_ok() {
        // Clients are still served during the audit, so it adds nothing to the downtime of a rolling update.
        tokio::select! {
            () = audit_store(&server) => {}
            () = listening.as_mut() => {}
        }
    }

    server.stop();
    if server.streams.acks_from_bucket() {
        drop(timeout(BUCKET_ACK_DRAIN_TIMEOUT, listening.as_mut()).await);
    } else {
        listening.as_mut().await;
    }
    if result.is_ok() {
        let published = timeout(PUBLISH_TIMEOUT, server.streams.publish_iceberg());
        let _finished = tokio::join!(write_handover(&server, stopped_at), published, listening);
    }

    drop(timeout(CLOSE_TIMEOUT, run_on_supervisor(&supervisor, Supervisor::close)).await);
    if is_yielding {
        tokio::select! {
            reason = server.streams.wait_for_successor() => return Err(reason),
            _ = stop.received() => {}
        }
    }
    result.map(|exit| if exit == Exit::Terminated { Exit::Done } else { exit })
}

/// Writes again what the store has lost, because the next owner may have no other copy.
async fn audit_store(server: &ServerState) {
    let (of_journal, of_definitions) = (server.streams.clone(), server.streams.clone());
    let definitions = chunk_store::spawn_store_work(move || of_definitions.audit_definitions());
    let _audited = tokio::join!(
        chunk_store::spawn_store_work(move || of_journal.audit_journal()),
        timeout(DEFINITIONS_AUDIT_TIMEOUT, definitions)
    );
}

async fn write_handover(server: &ServerState, stopped_at: Instant) {
    let streams = server.streams.clone();
    let deadline = (stopped_at + HANDOVER_TIMEOUT).max(Instant::now() + HANDOVER_TIME_MIN);
    let reason = match timeout_at(deadline, chunk_store::spawn_store_work(move || streams.hand_over())).await
    {
        Ok(Ok(Ok(()))) => return,
        Ok(Ok(Err(error))) => error.to_string(),
        _ => "the request timed out".to_owned(),
    };
    server.notes().print_line(&if server.streams.acks_from_bucket() {
        format!(
            "cannot write the handover to the bucket, so the next owner will wait a few seconds: {reason}"
        )
    } else {
        format!(
            "the bucket may be missing the latest changes, so keep the data directory, and start the next \
             server in it: {reason}"
        )
    });
}

/// Reloads the configuration on SIGHUP, and reopens the hold when mounts change. Returns when the terminal is closed.
async fn reload_loop(supervisor: &Arc<Mutex<Supervisor>>, server: &ServerState, mut hangups: Signals) {
    let had_terminal = stderr().is_terminal();
    loop {
        let work = tokio::select! {
            // Closing the terminal also sends SIGHUP. In that case stderr is no longer a terminal.
            _ = hangups.received() => if had_terminal && !stderr().is_terminal() { return } else { Supervisor::reload },
            () = mounts::wait_for_change(server) => Supervisor::apply_mount_changes,
        };
        if let Err(error) = run_on_supervisor(supervisor, work).await {
            server.notes().note(&error.message);
        }
    }
}

/// Runs a blocking method of `Supervisor`, which owns the server's components, on its own thread, so that requests and
/// signals are still handled.
async fn run_on_supervisor(
    supervisor: &Arc<Mutex<Supervisor>>,
    work: fn(&mut Supervisor),
) -> CommandResult<()> {
    let supervisor = Arc::clone(supervisor);
    let (done, finished) = oneshot::channel();
    spawn_detached("supervisor", move || {
        work(&mut locked(&supervisor));
        let _nobody_waits = done.send(());
    })?;
    finished.await.map_err(|_| {
        CommandError::new(Exit::Error, "cannot apply the configuration because of an internal error")
    })
}
