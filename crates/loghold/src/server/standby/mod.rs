//! Standby mode and failover: while another server owns the namespace, this server proxies its clients to the owner,
//! and waits to take over.
//!
//! A standby opens no stream, log or chunk cache. It keeps its sockets when it becomes the owner, so no connection is
//! rejected during a failover.

mod probing;
mod watching;

use std::sync::Arc;
use std::time::Duration;

use budget::Budget;
use host::{Clock, Disk};
use rustix::process::Signal;
use streams::{Beginning, Door, Standby};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::process::again::{begin_overtaken, was_overtaken};
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::stop_signal::{Signals, StopSignal, end_of};
use crate::server::access::{Credentials, PerPort, Sockets};
use crate::server::chosen::Chosen;
use crate::server::door::{door_of, own_door_of};
use crate::server::http::standby::answer;
use crate::server::named::{failure_of_start, is_of_outage};
use crate::server::standby::watching::Watching;
use crate::server::to_owner::{Port, Ports, Route, pass_bytes};
use crate::terminal::notes::Notes;

/// The delay before retrying a startup that failed because of a store outage.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// What a server does after checking who owns its namespace.
pub(super) enum Next {
    /// Start as the owner. If another server claims the namespace first, restart as a standby if `may_stand_by` is set,
    /// and fail otherwise.
    Start {
        may_stand_by: bool,
    },
    /// Failover: this server was a standby, and has claimed the namespace.
    TakeOver(Box<StoodBy>),
    End(Exit),
}

/// A standby that has claimed the namespace. Its proxy keeps clients waiting until the server has started.
pub(super) struct StoodBy {
    pub(super) sockets: Option<Sockets>,
    /// Buffers a stop signal that arrives during the failover.
    pub(super) stop: StopSignal,
    /// Whether the startup report has been printed.
    pub(super) has_reported: bool,
    /// Whether the sockets came from systemd, which then also restarts the server.
    is_handed: bool,
    own: Arc<Ports>,
    route: watch::Sender<Route>,
    running: watch::Sender<()>,
}

impl StoodBy {
    /// Completes the failover: routes the waiting clients to this server's own ports, and stops the proxy's listeners.
    pub(super) fn hand_over(self) -> StopSignal {
        // Switch the route first. In the other order, a waiting client could be rejected.
        self.route.send_replace(Route::To(self.own));
        drop(self.running);
        self.stop
    }
}

/// Runs as a standby for as long as another server owns the namespace. Calls `report` once clients can be served.
pub(super) fn wait(
    config: &Arc<Chosen>,
    runtime: &Runtime,
    report: impl Fn(&Sockets) -> Outcome<()>,
) -> Outcome<Next> {
    let Some(location) = config.location.as_ref().filter(|location| location.has_journal()) else {
        return Ok(Next::Start { may_stand_by: false });
    };
    let credentials = Credentials::read(&config.arguments)?;
    // Creates the directory. An error is reported later, when the streams open it.
    drop(Disk::open(&location.dir));
    let mut standby =
        match Standby::begin(&location.site(config, None)?, &Clock::system()).map_err(failure_of_start)? {
            Beginning::Alone => return Ok(Next::Start { may_stand_by: false }),
            Beginning::First => return Ok(Next::Start { may_stand_by: true }),
            Beginning::Standby(standby) if !standby.can_follow() => {
                return Err(failure_of_start(standby.refusal()));
            }
            Beginning::Standby(standby) => *standby,
        };
    let sockets = Sockets::open(&config.arguments, &credentials, &Notes::new(&config.settings))?;
    let endpoints = door_of(config, &sockets);
    if let Some(owner) = &standby.owner().door {
        expect_as_guarded(&endpoints, owner)?;
    }
    standby.set_door(endpoints);
    runtime.block_on(stand_by(standby, config, Arc::new(credentials), sockets, report))
}

