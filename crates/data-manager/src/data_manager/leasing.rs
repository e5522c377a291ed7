//! The methods of the data manager's handle that take, renew, release, break (revoke) and list leases. A *lease* is a
//! named pin with a lifetime, which is stored on disk and so survives a restart.
//!
//! Each change has two steps: `change_lease` queues it in the catalogue, and `wait_lease` waits until it is durable.

use std::time::Duration;

use crate::catalogue::LeaseChange;
use crate::catalogue::chunk_ref::ChunkRef;
use crate::data_manager::DataManagerImpl;
use crate::error::{Error, ErrorKind, Result};
use crate::lease::{Lease, LeaseStatus, check_lifetime, check_name, check_owner};

impl DataManagerImpl {
    /// Pins chunks under a name for a limited time. The lease survives a restart, and every process that opens the
    /// directory later respects it. Blocks until the lease is durable. After that, the references in `chunks` may be
    /// dropped.
    ///
    /// If a leased chunk is deleted, it is hidden immediately, but its files stay until the last lease and the last pin
    /// have ended.
    ///
    /// # Errors
    /// Returns `Invalid` for a name, owner, lifetime or number of chunks out of range, `Conflict` if the name is taken,
    /// `Missing` for a chunk of another data manager, and `Full`, `Io` or `Closed`. No lease exists after these errors.
    /// After `TimedOut`, the lease may or may not exist.
    pub fn lease(&self, name: &str, owner: &str, chunks: &[ChunkRef], lifetime: Duration) -> Result<Lease> {
        let change = self.take_lease(name, owner, chunks, lifetime)?;
        self.inner.catalogue.wait_lease(change)
    }

    /// Like [`DataManagerImpl::lease`], but async.
    ///
    /// # Errors
    /// Same as [`DataManagerImpl::lease`].
    pub async fn lease_in_task(
        &self,
        name: &str,
        owner: &str,
        chunks: &[ChunkRef],
        lifetime: Duration,
    ) -> Result<Lease> {
        let change = self.take_lease(name, owner, chunks, lifetime)?;
        self.inner.catalogue.wait_lease_in_task(change).await
    }

    /// Validates a new lease and queues it, without waiting until it is durable.
    fn take_lease(
        &self,
        name: &str,
        owner: &str,
        chunks: &[ChunkRef],
        lifetime: Duration,
    ) -> Result<LeaseChange> {
        self.ensure_writable()?;
        let invalid = |reason| Error::new(ErrorKind::Invalid, reason);
        check_name(name).and_then(|()| check_owner(owner)).map_err(invalid)?;
        check_lifetime(lifetime).map_err(invalid)?;
        self.inner
            .catalogue
            .change_lease(|state, moment| state.take_lease(name, owner, chunks, lifetime, moment))
    }

    /// Sets the remaining lifetime of a lease, which may be shorter than before. Blocks until the change is durable.
    ///
    /// # Errors
    /// Returns `Missing` if the lease has ended, even if another one has its name now, `Conflict` while another call
    /// changes it, and `Invalid`, `Full`, `Io` or `Closed`. After an error either the old or the new expiry applies.
    pub fn renew(&self, lease: &Lease, lifetime: Duration) -> Result<Lease> {
        let change = self.renew_lease(lease, lifetime)?;
        self.inner.catalogue.wait_lease(change)
    }

    /// Like [`DataManagerImpl::renew`], but async.
    ///
    /// # Errors
    /// Same as [`DataManagerImpl::renew`].
    pub async fn renew_in_task(&self, lease: &Lease, lifetime: Duration) -> Result<Lease> {
        let change = self.renew_lease(lease, lifetime)?;
        self.inner.catalogue.wait_lease_in_task(change).await
    }

    /// Validates a renewal and queues it, without waiting until it is durable.
    fn renew_lease(&self, lease: &Lease, lifetime: Duration) -> Result<LeaseChange> {
        self.ensure_writable()?;
        check_lifetime(lifetime).map_err(|reason| Error::new(ErrorKind::Invalid, reason))?;
        self.inner.catalogue.change_lease(|state, moment| state.leases.renew(lease, lifetime, moment))
    }

    /// Releases a lease, and blocks until the release is durable. Files of deleted chunks that only this lease retained
    /// are removed in the background.
    ///
    /// # Errors
    /// Returns `Missing` if the lease has already ended. After `Conflict`, `Io` or `Closed`, the lease may last until
    /// it expires.
    pub fn release(&self, lease: &Lease) -> Result<()> {
        self.ensure_writable()?;
        let change = self.inner.catalogue.change_lease(|state, _| state.leases.release(lease))?;
        self.inner.catalogue.wait_lease(change).map(drop)
    }

    /// Like [`DataManagerImpl::release`], but async.
    ///
    /// # Errors
    /// Same as [`DataManagerImpl::release`].
    pub async fn release_in_task(&self, lease: &Lease) -> Result<()> {
        self.ensure_writable()?;
        let change = self.inner.catalogue.change_lease(|state, _| state.leases.release(lease))?;
        self.inner.catalogue.wait_lease_in_task(change).await.map(drop)
    }

    /// Revokes another owner's lease, even if the lease file is corrupt. Files that the owner is still reading may be
    /// removed.
    ///
    /// # Errors
    /// Same as [`DataManagerImpl::release`].
    pub fn break_lease(&self, name: &str) -> Result<()> {
        self.ensure_writable()?;
        let change = self.inner.catalogue.change_lease(|state, _| state.leases.break_by_name(name))?;
        self.inner.catalogue.wait_lease(change).map(drop)
    }

    /// Returns all leases, sorted by name, with the chunks whose removal each lease blocks.
    pub fn leases(&self) -> Vec<LeaseStatus> {
        self.inner.catalogue.leases()
    }
}
