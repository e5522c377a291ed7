//! Reloads credentials when their file is rewritten: the keys of an AWS profile, and Google's key files.
//!
//! The token files of web identities, of EKS pod identities and of Azure's workload identities need nothing here,
//! because `object_store` reads them whenever it renews a token.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::gcp::{GoogleCloudStorage, GoogleCloudStorageBuilder};
use object_store::path::Path;
use object_store::{CredentialProvider, ObjectStore, ObjectStoreExt, Result, StaticCredentialProvider};
use tokio::time::{Instant, timeout};

use crate::error::ClassifiedError;
use crate::outage::PROBE_KEY;
use crate::profile;

/// The files are read at most this often, and only when a request needs credentials.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// How soon unusable credentials are tried again. A store may need some seconds until it knows a new key.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// The timeout for validating new credentials, and how much of it the request that has noticed them waits.
const VALIDATION_TIMEOUT: Duration = Duration::from_secs(30);
const VALIDATION_WAIT: Duration = Duration::from_secs(1);

/// The settings that name a Google key file, and the default file below the home directory.
const GOOGLE_FILE_SETTINGS: [&str; 4] = [
    "google_service_account",
    "google_service_account_path",
    "service_account",
    "google_application_credentials",
];
const GOOGLE_DEFAULT_FILE: &str = ".config/gcloud/application_default_credentials.json";

type Provider<C> = Arc<dyn CredentialProvider<Credential = C>>;

/// The content of each watched file, or `None` if it cannot be read.
type Contents = Vec<Option<String>>;

/// Credentials that were just read, and a client that uses them.
struct Candidate<C> {
    provider: Provider<C>,
    client: Arc<dyn ObjectStore>,
}

/// Builds an S3 client. If its keys come from a profile, it follows the profile's files.
pub(crate) fn build_s3(builder: AmazonS3Builder, variables: &Arc<[(String, String)]>) -> Result<AmazonS3> {
    let files = WatchedFiles::new(profile::files(variables).into_iter().flatten().collect());
    let Some(keys) = profile::keys(variables) else { return builder.build() };
    let template = builder.clone();
    let variables = Arc::clone(variables);
    let load = move || {
        let provider = Arc::new(StaticCredentialProvider::new(profile::keys(&variables)?));
        let client = template.clone().with_credentials(provider).build().ok()?;
        Some(Candidate { provider: Arc::clone(client.credentials()), client: Arc::new(client) })
    };
    builder.with_credentials(files.follow(Arc::new(StaticCredentialProvider::new(keys)), load)).build()
}

/// Builds a Google Cloud Storage client. If it has a key file, it follows that file.
pub(crate) fn build_google(
    builder: GoogleCloudStorageBuilder,
    variables: &[(String, String)],
) -> Result<GoogleCloudStorage> {
    let named = GOOGLE_FILE_SETTINGS.iter().find_map(|name| profile::variable(variables, name));
    let default =
        || profile::variable(variables, "home").map(|home| PathBuf::from(home).join(GOOGLE_DEFAULT_FILE));
    let files = WatchedFiles::new(named.map(PathBuf::from).or_else(default).into_iter().collect());
    let first = builder.clone().build()?;
    if files.loaded.iter().all(Option::is_none) {
        return Ok(first);
    }
    let template = builder.clone();
    let paths = files.paths.clone();
    let load = move || {
        // Without its default file, the builder would fall back to the machine's identity.
        if !paths.iter().all(|path| path.exists()) {
            return None;
        }
        let client = template.clone().build().ok()?;
        Some(Candidate { provider: Arc::clone(client.credentials()), client: Arc::new(client) })
    };
    builder.with_credentials(files.follow(Arc::clone(first.credentials()), load)).build()
}

/// Files with credentials. Create this before reading the credentials, so that no change is missed in between.
struct WatchedFiles {
    paths: Vec<PathBuf>,
    loaded: Contents,
}

impl WatchedFiles {
    fn new(paths: Vec<PathBuf>) -> WatchedFiles {
        WatchedFiles { loaded: read(&paths), paths }
    }

