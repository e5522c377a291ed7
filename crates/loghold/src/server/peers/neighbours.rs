//! The other workers of a fleet, as a source of chunks that is nearer than the store.
//!
//! Each worker serves its buckets a second time, only for other workers, under names derived from the
//! buckets' addresses. There it answers from its own disks, and never asks anybody else.

use std::collections::HashMap;
use std::future::ready;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use buckets::{Access, Trust};
use fleet::{Board, Holders};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use host::Clock;
use object_store::path::Path;
use object_store::{GetOptions, GetResult, ObjectStore, ObjectStoreExt, RetryConfig};
use s3_endpoint::{LISTS, Others};
use sha2::{Digest, Sha256};
use url::Url;

use crate::args::serve::ServeArguments;
use crate::args::settings::Settings;
use crate::health::outlook::KnownFleet;
use crate::operations::join::machine_name;
use crate::process::exit::Outcome;
use crate::server::keys::read_unlimited;
use crate::server::peers::layered_store::AnyStore;

/// How often it is checked whether this worker has read a new plan. That takes no request.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// If no worker answers within this time, the store is asked, and the silent workers are left out for
/// [`REST`]. Long before that, after [`NEXT_AFTER`], the next worker is asked as well.
const ANSWER_MAX: Duration = Duration::from_secs(1);
const NEXT_AFTER: Duration = Duration::from_millis(200);
const REST: Duration = Duration::from_secs(30);

/// How long a worker may be silent in the middle of an answer.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// How many workers are asked for an object before the store is.
const ASKED_MAX: usize = 3;

/// How many workers are asked for a list that they may remember, and how long.
const ASKED_FOR_LISTS: usize = 32;
const LISTS_MAX: Duration = Duration::from_millis(800);

/// The other workers, and the chunks that they have.
#[derive(Debug)]
pub(crate) struct Neighbours {
    holders: Holders,
    /// The buckets that every worker serves.
    served: Vec<Url>,
    /// A key that all workers accept, and its secret.
    key: Option<(String, String)>,
    settings: Settings,
    /// Workers that did not answer, and how long they are left out.
    resting: RwLock<HashMap<Arc<str>, Duration>>,
    /// By the worker's address and the bucket's name.
    clients: RwLock<Clients>,
}

type Clients = HashMap<(Arc<str>, String), AnyStore>;

/// Returns the name under which workers serve a bucket to each other.
pub(crate) fn name_among_workers(bucket: &Url) -> String {
    let digest = Sha256::digest(address_of(bucket));
    format!("fleet-{}", hex::encode(digest.get(..8).unwrap_or_default()))
}

/// Returns the URL without a slash at its end.
pub(crate) fn address_of(bucket: &Url) -> &str {
    bucket.as_str().trim_end_matches('/')
}

impl Neighbours {
    /// Returns the other workers of the fleet, which are not known until a plan is read. A fleet that lives in
    /// a directory needs none, because reading the directory is as fast as asking them.
    pub(crate) fn of(arguments: &ServeArguments, settings: &Settings) -> Outcome<Option<Arc<Neighbours>>> {
        if arguments.fleet.as_ref().is_none_or(|fleet| fleet.scheme() == "file") {
            return Ok(None);
        }
        let keys = arguments.keys.as_deref().map(read_unlimited).transpose()?;
        let own_name = std::env::var("LOGHOLD_WORKER").unwrap_or_else(|_| machine_name());
        Ok(Some(Arc::new(Neighbours {
            holders: Holders::new(own_name),
            served: arguments.bucket.iter().map(|bucket| bucket.url.clone()).collect(),
            key: keys.and_then(|pairs| pairs.into_iter().next()),
            settings: settings.clone(),
            resting: RwLock::default(),
            clients: RwLock::default(),
        })))
    }

