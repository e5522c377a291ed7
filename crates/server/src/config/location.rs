//! Derives the node configuration for named streams from `serve DIR` and its options.

use std::path::PathBuf;
use std::sync::Arc;

use cli::args::sealing::directory_url;
use cli::process::exit::{CommandError, CommandResult};
use cli::terminal::notes::Notes;
use host::Disk;
use streams::{
    Endpoints, Identity, IfClaimed, NodeConfig, NotOwner, Streams, TableCache, TableRetentionRule, table_of,
};
use url::Url;

use crate::config::ServerConfig;

/// The bucket name under which the S3 port serves the streams' store.
pub(crate) const STREAMS_BUCKET: &str = "loghold";

/// The hint for a startup error caused by a store outage. `is_store_outage` recognizes such errors by this text.
const OUTAGE_HINT: &str = "start the server again when the store responds and accepts the credentials";

/// The hint for a startup error caused by another owner. `is_namespace_conflict` recognizes such errors by this text.
const CONFLICT_HINT: &str = "give this server its own namespace with --namespace NAME; if that machine is \
                             lost, or this is a restored backup or a copy of the store, add --take-over";

const JOURNAL_HINT: &str = "restore that object, or start on the last owner's directory; otherwise run \
                            `loghold store accept-loss URL` with the URL of --store, which lets the next \
                            start restore everything that is readable";

/// The data directory, store and namespace of the named streams. A reload cannot change them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StreamsLocation {
    pub(crate) dir: PathBuf,
    /// The URL of the streams' store. `None` for the default store inside the data directory.
    pub(super) store: Option<Url>,
    pub(crate) namespace: String,
}

impl StreamsLocation {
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

    /// Returns the configuration of the node that hosts the named streams. `endpoints` are this server's addresses,
    /// which its ownership claim in the store advertises to other servers.
    pub(crate) fn node_config(
        &self,
        config: &ServerConfig,
        endpoints: Option<Endpoints>,
    ) -> CommandResult<NodeConfig> {
        let url = self.store_url()?;
        let endpoint = if self.has_journal() { config.bucket_endpoint.as_ref() } else { None };
        Ok(NodeConfig {
            dir: self.dir.clone(),
            store: config
                .settings
                .open_store_at(url.as_str(), endpoint.map(|url| url.as_str().trim_end_matches('/')))?
                .retrying_denials(),
            is_store_in_dir: self.store.is_none(),
            namespace: self.namespace.clone(),
            if_claimed: if config.take_over { IfClaimed::TakeOver } else { IfClaimed::Fail },
            machine: hostname(),
            endpoints,
            journal: self.has_journal().then(|| config.journal_settings()),
        })
    }

    pub(crate) fn has_journal(&self) -> bool {
        self.store.as_ref().is_some_and(|url| url.scheme() != "file")
    }

    /// Claims the namespace and opens the named streams. `after_failover` is how a promoted standby starts. Blocks the
    /// thread.
    pub(crate) fn open_streams(
        &self,
        config: &ServerConfig,
        endpoints: Endpoints,
        after_failover: Option<IfClaimed>,
        streams: &Streams,
    ) -> CommandResult<()> {
        let had_claim = Identity::read(&self.dir)
            .is_ok_and(|identity| identity.is_some_and(|identity| identity.claim.is_some()));
        let mut node = self.node_config(config, Some(endpoints))?;
        node.if_claimed = after_failover.unwrap_or(node.if_claimed);
        streams.open_node(node, config.stream_defaults.clone()).map_err(startup_error)?;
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
    error.hint.as_deref() == Some(CONFLICT_HINT)
}

/// Returns whether startup failed because the store was unreachable.
pub(crate) fn is_store_outage(error: &CommandError) -> bool {
    error.hint.as_deref() == Some(OUTAGE_HINT)
}

pub(crate) fn startup_error(error: streams::Error) -> CommandError {
    let hint = match &error {
        streams::Error::Tables(sealer::Error::Store { is_transient: true, .. }) => OUTAGE_HINT,
        streams::Error::Tables(sealer::Error::Damaged { name, .. }) if name.starts_with("_journal/") => {
            JOURNAL_HINT
        }
        streams::Error::NotOwner(NotOwner::Fenced { .. } | NotOwner::Backup { .. }) => CONFLICT_HINT,
        _ => return error.into(),
    };
    CommandError::from(error).hint(hint)
}

/// Applies the stream defaults. Warns if `--expire` names a stream that does not exist, since the name may be
/// misspelled.
pub(crate) fn configure_streams(streams: &Streams, config: &ServerConfig, cache: Arc<dyn TableCache>) {
    streams.configure(config.stream_defaults.clone(), cache);
    let existing = streams.named();
    let tables = config.stream_defaults.retention.iter().filter_map(TableRetentionRule::table);
    for table in tables.filter(|table| {
        !existing.is_empty() && existing.iter().all(|stream| table_of(stream.name()) != *table)
    }) {
        Notes::new(&config.settings)
            .note(&format!("--expire names {table}, and there is no such stream yet"));
    }
}
