//! `PATCH /v1/streams/{stream}`: updates stream settings.

use api::reports::settings::{SetReport, SettingReport};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value};
use streams::{Confirmation, Setting, Target, UpdateSettings};

use crate::http::response::{Json, Problem};
use crate::http::routing::body;
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::{BoolParam, is_on};

const BODY_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SettingsParams {
    /// Table retention (TTL): an age such as 30d, a size such as 1TiB, both separated by a comma, `never`, or `default`
    expire: Option<String>,
    /// Log retention for sealed records: an age, a size, both, `unseen`, `all`, or `default`
    keep: Option<String>,
    /// The maximum time until a record is sealed, or `default`
    seal_after: Option<String>,
    /// The Kafka partition count, which can only increase
    partitions: Option<String>,
    /// `delete`, `compact`, which keeps the last record of each key, `compact,delete`, or `default`
    cleanup_policy: Option<String>,
    /// `on`, or `off` for a compacted topic that keeps its whole log
    log_compaction: Option<String>,
    /// The age up to which a record is not compacted, or `default`
    compaction_lag: Option<String>,
    /// How long a tombstone stays after its first compaction, or `default`
    tombstone_retention: Option<String>,
    /// The largest batch that a Kafka producer may send, or `default`
    batch_bytes: Option<String>,
    /// What happens to a Kafka record whose schema id is unknown: `refuse`, `accept`, or `default`
    unknown_schemas: Option<String>,
    /// `default` lets loads resume again after a recovery has set it to `lost`
    load_progress: Option<String>,
    /// Confirm settings that delete rows
    yes: Option<BoolParam>,
    /// Count the rows that would be removed, and change nothing
    dry_run: Option<BoolParam>,
}

pub(crate) async fn update(call: RequestContext, params: SettingsParams) -> Result<Json<SetReport>, Problem> {
    let RequestContext { api, headers, body, stream, .. } = call;
    let (body, _reservation) = body::read(&api.body_pool, &headers, body, BODY_BYTES_MAX).await?;
    let consent = match (is_on(params.dry_run.as_ref()), is_on(params.yes.as_ref())) {
        (true, _) => Confirmation::DryRun,
        (false, true) => Confirmation::Given,
        (false, false) => Confirmation::Missing,
    };
    let in_query = [
        ("expire", params.expire),
        ("keep", params.keep),
        ("seal-after", params.seal_after),
        ("partitions", params.partitions),
        ("cleanup-policy", params.cleanup_policy),
        ("log-compaction", params.log_compaction),
        ("compaction-lag", params.compaction_lag),
        ("tombstone-retention", params.tombstone_retention),
        ("batch-bytes", params.batch_bytes),
        ("unknown-schemas", params.unknown_schemas),
        ("load-progress", params.load_progress),
    ];
    let in_query = in_query.into_iter().filter_map(|(name, text)| Some(Setting::parse(name, &text?)));
    let settings = in_query.chain(parse_body(&body)?).collect::<Result<_, _>>().map_err(Problem::invalid)?;
    let name = stream.unwrap_or_default();
    let rows_removed_max =
        api.streams().change(Target::Name(&name), UpdateSettings(settings, consent)).await?;
    let settings = SettingReport::list(&api.streams().find(&name)?.info().settings);
    Ok(Json(SetReport { rows_removed_max, settings }))
}

/// Parses settings from a JSON object of strings. As in JSON Merge Patch, null resets a setting to its default.
fn parse_body(body: &[u8]) -> Result<Vec<Result<Setting, String>>, Problem> {
    if body.trim_ascii().is_empty() {
        return Ok(Vec::new());
    }
    let invalid_body = |error| {
        Problem::invalid(format!(r#"the body is not a JSON object such as {{"expire":"30d"}}: {error}"#))
    };
    let object: Map<String, Value> = serde_json::from_slice(body).map_err(invalid_body)?;
    let setting = |(name, value): (&String, &Value)| match value {
        _ if ["yes", "dry-run", "dry_run"].contains(&name.as_str()) => {
            Err(format!("{name} belongs in the query string"))
        }
        Value::String(text) => Setting::parse(name, text),
        Value::Number(count) if name == "partitions" => Setting::parse(name, &count.to_string()),
        Value::Null => Setting::parse(name, "default"),
        other => {
            Err(format!("{name} is {other}, but a setting must be a string with a unit, such as \"30d\""))
        }
    };
    Ok(object.iter().map(setting).collect())
}
