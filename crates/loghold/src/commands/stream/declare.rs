//! Declares the types of a stream's new columns, before `append` sends the records that create them.

use bytes::Bytes;
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;

use crate::commands::stream::client::{ApiClient, RESPONSE_TIMEOUT};
use crate::process::exit::CommandResult;
use crate::reports::columns::{ColumnType, Columns, DECLARED_COLUMNS_MAX};

/// Pins the columns that do not exist yet. Returns the same columns in order, with the types that they have now.
pub(super) async fn declare_columns(
    client: &ApiClient,
    stream: &str,
    wanted: Vec<ColumnType>,
) -> CommandResult<Vec<ColumnType>> {
    let mut declared = Vec::new();
    for columns in wanted.chunks(DECLARED_COLUMNS_MAX) {
        let body = serde_json::to_vec(&Columns { columns: columns.to_vec() });
        let body = Bytes::from(body.expect("strings can be serialized"));
        let request = || {
            let request = client.stream_request(Method::POST, &[stream, "columns"], &[]);
            request.timeout(RESPONSE_TIMEOUT).header(CONTENT_TYPE, "application/json").body(body.clone())
        };
        declared.extend(client.fetch_json::<Columns>(request).await?.columns);
    }
    Ok(declared)
}
