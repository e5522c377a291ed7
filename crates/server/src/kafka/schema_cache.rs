//! `SchemaCache`: finds the schema of an id, in the built-in registry or else in that of `--schema-registry`, and keeps it
//! compiled.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use cli::process::secrets::redact_urls;
use host::locked;
use kafka_wire::{ErrorCode, KafkaResult};
use schemas::{Registry, Schema, SchemaId, Source};
use serde::{Deserialize, Serialize};
use streams::{DefinitionMap, EditDefinitions, Streams, Target, blocking};
use tokio::time::Instant;
use url::Url;

use crate::kafka::broker::to_kafka_error;
use crate::kafka::external_registry::{ExternalRegistry, FetchError};
use crate::outbound;
use crate::state::ServerState;

/// The cache is emptied when the texts of its schemas exceed this size. Compiled, they take some tens of times as much.
const TEXT_BYTES_MAX: usize = 4 << 20;

/// What an entry counts besides its text.
const ENTRY_BYTES: usize = 256;

/// How long a failed lookup is cached, so that the external registry is not queried again for a missing id.
const MISSING_TTL: Duration = Duration::from_secs(10);

/// A schema, or why values with its id cannot be decoded.
pub(super) type Lookup = Result<Arc<KnownSchema>, Miss>;

#[derive(Clone, Debug)]
pub(super) struct Miss {
    pub(super) cause: String,
    /// Whether no registry has the id, which may change.
    pub(super) is_unknown: bool,
}

impl Miss {
    pub(super) fn unknown(cause: String) -> Miss {
        Miss { cause, is_unknown: true }
    }

    fn unusable(cause: String) -> Miss {
        Miss { cause, is_unknown: false }
    }
}

#[derive(Debug)]
pub(super) struct KnownSchema {
    /// Its id, or 0 if another registry has given only its GUID.
    pub(super) id: u32,
    pub(super) digest: String,
    pub(super) schema: Schema,
    /// Whether it is from the built-in registry, where rights apply to it.
    pub(super) is_own: bool,
}

/// The stored copy of another registry's schema, which serves while that registry is down.
#[derive(Clone, Serialize, Deserialize)]
struct StoredCopy {
    registry: String,
    source: Source,
}

#[derive(Debug, Default)]
pub(super) struct SchemaCache {
    entries: Mutex<Entries>,
    client: OnceLock<Result<reqwest::Client, String>>,
}

#[derive(Debug, Default)]
struct Entries {
    /// By the id and its GUID, or the id and its registry: an id alone may come to mean another schema.
    by_key: HashMap<String, (Instant, Lookup)>,
    text_bytes: usize,
}

impl SchemaCache {
    /// Looks an id up in the built-in registry.
    pub(super) async fn own(
        &self,
        definitions: &Arc<DefinitionMap>,
        id: SchemaId,
    ) -> KafkaResult<Option<Lookup>> {
        let registry = Registry(definitions);
        let Some((id, guid)) = registry.identify(id) else { return Ok(None) };
        let key = format!("{id} {guid}");
        if let Some(known) = self.cached(&key) {
            return Ok(Some(known));
        }
        Ok(match registry.schema(id).map(|stored| registry.source(&stored)) {
            Some(Ok(source)) => Some(self.compile(key, id, true, source).await?),
            Some(Err(error)) => Some(Err(Miss::unusable(error.message))),
            None => None,
        })
    }

    /// Looks an id up in the registry at `url`. Fails with a retryable error while that is down, unless it has served this
    /// id before: a value that is stored without its schema never gets columns.
    pub(super) async fn external(
        &self,
        server: &ServerState,
        url: &Url,
        id: SchemaId,
    ) -> KafkaResult<Lookup> {
        let registry = redact_urls(url.as_str());
        let key = format!("{id} {registry}");
        if let Some(known) = self.cached(&key) {
            return Ok(known);
        }

        let fetched = match self.client.get_or_init(|| outbound::client(&server.current().config)) {
            Ok(client) => ExternalRegistry { client, url }.fetch(id).await,
            Err(cause) => Err(FetchError::Unavailable(cause.clone())),
        };

        let copy_key = format!("external/{id}");
        let definitions = server.streams.definitions().map_err(to_kafka_error)?;
        let stored = definitions.get(&copy_key).and_then(|copy| StoredCopy::deserialize(copy).ok());
        let stored = stored.filter(|copy| copy.registry == registry).map(|copy| copy.source);
        let source = match (fetched, stored) {
            (Ok(source), stored) => {
                if stored.as_ref() != Some(&source) {
                    store_copy(&server.streams, copy_key, &StoredCopy { registry, source: source.clone() });
                }
                source
            }
            (Err(FetchError::Unavailable(_)), Some(stored)) => stored,
            (Err(FetchError::Unavailable(cause)), None) => {
                let message = format!("the schema {id} cannot be read from {registry}: {cause}");
                return Err(ErrorCode::KafkaStorageError.with_message(message));
            }
            (Err(FetchError::NotFound(cause)), _) => {
                let miss = Miss::unknown(format!("{registry} was asked for it, and {cause}"));
                return Ok(self.insert(key, Err(miss), 0));
            }
            (Err(FetchError::Unusable(cause)), _) => {
                let miss = Miss::unusable(format!("{registry} was asked for it, and {cause}"));
                return Ok(self.insert(key, Err(miss), 0));
            }
        };

        let number = if let SchemaId::Number(number) = id { number } else { 0 };
        self.compile(key, number, false, source).await
    }

    fn cached(&self, key: &str) -> Option<Lookup> {
        let entries = locked(&self.entries);
        let (since, lookup) = entries.by_key.get(key)?;
        (lookup.is_ok() || since.elapsed() < MISSING_TTL).then(|| lookup.clone())
    }

    async fn compile(&self, key: String, id: u32, is_own: bool, source: Source) -> KafkaResult<Lookup> {
        let compile = move || {
            let text = serde_json::to_vec(&source).unwrap_or_default();
            let digest = blake3::hash(&text).to_hex().chars().take(32).collect();
            let known =
                Schema::compile(&source).map(|schema| Arc::new(KnownSchema { id, digest, schema, is_own }));
            Ok((known.map_err(|cause| Miss::unusable(format!("the schema is invalid: {cause}"))), text.len()))
        };
        let (lookup, text_bytes) = blocking(compile).await.map_err(to_kafka_error)?;
        Ok(self.insert(key, lookup, text_bytes))
    }

    fn insert(&self, key: String, lookup: Lookup, text_bytes: usize) -> Lookup {
        let mut entries = locked(&self.entries);
        if entries.text_bytes > TEXT_BYTES_MAX {
            *entries = Entries::default();
        }
        entries.text_bytes += text_bytes + ENTRY_BYTES;
        entries.by_key.insert(key, (Instant::now(), lookup.clone()));
        lookup
    }
}

/// Stores a copy in the background. Producers do not depend on it, so an unreachable store does not delay them.
fn store_copy(streams: &Streams, key: String, copy: &StoredCopy) {
    let streams = streams.clone();
    let value = serde_json::to_value(copy).ok();
    let edit = move |_: &DefinitionMap| ((), vec![(key.clone(), value.clone())]);
    tokio::spawn(async move {
        if let Err(error) = streams.change(Target::All, EditDefinitions(edit)).await {
            tracing::warn!(%error, "the copy of a schema from --schema-registry was not stored");
        }
    });
}
