//! Standing by: while another daemon has the namespace, this one passes its clients on, and waits to take over.
//!
//! It opens no stream, hold or log meanwhile. Its sockets go to the daemon that it becomes, so no connection is refused.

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
use crate::server::access::{Credentials, Sockets};
use crate::server::chosen::Chosen;
use crate::server::door::{door_of, own_door_of};
use crate::server::http::standby::answer;
use crate::server::named::{failure_of_start, is_of_outage};
use crate::server::standby::watching::Watching;
use crate::server::to_owner::{Port, Ports, Route, pass_bytes};
use crate::terminal::notes::Notes;

/// The pause before a start that an outage has stopped begins again.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// What a daemon does after it has looked at its namespace.
pub(super) enum Next {
    /// It starts. If another daemon comes first, it fails, or begins again to stand by.
    Start {
        may_stand_by: bool,
    },
    /// It has stood by, and has claimed the namespace.
    TakeOver(Box<StoodBy>),
    End(Exit),
}

/// A standby whose clients are held until the daemon has started.
pub(super) struct StoodBy {
    pub(super) sockets: Option<Sockets>,
    /// A signal that comes during the take-over waits in here.
    pub(super) stop: StopSignal,
    /// Whether it has printed its addresses.
    pub(super) has_reported: bool,
    /// Whether systemd has given it its sockets, and starts it again.
    is_handed: bool,
    own: Arc<Ports>,
    route: watch::Sender<Route>,
    running: watch::Sender<()>,
}

impl StoodBy {
    /// Stops accepting, and sends the clients that are held to the daemon itself.
    pub(super) fn hand_over(self) -> StopSignal {
        // In the other order, a client that is held could be refused.
        self.route.send_replace(Route::To(self.own));
        drop(self.running);
        self.stop
    }
}

/// Stands by if another daemon has the namespace. `report` is called when clients can first be served.
pub(super) fn wait(
    chosen: &Arc<Chosen>,
    runtime: &Runtime,
    report: impl Fn(&Sockets) -> Outcome<()>,
) -> Outcome<Next> {
    let Some(location) = chosen.location.as_ref().filter(|own| own.has_journal()) else {
        return Ok(Next::Start { may_stand_by: false });
    };
    let credentials = Credentials::read(&chosen.arguments)?;
    // The streams report a failure.
    drop(Disk::open(&location.dir));
    let mut standby =
        match Standby::begin(&location.site(chosen, None)?, &Clock::system()).map_err(failure_of_start)? {
            Beginning::Alone => return Ok(Next::Start { may_stand_by: false }),
            Beginning::First => return Ok(Next::Start { may_stand_by: true }),
            Beginning::Standby(standby) if !standby.can_follow() => {
                return Err(failure_of_start(standby.refusal()));
            }
            Beginning::Standby(standby) => *standby,
        };
    let sockets = Sockets::open(&chosen.arguments, &credentials, &Notes::new(&chosen.settings))?;
    let door = door_of(chosen, &sockets);
    standby.owner().door.iter().try_for_each(|owner| expect_as_guarded(&door, owner))?;
    standby.set_door(door);
    runtime.block_on(stand_by(standby, (chosen, Arc::new(credentials)), sockets, report))
}

/// Ends a start that has failed. If the cause is an outage, a daemon that has been on duty begins again, because nobody
/// may be there to start it.
pub(super) fn after_failure(
    failure: Failure,
    stood_by: Option<Box<StoodBy>>,
    (chosen, runtime): (&Chosen, &Runtime),
) -> Outcome<Exit> {
    let was_on_duty =
        was_overtaken() || stood_by.as_ref().is_some_and(|own| own.has_reported && !own.is_handed);
    if !(was_on_duty && is_of_outage(&failure)) {
        return Err(failure);
    }
    Notes::new(&chosen.settings).tell(&format!("{}; trying again", failure.message));
    runtime.block_on(async {
        let mut stop = stood_by.map_or_else(StopSignal::listen, |own| Ok(own.stop))?;
        let exit = timeout(AGAIN_AFTER, stop.received()).await.map_err(|_| begin_overtaken())?;
        Ok(if exit == Exit::Terminated { Exit::Done } else { exit })
    })
}

/// A daemon that takes over by itself must not open what its owner has kept closed.
fn expect_as_guarded(own: &Door, owner: &Door) -> Outcome<()> {
    let lacking =
        [("--http-token", owner.has_tokens && !own.has_tokens), ("--keys", owner.has_keys && !own.has_keys)];
    lacking.into_iter().find(|(_, is_lacking)| *is_lacking).map_or(Ok(()), |(option, _)| {
        let message = format!(
            "the last owner of this namespace has {option}, and this daemon would serve its records without"
        );
        Err(Failure::usage(message)
            .hint(format!("give this one {option} too; to do without, stop the owner, and add --take-over")))
    })
}

async fn stand_by(
    standby: Standby,
    (chosen, credentials): (&Arc<Chosen>, Arc<Credentials>),
    sockets: Sockets,
    report: impl Fn(&Sockets) -> Outcome<()>,
) -> Outcome<Next> {
    let (mut stop, mut hangups) = (StopSignal::listen()?, Signals::listen(&[Signal::HUP])?);
    let (route, running) = (
        watch::Sender::new(Route::Held("the owner has not answered yet".to_owned(), None)),
        watch::Sender::new(()),
    );
    let ([engines, operators, kafka], budget) = (sockets.listeners()?, Budget::new(chosen.memory()));
    for (listener, port) in [(engines, Port::Engines), (kafka, Port::Kafka)] {
        tokio::spawn(pass_bytes(
            listener,
            (route.subscribe(), port),
            (running.subscribe(), budget.connections),
        ));
    }
    let (server, shared, end) = (
        credentials.server(&budget).with_http2(),
        (Arc::clone(&credentials), route.subscribe(), running.subscribe()),
        end_of(running.subscribe()),
    );
    let answering = tokio::spawn(async move {
        let Some(listener) = operators else { return };
        server
            .serve_peers(listener, move |request, address| answer(shared.clone(), request, address), end)
            .await;
    });
    let (notes, mut has_reported) = (Notes::new(&chosen.settings), false);
    let on_duty = || {
        if !std::mem::replace(&mut has_reported, true) {
            report(&sockets)?;
            notes.say("clients can use these addresses like those of the owner; ^C stops");
        }
        Ok(())
    };
    let reloads = async {
        loop {
            hangups.received().await;
            let read = Credentials::read(&chosen.arguments).map(|newer| credentials.replace(newer));
            notes.say(&read.map_or_else(
                |failure| failure.message,
                |()| "token and certificate were read again".to_owned(),
            ));
        }
    };
    let mut watching =
        Box::pin(Watching::new(standby, (chosen, door_of(chosen, &sockets)), &route).until_claimed(on_duty));
    let stopped = tokio::select! {
        claimed = &mut watching => claimed.map(|()| None)?,
        exit = stop.received() => Some(exit),
        () = reloads => None,
    };
    if let Some(exit) = stopped {
        // The watching is not polled any more, and is kept because the requests that are under way need its connections.
        drop(running);
        sockets.refuse();
        drop(answering.await);
        return Ok(Next::End(if exit == Exit::Terminated { Exit::Done } else { exit }));
    }
    drop(watching);
    notes.say("taking the namespace over");
    let own = Arc::new(Ports::of(&own_door_of(chosen, &sockets), chosen));
    let is_handed = sockets.is_handed;
    Ok(Next::TakeOver(Box::new(StoodBy {
        sockets: Some(sockets),
        stop,
        has_reported,
        is_handed,
        own,
        route,
        running,
    })))
}
