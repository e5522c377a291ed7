//! `loghold view`: creates, lists, shows and removes stored queries.

use api::reports::views::{ViewReport, ViewsReport};
use cli::args::OutputFormat;
use cli::args::settings::Settings;
use cli::args::view::ViewCommand;
use cli::process::exit::{CommandResult, Exit};
use cli::process::runtime::current_thread_runtime;
use cli::terminal::output::{print, print_object, print_rows};
use reqwest::Method;

use crate::client::{ApiClient, RESPONSE_TIMEOUT};
use crate::latest;
use crate::query::query_rows;

/// Runs a subcommand of `loghold view`.
pub fn run(command: &ViewCommand, settings: &Settings) -> CommandResult<Exit> {
    let (ViewCommand::Create { server, .. }
    | ViewCommand::Ls(server)
    | ViewCommand::Show { server, .. }
    | ViewCommand::Rm { server, .. }) = command;
    let client = ApiClient::new(server, settings)?;
    current_thread_runtime()?.block_on(Box::pin(send(command, &client, settings.format)))
}

async fn send(command: &ViewCommand, client: &ApiClient, format: OutputFormat) -> CommandResult<Exit> {
    let request = |method, path: &[&str], query: &[(&str, &str)]| {
        client.api_request(method, &[&["views"], path].concat(), query).timeout(RESPONSE_TIMEOUT)
    };

    match command {
        ViewCommand::Create { name, sql, latest, replace, .. } => {
            let sql = match latest {
                Some(stream) => latest::sql_for(client, stream).await?,
                None => sql.clone().unwrap_or_default(),
            };
            let replace = replace.to_string();
            let put = || request(Method::PUT, &[name], &[("replace", &replace)]).body(sql.clone());
            print_view(&client.fetch_json(put).await?, format)
        }
        ViewCommand::Ls(_) => {
            let ViewsReport { views } = client.fetch_json(|| request(Method::GET, &[], &[])).await?;
            if views.is_empty() {
                client.notes.note("there are no views yet: `loghold view create NAME SQL` creates one");
            }
            print_rows(format, &["VIEW", "TABLES"], &views, |view| vec![view.name.clone(), tables_of(view)])
        }
        ViewCommand::Show { name, .. } => {
            let view: ViewReport = client.fetch_json(|| request(Method::GET, &[name], &[])).await?;
            print_view(&view, format)?;

            // The query of a broken view is printed before this fails.
            let (_, columns) = query_rows(client, &format!("DESCRIBE \"{name}\"")).await?;
            if format != OutputFormat::Table {
                return Ok(Exit::Done);
            }
            print(|out| writeln!(out))?;
            print_rows(format, &["COLUMN", "TYPE"], &columns, |row| row.iter().flatten().cloned().collect())
        }
        ViewCommand::Rm { name, .. } => {
            let view: ViewReport = client.fetch_json(|| request(Method::DELETE, &[name], &[])).await?;
            client.notes.note(&format!("removed the view {name}"));
            print_view(&view, format)
        }
    }
}

fn print_view(view: &ViewReport, format: OutputFormat) -> CommandResult<Exit> {
    print_object(format, view, || {
        let mut lines = vec![("view", view.name.clone()), ("tables", tables_of(view))];
        let labels = ["sql"].into_iter().chain(std::iter::repeat(""));
        lines.extend(labels.zip(view.sql.lines().map(str::to_owned)));
        lines
    })
}

fn tables_of(view: &ViewReport) -> String {
    view.tables.iter().map(|(namespace, table)| format!("{namespace}.{table}")).collect::<Vec<_>>().join(", ")
}
