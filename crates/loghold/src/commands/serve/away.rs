//! Data directories whose disks are not mounted: reports them, and notices when they return.

use std::time::Duration;

use data_manager::{AwayDir, Options, away_dirs};

use crate::health::parts;
use crate::health::trouble::Trouble;

/// How often the mounts are checked.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Reports the missing disks in the status.
pub(super) fn tell(away: &[AwayDir]) {
    let away = away.to_vec();
    parts::add(move || {
        let trouble = |AwayDir { dir, mount }: &AwayDir| {
            let what = format!("the disk of {} is not mounted at {}", dir.display(), mount.display());
            Trouble::new("disk_away", what, "mount it; until then nothing is fetched by itself")
        };
        away.iter().map(trouble).collect()
    });
}

/// Waits until one of the missing disks is mounted again. Never returns if none is missing.
pub(super) async fn back(away: &[AwayDir], all: &Options) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let all = all.clone();
        // A mount may hang.
        let looked = tokio::task::spawn_blocking(move || away_dirs(&all).len()).await;
        if !away.is_empty() && looked.is_ok_and(|count| count < away.len()) {
            return;
        }
    }
}