/// Handles a startup error. After a store outage, a server that has already served clients restarts itself, because it
/// may have no supervisor to restart it.
pub(super) fn after_failure(
    error: Failure,
    promoted: Option<Box<StoodBy>>,
    config: &Chosen,
    runtime: &Runtime,
) -> Outcome<Exit> {
    let was_serving = was_overtaken()
        || promoted.as_ref().is_some_and(|promoted| promoted.has_reported && !promoted.is_handed);
    if !(was_serving && is_of_outage(&error)) {
        return Err(error);
    }
    Notes::new(&config.settings).tell(&format!("{}; trying again", error.message));
    runtime.block_on(async {
        let mut stop = if let Some(promoted) = promoted { promoted.stop } else { StopSignal::listen()? };
        let exit = timeout(AGAIN_AFTER, stop.received()).await.map_err(|_| begin_overtaken())?;
        Ok(if exit == Exit::Terminated { Exit::Done } else { exit })
    })
}

/// Fails if the owner requires authentication and this standby does not, because an automatic failover would then
/// expose the data.
fn expect_as_guarded(local: &Door, owner: &Door) -> Outcome<()> {
    let lacking = [
        ("--http-token", owner.has_tokens && !local.has_tokens),
        ("--keys", owner.has_keys && !local.has_keys),
    ];
    if let Some((option, _)) = lacking.into_iter().find(|(_, is_lacking)| *is_lacking) {
        let message = format!(
            "the last owner of this namespace has {option}, and this daemon would serve its records without"
        );
        return Err(Failure::usage(message).hint(format!(
            "give this one {option} too; to do without, stop the owner, and add --take-over"
        )));
    }
    Ok(())
}

async fn stand_by(
    standby: Standby,
    config: &Arc<Chosen>,
    credentials: Arc<Credentials>,
    sockets: Sockets,
    report: impl Fn(&Sockets) -> Outcome<()>,
) -> Outcome<Next> {
    let mut stop = StopSignal::listen()?;
    let mut hangups = Signals::listen(&[Signal::HUP])?;
    let route =
        watch::Sender::new(Route::Held { reason: "the owner has not answered yet".to_owned(), since: None });
    let running = watch::Sender::new(());
    let PerPort { s3, http, kafka } = sockets.listeners()?;
    let budget = Budget::new(config.memory());
    for (listener, port) in [(s3, Port::Engines), (kafka, Port::Kafka)] {
        tokio::spawn(pass_bytes(listener, port, route.subscribe(), running.subscribe(), budget.connections));
    }
    let server = credentials.server(&budget).with_http2();
    let shared = (Arc::clone(&credentials), route.subscribe(), running.subscribe());
    let shutdown = end_of(running.subscribe());
    let http_proxy = tokio::spawn(async move {
        let Some(listener) = http else { return };
        server
            .serve_peers(listener, move |request, address| answer(shared.clone(), request, address), shutdown)
            .await;
    });
    let notes = Notes::new(&config.settings);
    let mut has_reported = false;
    let on_ready = || {
        if !std::mem::replace(&mut has_reported, true) {
            report(&sockets)?;
            notes.say("clients can use these addresses like those of the owner; ^C stops");
        }
        Ok(())
    };
    let reloads = async {
        loop {
            hangups.received().await;
            match Credentials::read(&config.arguments) {
                Ok(newer) => {
                    credentials.replace(newer);
                    notes.say("token and certificate were read again");
                }
                Err(error) => notes.say(&error.message),
            }
        }
    };
    let mut monitor =
        Box::pin(Watching::new(standby, config, door_of(config, &sockets), &route).until_claimed(on_ready));
    let stopped = tokio::select! {
    claimed = &mut monitor => {
    claimed?;
    None
    }
            exit = stop.received() => Some(exit),
            () = reloads => None,
        };
    if let Some(exit) = stopped {
        // `monitor` is no longer polled, but must stay alive: it owns the proxy connections of the in-flight requests.
        drop(running);
        sockets.refuse();
        drop(http_proxy.await);
        return Ok(Next::End(if exit == Exit::Terminated { Exit::Done } else { exit }));
    }
    drop(monitor);
    notes.say("taking the namespace over");
    let local_ports = Arc::new(Ports::of(&own_door_of(config, &sockets), config));
    let is_socket_activated = sockets.is_handed;
    Ok(Next::TakeOver(Box::new(StoodBy {
        sockets: Some(sockets),
        stop,
        has_reported,
        is_handed: is_socket_activated,
        own: local_ports,
        route,
        running,
    })))
}
