//! Creates `object_store` clients for S3 (and compatible services), Google Cloud Storage and Azure. No other crate
//! reads their settings and credentials.
//!
//! ```
//! let variables = [("AWS_ENDPOINT", "http://127.0.0.1:9000"), ("AWS_ALLOW_HTTP", "true"), ("AWS_SKIP_SIGNATURE", "true")];
//! let settings = buckets::Settings::from_variables(variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
//! let bucket = settings.open("s3", "data", buckets::BucketOptions::default())?;
//! # Ok::<(), buckets::InvalidSettingsError>(())
//! ```

mod connector;
mod error;
mod extensions;
mod lister;
mod listing;
mod object_headers;
mod outage;
mod profile;
mod progress;
mod rotation;
mod verbatim;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use connections::Proxies;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::HttpConnector;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::list::PaginatedListStore;
use object_store::{ObjectStore, RetryConfig};
use url::Url;

pub use connector::{BucketConnector, is_http_allowed};
pub use error::{ClassifiedError, REQUEST_LOOP_CODE};
pub use extensions::{ReadHints, StaleResponse, UnreachableError};
pub use lister::BucketLister;
pub use listing::{ListEntry, ListPage, ListQuery, ListedObject, filter_listing, key_to_path};
pub use object_headers::ObjectHeaders;
pub use outage::{Outage, probe};
pub use progress::Progress;
pub use verbatim::VIA_HEADER;

/// The URL schemes of the supported object stores.
pub const SCHEMES: [&str; 4] = ["s3", "gs", "az", "abfs"];

/// Environment variables with these prefixes, and those in `ENV_NAMES`, are object store settings.
const ENV_PREFIXES: [&str; 3] = ["aws_", "google_", "azure_"];
const ENV_NAMES: [&str; 3] = ["home", "service_account", "identity_endpoint"];

/// Settings whose values must be URLs. `ENDPOINT_OVERRIDE` is the placeholder name for [`BucketOptions::endpoint`].
const ENDPOINT_SETTINGS: [&str; 9] = [
    "aws_endpoint",
    "aws_endpoint_url",
    "aws_endpoint_url_s3",
    "aws_endpoint_url_sts",
    "aws_metadata_endpoint",
    "azure_endpoint",
    "azure_storage_endpoint",
    "google_base_url",
    ENDPOINT_OVERRIDE,
];
const ENDPOINT_OVERRIDE: &str = "the endpoint";

/// The settings that can specify the S3 endpoint, in order of precedence.
const S3_ENDPOINT_SETTINGS: [&str; 3] = ["aws_endpoint_url_s3", "aws_endpoint_url", "aws_endpoint"];

/// Effectively disables `object_store`'s default timeout of 30 s per request, which ignores the request's size. Callers
/// know the size and apply their own timeout.
const REQUEST_TIMEOUT: &str = "1day";

/// The settings for all buckets: endpoints, regions and credentials. Cloning is cheap.
#[derive(Clone)]
pub struct Settings {
    /// The object store settings, as pairs of lowercase name and value. The values may be secrets.
    variables: Arc<[(String, String)]>,
}

/// Client options for one bucket.
#[derive(Debug)]
pub struct BucketOptions<C = BucketConnector> {
    /// The read timeout: how long the store may send nothing during a request. `None` disables it.
    pub read_timeout: Option<Duration>,
    /// Overrides the endpoint from the environment, regardless of which variable sets it.
    pub endpoint: Option<String>,
    /// The retry policy for failed requests.
    pub retry: RetryConfig,
    /// Creates the HTTP client that sends the requests.
    pub connector: C,
}

impl Default for BucketOptions {
    fn default() -> BucketOptions {
        BucketOptions {
            read_timeout: None,
            endpoint: None,
            retry: RetryConfig::default(),
            connector: BucketConnector::default(),
        }
    }
}

/// The settings for a scheme are incomplete or invalid. The message omits `object_store`'s own error, which may contain
/// secrets.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSettingsError(String);

