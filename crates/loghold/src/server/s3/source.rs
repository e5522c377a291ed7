//! `BucketSource`: opens the object store or directory behind a served bucket, with its retry policy and timeouts.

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

/// The retry timeout and the retry limit for a request. Query engines time out after 3 s to 30 s without a first byte,
/// and then retry themselves.
const TRYING_MAX: Duration = Duration::from_secs(20);
const TRIES_MAX: usize = 8;

/// The read timeout in the middle of a response. After it, the request is retried or fails.
const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The store behind a served bucket.
#[derive(Debug)]
pub(super) struct Source {
    /// Identifies the source in the bucket cache. Sources with the same name have the same objects.
    pub(super) name: String,
    pub(super) store: AnyStore,
    pub(super) outage: Arc<Outage>,
    pub(super) kind: Kind,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// A remote bucket, with the client for its listings.
    Remote(Lists),
    Directory(Directory),
}

pub(super) fn open_store(url: &Url, local_address: SocketAddr, config: &Chosen) -> Outcome<Source> {
    let arguments = &config.arguments;
    let endpoint = arguments.source.as_ref();
    if url.scheme() == "file" {
        return open_directory(url);
    }
    let settings = buckets::Settings::from_environment();
    let source = endpoint.cloned().or_else(|| Url::parse(settings.s3_endpoint()?).ok());
    if url.scheme() == "s3" && source.is_some_and(|source| leads_to(&source, local_address)) {
        let message =
            format!("the buckets would be read from http://{local_address}, which is this endpoint itself");
        return Err(Failure::usage(message).hint(
            "the endpoint in the environment is for engines; say with --source where the buckets are, such as https://s3.eu-west-1.amazonaws.com",
        ));
    }
    let trust = || Trust::read(&config.settings.source_options().ca_files).map_err(Failure::usage);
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
    // A second client, with a short timeout and no retries, checks whether the store is reachable.
    let fail_fast = Access {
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
    let outage = Arc::new(Outage::remembering(arguments.stale_max).reached_by(open(fail_fast)?.0));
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
    let cannot_serve = |error: &dyn std::fmt::Display| {
        Failure::usage(format!("{} cannot be served: {error}", path.display()))
    };
    if !path.is_dir() {
        return Err(cannot_serve(&"there is no such directory"));
    }
    let store = LocalFileSystem::new_with_prefix(&path).map_err(|error| cannot_serve(&error))?;
    let kind = Kind::Directory(Directory::open(&path).map_err(|error| cannot_serve(&error))?);
    Ok(Source { name: url.to_string(), store: Arc::new(store), outage: Arc::new(Outage::impossible()), kind })
}

fn leads_to(source: &Url, local_address: SocketAddr) -> bool {
    let is_local =
        source.host_str().is_some_and(|name| is_this_machine(name) || name.ends_with(".localhost"));
    is_local && source.port_or_known_default() == Some(local_address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_that_is_this_one_is_found() {
        let local_address: SocketAddr = "127.0.0.1:9000".parse().unwrap();
        for (url, is_self) in [
            ("http://localhost:9000", true),
            ("http://127.0.0.1:9000/", true),
            ("http://[::1]:9000", true),
            ("http://127.0.0.1:9001", false),
            ("https://s3.example:9000", false),
        ] {
            assert_eq!(leads_to(&Url::parse(url).unwrap(), local_address), is_self, "{url}");
        }
    }
}
