//! `Worker`: the hold of the daemon, with what belongs to it.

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

/// An open hold. It is replaced when a disk comes or goes, or when it has to download in another way.
#[derive(Debug)]
pub(super) struct Worker {
    pub(super) hold: Hold,
    pub(super) wishes: Arc<Wishes>,
    /// The data directories whose disks are not mounted.
    pub(super) away: Vec<AwayDir>,
    /// The first of the others.
    pub(super) first_dir: PathBuf,
    pub(super) neighbours: Option<Arc<Neighbours>>,
    /// The fleet that it belongs to.
    pub(super) fleet: Option<Board>,
    /// `None` if no bucket is served.
    pub(super) held: Option<HeldFiles>,
}

impl Worker {
    /// The hold may read files of this machine, because its followers may. `chunk get` still requires
    /// `--allow-files`.
    pub(super) fn open(chosen: &Chosen, away: Vec<AwayDir>, runtime: &Handle) -> Outcome<Worker> {
        let (arguments, settings) = (&chosen.arguments, &chosen.settings.without(&away));
        let mut parts = Settings::hold_parts_with_files();
        let neighbours = Neighbours::of(arguments, settings)?;
        if let Some((fleet, neighbours)) = arguments.fleet.as_ref().zip(neighbours.as_ref()) {
            let _inside = runtime.enter();
            let source = Sources::new(settings.source_options())?.get(fleet)?;
            parts.sources.push((fleet.scheme().to_owned(), Arc::new(WorkerSource::new(neighbours, source))));
        }
        let hold = open_or_make(settings, settings.hold_options()?, parts)?;
        let first_dir = settings.data_dirs().first().cloned().unwrap_or_default();
        let rest = || {
            let fleet = arguments.fleet.as_ref().map(|url| settings.store(url.as_str())).transpose()?;
            let files = (!arguments.bucket.is_empty()).then(|| HeldFiles::follow(&hold)).transpose();
            let files = files.map_err(|error| Failure::io("starting a thread", &error))?;
            Ok((wishes_of(&hold, &first_dir)?, fleet.map(|store| Board::of(&store)), files))
        };
        let (wishes, fleet, files) = rest().inspect_err(|_: &Failure| hold.close())?;
        Ok(Worker { hold, wishes, away, first_dir, neighbours, fleet, held: files })
    }

    /// Returns whether a hold that was opened for these settings suits the newer ones too.
    pub(super) fn suits(before: &Chosen, newer: &Chosen) -> bool {
        let of = |Chosen { arguments, settings, .. }: &Chosen| {
            let given = &settings.given;
            // The workers of a fleet read each other's buckets, with the first key.
            let peers = arguments.fleet.as_ref().map(|fleet| (fleet, &arguments.bucket, &arguments.keys));
            format!("{:?}", (settings.data_dirs(), given.allow_private, &given.ca_file, &given.mirror, peers))
        };
        of(before) == of(newer)
    }

    /// Returns what an operation on the hold needs.
    pub(super) fn work(&self, settings: &Settings, health: &Health, notes: Notes, until: Until) -> Work {
        let (hold, settings, wishes) =
            (self.hold.clone(), settings.without(&self.away), Some(Arc::clone(&self.wishes)));
        Work { hold, settings, notes, wishes, until, health: health.clone(), lag: watch::Sender::default() }
    }

    /// Forgets the requests for chunks that have arrived or were removed.
    pub(super) fn settle(&self) {
        if let Err(error) = self.wishes.settle(&self.hold) {
            tracing::warn!(%error, "chunks that have come, or were removed, are asked for again at the next start");
        }
    }

    pub(super) fn troubles(&self) -> Vec<Trouble> {
        let trouble = |AwayDir { dir, mount }: &AwayDir| {
            let what = format!("the disk of {} is not mounted at {}", dir.display(), mount.display());
            Trouble::new(
                "disk_away",
                what,
                "Mount it. Until then its chunks cannot be read, and no chunk is downloaded.",
            )
        };
        self.away.iter().map(trouble).collect()
    }
}

fn wishes_of(hold: &Hold, dir: &Path) -> Outcome<Arc<Wishes>> {
    let failed = |error: io::Error| Failure::io("reading what was asked for before", &error);
    let wishes = Wishes::open(dir).map_err(failed)?;
    wishes.resume(hold).map_err(failed)?;
    Ok(Arc::new(wishes))
}
