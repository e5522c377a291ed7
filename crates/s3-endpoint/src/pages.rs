//! `Pages`: remembers the last answers to requests for lists, for the time in which the store does not answer.

use std::collections::HashMap;
use std::future::Future;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use buckets::{FromMemory, Outage, Reason, probe};
use futures_util::future::{BoxFuture, join};
use host::{Clock, locked};
use object_store::{Error, ObjectStore};
use tokio::task::spawn_blocking;

use crate::listing;
use crate::page_files::{Kept, PageFiles, decoded, encoded, sum_of};
use crate::request::List;

/// If a page takes longer, a second request checks whether the store answers at all.
const PATIENCE: Duration = Duration::from_secs(2);

/// The others are not asked for a list if the one that is remembered here is newer than this.
const RECENT_MAX: Duration = Duration::from_mins(2);

/// How often a list is read again so that it stays recent, and how many times after its last reader: for an
/// hour. If the store falls silent, readers get this list, and miss little.
pub(crate) const READ_EVERY: Duration = Duration::from_secs(100);
pub(crate) const READS_MAX: u32 = 36;

/// How many lists are kept recent.
const IN_USE_MAX: usize = 32;

/// An answer of the others takes less than this. It is added to the age of a list that is passed on, and rounds it
/// up. Otherwise a list would become a little younger each time, and never too old.
const PASSING_MAX: Duration = Duration::from_secs(2);

/// If the store is silent for this long, the others are asked for a list too.
const OTHERS_AFTER: Duration = Duration::from_secs(1);

/// How many versions of objects in remembered lists are known.
const VERSIONS_MAX: usize = 200_000;

/// Asks others that serve the same bucket for a list that they remember. The list is named by
/// [`file_name`], and returned as by [`Pages::shared`].
pub type Others = Arc<dyn Fn(String) -> BoxFuture<'static, Vec<String>> + Send + Sync>;

pub(crate) struct Pages {
    source: Arc<dyn ObjectStore>,
    outage: Arc<Outage>,
    /// The last answers, by [`file_name`].
    files: Arc<PageFiles>,
    /// If there are others, a remembered list is better than waiting for a silent store.
    others: Option<Others>,
    /// The lists that are kept recent, and how often each was read since its last reader.
    in_use: Mutex<HashMap<List, u32>>,
    /// The versions of objects in lists that were answered from memory, by their keys. Copies of these
    /// objects are shown with the same versions. Otherwise engines believe that the objects were replaced.
    versions: Mutex<HashMap<String, String>>,
    clock: Clock,
}

impl Pages {
    pub(crate) fn new(
        source: Arc<dyn ObjectStore>,
        outage: Arc<Outage>,
        files: PageFiles,
        others: Option<Others>,
    ) -> Pages {
        let (in_use, versions) = Default::default();
        Pages { source, outage, files: Arc::new(files), others, in_use, versions, clock: Clock::system() }
    }

    pub(crate) fn is_away(&self) -> bool {
        self.outage.is_away() || self.outage.is_silent()
    }

    /// Returns the answer of the store, or its last one if it does not answer.
    pub(crate) async fn ask(
        &self,
        list: &List,
        answer: impl Future<Output = Result<String, Error>>,
    ) -> Result<(String, Option<FromMemory>), Error> {
        let told = self.clock.wall();
        let answer = tokio::select! {
            biased;
            answer = self.outage.ask(|| self.clock.monotonic(), PATIENCE, answer, || probe(&*self.source)) => answer,
            newest = self.while_silent(list) => {
                self.look();
                return Ok(self.remembered(newest, list));
            }
        };
        let page = match answer {
            None => {
                return Ok(self.remembered(self.newest(list).await.ok_or_else(|| self.outage.error())?, list));
            }
            Some(Ok(page)) => page,
            Some(Err(error)) => {
                // A list that is refused must not come back during an outage.
                if matches!(Reason::of(&error).status(), Some(401 | 403 | 404)) {
                    let (files, name) = (Arc::clone(&self.files), file_name(list));
                    spawn_blocking(move || files.forget(&name)).await?;
                }
                return Err(error);
            }
        };
        // The store shows the versions itself again.
        locked(&self.versions).clear();
        Ok((self.keep(list, Kept { page, told }).await?.page, None))
    }

