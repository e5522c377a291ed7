//! `Pages`: keeps listings between requests. These are the unread rest of a listing for its next page, and
//! the last answers, for the time in which the store does not answer.

use std::collections::HashMap;
use std::future::Future;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use buckets::{FromMemory, Outage};
use futures_util::TryStreamExt;
use futures_util::future::{BoxFuture, join};
use futures_util::stream::BoxStream;
use host::{Clock, Disk, locked};
use object_store::{Error, ObjectStore};

use crate::listing::{self, Line};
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

/// The total size of the pages that are kept. A page of a thousand keys has 300 KB.
const BYTES_MAX: usize = 32 << 20;

/// How long the rest of a listing is kept. After that, the next page comes from a new listing.
const NEXT_PAGE_MAX: Duration = Duration::from_mins(1);

/// The highest number of listings whose rest is kept.
const LISTS_MAX: usize = 64;

/// The rest of a listing.
pub(crate) struct Rest {
    /// The first line of the rest, which was already read.
    pub(crate) next: Option<Line>,
    pub(crate) lines: BoxStream<'static, Result<Line, Error>>,
}

/// Asks others that serve the same bucket for a list that they remember. The list is named by
/// [`file_name`], and returned as by [`Pages::shared`].
pub type Others = Arc<dyn Fn(String) -> BoxFuture<'static, Vec<String>> + Send + Sync>;

/// Where a listing continues: its prefix, whether it is by folder, and the last key of the previous page.
type Place = (String, bool, String);

pub(crate) struct Pages {
    outage: Arc<Outage>,
    /// The last answers, by [`file_name`].
    kept: Mutex<HashMap<String, Kept>>,
    /// The directory in which the pages survive a restart.
    disk: Option<Disk>,
    /// If there are others, a remembered list is better than waiting for a silent store.
    others: Option<Others>,
    /// The lists that are kept recent, and how often each was read since its last reader.
    in_use: Mutex<HashMap<List, u32>>,
    /// The versions of objects in lists that were answered from memory, by their keys. Copies of these
    /// objects are shown with the same versions. Otherwise engines believe that the objects were replaced.
    versions: Mutex<HashMap<String, String>>,
    rests: Mutex<HashMap<Place, (Duration, Rest)>>,
    clock: Clock,
}

#[derive(Clone)]
struct Kept {
    page: String,
    told: SystemTime,
}

impl Pages {
    pub(crate) fn new(outage: Arc<Outage>, disk: Option<Disk>, others: Option<Others>) -> Pages {
        let (kept, rests, in_use, versions) = Default::default();
        Pages { outage, kept, disk, others, in_use, versions, rests, clock: Clock::system() }
    }

    /// Returns the answer of the store, or its last one if it does not answer.
    pub(crate) async fn ask(
        &self,
        store: &Arc<dyn ObjectStore>,
        list: &List,
        answer: impl Future<Output = Result<String, Error>>,
    ) -> Result<(String, Option<FromMemory>), Error> {
        let kept = self.kept(&file_name(list));
        let first = || async { store.list(None).try_next().await };
        let answer = tokio::select! {
            biased;
            answer = self.outage.ask(|| self.clock.monotonic(), PATIENCE, answer, first) => answer,
            newest = self.while_silent(list, kept.clone()) => {
                self.look(store);
                return Ok(self.remembered(newest));
            }
        };
        let Some(answer) = answer else {
            let newest = self.newest(list, kept).await;
            return Ok(self.remembered(newest.ok_or_else(|| self.outage.error())?));
        };
        let answer = answer?;
        self.keep(file_name(list), &answer);
        Ok((answer, None))
    }

