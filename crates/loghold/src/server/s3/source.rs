//! `Source`: the store behind a bucket that is served.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use buckets::{Access, Lists, Outage, Trust};
use http_server::is_this_machine;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, RetryConfig};
use url::Url;

use crate::process::exit::{Failure, Outcome};
use crate::process::secrets::without_secrets;
use crate::server::chosen::Chosen;
use crate::server::peers::layered_store::AnyStore;
use crate::server::s3::directory::Directory;

/// How long a request is tried. Engines give up if the first byte takes longer than 3 s to 30 s, and then ask
/// again.
const TRYING_MAX: Duration = Duration::from_secs(20);
const TRIES_MAX: usize = 8;

/// If a store sends nothing for this long in the middle of an answer, the request is repeated, or fails.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// A store that can be read.
#[derive(Debug)]
pub(super) struct Source {
    /// Sources with the same name have the same objects.
    pub(super) name: String,
    pub(super) store: AnyStore,
    pub(super) outage: Arc<Outage>,
    pub(super) kind: Kind,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// A bucket on another machine, with its lists.
    Remote(Lists),
    Directory(Directory),
}

pub(super) fn open_store(url: &Url, own: SocketAddr, chosen: &Chosen) -> Outcome<Source> {
    let arguments = &chosen.arguments;
    let endpoint = arguments.source.as_ref();
    if url.scheme() == "file" {
        return open_directory(url);
    }
    let settings = buckets::Settings::from_environment();
    let source = endpoint.cloned().or_else(|| Url::parse(settings.s3_endpoint()?).ok());
    if url.scheme() == "s3" && source.is_some_and(|source| leads_to(&source, own)) {
        let message = format!("the buckets would be read from http://{own}, which is this endpoint itself");
        return Err(Failure::usage(message).hint(
            "the endpoint in the environment is for engines; say with --source where the buckets are, such as https://s3.eu-west-1.amazonaws.com",
        ));
    }
    let trust = || Trust::read(&chosen.settings.source_options().ca_files).map_err(Failure::usage);
    let access = Access {
        silence_max: Some(SILENCE_MAX),
        endpoint: endpoint.map(|url| url.as_str().trim_end_matches('/').to_owned()),
        retry: RetryConfig {
            backoff: BackoffConfig {
                init_backoff: Duration::from_millis(50),
                max_backoff: Duration::from_secs(2),
                base: 2.,
            },
            max_retries: TRIES_MAX,
            retry_timeout: TRYING_MAX,
        },
        connector: trust()?,
    };
    // Another client for the same store, which finds out soon whether it can be reached.
    let impatient = Access {
        endpoint: access.endpoint.clone(),
        retry: RetryConfig { max_retries: 0, ..RetryConfig::default() },
        connector: trust()?.impatient(),
        ..Access::default()
    };
    let bucket = url.host_str().unwrap_or_default();
    let open = |access| {
        let store = settings.open_with_lists(url.scheme(), bucket, access);
        store.map_err(|error| Failure::usage(error.to_string()))
    };
    let (store, lists) = open(access)?;
    let outage = Arc::new(Outage::remembering(arguments.stale_max).reached_by(open(impatient)?.0));
    let prefix = object_store::path::Path::from_url_path(url.path())
        .map_err(|error| Failure::usage(format!("{}: {error}", without_secrets(url.as_str()))))?;
    let name = format!("{} at {}", without_secrets(url.as_str()), endpoint.map_or("", Url::as_str));
    let kind = Kind::Remote(lists.below(&prefix));
    let store: AnyStore =
        if prefix.as_ref().is_empty() { store } else { Arc::new(PrefixStore::new(store, prefix)) };
    Ok(Source { name, store, outage, kind })
}

fn open_directory(url: &Url) -> Outcome<Source> {
    let path = url.to_file_path().map_err(|()| Failure::usage(format!("{url} is no directory")))?;
    let wrong = |error: &dyn std::fmt::Display| {
        Failure::usage(format!("{} cannot be served: {error}", path.display()))
    };
    if !path.is_dir() {
        return Err(wrong(&"there is no such directory"));
    }
    let store = LocalFileSystem::new_with_prefix(&path).map_err(|error| wrong(&error))?;
    let kind = Kind::Directory(Directory::open(&path).map_err(|error| wrong(&error))?);
    Ok(Source { name: url.to_string(), store: Arc::new(store), outage: Arc::new(Outage::impossible()), kind })
}

fn leads_to(source: &Url, own: SocketAddr) -> bool {
    let is_here = source.host_str().is_some_and(|name| is_this_machine(name) || name.ends_with(".localhost"));
    is_here && source.port_or_known_default() == Some(own.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_that_is_this_one_is_found() {
        let own: SocketAddr = "127.0.0.1:9000".parse().unwrap();
        for (url, is_own) in [
            ("http://localhost:9000", true),
            ("http://127.0.0.1:9000/", true),
            ("http://[::1]:9000", true),
            ("http://127.0.0.1:9001", false),
            ("https://s3.example:9000", false),
        ] {
            assert_eq!(leads_to(&Url::parse(url).unwrap(), own), is_own, "{url}");
        }
    }
}
