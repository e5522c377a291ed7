//! `loghold stream index`: adds checksums and the index for searches to the chunks that were sealed without them.

use api::reports::index::IndexedChunk;
use cli::args::settings::Settings;
use cli::args::stream::ServerArguments;
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::output::print_object;
use reqwest::Method;
use serde_json::json;

use crate::client::ApiClient;

pub(crate) fn run(name: &str, server: &ServerArguments, settings: &Settings) -> CommandResult<Exit> {
    let client = ApiClient::new(server, settings)?;
    let runtime = current_thread_runtime()?;
    let mut after = "0".to_owned();
    let mut chunks = 0_u64;
    let mut rows = 0;
    loop {
        let request = || client.stream_request(Method::POST, &[name, "index"], &[("after", &after)]);
        let indexed: IndexedChunk = runtime.block_on(client.fetch_json(request))?;
        let Some(last_record) = indexed.last_record else { break };
        client.notes.note(&format!("indexed up to record {last_record}"));
        after = last_record.to_string();
        chunks += 1;
        rows += indexed.rows;
    }
    let lines = || vec![("indexed chunks", chunks.to_string()), ("indexed rows", rows.to_string())];
    print_object(settings.format, &json!({ "chunks": chunks, "rows": rows }), lines)
}
