//! `loghold log relay`, `replica` and `take-over`: replicate a log to other machines through NATS JetStream, and fail
//! over to a replica.

use std::path::Path;

use chunk_store::{Role, open_consumer};
use rtrans::{Create, Log, Options, TransId};

use crate::args::relay::{RELAY, RelayArguments, StreamArguments};
use crate::args::settings::Settings;
use crate::commands::log::Context;
use crate::operations::apply::of_consumer;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::runtime::{run_until_stopped, runtime_with_threads};
use crate::process::stop_signal::Until;
use crate::relay::{Cluster, Error, Relay, Replica};
use crate::reports::served_log::RECORD_BYTES_MAX;
use crate::terminal::notes::Notes;

pub(super) fn run(context: &Context, arguments: &RelayArguments, settings: &Settings) -> Outcome<Exit> {
    let RelayArguments { stream, replicas, consumer } = arguments;
    let relay = Relay::open(context.dir()?, consumer, cluster(stream, *replicas, settings));
    until_stopped(relay.map_err(|error| of_consumer(consumer, error))?.run())
}

fn open_replica(
    dir: &Path,
    create: Create,
    stream: &StreamArguments,
    settings: &Settings,
) -> Outcome<Replica> {
    let options = Options { create, record_bytes_max: RECORD_BYTES_MAX, ..Options::default() };
    // A replica never creates the JetStream stream, so the replication factor is irrelevant.
    Ok(Replica { log: Log::open_follower(dir, options)?, cluster: cluster(stream, 1, settings) })
}

pub(super) fn replica(context: &Context, arguments: &StreamArguments, settings: &Settings) -> Outcome<Exit> {
    until_stopped(open_replica(context.dir()?, Create::IfMissing, arguments, settings)?.run())
}

pub(super) fn take_over(context: &Context, stream: &StreamArguments, settings: &Settings) -> Outcome<Exit> {
    let mut replica = open_replica(context.dir()?, Create::Never, stream, settings)?;
    until_stopped(async move {
        let first = replica.take_over().await? + 1;
        let name = &stream.stream;
        // Register the relay's consumer now, so that trims and sealers wait for the relay even before it first starts.
        let confirmed = TransId::new(first - 1);
        open_consumer(replica.log.reader(), RELAY, Role::Relay)?.reset(confirmed)?;
        let advice = "append to it, and keep `loghold log relay` running";
        context.notes.say(&format!("this log has the stream {name} from record {first} on: {advice}"));
        Ok(())
    })
}

/// Runs `work` until it ends or a signal arrives.
fn until_stopped<T>(work: impl Future<Output = Result<T, Error>>) -> Outcome<Exit> {
    let runtime = runtime_with_threads(1, "worker")?;
    run_until_stopped(runtime, Until::default(), async {
        work.await.map_err(failure)?;
        Ok(Exit::Done)
    })
}

fn cluster(arguments: &StreamArguments, replicas: u8, settings: &Settings) -> Cluster {
    Cluster {
        servers: arguments.nats.clone(),
        monitors: arguments.monitor.clone(),
        credentials: arguments.creds.clone(),
        ca_files: settings.source_options().ca_files.clone(),
        stream: arguments.stream.clone(),
        replicas: replicas.into(),
        notes: Notes::new(settings),
    }
}

fn failure(error: Error) -> Failure {
    match error {
        Error::Log(error) => error.into(),
        Error::Gone { .. } => Failure::new(Exit::Incomplete, error.to_string()).hint(
            "begin with a backup of the log or of another replica (`loghold log backup`), which has them",
        ),
        Error::Parted { after } | Error::TakenOver { after } => Failure::new(Exit::Error, error.to_string()).hint(format!(
            "`loghold log truncate --after {after}` removes what only this log has, and `loghold log replica` follows the stream then"
        )),
        other => Failure::new(Exit::Error, other.to_string()),
    }
}