    /// Returns a provider that starts as `first`, and calls `load` after the files have changed.
    fn follow<C: Send + Sync + 'static>(
        self,
        first: Provider<C>,
        load: impl Fn() -> Option<Candidate<C>> + Send + Sync + 'static,
    ) -> Provider<C> {
        let next_check = Instant::now() + CHECK_INTERVAL;
        let state = Mutex::new(State { provider: first, loaded: self.loaded, reported: None, next_check });
        Arc::new(RotatingProvider(Arc::new(Rotation { paths: self.paths, load: Box::new(load), state })))
    }
}

fn read(paths: &[PathBuf]) -> Contents {
    paths.iter().map(|path| profile::read_limited(path).ok()).collect()
}

struct RotatingProvider<C>(Arc<Rotation<C>>);

struct Rotation<C> {
    paths: Vec<PathBuf>,
    load: Box<dyn Fn() -> Option<Candidate<C>> + Send + Sync>,
    state: Mutex<State<C>>,
}

struct State<C> {
    provider: Provider<C>,
    /// What the files contained when `provider` was loaded.
    loaded: Contents,
    /// The unusable contents that were last logged.
    reported: Option<Contents>,
    next_check: Instant,
}

impl<C> Rotation<C> {
    fn state(&self) -> MutexGuard<'_, State<C>> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the contents of the files if a check is due and they have changed. The caller must then reload them.
    fn changed_contents(&self) -> Option<Contents> {
        let mut state = self.state();
        let now = Instant::now();
        if now < state.next_check {
            return None;
        }
        let changed = Some(read(&self.paths)).filter(|contents| *contents != state.loaded);
        state.next_check = now + if changed.is_some() { VALIDATION_TIMEOUT } else { CHECK_INTERVAL };
        changed
    }

    /// Switches to the new credentials once the store has accepted them. A half-written file may well parse, with a
    /// truncated secret or without its token, so only the store can tell.
    async fn reload(&self, contents: Contents) {
        let validated = match (self.load)() {
            Some(Candidate { provider, client }) => validate(&*client).await.map(|()| provider),
            None => Err("they are missing or incomplete".to_owned()),
        };
        let mut state = self.state();
        match validated {
            Ok(provider) => {
                tracing::info!(files = ?self.paths, "reloaded the bucket credentials");
                let next_check = Instant::now() + CHECK_INTERVAL;
                *state = State { provider, loaded: contents, reported: None, next_check };
            }
            Err(reason) => {
                if state.reported.as_ref() != Some(&contents) {
                    tracing::warn!(files = ?self.paths, "the changed bucket credentials are not in use yet: {reason}");
                }
                state.reported = Some(contents);
                state.next_check = Instant::now() + RETRY_INTERVAL;
            }
        }
    }
}

/// Checks that the store knows the client's identity, which need not have any permission. Sends a GET request, because
/// the response to a HEAD request has no error code.
async fn validate(client: &dyn ObjectStore) -> Result<(), String> {
    let response = timeout(VALIDATION_TIMEOUT, client.get(&Path::from(PROBE_KEY))).await;
    let Err(error) = response.map_err(|_| "the store does not respond".to_owned())? else { return Ok(()) };
    let error = ClassifiedError::classify(&error);
    let is_known = matches!(error.status(), Some(403 | 404)) && !error.is_unauthenticated();
    if is_known { Ok(()) } else { Err(error.to_string()) }
}

#[async_trait]
impl<C: Send + Sync + 'static> CredentialProvider for RotatingProvider<C> {
    type Credential = C;

    async fn get_credential(&self) -> Result<Arc<C>> {
        if let Some(contents) = self.0.changed_contents() {
            // The reload is a task, so that it finishes even if this request stops waiting or is cancelled.
            let rotation = Arc::clone(&self.0);
            let reload = tokio::spawn(async move { rotation.reload(contents).await });
            drop(timeout(VALIDATION_WAIT, reload).await);
        }
        let provider = Arc::clone(&self.0.state().provider);
        provider.get_credential().await
    }
}

