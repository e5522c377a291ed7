//! `POST /v1/alerts/{name}/test`: sends a test message to the receivers of an alert rule.

use api::reports::alerts::TestReport;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::http::response::{Json, Problem};
use crate::http::routing::context::RequestContext;

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct RuleParams {
    /// The name of the rule
    name: String,
}

pub(super) async fn test(
    call: RequestContext,
    RuleParams { name }: RuleParams,
) -> Result<Json<TestReport>, Problem> {
    call.api.server.alerts.send_test(&name).await.map(Json).ok_or_else(|| {
        Problem::new("not_found", format!("the server has no alert rule {name}"))
            .hint("`loghold status` lists the rules; a new one needs a reload of the configuration")
    })
}
