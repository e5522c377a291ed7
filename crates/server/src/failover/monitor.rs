//! `FailoverMonitor`: tracks the namespace's successive owners until this standby has claimed it, and logs what
//! happens.

use std::sync::Arc;
use std::time::Duration;

use cli::process::exit::{CommandError, CommandResult};
use cli::process::restart::was_fenced;
use cli::terminal::notes::Notes;
use streams::{Endpoints, IfClaimed, OwnerStatus, Standby, Task};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, sleep};

use crate::config::HOLD_DIR;
use crate::config::ServerConfig;
use crate::config::location::startup_error;
use crate::failover::probing::{LastResponse, Probes, Reachability, probe, proxy_incompatibility};
use crate::proxy::ProxyRoute;
use crate::s3::CACHE_DIR;
use crate::supervisor::TABLES_DIR;

/// The poll intervals for the bucket, where every request costs money. Polling is faster for a while after the owner
/// stops responding, to keep a failover short.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const FAST_POLL_INTERVAL: Duration = Duration::from_millis(50);
const FAST_POLL_DURATION: Duration = Duration::from_secs(15);

/// The timeout after which a standby decides whether it can replace an unreachable owner. If it cannot, and has never
/// reached an owner, it exits.
const UNREACHABLE_OWNER_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout after which a standby that has never reached an owner exits, if that owner still writes heartbeats.
const LIVE_OWNER_TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct FailoverMonitor {
    standby: Arc<Mutex<Standby>>,
    config: Arc<ServerConfig>,
    endpoints: Endpoints,
    route: watch::Sender<ProxyRoute>,
    /// Whether this server has ever reached an owner, or been one. If not, it may be misconfigured, so it exits rather
    /// than wait forever for an unreachable owner.
    has_joined: bool,
    /// The error of the last poll of the bucket, if it failed.
    bucket_error: watch::Sender<Option<String>>,
    /// Whether this server has reached an owner that uses the same store.
    has_reached_owner: bool,
    /// Whether the data directory is known to have no records.
    is_directory_empty: bool,
}

impl FailoverMonitor {
    pub(crate) fn new(
        standby: Standby,
        config: &Arc<ServerConfig>,
        endpoints: Endpoints,
        route: &watch::Sender<ProxyRoute>,
        bucket_error: watch::Sender<Option<String>>,
    ) -> FailoverMonitor {
        FailoverMonitor {
            standby: Arc::new(Mutex::new(standby)),
            config: Arc::clone(config),
            endpoints,
            route: route.clone(),
            has_joined: was_fenced(),
            bucket_error,
            has_reached_owner: false,
            is_directory_empty: false,
        }
    }

    /// Returns how to start once this server has claimed the namespace. Calls `on_ready` whenever an owner becomes reachable.
    pub(crate) async fn until_claimed(
        mut self,
        mut on_ready: impl FnMut() -> CommandResult<()>,
    ) -> CommandResult<IfClaimed> {
        while !self.monitor_owner(&mut on_ready).await? {}
        Ok(if self.has_reached_owner { IfClaimed::Elected } else { IfClaimed::Fail })
    }

    /// Monitors the current owner until ownership changes. Returns true if this server has claimed the namespace, and
    /// false if another server has.
    async fn monitor_owner(
        &mut self,
        on_ready: &mut impl FnMut() -> CommandResult<()>,
    ) -> CommandResult<bool> {
        let owner = self.standby.lock().await.owner().clone();
        let (sender, mut reachability) = watch::channel(Reachability::Unknown);
        let (unanswered_since, mut unanswered) = watch::channel(None);
        let spare_bytes = watch::Sender::new(self.spare_bytes().await);
        let probes = probe(Probes {
            owner: owner.clone(),
            config: Arc::clone(&self.config),
            local: self.endpoints.clone(),
            route: self.route.clone(),
            reachability: sender.clone(),
            unanswered_since: unanswered_since.clone(),
            spare_bytes: spare_bytes.subscribe(),
            bucket_error: self.bucket_error.subscribe(),
        });
        let _probes = Task::spawn(&Handle::current(), probes);

        let mut previous = Reachability::Unknown;
        let mut since = Instant::now();
        let mut polled_at = None;
        let mut is_decided = false;
        loop {
            let current = *reachability.borrow_and_update();
            if current == Reachability::Reachable {
                self.empty_directory().await?;
            }
            if current != previous {
                previous = current;
                since = Instant::now();
                is_decided = false;
                if current == Reachability::Reachable {
                    self.on_owner_reachable().await;
                    on_ready()?;
                }
            }

            let is_late = unanswered.borrow_and_update().is_some() && current == Reachability::Reachable;
            let polls_fast =
                is_late || (current != Reachability::Reachable && since.elapsed() < FAST_POLL_DURATION);
            let mut status = if current == Reachability::Reachable {
                OwnerStatus::Silent
            } else {
                self.poll_bucket(Standby::poll_for_handover).await
            };
            let is_poll_due = polls_fast || polled_at.is_none_or(|at: Instant| at.elapsed() >= POLL_INTERVAL);
            if status == OwnerStatus::Silent && is_poll_due {
                polled_at = Some(Instant::now());
                let probes = unanswered.borrow().map(LastResponse::unanswered);
                self.standby.lock().await.set_unanswered(probes);
                status = self.poll_bucket(Standby::poll).await;
            }
            if status == OwnerStatus::Claimed || self.standby.lock().await.owner().id != owner.id {
                return Ok(status == OwnerStatus::Claimed);
            }
            spare_bytes.send_replace(self.spare_bytes().await);

            if current == Reachability::Unreachable
                && !is_decided
                && since.elapsed() > UNREACHABLE_OWNER_TIMEOUT
            {
                is_decided = self.check_failover_safety().await?;
            }
            if current == Reachability::Unreachable
                && status == OwnerStatus::Alive
                && !self.has_joined
                && since.elapsed() > LIVE_OWNER_TIMEOUT
            {
                return Err(self.ownership_error().await.hint(
                    "the owner is still running: to run as its standby, make it listen on an address that \
                     this machine can reach, and check its --advertise; for separate tables, give this \
                     server --namespace NAME; if this store is a copy, wait until the copying has finished",
                ));
            }

            tokio::select! {
                () = sleep(if polls_fast { FAST_POLL_INTERVAL } else { POLL_INTERVAL }) => {}
                _ = reachability.changed() => {}
                _ = unanswered.changed() => {}
            }
        }
    }

