//! Builds the `ServerConfig` from the command line, the environment and the config file.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;

use api::plans::file::{log_dir_from_env, read_plan};
use cli::args::serve::{DEFAULT_NAMESPACE, ListenAddress, ServeArguments};
use cli::args::settings::DATA_DIR_VARIABLE;
use cli::args::{self, Arguments, Command, GlobalArguments};
use cli::config;
use cli::process::exit::{CommandError, CommandResult};
use cli::process::restart::was_fenced;
use rtrans::Reader;
use sealer::Plan;
use streams::{Ack, Identity, path_in};
use url::Url;

use crate::config::location::{STREAMS_BUCKET, StreamsLocation};
use crate::config::{
    AuthConfig, HOLD_DIR, KafkaConfig, KafkaListener, NamedBucket, ServedPlan, ServerConfig, Settings,
};

const API_PORT: u16 = 9700;

/// Reads the current configuration, and runs the validations that have no side effects.
pub(crate) fn read() -> CommandResult<ServerConfig> {
    let matches = args::command().get_matches();
    let (parsed, file) = config::load(&matches)?;
    let Arguments { command: Command::Serve(mut arguments), mut global } = parsed else {
        return Err(CommandError::usage("the command is not `serve`"));
    };

    let location = resolve_location(&mut arguments, &mut global)?;
    let settings = Settings::resolve(&global, |name| std::env::var_os(name)).with_headers()?;
    let served_plan = resolve_plan(&mut arguments)?;
    settings.manager_options().map_err(|failure| match settings.data_dirs() {
        [] if arguments.bucket.is_empty() && arguments.log.is_none() => {
            failure.hint("name a directory for the streams, as in `loghold serve ./data`")
        }
        _ => failure,
    })?;

    let listener = match arguments.kafka {
        Some(ListenAddress::At(address)) => KafkaListener::At(address),
        None if arguments.dir.is_some() => KafkaListener::DefaultIfFree,
        Some(ListenAddress::Off) | None => KafkaListener::Off,
    };

    Ok(ServerConfig {
        location,
        stream_defaults: arguments.stream_defaults(&settings.global),
        take_over: arguments.take_over,
        ack: arguments.ack_or_default(),
        round_interval: arguments.put_every_or_default(),
        http: arguments.http,
        s3: arguments.s3,
        s3_advertised: arguments.s3_advertised,
        advertised_host: arguments.advertise,
        external_url: arguments.external_url,
        kafka: KafkaConfig {
            listener,
            advertised: arguments.kafka_advertised,
            default_partitions: arguments.kafka_partitions.unwrap_or(1),
            accepts_replicas: arguments.kafka_accept_replicas,
            schema_registry: arguments.schema_registry,
        },
        postgres: match arguments.postgres {
            Some(ListenAddress::At(address)) => Some(address),
            Some(ListenAddress::Off) | None => None,
        },
        auth: AuthConfig {
            keys: arguments.keys,
            tokens: arguments.http_token,
            tls_cert: arguments.tls_cert,
            tls_key: arguments.tls_key,
        },
        memory: arguments.memory,
        append_wait: arguments.append_wait,
        query_concurrency: arguments.queries,
        query_memory: arguments.query_memory,
        query_disk: arguments.query_disk,
        query_timeout: arguments.query_time,
        is_query_timeout_explicit: file.is_set(&matches, "query-time"),
        buckets: arguments.bucket,
        bucket_endpoint: arguments.source,
        cache_size: arguments.cache_size,
        stale_max: arguments.stale_max,
        log: arguments.log,
        log_retention: arguments.keep,
        served_plan,
        fleet: arguments.fleet,
        settings,
        file,
    })
}

