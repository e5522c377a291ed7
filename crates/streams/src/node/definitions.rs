//! `Definitions`: the schemas and views that a server knows.
//!
//! The store has every update before it is acknowledged, so a failover loses none. The copy in the data directory serves
//! while the store is unreachable, and repairs a store that was restored to an earlier state.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use host::locked;

use crate::error::{Damage, Error};
use crate::metadata::definitions::{DefinitionEdit, DefinitionMap};
use crate::metadata::dir::StreamsDir;
use crate::node::Node;

/// The key of a view is this and its name. No stream may have a table of that name.
pub const VIEW_PREFIX: &str = "view/";

/// An attempt fails if a delayed write of another server has taken the next number.
const ATTEMPTS_MAX: usize = 4;

#[derive(Debug)]
pub(crate) struct Definitions {
    /// Never locked during I/O, so that reading does not block.
    current: Mutex<Result<Arc<DefinitionMap>, Error>>,
    /// Serializes updates.
    update_lock: Mutex<()>,
    is_synchronized: AtomicBool,
}

impl Definitions {
    pub(super) fn load(dir: &StreamsDir) -> Definitions {
        let lost = || {
            Error::unavailable(
                "the local copy of the schemas and views is corrupt, and the store's is not read yet",
            )
        };
        let current = dir.definitions().and_then(|file| Ok(Arc::new(file.ok_or_else(lost)?.to_map())));
        Definitions {
            current: Mutex::new(current),
            update_lock: Mutex::default(),
            is_synchronized: AtomicBool::new(false),
        }
    }

    /// Does not block.
    pub(crate) fn current(&self) -> Result<Arc<DefinitionMap>, Error> {
        locked(&self.current).clone()
    }

    /// Makes the next poll of the store compare the two copies again.
    pub(crate) fn invalidate(&self) {
        self.is_synchronized.store(false, Ordering::Relaxed);
    }
}

impl Node {
    /// Gives the directory and the store the newest definitions of both, unless that was done before.
    pub(crate) fn synchronize_definitions(&self) -> Result<(), Error> {
        if self.definitions.is_synchronized.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.edit_definitions(|_| ((), Vec::new()))
    }

    /// Compares the two copies again, so that a lost or damaged object in the store is written anew.
    pub(crate) fn audit_definitions(&self) -> Result<(), Error> {
        if self.definitions.current().is_ok_and(|current| !current.is_empty()) {
            self.definitions.invalidate();
        }
        self.synchronize_definitions()
    }

    /// Stores the edits that `edit` returns for the newest definitions. It may be called several times.
    pub(crate) fn edit_definitions<T>(
        &self,
        edit: impl Fn(&DefinitionMap) -> (T, Vec<DefinitionEdit>),
    ) -> Result<T, Error> {
        let _guard = locked(&self.definitions.update_lock);
        let local = self.dir.definitions()?;
        for _ in 0..ATTEMPTS_MAX {
            let stored = self.metadata_store.definitions()?;
            for Damage { name, what } in &stored.damaged {
                tracing::warn!("{name} in the store is skipped, because {what}");
            }
            if local.is_none() && stored.needs_repair() {
                tracing::warn!(
                    "the store has lost an object with schemas and views, so the latest may be missing"
                );
            }
            let mut file = stored.file.clone();
            if let Some(local) = &local {
                file.merge(local);
            }
            let (response, edits) = edit(&file.to_map());
            file.apply(edits, self.now_ms())?;
            if file != stored.file || (stored.needs_repair() && !file.is_empty()) {
                self.ownership.ensure_owner()?;
                // The write may take effect although it fails.
                self.definitions.invalidate();
                if !self.metadata_store.write_definitions(&file, &stored)? {
                    continue;
                }
                // A successor writes its claim before it reads the definitions. So it has this update, or is noticed here.
                self.ownership.ensure_owner()?;
            }
            // The store has the update, so a full disk only delays the local copy until a later poll.
            let is_saved = local.as_ref() == Some(&file) || self.dir.save_definitions(&file).is_ok();
            *locked(&self.definitions.current) = Ok(Arc::new(file.to_map()));
            self.definitions.is_synchronized.store(is_saved, Ordering::Relaxed);
            return Ok(response);
        }
        Err(Error::unavailable("another server keeps changing the schemas and views"))
    }
}
