//! `Worker`: the server's hold (chunk cache), with its pending downloads and its fleet membership.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use data_manager::sources::Sources;
use data_manager::{AwayDir, Hold};
use fleet::Board;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::args::settings::Settings;
use crate::health::Health;
use crate::health::trouble::Trouble;
use crate::operations::context::open_or_make;
use crate::operations::operation::Work;
use crate::operations::wishes::Wishes;
use crate::process::exit::{Failure, Outcome};
use crate::process::stop_signal::Until;
use crate::server::chosen::Chosen;
use crate::server::peers::held::HeldFiles;
use crate::server::peers::neighbours::Neighbours;
use crate::server::peers::workers::WorkerSource;
use crate::terminal::notes::Notes;

/// An open hold. It is replaced when a disk is mounted or unmounted, or when its download settings change.
#[derive(Debug)]
pub(super) struct Worker {
    pub(super) hold: Hold,
    pub(super) wishes: Arc<Wishes>,
    /// The data directories whose disks are not mounted.
    pub(super) away: Vec<AwayDir>,
    /// The first data directory that is mounted.
    pub(super) first_dir: PathBuf,
    pub(super) neighbours: Option<Arc<Neighbours>>,
    /// The fleet that this worker belongs to.
    pub(super) fleet: Option<Board>,
    /// The index of the hold's files by source URL. `None` if no bucket is served.
    pub(super) held: Option<HeldFiles>,
}

impl Worker {
    /// Opens the hold. It accepts local files as sources, because followers may use them. `chunk get` still requires
    /// `--allow-files`.
    pub(super) fn open(config: &Chosen, unmounted: Vec<AwayDir>, runtime: &Handle) -> Outcome<Worker> {
        let arguments = &config.arguments;
        let settings = &config.settings.without(&unmounted);
        let mut parts = Settings::hold_parts_with_files();
        let peers = Neighbours::of(arguments, settings)?;
        if let Some((fleet, peers)) = arguments.fleet.as_ref().zip(peers.as_ref()) {
            let _inside = runtime.enter();
            let source = Sources::new(settings.source_options())?.get(fleet)?;
            parts.sources.push((fleet.scheme().to_owned(), Arc::new(WorkerSource::new(peers, source))));
        }
        let hold = open_or_make(settings, settings.hold_options()?, parts)?;
        let first_dir = settings.data_dirs().first().cloned().unwrap_or_default();
        let open_rest = || {
            let fleet = arguments.fleet.as_ref().map(|url| settings.store(url.as_str())).transpose()?;
            let files = if arguments.bucket.is_empty() {
                None
            } else {
                Some(HeldFiles::follow(&hold).map_err(|error| Failure::io("starting a thread", &error))?)
            };
            Ok((wishes_of(&hold, &first_dir)?, fleet.map(|store| Board::of(&store)), files))
        };
        let (pending, fleet, files) = open_rest().inspect_err(|_: &Failure| hold.close())?;
        Ok(Worker {
            hold,
            wishes: pending,
            away: unmounted,
            first_dir,
            neighbours: peers,
            fleet,
            held: files,
        })
    }

    /// Returns whether a hold that was opened with `previous` can stay open under `newer`.
    pub(super) fn suits(previous: &Chosen, newer: &Chosen) -> bool {
        let fingerprint = |Chosen { arguments, settings, .. }: &Chosen| {
            let given = &settings.given;
            // Fleet workers read each other's buckets with the first access key, so buckets and keys matter too.
            let peers = arguments.fleet.as_ref().map(|fleet| (fleet, &arguments.bucket, &arguments.keys));
            format!("{:?}", (settings.data_dirs(), given.allow_private, &given.ca_file, &given.mirror, peers))
        };
        fingerprint(previous) == fingerprint(newer)
    }

    /// Returns the context for running an operation on the hold.
    pub(super) fn work(&self, settings: &Settings, health: &Health, notes: Notes, until: Until) -> Work {
        Work {
            hold: self.hold.clone(),
            settings: settings.without(&self.away),
            notes,
            wishes: Some(Arc::clone(&self.wishes)),
            until,
            health: health.clone(),
            lag: watch::Sender::default(),
        }
    }

    /// Drops the persisted download requests for chunks that have arrived or were removed.
    pub(super) fn settle(&self) {
        if let Err(error) = self.wishes.settle(&self.hold) {
            tracing::warn!(%error, "chunks that have come, or were removed, are asked for again at the next start");
        }
    }

    pub(super) fn troubles(&self) -> Vec<Trouble> {
        let condition = |AwayDir { dir, mount }: &AwayDir| {
            let message = format!("the disk of {} is not mounted at {}", dir.display(), mount.display());
            Trouble::new(
                "disk_away",
                message,
                "Mount it. Until then its chunks cannot be read, and no chunk is downloaded.",
            )
        };
        self.away.iter().map(condition).collect()
    }
}

fn wishes_of(hold: &Hold, dir: &Path) -> Outcome<Arc<Wishes>> {
    let failed = |error: io::Error| Failure::io("reading what was asked for before", &error);
    let pending = Wishes::open(dir).map_err(failed)?;
    pending.resume(hold).map_err(failed)?;
    Ok(Arc::new(pending))
}
