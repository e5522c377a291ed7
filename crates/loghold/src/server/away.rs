//! Notices when the disk of a data directory is mounted or detached.

use std::time::Duration;

use data_manager::away_dirs;

use crate::server::daemon::Daemon;

/// How often the mounts are checked.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Waits until other disks are missing than the hold was opened without.
pub(super) async fn changed(daemon: &Daemon) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let now = daemon.now();
        let has_changed = move || {
            let Ok(all) = now.chosen.settings.hold_options() else { return false };
            let away = away_dirs(&all);
            // A hold needs one directory at least.
            away.len() < all.data_dirs.len()
                && !away.iter().map(|one| &one.dir).eq(now.worker.away.iter().map(|one| &one.dir))
        };
        // A mount may hang.
        if tokio::task::spawn_blocking(has_changed).await.unwrap_or(false) {
            return;
        }
    }
}