    /// Returns the newest list after two seconds without any answer of the store, if there are others: they have
    /// the objects too. Otherwise this never returns, and the reader waits until it is known whether the store is
    /// away, or only slow.
    async fn while_silent(&self, list: &List) -> Kept {
        if self.others.is_some() {
            let newest = async {
                tokio::time::sleep(OTHERS_AFTER).await;
                self.newest(list).await
            };
            let (newest, ()) = join(newest, self.outage.silence()).await;
            if let Some(newest) = newest {
                return newest;
            }
        }
        std::future::pending().await
    }

    /// Returns the newest list that is remembered here or by others, unless it is too old. The others are not
    /// asked if the one from here is recent.
    async fn newest(&self, list: &List) -> Option<Kept> {
        let name = file_name(list);
        let kept = self.kept(&name).await;
        let others = self.others.as_ref().filter(|_| !kept.as_ref().is_some_and(|kept| self.is_recent(kept)));
        let counts = |kept: &Kept| self.outage.remembers(self.age(kept));
        let Some(others) = others else { return kept.filter(counts) };
        let theirs = others(name).await;
        let theirs = theirs.iter().filter_map(|text| {
            let (age, page) = decoded(text)?;
            Some(Kept { page: page.to_owned(), told: self.clock.wall().checked_sub(age)? })
        });
        let newest = theirs.chain(kept).max_by_key(|kept| kept.told)?;
        self.keep(list, newest).await.ok().filter(counts)
    }

    /// Returns a list that is remembered here, after its age, for others. Their clocks may differ.
    pub(crate) async fn shared(&self, name: &str) -> Option<String> {
        let is_name = name.bytes().all(|byte| byte.is_ascii_hexdigit());
        let kept = self.kept(Some(name).filter(|_| is_name)?).await?;
        Some(encoded(self.age(&kept).saturating_add(PASSING_MAX), &kept.page))
    }

    /// Finds out whether the store is away, although no reader waits for it.
    fn look(&self) {
        let (outage, source, clock) =
            (Arc::clone(&self.outage), Arc::clone(&self.source), self.clock.clone());
        tokio::spawn(async move {
            outage.ask(|| clock.monotonic(), PATIENCE, probe(&*source), || probe(&*source)).await
        });
    }

    fn remembered(&self, kept: Kept, list: &List) -> (String, Option<FromMemory>) {
        self.outage.count_from_memory();
        let mut versions = locked(&self.versions);
        if self.others.is_some() && versions.len() < VERSIONS_MAX {
            versions.extend(listing::versions(&kept.page));
        }
        let age = self.age(&kept);
        (listing::for_request(kept.page, list), Some(FromMemory { age }))
    }

    /// Returns the version that an object has in the lists that were answered from memory.
    pub(crate) fn version(&self, key: &str) -> Option<String> {
        locked(&self.versions).get(key).cloned()
    }

    /// Notes that a reader asks for a list. Returns true if this list has to be kept recent from now on.
    pub(crate) fn begins_use(&self, list: &List) -> bool {
        let mut in_use = locked(&self.in_use);
        let is_new = !in_use.contains_key(list);
        let is_kept_recent = !is_new || self.others.is_some() && in_use.len() < IN_USE_MAX;
        if is_kept_recent {
            in_use.insert(list.clone(), 0);
        }
        is_new && is_kept_recent
    }

    /// Waits until a list has to be read again. Returns false if readers no longer ask for it.
    pub(crate) async fn is_still_in_use(&self, list: &List) -> bool {
        tokio::time::sleep(READ_EVERY).await;
        let mut in_use = locked(&self.in_use);
        let is_still = in_use.get_mut(list).is_some_and(|reads| {
            *reads += 1;
            *reads <= READS_MAX
        });
        if !is_still {
            in_use.remove(list);
        }
        is_still
    }

    fn is_recent(&self, kept: &Kept) -> bool {
        self.age(kept) < RECENT_MAX
    }

