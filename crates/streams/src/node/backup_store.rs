//! Checks the `--store` of a full backup's first start, which binds the backup to that store for good.

use std::collections::BTreeSet;

use chunk_store::Store;
use host::{Disk, if_exists};

use crate::error::{Error, NotOwner};
use crate::metadata::claim::Claims;
use crate::metadata::dir::StreamsDir;
use crate::metadata::identity::{Identity, STORE};
use crate::node::NodeConfig;

impl NodeConfig {
    /// Fails unless the configured store is a complete copy of the backup's own store, and no other server has used it.
    /// If the backup's store was moved away, there is nothing to compare with, and any store with tables is accepted.
    pub(super) fn ensure_copy_of_backup(&self, identity: &Identity, dir: &StreamsDir) -> Result<(), Error> {
        let own_path = self.dir.join(STORE);
        let path = own_path.display();
        let refusal = |reason: &str| {
            format!(
                "{} is not a copy of this backup's store, because {reason}: start without --store, or copy all of \
                 {path} to an empty directory or prefix and pass that as --store",
                self.store.url()
            )
        };

        if !dir.streams()?.is_empty() && self.metadata_store(&self.namespace).tables()?.is_empty() {
            return Err(Error::Invalid(refusal("it has no table")));
        }
        let Some(own_disk) = if_exists(Disk::open_existing(&own_path))? else { return Ok(()) };
        if let Some(store_path) = self.store_path()
            && store_path.canonicalize()?.starts_with(own_path.canonicalize()?)
        {
            return Ok(());
        }

        // A backup has no claims, but an interrupted start may have written one.
        if let Some(latest) = Claims::new(&self.store, &self.namespace).latest_ever()?
            && !identity.has_written(&latest, &self.place(dir))
        {
            return Err(NotOwner::UsedStore(refusal("another server has used it")).into());
        }

        let own = Store::on_disk("", &own_disk)?;
        for folder in own.place().folders("")? {
            if let Some(name) = first_missing(&own, &self.store, &folder)? {
                return Err(Error::Invalid(refusal(&format!("it lacks {name}"))));
            }
        }

        tracing::warn!(
            "remove {path} once this start has succeeded and `loghold store check {}` passes: it is then unused, and \
             erasures do not apply to it",
            self.store.url()
        );
        Ok(())
    }
}

/// Returns an object below `folder` that `original` has and `copy` lacks.
fn first_missing(original: &Store, copy: &Store, folder: &str) -> Result<Option<String>, Error> {
    let copied: BTreeSet<String> = copy.place().list(folder, "")?.into_iter().collect();
    if let Some(name) = original.place().list(folder, "")?.iter().find(|name| !copied.contains(*name)) {
        return Ok(Some(format!("{folder}/{name}")));
    }
    for child in original.place().folders(folder)? {
        if let Some(name) = first_missing(original, copy, &format!("{folder}/{child}"))? {
            return Ok(Some(name));
        }
    }
    Ok(None)
}