impl Settings {
    /// Reads environment variables such as `AWS_ENDPOINT`, `AWS_REGION`, `AWS_ACCESS_KEY_ID`, `GOOGLE_SERVICE_ACCOUNT`
    /// and `AZURE_STORAGE_ACCOUNT_NAME`. Without S3 credentials in the environment, the profile named by `AWS_PROFILE`
    /// is used, or else the `default` profile.
    pub fn from_environment() -> Settings {
        let variables = std::env::vars_os();
        Settings::from_variables(
            variables.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?))),
        )
    }

    /// Creates settings from pairs of environment variable name and value. Empty values are ignored.
    pub fn from_variables(variables: impl IntoIterator<Item = (String, String)>) -> Settings {
        let is_setting = |name: &str| {
            ENV_PREFIXES.iter().any(|prefix| name.starts_with(prefix)) || ENV_NAMES.contains(&name)
        };
        let variables = variables.into_iter();
        let variables = variables.map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()));
        Settings {
            variables: variables.filter(|(name, value)| is_setting(name) && !value.is_empty()).collect(),
        }
    }

    /// Creates a client for a bucket. The client connects lazily, on its first request. If its credentials come from a
    /// file, it reloads them when that file changes.
    ///
    /// # Errors
    /// Fails if the settings are insufficient for the scheme, or the scheme is not one of [`SCHEMES`].
    pub fn open<C: HttpConnector>(
        &self,
        scheme: &str,
        bucket: &str,
        options: BucketOptions<C>,
    ) -> Result<Arc<dyn ObjectStore>, InvalidSettingsError> {
        self.open_with_lister(scheme, bucket, options).map(|(store, _)| store)
    }

    /// Returns the S3 endpoint set in the environment, if any.
    pub fn s3_endpoint(&self) -> Option<&str> {
        let value = |name: &&str| self.variables.iter().rfind(|(key, _)| key == name);
        S3_ENDPOINT_SETTINGS.iter().find_map(value).map(|(_, value)| value.as_str())
    }

    /// Like [`Settings::open`], but also returns a client for paginated listing, which requires [`BucketConnector`] as the
    /// connector.
    ///
    /// # Errors
    /// As for [`Settings::open`].
    pub fn open_with_lister<C: HttpConnector>(
        &self,
        scheme: &str,
        bucket: &str,
        options: BucketOptions<C>,
    ) -> Result<(Arc<dyn ObjectStore>, BucketLister), InvalidSettingsError> {
        let profile = if scheme == "s3" { profile::settings(&self.variables) } else { Ok(Vec::new()) };
        let profile = profile.map_err(InvalidSettingsError)?;
        let configured = profile.iter().chain(self.variables.iter());
        let read_timeout = options.read_timeout.map(|timeout| format!("{}ms", timeout.as_millis()));

        // In `settings`, a later entry overrides an earlier one with the same name.
        let mut settings = vec![("timeout", REQUEST_TIMEOUT)];
        if let Some(read_timeout) = &read_timeout {
            settings.push(("read_timeout", read_timeout.as_str()));
        }
        settings.extend(configured.map(|(name, value)| (name.as_str(), value.as_str())));
        if let Some(endpoint) = &options.endpoint {
            settings.retain(|(name, _)| !S3_ENDPOINT_SETTINGS.contains(name));
            settings.push((ENDPOINT_OVERRIDE, endpoint));
        } else if let Some(endpoint) = self.s3_endpoint() {
            settings.push(("aws_endpoint_url_s3", endpoint));
        }

        if let Some(reason) = settings.iter().find_map(|(name, value)| validation_error(name, value)) {
            return Err(InvalidSettingsError(reason));
        }
        Proxies::from_environment().map_err(|error| InvalidSettingsError(error.to_string()))?;

        macro_rules! builder {
            ($builder:ty, $with_bucket:ident, $endpoint:literal) => {{
                let config_key = |name| if name == ENDPOINT_OVERRIDE { $endpoint } else { name };
                settings
                    .into_iter()
                    .fold(<$builder>::new(), |builder, (name, value)| match config_key(name).parse() {
                        Ok(key) => builder.with_config(key, value),
                        // Skip a setting that this builder does not know, such as an Azure setting for an S3 bucket.
                        Err(_) => builder,
                    })
                    .$with_bucket(bucket)
                    .with_retry(options.retry)
                    .with_http_connector(options.connector)
            }};
        }

        let opened = match scheme {
            "s3" => {
                let builder = builder!(AmazonS3Builder, with_bucket_name, "aws_endpoint");
                rotation::build_s3(builder, &self.variables).ok().map(with_lister)
            }
            "gs" => {
                let builder = builder!(GoogleCloudStorageBuilder, with_bucket_name, "google_base_url");
                rotation::build_google(builder, &self.variables).ok().map(with_lister)
            }
            "az" | "abfs" => {
                let builder = builder!(MicrosoftAzureBuilder, with_container_name, "azure_endpoint");
                builder.build().ok().map(with_lister)
            }
            _ => None,
        };
        opened.ok_or_else(|| {
            let message = format!("the {scheme} settings in the environment are incomplete or invalid");
            InvalidSettingsError(message)
        })
    }
}

