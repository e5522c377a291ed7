//! The listener for Kafka's clients. It translates their requests into calls of the named streams: a topic is a stream, and
//! its partitions share the stream's log.

mod broker;
mod configs;
mod connection;
mod fetch;
mod groups;
mod meetings;
mod membership;
mod offsets;
mod positions;
mod produce;
mod scan;
mod session;
mod topics;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use http_server::{Places, Seat};
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

use crate::process::stop_signal::end_of;
use crate::server::daemon::Daemon;
use crate::server::kafka::broker::Broker;

/// The most connections at the same time, if the process may have enough files.
const CONNECTIONS_MAX: usize = 4096;

/// When all places are taken, a connection that has been silent for this long loses its own. Heartbeats come more often.
const SILENCE_MIN: Duration = Duration::from_secs(5);

/// The pause before the next connection is accepted, if the process had no room for one.
const PAUSE: Duration = Duration::from_millis(50);

/// How long the responses to records that are being written may take after the daemon was told to stop.
const DRAIN_MAX: Duration = Duration::from_secs(5);

/// Answers Kafka's clients until the daemon stops.
pub(super) async fn serve(daemon: &Arc<Daemon>, listener: Option<TcpListener>) {
    let Some(listener) = listener.filter(|_| daemon.streams.site().is_some()) else { return };
    // These connections have smaller buffers than those of HTTP.
    let (broker, mut places) =
        (Arc::new(Broker::new(daemon)), Places::new(CONNECTIONS_MAX.min(2 * daemon.budget.connections)));
    meetings::load(&broker).await;
    tokio::select! {
        () = end_of(daemon.running()) => {}
        () = accept(&broker, &listener, &mut places) => {}
        () = meetings::tend(&broker) => {}
    }
    drop(listener);
    let _too_slow = timeout(DRAIN_MAX, places.until_empty()).await;
}

async fn accept(broker: &Arc<Broker>, listener: &TcpListener, places: &mut Places) {
    let connections_max = places.count_max();
    loop {
        match listener.accept().await {
            Ok(_) if !places.make_room(SILENCE_MIN) => {
                broker.say(format!(
                    "a Kafka client was turned away, because {connections_max} are connected already"
                ));
            }
            Ok((socket, _)) => {
                let seat = Seat::default();
                places.spawn(seat.clone(), connection::serve(Arc::clone(broker), socket, seat));
            }
            Err(_) => sleep(PAUSE).await,
        }
    }
}
