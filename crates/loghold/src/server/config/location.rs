//! Derives the node configuration for named streams from `serve DIR` and its options.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::Disk;
use streams::{
    Ack, Endpoints, Identity, IfClaimed, NodeConfig, RetentionRule, Streams, TableCache, table_of,
};
use url::Url;

use crate::args::GlobalArguments;
use crate::args::sealing::directory_url;
use crate::args::serve::{BucketArgument, DEFAULT_NAMESPACE, KafkaAddress, ServeArguments};
use crate::args::settings::{DATA_DIR_VARIABLE, HOLD_DIR};
use crate::process::exit::{CommandError, CommandResult, Exit};
use crate::process::restart::was_fenced;
use crate::server::config::ServerConfig;
use crate::terminal::notes::Notes;

/// The bucket name under which the S3 port serves the streams' store.
pub(crate) const STREAMS_BUCKET: &str = "loghold";

/// The hint for a startup error caused by a store outage. `is_store_outage` recognizes such errors by this text.
const OUTAGE_HINT: &str = "start it again when the store answers";

const API_PORT: u16 = 9700;

/// The data directory, store and namespace of the named streams. A reload cannot change them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StreamsLocation {
    pub(crate) dir: PathBuf,
    /// `None` for the default store inside the data directory.
    store: Option<Url>,
    pub(crate) namespace: String,
}

impl StreamsLocation {
    /// Resolves the location, and adds the defaults that it implies to the other arguments. Returns `None` without DIR.
    pub(crate) fn read(
        arguments: &mut ServeArguments,
        global: &mut GlobalArguments,
    ) -> CommandResult<Option<StreamsLocation>> {
        let Some(dir) = arguments.dir.clone() else {
            ensure_no_stream_options(arguments)?;
            return Ok(None);
        };
        arguments.stream_defaults(global).validate().map_err(CommandError::usage)?;
        let claim = match Identity::read(&dir) {
            // A corrupt identity file is ignored if the options supply everything that it contained.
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
            let message = "--ack bucket needs a store in a bucket, and this one is a directory";
            return Err(CommandError::usage(message).hint(
                "give a new DIR a bucket with --store s3://BUCKET/PREFIX, or leave out --ack and LOGHOLD_ACK",
            ));
        }
        // A fenced server ignores `--take-over`. Otherwise two servers with that option would fence each other forever.
        arguments.take_over &= !was_fenced();
        if arguments.bucket.iter().any(|bucket| bucket.name == STREAMS_BUCKET) {
            let message = format!("the bucket {STREAMS_BUCKET} has the tables of the streams");
            return Err(
                CommandError::usage(message).hint("give yours another name, as in --bucket OTHER=URL")
            );
        }
        arguments.bucket.push(BucketArgument { name: STREAMS_BUCKET.to_owned(), url: location.store_url()? });
        arguments.http.get_or_insert(SocketAddr::from(([127, 0, 0, 1], API_PORT)));
        // The container image sets the variable to its volume. If that is also DIR, the hold (chunk cache) moves into a
        // subdirectory, or its lock would conflict with the streams' lock.
        let is_free = |dirs: OsString| dirs.is_empty() || location.dir == Path::new(&dirs);
        if global.data_dir.is_empty() && std::env::var_os(DATA_DIR_VARIABLE).is_none_or(is_free) {
            global.data_dir.push(location.dir.join(HOLD_DIR));
        }
        Ok(Some(location))
    }

    pub(crate) fn ensure_no_foreign_entries(&self) -> CommandResult<()> {
        Ok(streams::ensure_no_foreign_entries(&self.dir, self.store.is_none())?)
    }

    pub(crate) fn store_url(&self) -> CommandResult<Url> {
        match &self.store {
            Some(url) => Ok(url.clone()),
            None => directory_url(&self.dir.join(NodeConfig::STORE).to_string_lossy())
                .map_err(CommandError::usage),
        }
    }

