//! The unsealed records of a log, shown in the bucket that the log is sealed into.

use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;
use rtrans::Reader;
use sealer::{LiveStore, Plan, Store};
use tokio::sync::watch;
use url::Url;

use crate::args::serve::{BucketArgument, ServeArguments};
use crate::commands::sealing::{log_behind, read_plan};
use crate::commands::serve::engines::Source;
use crate::exit::{Failure, Outcome};
use crate::health::parts;
use crate::health::trouble::Trouble;
use crate::settings::Settings;

/// How often the log is compared with its store, so that the status knows of a fault before a query does.
const COMPARE_EVERY: Duration = Duration::from_secs(10);

/// A log, and the place that it is sealed into.
pub(super) struct Unsealed {
    plan: Plan,
    sealed: Store,
    log: Reader,
}

impl Unsealed {
    pub(super) fn open(arguments: &ServeArguments, settings: &Settings) -> Outcome<Option<Unsealed>> {
        let Some(plan) = &arguments.plan else { return Ok(None) };
        let plan = read_plan(plan)?;
        let log = log_behind(arguments.log.as_ref(), Some(&plan))?;
        let log =
            log.ok_or_else(|| Failure::usage("no log is named").hint("give --log DIR, or set LOGHOLD_LOG"))?;
        let endpoint = arguments.source.as_ref().map(|url| url.as_str().trim_end_matches('/'));
        let sealed = settings.store_at(&plan.store, endpoint)?;
        Ok(Some(Unsealed { plan, sealed, log }))
    }

    /// If the log is sealed into the bucket, adds the unsealed records to it. Returns them, and the path of
    /// the log's tables in the bucket.
    pub(super) fn join(&self, bucket: &Url, source: &mut Source) -> Option<(LiveStore, Path)> {
        let prefix = below(&Url::parse(&self.plan.store).ok()?, bucket)?;
        let (store, plan, log) = (Arc::clone(&source.store), self.plan.clone(), self.log.clone());
        let live = LiveStore::new(store, prefix.clone(), plan, &self.sealed, log);
        source.store = Arc::new(live.clone());
        report_failures(live.clone());
        Some((live, prefix))
    }
}

/// Reports in the status when the log and the store do not make a table. Needs a tokio runtime around it.
fn report_failures(live: LiveStore) {
    let (failure, known) = watch::channel(None::<String>);
    let dataset = live.plan().dataset.clone();
    parts::add(move || {
        let trouble = |why: &String| {
            let what = format!("the tables of {dataset} cannot be read: {why}");
            let advice = "`loghold seal --why` and `loghold store check` say more";
            Trouble::new("table_failing", what, advice)
        };
        known.borrow().iter().map(trouble).collect()
    });
    tokio::spawn(async move {
        loop {
            // A store that does not answer says nothing about the tables.
            match live.check().await {
                Err(sealer::Error::Store { .. }) => {}
                checked => drop(failure.send_replace(checked.err().map(|error| error.to_string()))),
            }
            tokio::time::sleep(COMPARE_EVERY).await;
        }
    });
}

/// Returns the bucket that the log is sealed into, named after the dataset. Returns `None` if a configured
/// bucket already contains that place.
pub(super) fn bucket_of(arguments: &ServeArguments) -> Outcome<Option<BucketArgument>> {
    let Some(plan) = &arguments.plan else { return Ok(None) };
    let plan = read_plan(plan)?;
    let url = Url::parse(&plan.store).map_err(|error| Failure::usage(error.to_string()))?;
    if arguments.bucket.iter().any(|bucket| below(&url, &bucket.url).is_some()) {
        return Ok(None);
    }
    let name = BucketArgument::name_like(&plan.dataset);
    if arguments.bucket.iter().any(|bucket| bucket.name == name) {
        let message =
            format!("the log is sealed into {}, and the bucket {name} is somewhere else", plan.store);
        return Err(Failure::usage(message).hint("name the store too, as --bucket OTHER_NAME=URL"));
    }
    Ok(Some(BucketArgument { name, url }))
}

/// Returns the path of a place in a bucket, if it lies there.
fn below(place: &Url, bucket: &Url) -> Option<Path> {
    if (place.scheme(), place.host_str()) != (bucket.scheme(), bucket.host_str()) {
        return None;
    }
    let (place, bucket) = (Path::from_url_path(place.path()).ok()?, Path::from_url_path(bucket.path()).ok()?);
    let parts = place.prefix_match(&bucket)?;
    Some(parts.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_is_found_in_the_bucket_that_holds_it() {
        let found = |place: &str, bucket: &str| {
            below(&Url::parse(place).unwrap(), &Url::parse(bucket).unwrap()).map(|path| path.to_string())
        };
        assert_eq!(found("s3://b/a/c", "s3://b"), Some("a/c".into()));
        assert_eq!(found("s3://b/a/c", "s3://b/a/"), Some("c".into()));
        assert_eq!(found("file:///x/store", "file:///x/store/"), Some(String::new()));
        assert_eq!(found("s3://b/ab", "s3://b/a"), None);
        assert_eq!(found("s3://b/a", "s3://c"), None);
    }
}