    async fn spare_bytes(&self) -> Option<u64> {
        self.with_standby(|standby| Ok(standby.spare_bytes())).await.ok()
    }

    async fn with_standby<T: Send + 'static>(
        &self,
        work: fn(&mut Standby) -> Result<T, streams::Error>,
    ) -> Result<T, streams::Error> {
        let mut standby = Arc::clone(&self.standby).lock_owned().await;
        streams::blocking(move || work(&mut standby)).await
    }

    async fn poll_bucket(
        &mut self,
        check: fn(&mut Standby) -> Result<OwnerStatus, streams::Error>,
    ) -> OwnerStatus {
        let status = self.with_standby(check).await;
        let error = status.as_ref().err().map(ToString::to_string);
        if let Some(reason) = &error
            && self.bucket_error.borrow().is_none()
        {
            self.notes().note(&format!("this standby cannot take over while bucket requests fail: {reason}"));
        }
        self.bucket_error.send_replace(error);
        status.unwrap_or(OwnerStatus::Silent)
    }

    /// Empties the data directory, unless that is done. It needs the owner's checkpoint, so it may have to be retried.
    async fn empty_directory(&mut self) -> CommandResult<()> {
        if self.is_directory_empty {
            return Ok(());
        }
        match self.with_standby(|standby| standby.empty_directory()).await {
            Ok(had_records) => {
                self.is_directory_empty = true;
                if had_records {
                    self.remove_cached_rows();
                }
                Ok(())
            }
            Err(streams::Error::Unavailable(_) | streams::Error::Tables(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    async fn on_owner_reachable(&mut self) {
        self.has_joined = true;
        self.has_reached_owner = true;
        let owner = self.standby.lock().await.owner().clone();
        let notes = self.notes();
        let endpoints = owner.endpoints.unwrap_or_default();
        notes.note(&match proxy_incompatibility(&self.endpoints, &endpoints) {
            Some(reason) => format!(
                "standing by for the server at {}, but not proxying requests, because {reason}",
                owner.location
            ),
            None => {
                format!("standing by for the server at {}, and proxying all requests to it", owner.location)
            }
        });
        if endpoints.options != self.endpoints.options {
            let theirs = endpoints.options.join(" ");
            let ours = self.endpoints.options.join(" ");
            notes.print_line(&format!(
                "the owner was started with `{theirs}`, but `{ours}` will apply after a failover"
            ));
        }
    }

    /// Deletes the bucket cache and the local files of Iceberg snapshots. Called after the standby has emptied its data
    /// directory, so that no copies of rows remain on this machine.
    fn remove_cached_rows(&self) {
        let Some(location) = &self.config.location else { return };
        let Ok(manager) = host::Disk::open_existing(&location.dir.join(HOLD_DIR)) else { return };
        let cache = host::OwnNames(&["%", "LOCK", "versions", "lists/%/**"]);
        let tables = host::OwnNames(&["names.json", "scratch/#"]);
        for (dir, names) in [(CACHE_DIR, cache), (TABLES_DIR, tables)] {
            if let Err(error) = manager.remove_own(dir.as_ref(), names) {
                self.notes().note(&format!("cannot delete this machine's copies of rows: {error}"));
            }
        }
    }

    /// Decides whether a failover from the unreachable owner is safe, and logs the result. Returns false if the bucket
    /// failed and the check must be retried.
    async fn check_failover_safety(&self) -> CommandResult<bool> {
        let Ok(can_fail_over) = self.with_standby(|standby| standby.can_fail_over()).await else {
            return Ok(false);
        };
        let reason = if let ProxyRoute::Wait { reason, .. } = &*self.route.borrow() {
            reason.clone()
        } else {
            String::new()
        };
        match (can_fail_over, self.has_joined) {
            (true, _) => self.notes().note(&format!(
                "{reason}; this standby takes over if the owner's heartbeats in the bucket stop"
            )),
            (false, true) => self.notes().print_line(&format!(
                "{reason}; the owner may have records that are not in the bucket, so restart it, or start \
                 this server with --take-over"
            )),
            (false, false) => return Err(self.ownership_error().await),
        }
        Ok(true)
    }

    async fn ownership_error(&self) -> CommandError {
        let error = startup_error(self.standby.lock().await.not_owner_error());
        let detail = match &*self.route.borrow() {
            ProxyRoute::Wait { probe_error: Some(probe_error), .. } => format!(" on {probe_error}"),
            ProxyRoute::Wait { probe_error: None, .. } => String::new(),
            ProxyRoute::Forward(_) => return error,
        };
        CommandError { message: format!("{}, and it does not respond{detail}", error.message), ..error }
    }

    fn notes(&self) -> Notes {
        Notes::new(&self.config.settings)
    }
}