    /// Returns the node configuration. `endpoints` are the addresses that the claim advertises to other servers.
    pub(crate) fn node_config(
        &self,
        config: &ServerConfig,
        endpoints: Option<Endpoints>,
    ) -> CommandResult<NodeConfig> {
        let ServerConfig { arguments, settings, .. } = config;
        let url = self.store_url()?;
        let endpoint = if self.has_journal() { arguments.source.as_ref() } else { None };
        Ok(NodeConfig {
            dir: self.dir.clone(),
            store: settings
                .open_store_at(url.as_str(), endpoint.map(|url| url.as_str().trim_end_matches('/')))?,
            is_store_in_dir: self.store.is_none(),
            namespace: self.namespace.clone(),
            if_claimed: if arguments.take_over { IfClaimed::TakeOver } else { IfClaimed::Fail },
            machine: hostname(),
            endpoints,
            journal: self.has_journal().then(|| arguments.journal_settings(config.memory())),
        })
    }

    pub(crate) fn has_journal(&self) -> bool {
        self.store.as_ref().is_some_and(|url| url.scheme() != "file")
    }

    /// Claims the namespace and opens the named streams. Blocks the thread.
    pub(crate) fn open_streams(
        &self,
        config: &ServerConfig,
        endpoints: Endpoints,
        streams: &Streams,
    ) -> CommandResult<()> {
        let had_claim = Identity::read(&self.dir)
            .is_ok_and(|identity| identity.is_some_and(|identity| identity.claim.is_some()));
        streams
            .open_node(
                self.node_config(config, Some(endpoints))?,
                config.arguments.stream_defaults(&config.settings.global),
            )
            .map_err(startup_error)?;
        // A store directory created by the user may be world-readable, so a new namespace gets a private folder in it.
        if !self.has_journal()
            && let Some(url) = &self.store
            && let Ok(store) = url.to_file_path()
            && Disk::open_existing(&store).is_ok()
            && !had_claim
        {
            Disk::open(&store.join(&self.namespace)).map_err(streams::Error::from)?;
        }
        Ok(())
    }
}

pub(crate) fn hostname() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns whether startup failed because another server owns the namespace.
pub(crate) fn is_namespace_conflict(error: &CommandError) -> bool {
    error.exit == Exit::Locked && error.message.contains("namespace")
}

/// Returns whether startup failed because the store was unreachable.
pub(crate) fn is_store_outage(error: &CommandError) -> bool {
    error.hint.as_deref() == Some(OUTAGE_HINT)
}

pub(crate) fn startup_error(error: streams::Error) -> CommandError {
    let is_outage = matches!(error, streams::Error::Tables(sealer::Error::Store { is_transient: true, .. }));
    match CommandError::from(error) {
        outage if is_outage => outage.hint(OUTAGE_HINT),
        claimed if is_namespace_conflict(&claimed) => claimed.hint(
            "give this daemon its own with --namespace NAME; if that machine is lost, or this is a restored backup, add --take-over",
        ),
        damaged if damaged.exit == Exit::Corrupt && ["_journal/", "_logs/"].iter().any(|name| damaged.message.contains(name)) => {
            damaged.hint("put that object back, or start on the directory of the last owner; otherwise remove the namespace's folders in _journal and _logs, and add --take-over, which keeps only the sealed rows")
        }
        failure => failure,
    }
}

/// Applies the stream defaults. Warns if `--expire` names a stream that does not exist, since the name may be
/// misspelled.
pub(crate) fn configure_streams(streams: &Streams, config: &ServerConfig, copies: Arc<dyn TableCache>) {
    streams.configure(config.arguments.stream_defaults(&config.settings.global), copies);
    let existing = streams.named();
    let tables = config.arguments.expire.iter().filter_map(RetentionRule::table);
    for table in tables.filter(|table| {
        !existing.is_empty() && existing.iter().all(|stream| table_of(stream.name()) != *table)
    }) {
        Notes::new(&config.settings)
            .note(&format!("--expire names {table}, and there is no such stream yet"));
    }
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
        ("kafka", matches!(arguments.kafka, Some(KafkaAddress::At(_)))),
        ("kafka-advertised", arguments.kafka_advertised.is_some()),
        ("kafka-partitions", arguments.kafka_partitions.is_some()),
        ("kafka-accept-replicas", arguments.kafka_accept_replicas),
        ("group-expiry", arguments.group_expiry.is_some()),
        ("streams-max", arguments.streams_max.is_some()),
    ];
    if let Some((name, _)) = options.into_iter().find(|(_, is_given)| *is_given) {
        return Err(CommandError::usage(format!("--{name} is for named streams"))
            .hint("name their directory: `loghold serve DIR`"));
    }
    Ok(())
}
