//! `Call`: one request to the Schema Registry, and the steps that all its handlers share.

use std::sync::Arc;

use axum::body::Body;
use bytes::Bytes;
use hyper::Response;
use schemars::JsonSchema;
use schemas::{Edit, Registry, RegistryError, StoredSchema, Version};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use streams::{DefinitionMap, EditDefinitions, Target, blocking};
use tokio::sync::Semaphore;

use crate::auth::permissions::{Permissions, Scope};
use crate::http::response::protocol::REGISTRY_JSON;
use crate::http::response::{Problem, text};
use crate::http::routing::context::RequestContext;
use crate::http::routing::intake::read_decompressed;
use crate::limits::reserved_bytes::reserve_for;

const BODY_BYTES_MAX: usize = 4 << 20;

/// Compiling a schema takes much more memory than its text, so few requests run at once.
static RUNNING: Semaphore = Semaphore::const_new(2);

/// The parameters of all routes. A switch is on if it is `true` in any case, as in Confluent's registry.
#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Params {
    pub(super) subject: Option<String>,
    pub(super) version: Option<String>,
    pub(super) id: Option<String>,
    pub(super) guid: Option<String>,
    pub(super) subject_prefix: Option<String>,
    pub(super) deleted: Option<String>,
    pub(super) deleted_only: Option<String>,
    pub(super) latest_only: Option<String>,
    pub(super) permanent: Option<String>,
    pub(super) default_to_global: Option<String>,
    format: Option<String>,
    offset: Option<String>,
    limit: Option<String>,
}

pub(super) struct Call {
    pub(super) permissions: Arc<Permissions>,
    pub(super) params: Params,
    body: Bytes,
}

/// The body of a response, and the edits that must be stored before it is sent.
pub(super) struct Reply {
    body: String,
    edits: Vec<Edit>,
}

pub(super) type Outcome = Result<Reply, Problem>;

pub(super) fn is_on(switch: Option<&String>) -> bool {
    switch.is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

impl Reply {
    pub(super) fn json(body: &Value) -> Reply {
        Reply::after(Vec::new(), body)
    }

    pub(super) fn text(body: String) -> Reply {
        Reply { body, edits: Vec::new() }
    }

    pub(super) fn after(edits: Vec<Edit>, body: &Value) -> Reply {
        Reply { body: body.to_string(), edits }
    }
}

/// Runs a handler on the definitions in memory. Only one that changes them needs the store, and runs again on the newest.
pub(super) async fn serve(
    RequestContext { api, headers, body, sender, .. }: RequestContext,
    params: Params,
    handler: fn(&Call, Registry<'_>) -> Outcome,
) -> Result<Response<Body>, Problem> {
    let server = &api.server;
    let (body, _reservation) =
        read_decompressed(&server.read_requests, &headers, body, BODY_BYTES_MAX).await?;
    let call = Call { permissions: sender.permissions, params, body };
    let definitions = server.streams.definitions()?;
    let permit = RUNNING.acquire().await;
    let attempt = move || {
        let _permit = permit;
        handler(&call, Registry(&definitions)).map(|reply| (reply, call))
    };
    let (Reply { mut body, edits }, call) = blocking(attempt).await?;
    if !edits.is_empty() {
        let edit = move |newest: &DefinitionMap| match handler(&call, Registry(newest)) {
            Ok(Reply { body, edits }) => (Ok(body), edits),
            Err(problem) => (Err(problem), Vec::new()),
        };
        let stored = server.streams.change(Target::All, EditDefinitions(edit)).await;
        body = stored.map_err(|error| Problem::from(error).into_retryable())??;
    }
    Ok(text(REGISTRY_JSON, reserve_for(&server.budget.responses, body.into())?))
}

impl Call {
    pub(super) fn body<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        serde_json::from_slice(&self.body)
            .map_err(|error| Problem::invalid(format!("the body is invalid: {error}")))
    }

    pub(super) fn includes_deleted(&self) -> bool {
        is_on(self.params.deleted.as_ref()) || is_on(self.params.deleted_only.as_ref())
    }

    /// Returns the subject in the path, if the client may see it.
    pub(super) fn visible_subject(&self) -> Result<&str, Problem> {
        let subject = self.params.subject.as_deref().unwrap_or_default();
        self.ensure_visible(subject)?;
        Ok(subject)
    }

    pub(super) fn ensure_visible(&self, subject: &str) -> Result<(), Problem> {
        if self.permissions.can_see_subject(subject) {
            Ok(())
        } else {
            Err(no_scope("read or append", Some(subject)))
        }
    }

    /// Returns the subject in the path, if the client has `scope` for it. `None` stands for the whole registry.
    pub(super) fn subject_with(&self, scope: Scope) -> Result<Option<&str>, Problem> {
        match self.params.subject.as_deref() {
            Some(subject) if self.permissions.allows_subject(scope, subject) => Ok(Some(subject)),
            None if self.permissions.allows_all(scope) => Ok(None),
            subject => Err(no_scope(scope.name(), subject)),
        }
    }

    /// Returns the versions that the client may see, and that the parameters select.
    pub(super) fn listed_versions(&self, registry: Registry<'_>) -> Vec<Version> {
        let prefix = self.params.subject_prefix.as_deref().unwrap_or_default();
        // This prefix means all contexts.
        let prefix = prefix.strip_prefix(":*:").unwrap_or(prefix);
        let mut versions = registry.all_versions();
        versions.retain(|version| {
            (self.includes_deleted() || !version.is_deleted)
                && version.subject.starts_with(prefix)
                && self.permissions.can_see_subject(&version.subject)
        });
        versions
    }

    /// Applies `offset` and `limit`. A negative limit is none.
    pub(super) fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let number = |text: &Option<String>| text.as_ref().and_then(|text| text.parse().ok());
        let offset = number(&self.params.offset);
        let limit = number(&self.params.limit);
        items.into_iter().skip(offset.unwrap_or(0)).take(limit.unwrap_or(usize::MAX)).collect()
    }

    pub(super) fn text_of(&self, registry: Registry<'_>, schema: &StoredSchema) -> Result<String, Problem> {
        Ok(registry.text(schema, self.params.format.as_deref() == Some("serialized"))?)
    }

    pub(super) fn describe_schema(
        &self,
        registry: Registry<'_>,
        id: u32,
    ) -> Result<Map<String, Value>, Problem> {
        let schema = registry.schema(id).ok_or_else(RegistryError::no_schema)?;
        let mut fields = schema.extras.clone();
        fields.insert("schema".to_owned(), self.text_of(registry, &schema)?.into());
        fields.insert("schemaType".to_owned(), json!(schema.format));
        fields.insert("guid".to_owned(), schema.guid.into());
        if !schema.references.is_empty() {
            let references = schema.references.iter().map(|(reference, _)| json!(reference));
            fields.insert("references".to_owned(), references.collect());
        }
        Ok(fields)
    }

    pub(super) fn describe_version(
        &self,
        registry: Registry<'_>,
        version: &Version,
    ) -> Result<Value, Problem> {
        let mut fields = self.describe_schema(registry, version.id)?;
        fields.insert("subject".to_owned(), json!(version.subject));
        fields.insert("version".to_owned(), version.number.into());
        fields.insert("id".to_owned(), version.id.into());
        Ok(fields.into())
    }
}

pub(super) fn no_scope(scope: &str, subject: Option<&str>) -> Problem {
    let target = subject
        .map_or_else(|| "all streams".to_owned(), |subject| format!("the stream of the subject {subject}"));
    Problem::new("no_scope", format!("this needs a token with the scope {scope} for {target}"))
}