    /// Returns the newest list after two seconds without any answer of the store, if there are others: they have
    /// the objects too. Otherwise this never returns, and the reader waits until it is known whether the store is
    /// away, or only slow.
    async fn while_silent(&self, list: &List, kept: Option<Kept>) -> Kept {
        if self.others.is_some() {
            let newest = async {
                tokio::time::sleep(OTHERS_AFTER).await;
                self.newest(list, kept).await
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
    async fn newest(&self, list: &List, kept: Option<Kept>) -> Option<Kept> {
        let others = self.others.as_ref().filter(|_| !kept.as_ref().is_some_and(|kept| self.is_recent(kept)));
        let counts = |kept: &Kept| self.outage.remembers(self.age(kept));
        let Some(others) = others else { return kept.filter(counts) };
        let name = file_name(list);
        let theirs = others(name.clone()).await;
        let theirs = theirs.iter().filter_map(|text| {
            let (age, page) = decoded(text)?;
            Some(Kept { page: page.to_owned(), told: self.clock.wall().checked_sub(age)? })
        });
        let newest = theirs.chain(kept).max_by_key(|kept| kept.told)?;
        locked(&self.kept).insert(name, newest.clone());
        Some(newest).filter(counts)
    }

    /// Returns a list that is remembered here, after its age, for others. Their clocks may differ.
    pub(crate) fn shared(&self, name: &str) -> Option<String> {
        let is_name = name.bytes().all(|byte| byte.is_ascii_hexdigit());
        let kept = self.kept(Some(name).filter(|_| is_name)?)?;
        Some(encoded(self.age(&kept).saturating_add(PASSING_MAX), &kept.page))
    }

    /// Finds out whether the store is away, although no reader waits for it.
    fn look(&self, store: &Arc<dyn ObjectStore>) {
        let (outage, store, clock) = (Arc::clone(&self.outage), Arc::clone(store), self.clock.clone());
        tokio::spawn(async move {
            let first = || async { store.list(None).try_next().await };
            outage.ask(|| clock.monotonic(), PATIENCE, first(), first).await
        });
    }

    fn remembered(&self, kept: Kept) -> (String, Option<FromMemory>) {
        self.outage.count_from_memory();
        locked(&self.versions).extend(listing::versions(&kept.page));
        let age = Some(self.age(&kept));
        (kept.page, Some(FromMemory { age }))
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

    fn kept(&self, name: &str) -> Option<Kept> {
        let kept = locked(&self.kept).get(name).cloned();
        kept.or_else(|| self.read(name))
    }

    fn keep(&self, name: String, page: &str) {
        let now = self.clock.wall();
        // The store shows the versions itself again.
        locked(&self.versions).clear();
        let mut kept = locked(&self.kept);
        let before = kept.get_mut(&name).filter(|kept| kept.page == page);
        if let Some(before) = before {
            before.told = now;
            return;
        }
        self.write(&name, page, now);
        kept.insert(name, Kept { page: page.to_owned(), told: now });
        if kept.values().map(|kept| kept.page.len()).sum::<usize>() > BYTES_MAX {
            kept.clear();
            self.forget();
        }
    }

    /// Returns the lines after the previous page, if they were read with it.
    pub(crate) fn take_rest(&self, list: &List) -> Option<Rest> {
        let (at, rest) = locked(&self.rests).remove(&place(list, &list.after))?;
        (self.clock.monotonic().saturating_sub(at) < NEXT_PAGE_MAX).then_some(rest)
    }

    /// Keeps the lines that follow a page. `last` is the last key of that page.
    pub(crate) fn keep_rest(&self, of: &List, last: &str, rest: Rest) {
        let now = self.clock.monotonic();
        let mut rests = locked(&self.rests);
        rests.retain(|_, (at, _)| now.saturating_sub(*at) < NEXT_PAGE_MAX);
        if rests.len() < LISTS_MAX {
            rests.insert(place(of, last), (now, rest));
        }
    }

    fn read(&self, name: &str) -> Option<Kept> {
        let file = self.disk.as_ref()?.open_file(Path::new(name)).ok()?;
        let text = String::from_utf8(file.read_all(BYTES_MAX as u64).ok()?).ok()?;
        let (told, page) = decoded(&text)?;
        Some(Kept { page: page.to_owned(), told: UNIX_EPOCH.checked_add(told)? })
    }

    /// If this fails, the page is only missing after a restart.
    fn write(&self, name: &str, page: &str, now: SystemTime) {
        let Some(disk) = &self.disk else { return };
        let path = Path::new(name);
        let text = encoded(now.duration_since(UNIX_EPOCH).unwrap_or_default(), page);
        let _was_none = disk.remove_file(path);
        let _unwritten = disk.create_file(path).and_then(|file| file.write_all_at(text.as_bytes(), 0));
    }

    fn forget(&self) {
        let Some(disk) = &self.disk else { return };
        for entry in disk.list(Path::new("")).unwrap_or_default() {
            let _stays = disk.remove_file(Path::new(&entry.name));
        }
    }
}

impl std::fmt::Debug for Pages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pages").field("outage", &self.outage).finish_non_exhaustive()
    }
}

fn place(list: &List, after: &str) -> Place {
    (list.prefix.clone(), list.is_by_folder, after.to_owned())
}

/// Returns a page after a time in seconds and its checksum, as it is kept and sent.
fn encoded(time: Duration, page: &str) -> String {
    format!("{} {}\n{page}", time.as_secs(), sum_of(page))
}

/// Returns `None` for a page that is not whole, for instance after a power cut.
fn decoded(text: &str) -> Option<(Duration, &str)> {
    let (head, page) = text.split_once('\n')?;
    let (time, sum) = head.split_once(' ')?;
    (sum == sum_of(page)).then_some((Duration::from_secs(time.parse().ok()?), page))
}

pub(crate) fn file_name(list: &List) -> String {
    sum_of(&format!("{list:?}"))
}

fn sum_of(text: &str) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, text.as_bytes());
    hex::encode(digest.as_ref().get(..16).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;
    use object_store::throttle::{ThrottleConfig, ThrottledStore};

    use super::*;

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
            let outage = Arc::new(Outage::default().reached_by(Arc::clone(&silent)));
            let pages = Pages::new(outage, None, others);
            let told = pages.clock.wall().checked_sub(age).unwrap();
            locked(&pages.kept).insert(file_name(&List::default()), Kept { page: "a page".to_owned(), told });
            let began = tokio::time::Instant::now();
            let answer = pages.ask(&silent, &List::default(), std::future::pending()).await;
            assert_eq!((began.elapsed().as_secs(), answer.is_ok()), (takes, is_shown), "{age:?}: {answer:?}");
        }
    }

    #[test]
    fn a_list_never_becomes_younger_when_it_is_passed_on() {
        let pages = Pages::new(Arc::default(), None, None);
        let (name, age) = (file_name(&List::default()), Duration::from_millis(119_900));
        let told = pages.clock.wall().checked_sub(age).unwrap();
        locked(&pages.kept).insert(name.clone(), Kept { page: "a page".to_owned(), told });
        let passed_on = pages.shared(&name).unwrap();
        assert!(decoded(&passed_on).unwrap().0 > age, "{passed_on}");
    }
}
