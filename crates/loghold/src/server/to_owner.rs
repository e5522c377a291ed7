//! `Route`: where a standby sends its clients at the moment.

use std::sync::Arc;
use std::time::Duration;

use streams::Door;
use tokio::io::copy_bidirectional;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::process::stop_signal::end_of;
use crate::server::chosen::Chosen;
use crate::server::forward::Peer;

/// How long a client is held while there is no owner. A take-over takes less.
const HOLD_MAX: Duration = Duration::from_secs(20);

/// The pause before an owner is dialled again that has refused a connection.
const PAUSE: Duration = Duration::from_millis(50);

/// The ports of an owner.
#[derive(Debug)]
pub(super) struct Ports([Option<Peer>; 3]);

#[derive(Clone, Copy, Debug)]
pub(super) enum Port {
    Engines,
    Operators,
    Kafka,
}

#[derive(Clone, Debug)]
pub(super) enum Route {
    /// The owner answers.
    To(Arc<Ports>),
    /// Clients are held. It has the reason, and since when an owner that has answered does not.
    Held(String, Option<Instant>),
}

impl Ports {
    pub(super) fn of(door: &Door, chosen: &Chosen) -> Ports {
        let peer = |address: &Option<String>| {
            Some(Peer::new(address.as_ref()?, door, chosen.arguments.tls_cert.clone()))
        };
        Ports([&door.engines, &door.http, &door.kafka].map(peer))
    }

    pub(super) fn get(&self, port: Port) -> Option<&Peer> {
        self.0.get(port as usize)?.as_ref()
    }

    /// Ends all connections to this owner. A stalled one would keep their clients for ever.
    pub(super) fn give_up(&self) {
        self.0.iter().flatten().for_each(Peer::give_up);
    }
}

impl Route {
    /// Returns why clients should not be sent here. A standby stays ready during a take-over, because it holds them.
    pub(super) fn why_not_ready(&self) -> Option<&str> {
        match self {
            Route::Held(why, since) if since.is_none_or(|since| since.elapsed() > HOLD_MAX) => Some(why),
            _ => None,
        }
    }
}

/// Holds a client until an owner takes its connection. Returns the reason if none does in time, or if there is none when
/// the sender of `running` is dropped: a standby that stops looks for no further owner.
pub(super) async fn connect<T>(
    (mut route, running): (watch::Receiver<Route>, watch::Receiver<()>),
    port: Port,
    dial: impl AsyncFn(&Peer) -> std::io::Result<T>,
) -> Result<(T, Arc<Ports>), String> {
    let end = Instant::now() + HOLD_MAX;
    loop {
        let is_stopping = running.has_changed().is_err();
        let now = route.borrow_and_update().clone();
        let why = match now {
            Route::To(ports) => match dial(ports.get(port).ok_or("the owner has no such port")?).await {
                Ok(connection) => return Ok((connection, ports)),
                Err(error) => format!("the owner does not answer: {error}"),
            },
            Route::Held(why, _) if is_stopping => return Err(why),
            Route::Held(why, _) => why,
        };
        if timeout_at(end, sleep(PAUSE)).await.is_err() {
            return Err(why);
        }
    }
}

/// Passes the bytes of each client on, until the sender of `running` is dropped. Its connections go on after that.
pub(super) async fn pass_bytes(
    listener: Option<TcpListener>,
    (route, port): (watch::Receiver<Route>, Port),
    (running, count_max): (watch::Receiver<()>, usize),
) {
    let (Some(listener), places) = (listener, Arc::new(tokio::sync::Semaphore::new(count_max))) else {
        return;
    };
    loop {
        let accepted = tokio::select! {
            () = end_of(running.clone()) => return,
            accepted = listener.accept() => accepted,
        };
        // The owner ends idle connections, which frees their places here too.
        let (Ok((mut client, _)), Ok(place)) = (accepted, Arc::clone(&places).try_acquire_owned()) else {
            sleep(PAUSE).await;
            continue;
        };
        let way = (route.clone(), running.clone());
        tokio::spawn(async move {
            let Ok((mut owner, ports)) = connect(way, port, Peer::dial).await else { return };
            let (_slower, _place) = (client.set_nodelay(true), place);
            let Some(end) = ports.get(port).map(Peer::until_given_up) else { return };
            tokio::select! {
                _ended = copy_bidirectional(&mut client, &mut owner) => {}
                () = end => {}
            }
        });
    }
}
