//! Detects when the disk of a data directory is mounted or unmounted.

use std::time::Duration;

use data_manager::away_dirs;

use crate::state::ServerState;

/// How often the mounts are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// Waits until the set of unmounted data directories differs from the set at the time the data manager was opened.
pub(crate) async fn wait_for_change(server: &ServerState) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let current = server.current();
        let has_changed = move || {
            let Ok(options) = current.config.settings.manager_options() else { return false };
            let unmounted = away_dirs(&options);
            // Ignore a change that leaves no data directory mounted, because the data manager cannot open without one.
            unmounted.len() < options.data_dirs.len()
                && !unmounted.iter().map(|entry| &entry.dir).eq(current
                    .worker
                    .unmounted
                    .iter()
                    .map(|entry| &entry.dir))
        };
        // Checking a mount can hang, so it runs on a blocking thread.
        if tokio::task::spawn_blocking(has_changed).await.unwrap_or(false) {
            return;
        }
    }
}
