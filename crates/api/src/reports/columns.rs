//! The request and the response of `POST /v1/streams/{stream}/columns`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most columns in one request. A table has far fewer, and each one is compared with all others.
pub const DECLARED_COLUMNS_MAX: usize = 4096;

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ColumnsRequest {
    pub columns: Vec<ColumnType>,
    #[serde(default)]
    pub mode: ColumnsMode,
    /// With the mode `match`, the paths of new columns that earlier headers of the same load have.
    #[serde(default)]
    pub earlier: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ColumnsMode {
    /// Pin the new columns. One without a type is only looked up.
    #[default]
    Pin,
    /// Declare the new columns with types that may widen. One without a type gets that of its first value.
    Guess,
    /// Look the paths up as the names of one header, which find columns as SQL does.
    Match,
    /// Look the paths up, and also return the schema of their top-level columns.
    Schema,
    /// Widen existing columns whose types are not pinned. This rewrites all rows.
    Widen,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Columns {
    pub columns: Vec<ColumnType>,
    /// With the mode `schema`, in the format of a chunk's schema file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema: Option<serde_json::Value>,
    /// With the mode `schema`, how the paths compare with the table's top-level columns.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparison: Option<Comparison>,
}

/// The fields of parsed lines count as `_text`. A pin counts once its column has a value.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Comparison {
    /// The paths of the request that the table has.
    pub shared: Vec<String>,
    /// How many other columns the table has, apart from `_text`.
    pub others: usize,
    /// Their paths. Empty unless the token may read the stream.
    pub other_paths: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent fields of the API")]
pub struct ColumnType {
    /// The column's path in a record, such as price, user.id or items[].price.
    pub path: String,
    /// In a request, the type to declare, or null. In a response, the column's type, or null if it has none.
    #[serde(rename = "type")]
    pub kind: Option<String>,
    /// The unit of the column's numbers, such as `ms` for durations. Only a guess stores one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// In a response, the keys of the path.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<String>,
    #[serde(default)]
    pub is_pinned: bool,
    /// In a response, whether a producer has declared the column, and whether it has named the type.
    #[serde(default, skip_serializing_if = "is_false")]
    pub is_declared: bool,
    #[serde(default, skip_serializing_if = "is_false")]
    pub is_guessed: bool,
    /// In a response, whether it is a long that a fraction would widen to a double.
    #[serde(default, skip_serializing_if = "is_false")]
    pub takes_fractions: bool,
    /// In a response, why the column cannot be declared.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
}

impl ColumnType {
    pub fn new(path: String, kind: Option<String>) -> ColumnType {
        ColumnType { path, kind, ..ColumnType::default() }
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_false(value: &bool) -> bool {
    !value
}
