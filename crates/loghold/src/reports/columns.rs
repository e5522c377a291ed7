//! The request and the response of `POST /v1/streams/{stream}/columns`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most columns in one request. A table has far fewer, and each one is compared with all others.
pub(crate) const DECLARED_COLUMNS_MAX: usize = 4096;

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Columns {
    pub(crate) columns: Vec<ColumnType>,
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ColumnType {
    /// The column's path in a record, such as price, user.id or items[].price.
    pub(crate) path: String,
    /// In a request, the type to declare, or null to only look the column up. In a response, the column's type, or null
    /// if it has none.
    #[serde(rename = "type")]
    pub(crate) kind: Option<String>,
    #[serde(default)]
    pub(crate) is_pinned: bool,
    /// In a response, why the column cannot be declared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) obstacle: Option<String>,
}

impl ColumnType {
    pub(crate) fn new(path: String, kind: Option<String>) -> ColumnType {
        ColumnType { path, kind, is_pinned: false, obstacle: None }
    }
}