impl<C> fmt::Debug for RotatingProvider<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RotatingProvider").field("paths", &self.0.paths).finish_non_exhaustive()
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests write the files that another program would")]
mod tests {
    use object_store::client::{
        HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
    };
    use object_store::{ClientOptions, RetryConfig};
    use reqwest::StatusCode;

    use super::*;
    use crate::{BucketOptions, Settings};

    /// An empty bucket and Google's token service, without a network. Accepts the tokens that end in `-whole`, and
    /// records the token of the last request.
    #[derive(Clone, Debug, Default)]
    struct Cloud(Arc<Mutex<String>>);

    impl HttpConnector for Cloud {
        fn connect(&self, _: &ClientOptions) -> Result<HttpClient> {
            Ok(HttpClient::new(self.clone()))
        }
    }

    #[async_trait]
    impl HttpService for Cloud {
        async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
            if let Some(form) = request.body().as_bytes().filter(|form| !form.is_empty()) {
                let (_, token) =
                    url::form_urlencoded::parse(form).find(|(name, _)| name == "refresh_token").unwrap();
                return Ok(HttpResponse::new(
                    format!(r#"{{"access_token":"{token}","expires_in":3600}}"#).into(),
                ));
            }
            let header = |name: &str| request.headers().get(name).map(|value| value.to_str().unwrap());
            let token = header("x-amz-security-token").or(header("authorization")).unwrap();
            token.trim_start_matches("Bearer ").clone_into(&mut self.0.lock().unwrap());
            let (status, code) = if token.ends_with("-whole") {
                (StatusCode::NOT_FOUND, "NoSuchKey")
            } else {
                (StatusCode::FORBIDDEN, "InvalidAccessKeyId")
            };
            let mut response = HttpResponse::new(format!("<Error><Code>{code}</Code></Error>").into());
            *response.status_mut() = status;
            Ok(response)
        }
    }

    /// Replaces the file with every prefix of a new one, removes it, and finally writes all of it.
    async fn rotate(scheme: &str, setting: &str, content: fn(&str) -> String) {
        let dir = tempfile::tempdir().unwrap();
        let cloud = Cloud::default();
        let file = dir.path().join("credentials");
        std::fs::write(&file, content("old-whole")).unwrap();
        let options = BucketOptions {
            read_timeout: None,
            endpoint: Some("https://127.0.0.1:9".to_owned()),
            retry: RetryConfig::default(),
            connector: cloud.clone(),
        };
        let settings = Settings::from_variables([(setting.to_owned(), file.to_str().unwrap().to_owned())]);
        let client = settings.open(scheme, "data", options).unwrap();
        let token_in_use = async || {
            tokio::time::advance(RETRY_INTERVAL).await;
            drop(client.get(&Path::from("a")).await);
            cloud.0.lock().unwrap().clone()
        };
        let new = content("new-whole");
        for len in 0..new.len() {
            std::fs::write(&file, &new[..len]).unwrap();
            assert_eq!(token_in_use().await, "old-whole", "{:?}", &new[..len]);
        }
        std::fs::remove_file(&file).unwrap();
        assert_eq!(token_in_use().await, "old-whole");
        std::fs::write(&file, new).unwrap();
        assert_eq!(token_in_use().await, "new-whole");
    }

    #[tokio::test(start_paused = true)]
    async fn a_rewritten_aws_profile_is_used_once_it_is_complete() {
        rotate("s3", "AWS_SHARED_CREDENTIALS_FILE", |token| {
            format!(
                "[default]\naws_access_key_id=id\naws_secret_access_key=secret\naws_session_token={token}"
            )
        })
        .await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_rewritten_google_key_file_is_used_once_it_is_complete() {
        rotate("gs", "GOOGLE_APPLICATION_CREDENTIALS", |token| {
            format!(r#"{{"type":"authorized_user","client_id":"a","client_secret":"b","refresh_token":"{token}"}}"#)
        })
        .await;
    }
}
