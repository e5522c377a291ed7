//! Detects when the disk of a data directory is mounted or unmounted.

use std::time::Duration;

use data_manager::away_dirs;

use crate::server::daemon::Daemon;

/// How often the mounts are checked.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// Waits until the set of unmounted data directories differs from the set at the time the hold (chunk cache) was
/// opened.
pub(super) async fn changed(server: &Daemon) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let current = server.now();
        let has_changed = move || {
            let Ok(options) = current.chosen.settings.hold_options() else { return false };
            let unmounted = away_dirs(&options);
            // The hold needs at least one mounted directory.
            unmounted.len() < options.data_dirs.len()
                && !unmounted.iter().map(|entry| &entry.dir).eq(current
                    .worker
                    .away
                    .iter()
                    .map(|entry| &entry.dir))
        };
        // Checking a mount can hang, so it runs on a blocking thread.
        if tokio::task::spawn_blocking(has_changed).await.unwrap_or(false) {
            return;
        }
    }
}
