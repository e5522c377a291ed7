//! Discovers the sealed stores in a bucket by a breadth-first search of its folders.

use std::collections::VecDeque;
use std::sync::Arc;

use buckets::ClassifiedError;
use object_store::path::Path;
use object_store::{Error, ObjectStore, ObjectStoreExt};
use sealer::{Manifest, Store};

use crate::task::blocking;

/// How deep a store may be in a bucket, counted in folders below the root.
const DEPTH_MAX: usize = 3;

/// The maximum number of folders searched in a bucket. Folders nearest to the root come first.
pub(super) const FOLDERS_MAX: usize = 1_000;

const FIRST_MANIFEST: &str = "00000000000000000001.json";

/// The size limit for an object that is read as a manifest. A larger one is assumed not to be a manifest.
const MANIFEST_BYTES_MAX: u64 = 64 << 20;

/// The sealed stores that were found in one bucket.
#[derive(Debug, Default)]
pub(super) struct SearchResult {
    /// The folder of each store, with its dataset name or the error that prevented reading the name.
    pub(super) stores: Vec<(Path, Result<String, String>)>,
    /// Whether folders were skipped because of [`FOLDERS_MAX`].
    pub(super) is_truncated: bool,
}

/// Searches a bucket for sealed stores. Skips subfolders whose listing fails permanently, for example for lack of
/// permission.
pub(super) async fn search(bucket: &Arc<dyn ObjectStore>) -> Result<SearchResult, Error> {
    let mut search = SearchResult::default();
    let mut queue = VecDeque::from([(Path::default(), 0)]);
    for _ in 0..FOLDERS_MAX {
        let Some((folder, depth)) = queue.pop_front() else { break };
        let prefix = if folder.as_ref().is_empty() { None } else { Some(&folder) };
        let folders = match bucket.list_with_delimiter(prefix).await {
            Err(Error::NotFound { .. }) => continue,
            Err(error) if depth > 0 && !ClassifiedError::classify(&error).is_transient() => continue,
            listed => listed?.common_prefixes,
        };
        if folders.iter().any(|folder| folder.filename() == Some("manifests")) {
            if let Some(dataset) = read_dataset_name(bucket, &folder).await? {
                search.stores.push((folder, dataset));
            }
        } else if depth < DEPTH_MAX {
            let capacity = FOLDERS_MAX.saturating_sub(queue.len());
            queue.extend(folders.into_iter().take(capacity + 1).map(|folder| (folder, depth + 1)));
        }
    }
    search.is_truncated = !queue.is_empty();
    Ok(search)
}

/// Returns the name of the dataset in a folder. `None` if nothing is sealed there.
async fn read_dataset_name(
    bucket: &Arc<dyn ObjectStore>,
    folder: &Path,
) -> Result<Option<Result<String, String>>, Error> {
    let path = folder.clone().join("manifests").join(FIRST_MANIFEST);
    let found = match bucket.get(&path).await {
        Ok(found) if found.meta.size <= MANIFEST_BYTES_MAX => found,
        Ok(_) => return Ok(None),
        Err(Error::NotFound { .. }) => return read_dataset_name_from_chain(bucket, folder).await,
        Err(error) if ClassifiedError::classify(&error).is_transient() => return Err(error),
        Err(error) => return Ok(Some(Err(format!("{path}: {}", ClassifiedError::classify(&error))))),
    };
    let manifest = Manifest::decode(path.as_ref(), &found.bytes().await?);
    Ok(Some(manifest.map(|manifest| manifest.dataset).map_err(|error| error.to_string())))
}

/// Reads the dataset name of a store whose first manifest is missing, for example because of a bucket lifecycle rule.
/// Such a store keeps its name in the catalog, and is still readable if it has epochs (checkpoints of the manifest
/// chain).
async fn read_dataset_name_from_chain(
    bucket: &Arc<dyn ObjectStore>,
    folder: &Path,
) -> Result<Option<Result<String, String>>, Error> {
    let url = format!("s3://searched/{folder}");
    let bucket = Arc::clone(bucket);
    match blocking(move || Ok(Store::of_client(&url, bucket)?.dataset()?)).await {
        Err(crate::Error::Tables(error)) if error.is_transient() => {
            Err(Error::Generic { store: "bucket", source: Box::new(error) })
        }
        read => Ok(read.map_err(|error| error.to_string()).transpose()),
    }
}