/// Resolves the data directory, store and namespace of `serve DIR`, and adds the defaults that they imply to the other
/// arguments. Returns `None` without DIR.
fn resolve_location(
    arguments: &mut ServeArguments,
    global: &mut GlobalArguments,
) -> CommandResult<Option<StreamsLocation>> {
    let Some(dir) = arguments.dir.clone() else {
        ensure_no_stream_options(arguments)?;
        return Ok(None);
    };
    arguments.stream_defaults(global).validate().map_err(CommandError::usage)?;

    let claim = match Identity::read(&dir) {
        // The identity file in the data directory records its store and namespace. If that file is corrupt,
        // `--take-over` together with `--store` lets the server start without it.
        Err(streams::Error::Invalid(_)) if arguments.take_over && arguments.store.is_some() => None,
        read => read?.and_then(|identity| identity.claim),
    };
    let claimed_store = claim.as_ref().and_then(|claim| Url::parse(claim.store.as_ref()?).ok());
    let location = StreamsLocation {
        store: arguments.store.clone().or(claimed_store),
        namespace: arguments
            .namespace
            .clone()
            .or(claim.map(|claim| claim.namespace))
            .unwrap_or(DEFAULT_NAMESPACE.to_owned()),
        dir,
    };

    if arguments.ack == Some(Ack::Bucket) && !location.has_journal() {
        let message = "--ack bucket needs a store in a bucket, but this store is a directory";
        return Err(CommandError::usage(message)
            .hint("start with a new DIR and --store s3://BUCKET/PREFIX, or omit --ack and LOGHOLD_ACK"));
    }

    // A server that restarts after being fenced ignores `--take-over`. Otherwise two servers with that option would
    // fence each other forever.
    arguments.take_over &= !was_fenced();

    if arguments.bucket.iter().any(|bucket| bucket.name == STREAMS_BUCKET) {
        let message = format!("the bucket name {STREAMS_BUCKET} is reserved for stream tables");
        return Err(CommandError::usage(message).hint("choose another name, as in --bucket OTHER=URL"));
    }
    arguments.bucket.push(NamedBucket { name: STREAMS_BUCKET.to_owned(), url: location.store_url()? });
    arguments.http.get_or_insert(SocketAddr::from(([127, 0, 0, 1], API_PORT)));

    // The data manager defaults to a subdirectory of DIR. That also applies if `LOGHOLD_DATA_DIR` names DIR itself, as
    // it can in the container image, because its directory lock would conflict with that of the streams.
    let is_free = |dirs: OsString| dirs.is_empty() || location.dir == Path::new(&dirs);
    if global.data_dir.is_empty() && std::env::var_os(DATA_DIR_VARIABLE).is_none_or(is_free) {
        global.data_dir.push(location.dir.join(HOLD_DIR));
    }
    Ok(Some(location))
}

/// Reads the plan of `--plan`, and adds the log and the bucket that it implies to the other arguments.
fn resolve_plan(arguments: &mut ServeArguments) -> CommandResult<Option<ServedPlan>> {
    let Some(file) = arguments.plan.clone() else {
        if let Some(log) = &arguments.log {
            Reader::open(log)?;
        }
        return Ok(None);
    };
    let plan = read_plan(&file)?;
    let log = arguments.log.clone().or_else(log_dir_from_env);
    let log =
        log.ok_or_else(|| CommandError::usage("no log is given").hint("give --log DIR, or set LOGHOLD_LOG"))?;
    Reader::open(&log).map_err(sealer::Error::from)?;
    // With `--http` the server accepts appends, so it opens the plan's log as its writer. Without `--http` or `--log`,
    // it only reads the log in `LOGHOLD_LOG`, which another process may then write.
    if arguments.log.is_none() && arguments.http.is_some() {
        arguments.log = Some(log.clone());
    }
    // Also serve the bucket that the log is sealed into.
    arguments.bucket.extend(bucket_for_plan(&plan, arguments)?);
    Ok(Some(ServedPlan { plan, file, log }))
}

/// Returns the bucket that the log is sealed into, named after the dataset. Returns `None` if a configured bucket
/// already contains the plan's store.
fn bucket_for_plan(plan: &Plan, arguments: &ServeArguments) -> CommandResult<Option<NamedBucket>> {
    let url = Url::parse(&plan.store).map_err(|error| CommandError::usage(error.to_string()))?;
    if arguments.bucket.iter().any(|bucket| path_in(&url, &bucket.url).is_some()) {
        return Ok(None);
    }
    let name = NamedBucket::sanitize_name(&plan.dataset);
    if arguments.bucket.iter().any(|bucket| bucket.name == name) {
        let message = format!(
            "the log is sealed into {}, but the bucket {name} points to a different location",
            plan.store
        );
        return Err(
            CommandError::usage(message).hint("add the store as a bucket too, with --bucket OTHER_NAME=URL")
        );
    }
    Ok(Some(NamedBucket { name, url }))
}

fn ensure_no_stream_options(arguments: &ServeArguments) -> CommandResult<()> {
    let options = [
        ("store", arguments.store.is_some()),
        ("ack", arguments.ack.is_some()),
        ("put-every", arguments.put_every.is_some()),
        ("advertise", arguments.advertise.is_some()),
        ("seal-after", arguments.seal_after.is_some()),
        ("expire", !arguments.expire.is_empty()),
        ("grace", arguments.grace.is_some()),
        ("namespace", arguments.namespace.is_some()),
        ("take-over", arguments.take_over),
        ("kafka", matches!(arguments.kafka, Some(ListenAddress::At(_)))),
        ("kafka-advertised", arguments.kafka_advertised.is_some()),
        ("kafka-partitions", arguments.kafka_partitions.is_some()),
        ("kafka-accept-replicas", arguments.kafka_accept_replicas),
        ("schema-registry", arguments.schema_registry.is_some()),
        ("store-iceberg", arguments.store_iceberg),
        ("group-expiry", arguments.group_expiry.is_some()),
        ("streams-max", arguments.streams_max.is_some()),
    ];
    if let Some((name, _)) = options.into_iter().find(|(_, is_given)| *is_given) {
        return Err(CommandError::usage(format!("--{name} applies only to named streams"))
            .hint("give their directory: `loghold serve DIR`"));
    }
    Ok(())
}
