//! `DELETE /v1/streams/{stream}/columns`: removes a column's old and future values from the table.

use api::reports::dropped::DropReport;
use quantity::milliseconds;
use schemars::JsonSchema;
use sealer::{Pin, Shape};
use serde::Deserialize;
use streams::{PurgeLog, Target};

use crate::http::otlp_schema::schema_notes;
use crate::http::response::{Json, Problem};
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::{BoolParam, is_on};
use crate::http::streams::affected::Readers;

const BEYOND_REACH: [&str; 4] = [
    "records that are not valid JSON or could not be decoded, and strings that no pin splits into fields",
    "lines and strings that do not match their pin, which keep their whole text",
    "the keys and headers of Kafka records",
    "backups, old versions in the bucket, and what readers have stored",
];

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct DropParams {
    /// The column's path in a record, such as password, user.email or items[].price
    column: String,
    /// Also remove the field from new records, and all present records from the log once its consumers have read them
    purge_log: Option<BoolParam>,
    /// Confirm the permanent removal of the values
    yes: Option<BoolParam>,
    /// Report what would be dropped, without changing anything
    dry_run: Option<BoolParam>,
}

pub(crate) async fn drop_column(
    call: RequestContext,
    DropParams { column, purge_log, yes, dry_run }: DropParams,
) -> Result<Json<DropReport>, Problem> {
    let readers = Readers::of(&call);
    let RequestContext { api, stream, .. } = call;
    let name = stream.unwrap_or_default();
    let stream = api.streams().get(&name)?;
    let mut table = stream.snapshot().await?;
    let pin = stream.resolve_pin(&table, Pin::dropped(&column).map_err(Problem::invalid)?)?;
    let path = pin.path();
    let effect = table.shape().unwrap_or(&Shape::empty()).effect_of_drop(&pin);

    let purges_log = is_on(purge_log.as_ref());
    // With a mistyped name, the consumers would lose their records for nothing.
    let is_pinned = || {
        let applied = table.shape().map_or_default(Shape::pins);
        stream.requested_pins().iter().chain(applied).any(|known| pin.drops(known) && !known.is_auto())
    };
    if purges_log && !effect.has_column && !is_pinned() {
        let problem = Problem::invalid(format!("{name} has no column {path}, so its log is not purged"));
        return Err(
            problem.hint("check the name; for a key without a column, drop it first, and then purge the log")
        );
    }
    let affected = readers.affected_by(&pin).await;
    if !is_on(dry_run.as_ref()) {
        if !is_on(yes.as_ref()) {
            let detail = format!("this would permanently remove the values of {path} from {name}");
            return Err(Problem::new("unconfirmed", detail).hint("add yes=true to confirm"));
        }
        api.streams().change(Target::Name(&name), pin).await?;
        readers.evaluate_rules(&affected);
        if purges_log {
            api.streams().change(Target::Name(&name), PurgeLog(path.clone())).await?;
        }
        table = stream.snapshot().await?;
    }

    let settings = stream.info().settings;
    let keep = settings.views.into_iter().find(|view| view.name == "keep");
    Ok(Json(DropReport {
        dropped: path,
        had_column: effect.has_column,
        old_values: effect.old_values,
        log_keeps: keep.map_or_default(|view| view.value),
        purges_log,
        // The grace begins with the next epoch, which is at most one grace away.
        files_stay_ms: milliseconds(settings.maintenance.grace.saturating_mul(2)),
        beyond_reach: effect.unreached.into_iter().chain(BEYOND_REACH.map(str::to_owned)).collect(),
        notes: table.shape().map_or_default(|schema| schema_notes(schema, &name)),
        affected,
    }))
}
