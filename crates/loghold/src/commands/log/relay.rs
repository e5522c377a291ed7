//! `loghold log relay` and `loghold log replica`: a log on more than one machine.

use rtrans::{Create, Options};

use crate::args::relay::{RelayArguments, StreamArguments};
use crate::commands::log::{Context, RECORD_BYTES_MAX, of_consumer};
use crate::exit::{Exit, Failure, Outcome};
use crate::relay::{Cluster, Error, Notice, Relay, Replica};
use crate::runtime::{run_until_stopped, runtime_with_threads};
use crate::settings::Settings;
use crate::stop_signal::Until;

pub(super) fn run(context: &Context, arguments: &RelayArguments, settings: &Settings) -> Outcome<Exit> {
    let cluster = Cluster { replicas: arguments.replicas.into(), ..cluster(&arguments.stream, settings) };
    let relay = Relay::open(context.dir()?, &arguments.consumer, cluster);
    let mut relay = relay.map_err(|error| match error {
        Error::Log(error) => of_consumer(&arguments.consumer, error),
        other => failure(other),
    })?;
    until_stopped(
        async move { relay.run(&mut |notice: Notice| context.notes.say(&notice.to_string())).await },
    )
}

fn open_replica(
    context: &Context,
    create: Create,
    arguments: &StreamArguments,
    settings: &Settings,
) -> Outcome<Replica> {
    let options = Options { create, record_bytes_max: RECORD_BYTES_MAX, ..Options::default() };
    Replica::open(context.dir()?, options, cluster(arguments, settings)).map_err(failure)
}

pub(super) fn replica(context: &Context, arguments: &StreamArguments, settings: &Settings) -> Outcome<Exit> {
    let mut replica = open_replica(context, Create::IfMissing, arguments, settings)?;
    until_stopped(
        async move { replica.run(&mut |notice: Notice| context.notes.say(&notice.to_string())).await },
    )
}

pub(super) fn take_over(
    context: &Context,
    arguments: &StreamArguments,
    settings: &Settings,
) -> Outcome<Exit> {
    let mut replica = open_replica(context, Create::Never, arguments, settings)?;
    until_stopped(async move {
        let last = replica.take_over(&mut |notice: Notice| context.notes.say(&notice.to_string())).await?;
        context.notes.say(&format!(
            "this log has the stream {} from record {} on: append to it, and keep `loghold log relay` running",
            arguments.stream,
            last + 1
        ));
        Ok(())
    })
}

/// Runs `work` until it ends or a signal arrives.
fn until_stopped<T>(work: impl Future<Output = Result<T, Error>>) -> Outcome<Exit> {
    let runtime = runtime_with_threads(1, "worker")?;
    run_until_stopped(runtime, Until::default(), async { work.await.map(|_| Exit::Done).map_err(failure) })
}

fn cluster(arguments: &StreamArguments, settings: &Settings) -> Cluster {
    Cluster {
        servers: arguments.nats.clone(),
        monitors: arguments.monitor.clone(),
        credentials: arguments.creds.clone(),
        ca_files: settings.source_options().ca_files.clone(),
        ..Cluster::new(&arguments.stream)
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
