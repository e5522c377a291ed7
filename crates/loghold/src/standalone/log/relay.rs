//! `loghold log relay`, `replica` and `take-over`: replicate a log to other machines through NATS JetStream, and fail
//! over to a replica.

use std::path::Path;

use api::chunk_operations::apply::consumer_error;
use api::reports::served_log::RECORD_BYTES_MAX;
use chunk_store::{Role, open_consumer};
use cli::args::relay::{DEFAULT_RELAY_CONSUMER, RelayArguments, StreamArguments};
use cli::args::settings::Settings;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::runtime::{multi_thread_runtime, run_until_stopped};
use cli::process::stop_signal::Cancellation;
use cli::terminal::notes::Notes;
use rtrans::{Create, Log, Options, TransId};

use crate::standalone::log::LogContext;
use crate::standalone::relay::{Cluster, Error, Relay, Replica};

pub(super) fn run(
    context: &LogContext,
    arguments: &RelayArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    let RelayArguments { stream, replicas, consumer } = arguments;
    let relay = Relay::open(context.dir()?, consumer, cluster_config(stream, *replicas, settings));
    until_stopped(relay.map_err(|error| consumer_error(consumer, error))?.run())
}

fn open_replica(
    dir: &Path,
    create: Create,
    stream: &StreamArguments,
    settings: &Settings,
) -> CommandResult<Replica> {
    let options = Options { create, record_bytes_max: RECORD_BYTES_MAX, ..Options::default() };
    // A replica never creates the JetStream stream, so the replication factor is irrelevant.
    Ok(Replica { log: Log::open_follower(dir, options)?, cluster: cluster_config(stream, 1, settings) })
}

pub(super) fn replica(
    context: &LogContext,
    arguments: &StreamArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    until_stopped(open_replica(context.dir()?, Create::IfMissing, arguments, settings)?.run())
}

pub(super) fn fail_over(
    context: &LogContext,
    stream: &StreamArguments,
    settings: &Settings,
) -> CommandResult<Exit> {
    let mut replica = open_replica(context.dir()?, Create::Never, stream, settings)?;
    until_stopped(async move {
        let first = replica.take_over().await? + 1;
        let name = &stream.stream;
        // Register the relay's consumer now, so that trims and sealers wait for the relay even before it first starts.
        let confirmed = TransId::new(first - 1);
        open_consumer(replica.log.reader(), DEFAULT_RELAY_CONSUMER, Role::Relay)?.reset(confirmed)?;
        let advice = "append to it, and keep `loghold log relay` running";
        context
            .notes
            .note(&format!("this log is the primary of the stream {name} from record {first} on: {advice}"));
        Ok(())
    })
}

/// Runs `work` until it ends or a signal arrives.
fn until_stopped<T>(work: impl Future<Output = Result<T, Error>>) -> CommandResult<Exit> {
    let runtime = multi_thread_runtime(1, "worker")?;
    run_until_stopped(runtime, Cancellation::default(), async {
        work.await.map_err(relay_error)?;
        Ok(Exit::Done)
    })
}

fn cluster_config(arguments: &StreamArguments, replicas: u8, settings: &Settings) -> Cluster {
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

fn relay_error(error: Error) -> CommandError {
    match error {
        Error::Log(error) => error.into(),
        Error::Gone { .. } => CommandError::new(Exit::Incomplete, error.to_string()).hint(
            "start from a backup of the log or of another replica (`loghold log backup`) that contains \
             these records",
        ),
        Error::Diverged { after } | Error::Fenced { after } => CommandError::new(
            Exit::Error,
            error.to_string(),
        )
        .hint(format!(
            "run `loghold log truncate --after {after}` to remove the records that only this log has, then \
             `loghold log replica` to follow the stream"
        )),
        other => CommandError::new(Exit::Error, other.to_string()),
    }
}
