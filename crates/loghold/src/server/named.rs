//! Turns `serve DIR` and its options into the settings of named streams.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use host::Disk;
use streams::{Ack, Door, Expire, Identity, IfClaimed, Site, Streams, TableCopies, table_of};
use url::Url;

use crate::args::GlobalArguments;
use crate::args::sealing::directory_url;
use crate::args::serve::{BucketArgument, KafkaAddress, NAMESPACE, ServeArguments};
use crate::args::settings::{DATA_DIR_VARIABLE, HOLD_DIR};
use crate::process::again::was_overtaken;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::server::chosen::Chosen;
use crate::terminal::notes::Notes;

/// The name under which engines read the store of the streams.
pub(super) const BUCKET: &str = "loghold";

/// The hint of a start that has failed for a reason that may pass.
const AFTER_OUTAGE: &str = "start it again when the store answers";

const API_PORT: u16 = 9700;

/// Where the named streams are. It cannot change while the daemon runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Location {
    pub(super) dir: PathBuf,
    /// `None` for the store in the directory.
    store: Option<Url>,
    pub(super) namespace: String,
}

impl Location {
    /// Reads where the streams are, and adds what follows from that to the other arguments. `None` without DIR.
    pub(super) fn read(
        arguments: &mut ServeArguments,
        global: &mut GlobalArguments,
    ) -> Outcome<Option<Location>> {
        let Some(dir) = arguments.dir.clone() else { return expect_no_options(arguments).map(|()| None) };
        arguments.rules(global).check().map_err(Failure::usage)?;
        let known = match Identity::of(&dir) {
            // The options say all that the damaged file did.
            Err(streams::Error::Invalid(_)) if arguments.take_over && arguments.store.is_some() => None,
            read => read?.and_then(|identity| identity.claim),
        };
        let known_store = known.as_ref().and_then(|known| Url::parse(known.store.as_ref()?).ok());
        let location = Location {
            store: arguments.store.clone().or(known_store),
            namespace: arguments
                .namespace
                .clone()
                .or(known.map(|known| known.namespace))
                .unwrap_or(NAMESPACE.to_owned()),
            dir,
        };
        if arguments.ack == Some(Ack::Bucket) && !location.has_journal() {
            let message = "--ack bucket needs a store in a bucket, and this one is a directory";
            return Err(Failure::usage(message).hint(
                "give a new DIR a bucket with --store s3://BUCKET/PREFIX, or leave out --ack and LOGHOLD_ACK",
            ));
        }
        // Two daemons with this option would take the namespace from each other for ever.
        arguments.take_over &= !was_overtaken();
        if arguments.bucket.iter().any(|bucket| bucket.name == BUCKET) {
            let message = format!("the bucket {BUCKET} has the tables of the streams");
            return Err(Failure::usage(message).hint("give yours another name, as in --bucket OTHER=URL"));
        }
        arguments.bucket.push(BucketArgument { name: BUCKET.to_owned(), url: location.store_url()? });
        arguments.http.get_or_insert(SocketAddr::from(([127, 0, 0, 1], API_PORT)));
        // The container image names its volume in the variable, and the two uses of it would lock each other out.
        let is_free = |dirs: OsString| dirs.is_empty() || location.dir == Path::new(&dirs);
        if global.data_dir.is_empty() && std::env::var_os(DATA_DIR_VARIABLE).is_none_or(is_free) {
            global.data_dir.push(location.dir.join(HOLD_DIR));
        }
        Ok(Some(location))
    }

    pub(super) fn ensure_no_foreign_entries(&self) -> Outcome<()> {
        Ok(streams::ensure_no_foreign_entries(&self.dir, self.store.is_none())?)
    }

    pub(super) fn store_url(&self) -> Outcome<Url> {
        let own = || directory_url(&self.dir.join(Site::STORE).to_string_lossy()).map_err(Failure::usage);
        self.store.clone().map_or_else(own, Ok)
    }

    /// Returns the site, which other daemons reach at a door.
    pub(super) fn site(&self, chosen: &Chosen, door: Option<Door>) -> Outcome<Site> {
        let (Chosen { arguments, settings, .. }, url) = (chosen, self.store_url()?);
        let endpoint = arguments.source.as_ref().filter(|_| self.has_journal());
        Ok(Site {
            dir: self.dir.clone(),
            store: settings.store_at(url.as_str(), endpoint.map(|url| url.as_str().trim_end_matches('/')))?,
            is_store_in_dir: self.store.is_none(),
            namespace: self.namespace.clone(),
            if_claimed: if arguments.take_over { IfClaimed::TakeOver } else { IfClaimed::Refuse },
            machine: machine(),
            door,
            journal: self.has_journal().then(|| arguments.journal(chosen.memory())),
        })
    }

