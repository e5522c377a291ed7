//! Reads a schema from the registry of `--schema-registry`.

use cli::process::exit::root_cause;
use reqwest::header::ACCEPT;
use reqwest::{Client, StatusCode};
use schemas::{Format, IMPORTS_MAX, Reference, SchemaId, Source};
use serde::Deserialize;
use url::Url;

const RESPONSE_BYTES_MAX: usize = 8 << 20;

#[derive(Debug)]
pub(super) enum FetchError {
    /// The registry does not have the schema, or not yet.
    NotFound(&'static str),
    /// The registry has the schema, but it cannot be used.
    Unusable(String),
    /// A later request may succeed.
    Unavailable(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SchemaResponse {
    schema: String,
    schema_type: Option<Format>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct ErrorResponse {
    error_code: u32,
}

/// The error codes for a subject, a version or a schema that does not exist. Any other 404 comes from a wrong URL.
const NOT_FOUND: std::ops::RangeInclusive<u32> = 40401..=40403;

pub(super) struct ExternalRegistry<'r> {
    pub(super) client: &'r Client,
    pub(super) url: &'r Url,
}

impl ExternalRegistry<'_> {
    /// Returns a schema with all that it refers to.
    pub(super) async fn fetch(&self, id: SchemaId) -> Result<Source, FetchError> {
        let kind = if matches!(id, SchemaId::Number(_)) { "ids" } else { "guids" };
        let root = match self.get(&["schemas", kind, &id.to_string()]).await {
            // Registries from before GUIDs lack that route.
            Ok(None) if matches!(id, SchemaId::Guid(_)) => {
                return Err(FetchError::NotFound("it has no GUIDs"));
            }
            response => response?.ok_or_else(wrong_url)?,
        };
        let mut source = Source::new(root.schema_type.unwrap_or_default(), &root.schema);
        self.add_imports(root.references.unwrap_or_default(), &mut source, 0).await?;
        Ok(source)
    }

    async fn add_imports(
        &self,
        references: Vec<Reference>,
        source: &mut Source,
        depth: usize,
    ) -> Result<(), FetchError> {
        for Reference { name, subject, version } in references {
            if source.has_import(&name) {
                continue;
            }
            if depth >= IMPORTS_MAX {
                return Err(FetchError::Unusable("its references form a cycle".to_owned()));
            }
            let import = self.get(&["subjects", &subject, "versions", &version.to_string()]).await?;
            let import = import.ok_or_else(wrong_url)?;
            Box::pin(self.add_imports(import.references.unwrap_or_default(), source, depth + 1)).await?;
            source.imports.push((name, import.schema));
            source.ensure_within_limits().map_err(FetchError::Unusable)?;
        }
        Ok(())
    }

    /// Returns `None` if the path does not exist.
    async fn get(&self, path: &[&str]) -> Result<Option<SchemaResponse>, FetchError> {
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().extend(path);
        }
        url.query_pairs_mut().append_pair("deleted", "true");
        let failed = |error: reqwest::Error| FetchError::Unavailable(root_cause(&error.without_url()));
        let request =
            self.client.get(url).header(ACCEPT, "application/vnd.schemaregistry.v1+json, application/json");
        let mut response = request.send().await.map_err(failed)?;
        let mut body = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(failed)? {
            body.extend_from_slice(&piece);
            if body.len() > RESPONSE_BYTES_MAX {
                return Err(FetchError::Unusable("the schema is too large".to_owned()));
            }
        }
        let code = serde_json::from_slice(&body).map(|error: ErrorResponse| error.error_code);
        match response.status() {
            StatusCode::OK => serde_json::from_slice(&body).map(Some).map_err(|_| wrong_url()),
            StatusCode::NOT_FOUND if code.is_ok_and(|code| NOT_FOUND.contains(&code)) => {
                Err(FetchError::NotFound("it has no such schema"))
            }
            StatusCode::NOT_FOUND => Ok(None),
            status => Err(FetchError::Unavailable(format!("it responds with {status}"))),
        }
    }
}

fn wrong_url() -> FetchError {
    FetchError::Unavailable("it does not respond like a Schema Registry".to_owned())
}