    /// Follows the plans that this worker reads, for ever.
    pub(crate) async fn follow(self: Arc<Neighbours>, board: Board, known: KnownFleet) {
        loop {
            if let Some(plan) = known.newest_plan() {
                let (neighbours, board) = (Arc::clone(&self), board.clone());
                // After an error the next turn tries again. Until then, reads go to the store.
                let follow =
                    move || neighbours.holders.follow(&board, &plan, |url| neighbours.settings.store(url));
                let _later = chunk_store::spawn_store_work(follow).await;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the addresses of workers to ask for an object.
    pub(crate) fn who_has(&self, object: &str) -> Vec<Arc<str>> {
        let mut holders = self.holders.of(object, |address| self.rests(address));
        holders.truncate(ASKED_MAX);
        holders
    }

    fn rests(&self, address: &str) -> bool {
        let resting = self.resting.read().unwrap_or_else(PoisonError::into_inner);
        resting.get(address).is_some_and(|until| *until > Clock::system().monotonic())
    }

    /// Returns how to ask the other workers for a list of a bucket that they remember.
    pub(crate) fn lists(self: Arc<Neighbours>, bucket: &Url) -> Others {
        let bucket = name_among_workers(bucket);
        Arc::new(move |name| {
            let path = Path::from(format!("{LISTS}{name}"));
            let others = self.holders.all().into_iter().filter(|address| !self.rests(address));
            let clients = others.take(ASKED_FOR_LISTS).filter_map(|address| self.client(&address, &bucket));
            let ask = async |client: AnyStore, path: Path| {
                let page = client.get(&path).await.ok()?.bytes().await.ok()?;
                String::from_utf8(page.into()).ok()
            };
            let answers: FuturesUnordered<_> = clients.map(|client| ask(client, path.clone())).collect();
            let in_time = answers.take_until(tokio::time::sleep(LISTS_MAX));
            in_time.filter_map(ready).collect().boxed()
        })
    }

    /// Reads an object from another worker, and returns the answer with that worker's address. Returns `None`
    /// if the store has to be asked. Versions are not compared, because chunks never change.
    pub(crate) async fn near(&self, object: &str, options: &GetOptions) -> Option<(GetResult, Arc<str>)> {
        let (bucket, key) = self.served.iter().find_map(|bucket| {
            let key = object.strip_prefix(address_of(bucket))?.strip_prefix('/')?;
            Some((name_among_workers(bucket), Path::from_url_path(key).ok()?))
        })?;
        let holders = self.who_has(object);
        let ask = |address: Arc<str>| {
            let (client, key) = (self.client(&address, &bucket), key.clone());
            let options =
                GetOptions { range: options.range.clone(), head: options.head, ..GetOptions::default() };
            async move { Some((client?.get_opts(&key, options).await, address)) }
        };
        let (mut next, mut silent) = (holders.iter().cloned(), holders.clone());
        let first = async {
            let mut answers = FuturesUnordered::new();
            loop {
                let holder = next.next();
                let has_more = holder.is_some();
                answers.extend(holder.map(ask));
                let (answer, address) = tokio::select! {
                    answer = answers.next() => match answer {
                        Some(Some(answer)) => answer,
                        Some(None) => continue,
                        None if has_more => continue,
                        None => return None,
                    },
                    () = tokio::time::sleep(NEXT_AFTER), if has_more => continue,
                };
                match answer {
                    Ok(answer) => return Some((answer, address)),
                    // This worker does not have the chunk yet.
                    Err(object_store::Error::NotFound { .. }) => silent.retain(|one| *one != address),
                    Err(_) => self.leave_alone(&address),
                }
            }
        };
        let answer = tokio::time::timeout(ANSWER_MAX, first).await;
        if answer.is_err() {
            for address in &silent {
                self.leave_alone(address);
            }
        }
        answer.ok().flatten()
    }

    fn leave_alone(&self, address: &str) {
        let until = Clock::system().monotonic().saturating_add(REST);
        self.resting.write().unwrap_or_else(PoisonError::into_inner).insert(address.into(), until);
    }

    fn client(&self, address: &Arc<str>, bucket: &str) -> Option<AnyStore> {
        let key = (Arc::clone(address), bucket.to_owned());
        let known = self.clients.read().unwrap_or_else(PoisonError::into_inner).get(&key).cloned();
        known.or_else(|| {
            let client = self.open(address, bucket)?;
            let mut clients = self.clients.write().unwrap_or_else(PoisonError::into_inner);
            Some(Arc::clone(clients.entry(key).or_insert(client)))
        })
    }

    fn open(&self, address: &str, bucket: &str) -> Option<AnyStore> {
        let common = [("AWS_REGION", "us-east-1"), ("AWS_ALLOW_HTTP", "true")];
        let keys = match &self.key {
            Some((key, secret)) => {
                vec![("AWS_ACCESS_KEY_ID", key.as_str()), ("AWS_SECRET_ACCESS_KEY", secret)]
            }
            None => vec![("AWS_SKIP_SIGNATURE", "true")],
        };
        let variables = common.into_iter().chain(keys);
        let settings = buckets::Settings::from_variables(
            variables.map(|(name, value)| (name.to_owned(), value.to_owned())),
        );
        let access = Access {
            // A worker that dies in the middle of an answer sends neither data nor an end.
            silence_max: Some(SILENCE_MAX),
            endpoint: Some(address.to_owned()),
            // No retries: the store is asked instead.
            retry: RetryConfig { max_retries: 0, ..RetryConfig::default() },
            connector: Trust::read(&self.settings.source_options().ca_files).ok()?,
        };
        settings.open("s3", bucket, access).ok()
    }
}
