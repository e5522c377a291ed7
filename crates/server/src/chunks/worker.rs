//! `Worker`: the server's data manager, with its pending downloads and its fleet membership.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api::chunk_operations::context::open_or_create_manager;
use api::chunk_operations::operation::OperationContext;
use api::chunk_operations::pending_downloads::PendingDownloads;
use api::health::Health;
use api::health::condition::HealthCondition;
use cli::process::exit::{CommandError, CommandResult};
use cli::process::stop_signal::Cancellation;
use cli::terminal::notes::Notes;
use data_manager::sources::Sources;
use data_manager::{AwayDir, DataManagerImpl};
use fleet::FleetStore;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::chunks::peers::fleet_peers::FleetPeers;
use crate::chunks::peers::local_files::LocalChunkFiles;
use crate::chunks::peers::sources::PeerSource;
use crate::config::ServerConfig;
use crate::config::Settings;

/// An open hold. It is replaced when a disk is mounted or unmounted, or when its download settings change.
#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) manager: DataManagerImpl,
    pub(crate) pending_downloads: Arc<PendingDownloads>,
    /// The data directories whose disks are not mounted.
    pub(crate) unmounted: Vec<AwayDir>,
    /// The first data directory that is mounted.
    pub(crate) first_dir: PathBuf,
    pub(crate) peers: Option<Arc<FleetPeers>>,
    /// The fleet that this worker belongs to.
    pub(crate) fleet: Option<FleetStore>,
    /// The index of the hold's files by source URL. `None` if no bucket is served.
    pub(crate) local_files: Option<LocalChunkFiles>,
}

impl Worker {
    /// Opens the data manager. It always accepts local files as download sources, because a follower job may follow a
    /// store in a directory. `chunk get` still requires `--allow-files` for them.
    pub(crate) fn open(
        config: &ServerConfig,
        unmounted: Vec<AwayDir>,
        runtime: &Handle,
    ) -> CommandResult<Worker> {
        let settings = &config.settings.without_unmounted(&unmounted);
        let mut parts = Settings::manager_parts_with_files();
        let peers = FleetPeers::from_config(config, settings)?;
        if let Some((fleet, peers)) = config.fleet.as_ref().zip(peers.as_ref()) {
            let _inside = runtime.enter();
            let source = Sources::new(settings.source_options())?.get(fleet)?;
            parts.sources.push((fleet.scheme().to_owned(), Arc::new(PeerSource::new(peers, source))));
        }

        let manager = open_or_create_manager(settings, settings.manager_options()?, parts)?;
        let first_dir = settings.data_dirs().first().cloned().unwrap_or_default();
        let open_rest = || {
            let fleet = config.fleet.as_ref().map(|url| settings.open_store(url.as_str())).transpose()?;
            let files = if config.buckets.is_empty() {
                None
            } else {
                Some(
                    LocalChunkFiles::start(&manager)
                        .map_err(|error| CommandError::io("starting a thread", &error))?,
                )
            };
            Ok((
                resume_pending_downloads(&manager, &first_dir)?,
                fleet.map(|store| FleetStore::new(&store)),
                files,
            ))
        };
        let (pending, fleet, files) = open_rest().inspect_err(|_: &CommandError| manager.close())?;

        Ok(Worker {
            manager,
            pending_downloads: pending,
            unmounted,
            first_dir,
            peers,
            fleet,
            local_files: files,
        })
    }

    /// Returns whether a hold that was opened with `previous` can stay open under `newer`.
    pub(crate) fn is_reusable(previous: &ServerConfig, newer: &ServerConfig) -> bool {
        let fingerprint = |config: &ServerConfig| {
            let settings = &config.settings;
            let global = &settings.global;
            // A fleet worker reads from its peers' buckets with the first key of `--keys`, so in a fleet a change of
            // buckets or keys also reopens the hold.
            let peers = config.fleet.as_ref().map(|fleet| (fleet, &config.buckets, &config.auth.keys));
            format!(
                "{:?}",
                (settings.data_dirs(), global.allow_private, &global.ca_file, &global.mirror, peers)
            )
        };
        fingerprint(previous) == fingerprint(newer)
    }

    /// Returns the context for running an operation on the hold.
    pub(crate) fn operation_context(
        &self,
        settings: &Settings,
        health: &Health,
        notes: Notes,
        until: Cancellation,
    ) -> OperationContext {
        OperationContext {
            manager: self.manager.clone(),
            settings: settings.without_unmounted(&self.unmounted),
            notes,
            pending_downloads: Some(Arc::clone(&self.pending_downloads)),
            cancellation: until,
            health: health.clone(),
            lag: watch::Sender::default(),
        }
    }

    /// Drops the persisted download requests for chunks that have arrived or were removed.
    pub(crate) fn prune_pending_downloads(&self) {
        if let Err(error) = self.pending_downloads.prune(&self.manager) {
            tracing::warn!(%error, "chunks that were already downloaded or removed will be requested again \
                                    at the next start");
        }
    }

    pub(crate) fn health_conditions(&self) -> Vec<HealthCondition> {
        let condition = |AwayDir { dir, mount }: &AwayDir| {
            let message = format!("the disk of {} is not mounted at {}", dir.display(), mount.display());
            HealthCondition::new(
                "disk_away",
                message,
                "Mount the disk. Until then, its chunks cannot be read, and no chunks are downloaded.",
            )
        };
        self.unmounted.iter().map(condition).collect()
    }
}

fn resume_pending_downloads(manager: &DataManagerImpl, dir: &Path) -> CommandResult<Arc<PendingDownloads>> {
    let failed = |error: io::Error| CommandError::io("reading the pending downloads", &error);
    let pending = PendingDownloads::open(dir).map_err(failed)?;
    pending.resume(manager).map_err(failed)?;
    Ok(Arc::new(pending))
}
