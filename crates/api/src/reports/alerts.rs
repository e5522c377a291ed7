//! The alert rules and what is firing, as `loghold status` and the web UI show them. The JSON field names are a stable
//! interface.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The columns that identify an alert within its rule, without those that are NULL or empty.
pub type Labels = BTreeMap<String, String>;

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AlertRuleReport {
    pub name: String,
    pub every_ms: u64,
    pub sql: String,
    /// `webhook`, `alertmanager`, or both.
    pub receivers: Vec<String>,
    /// A stream that the query reads.
    pub stream: Option<String>,
    /// Null until the first evaluation has ended.
    pub evaluated_unix_ms: Option<u64>,
    /// Why the last evaluation failed. The alerts from before stay firing.
    pub error: Option<String>,
    pub firing: Vec<Alert>,
    /// Why deliveries fail, with what the receivers have responded.
    #[serde(default)]
    pub delivery_errors: Vec<String>,
}

/// The response to `POST /v1/alerts/{name}/test`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct TestReport {
    pub deliveries: Vec<TestDelivery>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct TestDelivery {
    /// Such as `webhook` or `Alertmanager 2`.
    pub receiver: String,
    /// Null if the receiver has accepted the message.
    pub error: Option<String>,
}

/// A stored query whose result a pin or a drop changes.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct AffectedQuery {
    pub kind: QueryKind,
    pub name: String,
    /// What changes, and how to rewrite the query.
    pub effect: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum QueryKind {
    AlertRule,
    View,
}

/// One row of a rule's result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Alert {
    pub labels: Labels,
    pub value: Option<String>,
    pub summary: Option<String>,
    /// When it began to fire.
    pub since_unix_ms: u64,
    /// When the last evaluation that has returned it read its tables.
    #[serde(default)]
    pub seen_unix_ms: u64,
}

impl Alert {
    /// Returns a text such as `service=cart, value 12: no response`, which may be empty.
    pub fn description(&self) -> String {
        let labels = self.labels.iter().map(|(name, value)| format!("{name}={value}"));
        let value = self.value.iter().map(|value| format!("value {value}"));
        let facts = labels.chain(value).collect::<Vec<_>>().join(", ");
        match &self.summary {
            Some(summary) if facts.is_empty() => summary.clone(),
            Some(summary) => format!("{facts}: {summary}"),
            None => facts,
        }
    }
}