    fn age(&self, kept: &Kept) -> Duration {
        self.clock.wall().duration_since(kept.told).unwrap_or_default()
    }

    async fn kept(&self, name: &str) -> Option<Kept> {
        let (files, name) = (Arc::clone(&self.files), name.to_owned());
        spawn_blocking(move || files.read(&name)).await.ok()?
    }

    async fn keep(&self, list: &List, kept: Kept) -> Result<Kept, Error> {
        let (files, name) = (Arc::clone(&self.files), file_name(list));
        let is_later = list.place().is_some() || (list.is_first_version && !list.after.is_empty());
        let write = move || {
            files.write(&name, &kept, is_later);
            kept
        };
        Ok(spawn_blocking(write).await?)
    }
}

impl std::fmt::Debug for Pages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pages").field("outage", &self.outage).finish_non_exhaustive()
    }
}

/// Returns the name under which a page is kept, and under which other workers ask for it. A store may give
/// another token each time, so a later page is known by the lines before it. So it never continues a list that has
/// changed since. The text is part of the format.
pub(crate) fn file_name(list: &List) -> String {
    let List { prefix, delimiter, keys_max, encodes_keys, is_first_version, .. } = list;
    let (after, token) = match list.place() {
        Some((key, _)) => (key.clone(), Some(hex::encode(key) + list.before())),
        None => (list.after.clone(), list.token.clone()),
    };
    let is_by_folder = match delimiter.as_str() {
        "" => "false".to_owned(),
        "/" => "true".to_owned(),
        other => format!("{other:?}"),
    };
    sum_of(&format!(
        "List {{ prefix: {prefix:?}, is_by_folder: {is_by_folder}, keys_max: {keys_max}, after: {after:?}, \
         token: {token:?}, encodes_keys: {encodes_keys}, is_first_version: {is_first_version} }}"
    ))
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    use super::*;

    /// Returns pages that remember one list of this age.
    fn remembering(
        source: &Arc<dyn ObjectStore>,
        others: Option<Others>,
        age: Duration,
    ) -> (Pages, tempfile::TempDir) {
        let dir = tempfile::tempdir().unwrap();
        let files = PageFiles::open(host::Disk::open(dir.path()).unwrap(), u64::MAX);
        let told = Clock::system().wall().checked_sub(age).unwrap();
        files.write(&file_name(&List::default()), &Kept { page: "a page".to_owned(), told }, false);
        let outage = Arc::new(Outage::default().reached_by(Arc::clone(source)));
        (Pages::new(Arc::clone(source), outage, files, others), dir)
    }

    #[tokio::test(start_paused = true)]
    async fn an_old_list_takes_two_seconds_when_the_store_is_silent_and_others_have_its_objects() {
        const HOUR: Duration = Duration::from_hours(1);
        let silent =
            ThrottleConfig { wait_get_per_call: HOUR, wait_list_per_call: HOUR, ..Default::default() };
        let silent: Arc<dyn ObjectStore> = Arc::new(ThrottledStore::new(InMemory::new(), silent));
        let others: Others = Arc::new(|_| Box::pin(async { Vec::new() }));
        for (others, age, takes, is_shown) in [
            (Some(Arc::clone(&others)), 5 * HOUR, 1, true),
            (Some(others), 25 * HOUR, 10, false),
            (None, 5 * HOUR, 10, true),
        ] {
            let (pages, _dir) = remembering(&silent, others, age);
            let began = tokio::time::Instant::now();
            let answer = pages.ask(&List::default(), std::future::pending()).await;
            assert_eq!((began.elapsed().as_secs(), answer.is_ok()), (takes, is_shown), "{age:?}: {answer:?}");
        }
    }

    #[tokio::test]
    async fn a_list_never_becomes_younger_when_it_is_passed_on() {
        let age = Duration::from_millis(119_900);
        let (pages, _dir) = remembering(&(Arc::new(InMemory::new()) as Arc<dyn ObjectStore>), None, age);
        let passed_on = pages.shared(&file_name(&List::default())).await.unwrap();
        assert!(decoded(&passed_on).unwrap().0 > age, "{passed_on}");
    }
}