    pub(super) fn has_journal(&self) -> bool {
        self.store.as_ref().is_some_and(|url| url.scheme() != "file")
    }

    /// Opens the streams. It blocks the thread.
    pub(super) fn enter(&self, chosen: &Chosen, door: Door, streams: &Streams) -> Outcome<()> {
        let was_known =
            Identity::of(&self.dir).is_ok_and(|known| known.is_some_and(|known| known.claim.is_some()));
        streams
            .enter(self.site(chosen, Some(door))?, chosen.arguments.rules(&chosen.settings.given))
            .map_err(failure_of_start)?;
        // A store that people have made may be open to all users, so a new namespace gets a private folder in it.
        let store =
            self.store.as_ref().and_then(|url| url.to_file_path().ok()).filter(|_| !self.has_journal());
        if let Some(store) = store.filter(|store| Disk::open_existing(store).is_ok() && !was_known) {
            Disk::open(&store.join(&self.namespace)).map_err(streams::Error::from)?;
        }
        Ok(())
    }
}

pub(super) fn machine() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Returns whether a start has failed because another daemon has its namespace.
pub(super) fn is_of_namespace(failure: &Failure) -> bool {
    failure.exit == Exit::Locked && failure.message.contains("namespace")
}

/// Returns whether a start has failed because its store was away.
pub(super) fn is_of_outage(failure: &Failure) -> bool {
    failure.hint.as_deref() == Some(AFTER_OUTAGE)
}

pub(super) fn failure_of_start(error: streams::Error) -> Failure {
    let is_outage = matches!(error, streams::Error::Tables(sealer::Error::Store { is_transient: true, .. }));
    match Failure::from(error) {
        away if is_outage => away.hint(AFTER_OUTAGE),
        claimed if is_of_namespace(&claimed) => claimed.hint(
            "give this daemon its own with --namespace NAME; if that machine is lost, or this is a restored backup, add --take-over",
        ),
        damaged if damaged.exit == Exit::Corrupt && ["_journal/", "_logs/"].iter().any(|name| damaged.message.contains(name)) => {
            damaged.hint("put that object back, or start on the directory of the last owner; otherwise remove the namespace's folders in _journal and _logs, and add --take-over, which keeps only the sealed rows")
        }
        failure => failure,
    }
}

/// Applies the settings, and warns of bounds for streams that do not exist, because such a name may be misspelt.
pub(super) fn configure(streams: &Streams, chosen: &Chosen, copies: Arc<dyn TableCopies>) {
    streams.configure(chosen.arguments.rules(&chosen.settings.given), copies);
    let all = streams.named();
    let tables = chosen.arguments.expire.iter().filter_map(Expire::table);
    for table in
        tables.filter(|table| !all.is_empty() && all.iter().all(|stream| table_of(stream.name()) != *table))
    {
        Notes::new(&chosen.settings).say(&format!("--expire names {table}, and there is no such stream yet"));
    }
}

fn expect_no_options(arguments: &ServeArguments) -> Outcome<()> {
    let options = [
        ("store", arguments.store.is_some()),
        ("ack", arguments.ack.is_some()),
        ("put-every", arguments.put_every.is_some()),
        ("advertise", arguments.advertise.is_some()),
        ("seal-after", arguments.seal_after.is_some()),
        ("expire", !arguments.expire.is_empty()),
        ("grace", arguments.grace.is_some()),
        ("namespace", arguments.namespace.is_some()),
        ("take-over", arguments.take_over),
        ("kafka", matches!(arguments.kafka, Some(KafkaAddress::At(_)))),
        ("kafka-advertised", arguments.kafka_advertised.is_some()),
        ("kafka-partitions", arguments.kafka_partitions.is_some()),
        ("kafka-accept-replicas", arguments.kafka_accept_replicas),
        ("group-expiry", arguments.group_expiry.is_some()),
        ("streams-max", arguments.streams_max.is_some()),
    ];
    options.into_iter().find(|(_, is_given)| *is_given).map_or(Ok(()), |(name, _)| {
        Err(Failure::usage(format!("--{name} is for named streams"))
            .hint("name their directory: `loghold serve DIR`"))
    })
}
