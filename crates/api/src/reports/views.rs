//! The responses of the routes below `/v1/views`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ViewReport {
    pub name: String,
    /// Its query, in the dialect of `POST /v1/query`
    pub sql: String,
    /// The namespace and name of each table that it read when it was created
    pub tables: Vec<(String, String)>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct ViewsReport {
    pub views: Vec<ViewReport>,
}
