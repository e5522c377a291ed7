//! `BucketSource`: opens the object store or directory behind a served bucket, with its retry policy and timeouts.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use buckets::{BucketConnector, BucketLister, BucketOptions, Outage};
use cli::process::exit::{CommandError, CommandResult};
use cli::process::secrets::redact_urls;
use http_server::is_loopback_host;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{BackoffConfig, RetryConfig};
use url::Url;

use crate::chunks::peers::layered_store::AnyStore;
use crate::config::ServerConfig;
use crate::s3::directory::Directory;

/// The time limit and the count limit for retries of a request to the source bucket. The query engines that use the S3
/// port time out after 3 s to 30 s without a first byte, and then retry on their own.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRIES_MAX: usize = 8;

/// The read timeout in the middle of a response. After it, the request is retried or fails.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The object store or directory behind a bucket that the S3 port serves.
#[derive(Debug)]
pub(super) struct BucketSource {
    /// Identifies the source in the bucket cache. Sources with the same name have the same objects.
    pub(super) name: String,
    pub(super) store: AnyStore,
    pub(super) outage: Arc<Outage>,
    pub(super) kind: SourceKind,
}

#[derive(Debug)]
pub(super) enum SourceKind {
    /// A remote bucket, with the client for its listings.
    Remote(BucketLister),
    Directory(Directory),
}

pub(super) fn open_store(
    url: &Url,
    local_address: SocketAddr,
    config: &ServerConfig,
) -> CommandResult<BucketSource> {
    let endpoint = config.bucket_endpoint.as_ref();
    if url.scheme() == "file" {
        return open_directory(url);
    }

    let settings = buckets::Settings::from_environment();
    let source = endpoint.cloned().or_else(|| Url::parse(settings.s3_endpoint()?).ok());
    if url.scheme() == "s3" && source.is_some_and(|source| points_at(&source, local_address)) {
        let message =
            format!("the buckets would be read from http://{local_address}, which is this endpoint itself");
        return Err(CommandError::usage(message).hint(
            "the endpoint in the environment is for query engines; give the location of the buckets with \
             --source, such as https://s3.eu-west-1.amazonaws.com",
        ));
    }

    let trust = || {
        BucketConnector::from_pem_files(&config.settings.source_options().ca_files)
            .map_err(CommandError::usage)
    };
    let access = BucketOptions {
        read_timeout: Some(READ_TIMEOUT),
        endpoint: endpoint.map(|url| url.as_str().trim_end_matches('/').to_owned()),
        retry: RetryConfig {
            backoff: BackoffConfig {
                init_backoff: Duration::from_millis(50),
                max_backoff: Duration::from_secs(2),
                base: 2.,
            },
            max_retries: RETRIES_MAX,
            retry_timeout: RETRY_TIMEOUT,
        },
        connector: trust()?,
    };

    // A second client, with a short timeout and no retries, checks whether the store is reachable.
    let fail_fast = BucketOptions {
        endpoint: access.endpoint.clone(),
        retry: RetryConfig { max_retries: 0, ..RetryConfig::default() },
        connector: trust()?.fail_fast(),
        ..BucketOptions::default()
    };

    let bucket = url.host_str().unwrap_or_default();
    let open = |access| {
        let store = settings.open_with_lister(url.scheme(), bucket, access);
        store.map_err(|error| CommandError::usage(error.to_string()))
    };
    let (store, lists) = open(access)?;
    let outage = Arc::new(Outage::remembering(config.stale_max).reached_by(open(fail_fast)?.0));

    let prefix = object_store::path::Path::from_url_path(url.path())
        .map_err(|error| CommandError::usage(format!("{}: {error}", redact_urls(url.as_str()))))?;
    let name = format!("{} at {}", redact_urls(url.as_str()), endpoint.map_or("", Url::as_str));
    let kind = SourceKind::Remote(lists.with_root(&prefix));
    let store: AnyStore =
        if prefix.as_ref().is_empty() { store } else { Arc::new(PrefixStore::new(store, prefix)) };
    Ok(BucketSource { name, store, outage, kind })
}

fn open_directory(url: &Url) -> CommandResult<BucketSource> {
    let path = url.to_file_path().map_err(|()| CommandError::usage(format!("{url} is not a directory")))?;
    let cannot_serve = |error: &dyn std::fmt::Display| {
        CommandError::usage(format!("{} cannot be served: {error}", path.display()))
    };
    if !path.is_dir() {
        return Err(cannot_serve(&"there is no such directory"));
    }
    let store = LocalFileSystem::new_with_prefix(&path).map_err(|error| cannot_serve(&error))?;
    let kind = SourceKind::Directory(Directory::open(&path).map_err(|error| cannot_serve(&error))?);
    Ok(BucketSource {
        name: url.to_string(),
        store: Arc::new(store),
        outage: Arc::new(Outage::impossible()),
        kind,
    })
}

fn points_at(source: &Url, local_address: SocketAddr) -> bool {
    let is_local =
        source.host_str().is_some_and(|name| is_loopback_host(name) || name.ends_with(".localhost"));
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
            assert_eq!(points_at(&Url::parse(url).unwrap(), local_address), is_self, "{url}");
        }
    }
}
