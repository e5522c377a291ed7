//! Fetches the names of tables and columns for completion. It uses SQL, so it sees exactly what the token may query.

use std::collections::BTreeMap;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::time::Duration;

use cli::process::exit::CommandResult;
use cli::process::runtime::spawn_detached;
use cli::terminal::notes::Notes;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::names::quote_path;
use crate::client::ApiClient;
use crate::query::query_rows;

/// How long Tab waits for the server. After that it uses the names that it has, and the refresh continues.
const WAIT_MAX: Duration = Duration::from_secs(1);

const REFRESH_TIMEOUT: Duration = Duration::from_secs(30);

/// If a statement names no table, the columns of all tables are fetched, unless there are more tables than this.
const ALL_TABLES_MAX: usize = 20;

/// A column, or a field of a struct.
#[derive(Debug, Clone)]
pub(super) struct Column {
    pub(super) name: String,
    /// The type as `DESCRIBE` prints it.
    pub(super) sql_type: String,
}

impl Column {
    /// Returns the fields of a struct or of a list's structs, whose type is like `STRUCT(a BIGINT, b DECIMAL(9,2))[]`.
    pub(super) fn fields(&self) -> Vec<Column> {
        let inner = self.sql_type.strip_prefix("STRUCT(").and_then(|rest| rest.rsplit_once(')'));
        let mut depth = 0;
        let is_separator = |c| {
            depth += i32::from(c == '(') - i32::from(c == ')');
            c == ',' && depth == 0
        };
        let fields = inner.map_or("", |(fields, _)| fields).split(is_separator);
        let fields = fields.filter_map(|field| field.trim_start().split_once(' '));
        fields
            .map(|(name, sql_type)| Column { name: name.to_owned(), sql_type: sql_type.to_owned() })
            .collect()
    }
}

/// The tables by name. A table has no columns until they are fetched.
#[derive(Debug, Clone, Default)]
pub(super) struct Schema(pub(super) BTreeMap<String, Vec<Column>>);

impl Schema {
    /// Finds a table by its name as typed, in any case and perhaps after a namespace.
    pub(super) fn table(&self, typed: &str) -> Option<(&String, &Vec<Column>)> {
        let find = |typed: &str| self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case(typed));
        find(typed).or_else(|| find(typed.split_once('.')?.1))
    }
}

#[derive(Debug)]
struct Refresh {
    tables: Vec<String>,
    /// Dropped when the refresh ends.
    _done: SyncSender<()>,
}

/// The handle of a thread that refreshes the schema on request.
#[derive(Debug, Clone)]
pub(super) struct SchemaCache {
    requests: SyncSender<Refresh>,
    schema: watch::Receiver<Schema>,
}

impl SchemaCache {
    pub(super) fn start(client: &ApiClient, runtime: Handle) -> CommandResult<SchemaCache> {
        let mut client = client.clone();
        client.notes = Notes::quiet();
        client.retry_timeout = Duration::ZERO;
        let (requests, received) = sync_channel::<Refresh>(1);
        let (publisher, schema) = watch::channel(Schema::default());
        spawn_detached("schema", move || {
            for request in received {
                let work = refresh(&client, &request.tables, &publisher);
                // An error would garble the line that is being edited. The next query reports it.
                let _keeps_old_names =
                    runtime.block_on(async { tokio::time::timeout(REFRESH_TIMEOUT, work).await });
            }
        })?;
        Ok(SchemaCache { requests, schema })
    }

    /// Returns the schema, after a refresh of the list of tables and of the columns of `tables`.
    pub(super) fn get(&self, tables: Vec<String>) -> Schema {
        let (done, finished) = sync_channel(0);
        if self.requests.try_send(Refresh { tables, _done: done }).is_ok() {
            let _finished_or_late = finished.recv_timeout(WAIT_MAX);
        }
        self.schema.borrow().clone()
    }
}

async fn refresh(
    client: &ApiClient,
    typed: &[String],
    publisher: &watch::Sender<Schema>,
) -> CommandResult<()> {
    let (_, rows) = query_rows(client, "SHOW TABLES").await?;
    let mut old = publisher.borrow().clone();
    let tables = rows.into_iter().flatten().flatten().map(|name| {
        let columns = old.0.remove(&name).unwrap_or_default();
        (name, columns)
    });
    let schema = Schema(tables.collect());
    let mut wanted: Vec<String> =
        typed.iter().filter_map(|typed| Some(schema.table(typed)?.0.clone())).collect();
    if wanted.is_empty() && schema.0.len() <= ALL_TABLES_MAX {
        wanted
            .extend(schema.0.iter().filter(|(_, columns)| columns.is_empty()).map(|(name, _)| name.clone()));
    }
    publisher.send_replace(schema);
    for table in wanted {
        // One unreadable table must not hide the columns of the others.
        let Ok((_, rows)) = query_rows(client, &format!("DESCRIBE {}", quote_path(&table))).await else {
            continue;
        };
        let columns = rows.into_iter().filter_map(|row| {
            let mut cells = row.into_iter();
            Some(Column { name: cells.next()??, sql_type: cells.next()?? })
        });
        publisher.send_modify(|schema| drop(schema.0.insert(table, columns.collect())));
    }
    Ok(())
}
