//! The routes below `/v1/views`.

use std::sync::Arc;

use api::reports::views::{ViewReport, ViewsReport};
use query_wire::{Format, Query};
use schemars::JsonSchema;
use serde::Deserialize;
use streams::{DefinitionMap, EditDefinitions, Target, ensure_stream_name, table_of};

use crate::auth::permissions::Scope;
use crate::http::response::{Json, Problem};
use crate::http::routing::context::{RequestContext, ensure_scope};
use crate::http::routing::intake::read_decompressed;
use crate::http::routing::parameters::{BoolParam, NoParams, is_on};
use crate::query::QueryTables;
use crate::views::{self, key_of};

const SQL_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct ViewParams {
    /// The name of the view
    name: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
pub(super) struct CreateParams {
    /// The name of the view: a-z 0-9 _
    name: String,
    /// Replace a view of this name
    replace: Option<BoolParam>,
}

pub(super) fn list(call: &RequestContext, _: NoParams) -> Result<Json<ViewsReport>, Problem> {
    Ok(Json(ViewsReport { views: views::visible(call.api.streams(), &call.sender.permissions)? }))
}

pub(super) fn show(
    call: &RequestContext,
    ViewParams { name }: ViewParams,
) -> Result<Json<ViewReport>, Problem> {
    let view = views::find(call.api.streams(), &call.sender.permissions, &name)?;
    view.map(Json).ok_or_else(|| no_view(&name))
}

pub(super) async fn create(
    RequestContext { api, reloadable, headers, body, sender, .. }: RequestContext,
    CreateParams { name, replace }: CreateParams,
) -> Result<Json<ViewReport>, Problem> {
    let server = &api.server;
    ensure_view_name(&name)?;
    ensure_scope(&sender.permissions, Scope::Administer, Some(&name))?;
    if server.streams.name_of_table(&name).is_some() {
        return Err(Problem::new("name_taken", format!("{name} is the table of a stream")));
    }
    let (body, _reservation) =
        read_decompressed(&server.read_requests, &headers, body, SQL_BYTES_MAX).await?;
    let sql = str::from_utf8(&body).map_err(|_| Problem::invalid("the query is not UTF-8"))?;
    let sql = sql.trim_start_matches('\u{feff}').trim().to_owned();

    // The engine plans the view as a query would, which also finds its tables.
    let mut tables =
        QueryTables::new(&server.streams, &server.catalog, reloadable.s3.files(), sender.permissions);
    tables.draft = Some((name.clone(), sql.clone()));
    let read = Arc::clone(&tables.read);
    let query = Query::plain(format!("DESCRIBE SELECT * FROM \"{name}\""), Format::Cells);
    let mut pieces = server.queries.start(query, tables, server.shutdown_signal());
    while pieces.recv().await.ok_or(streams::Error::Interrupted)??.is_some() {}

    let view = ViewReport { name, sql, tables: host::locked(&read).tables() };
    let may_replace = is_on(replace.as_ref());
    let edit = move |definitions: &DefinitionMap| {
        let key = key_of(&view.name);
        // Repeating the request changes nothing.
        let is_other =
            definitions.get(&key).is_some_and(|stored| stored.get("sql") != Some(&view.sql.as_str().into()));
        if is_other && !may_replace {
            let problem = Problem::new("name_taken", format!("there is a view {} already", view.name));
            return (Err(problem.hint("--replace, or replace=true, replaces it")), Vec::new());
        }
        (Ok(Json(view.clone())), vec![(key, serde_json::to_value(&view).ok())])
    };
    server.streams.change(Target::All, EditDefinitions(edit)).await?
}

pub(super) async fn remove(
    RequestContext { api, sender, .. }: RequestContext,
    ViewParams { name }: ViewParams,
) -> Result<Json<ViewReport>, Problem> {
    ensure_scope(&sender.permissions, Scope::Administer, Some(&name))?;
    let view = views::find(api.streams(), &sender.permissions, &name)?.ok_or_else(|| no_view(&name))?;
    let edit = move |_: &DefinitionMap| ((), vec![(key_of(&name), None)]);
    api.streams().change(Target::All, EditDefinitions(edit)).await?;
    Ok(Json(view))
}

fn ensure_view_name(name: &str) -> Result<(), Problem> {
    if ensure_stream_name(name).is_ok() && table_of(name) == name {
        return Ok(());
    }
    Err(Problem::invalid(format!(
        "{name:?} is not a valid name of a view: use a-z 0-9 _, as in a table's name"
    )))
}

fn no_view(name: &str) -> Problem {
    Problem::new("not_found", format!("there is no view {name}")).hint("`loghold view ls` lists the views")
}