fn with_lister(store: impl ObjectStore + PaginatedListStore) -> (Arc<dyn ObjectStore>, BucketLister) {
    let store = Arc::new(store);
    (Arc::clone(&store) as Arc<dyn ObjectStore>, BucketLister::new(store))
}

/// Returns an error message if a setting is invalid. `object_store` does not validate these values, and would panic
/// when it signs the first request.
fn validation_error(name: &str, value: &str) -> Option<String> {
    let display_name = name.to_ascii_uppercase();
    if name.starts_with("aws_") && value.chars().any(char::is_control) {
        return Some(format!("{display_name} contains a line break or another control character"));
    }
    let is_url =
        || Url::parse(value).is_ok_and(|url| matches!(url.scheme(), "http" | "https") && url.has_host());
    (ENDPOINT_SETTINGS.contains(&name) && !is_url())
        .then(|| format!("{display_name} is not of the form https://HOST"))
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(scheme: &str, variables: &[(&str, &str)]) -> Result<Arc<dyn ObjectStore>, InvalidSettingsError> {
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        Settings::from_variables(variables).open(scheme, "data", BucketOptions::default())
    }

    #[test]
    fn each_scheme_takes_its_own_settings_alone() {
        let variables = [
            ("AWS_ENDPOINT", "http://127.0.0.1:1"),
            ("aws_allow_http", "true"),
            ("GOOGLE_SKIP_SIGNATURE", "true"),
            ("AZURE_STORAGE_ACCOUNT_NAME", "devstoreaccount1"),
            ("AZURE_SKIP_SIGNATURE", "true"),
            ("PATH", "/bin"),
        ];
        for scheme in SCHEMES {
            let store = open(scheme, &variables).expect("its settings are complete");
            assert!(store.to_string().contains("data"), "{scheme}: {store}");
        }
        assert!(open("az", &variables[..3]).is_err(), "it has no account");
        assert!(open("ftp", &variables).is_err());
    }

    #[test]
    fn an_endpoint_without_its_scheme_and_a_broken_key_are_named() {
        let error = |name, value| open("s3", &[(name, value)]).expect_err(value).to_string();
        assert_eq!(
            error("AWS_ENDPOINT_URL", "localhost:9000"),
            "AWS_ENDPOINT_URL is not of the form https://HOST"
        );
        assert!(
            error("AWS_SESSION_TOKEN", "hid\nden").starts_with("AWS_SESSION_TOKEN contains a line break")
        );
        assert!(open("s3", &[("AWS_REGION", "eu-west-1\n")]).is_ok(), "as secrets of Kubernetes often end");
        assert!(open("s3", &[("AWS_STS_REGIONAL_ENDPOINTS", "regional")]).is_ok(), "it is no address");
    }

    #[test]
    fn an_empty_variable_is_none_and_a_wrong_one_is_not_shown() {
        assert!(open("s3", &[("AWS_ENDPOINT", ""), ("AWS_REGION", " "), ("AWS_PROXY_URL", "")]).is_ok());
        let error = open("s3", &[("AWS_SKIP_SIGNATURE", "hidden")]).expect_err("it is no yes and no no");
        assert_eq!(error.to_string(), "the s3 settings in the environment are incomplete or invalid");
    }
}
