//! `POST /v1/streams/{stream}/columns`: looks up, declares and widens columns. The scope `append` suffices, because a
//! producer also chooses and widens these types with its values.

use std::collections::HashSet;

use api::reports::columns::{
    ColumnType, Columns, ColumnsMode, ColumnsRequest, Comparison, DECLARED_COLUMNS_MAX,
};
use sealer::{Declared, Pin, Shape};
use streams::{DeclareColumns, DeclaredColumn, FoundColumns, LookUpColumns, Streams, Target, WidenColumn};

use crate::auth::permissions::Scope;
use crate::http::response::{Json, Problem};
use crate::http::routing::body;
use crate::http::routing::context::RequestContext;
use crate::http::routing::parameters::NoParams;

const BODY_BYTES_MAX: usize = 1 << 20;

pub(crate) async fn declare(call: RequestContext, _: NoParams) -> Result<Json<Columns>, Problem> {
    let may_read = call.ensure_scope(Scope::Read).is_ok();
    let RequestContext { api, headers, body, stream, .. } = call;
    let (body, _reservation) = body::read(&api.body_pool, &headers, body, BODY_BYTES_MAX).await?;
    let request: ColumnsRequest = serde_json::from_slice(&body).map_err(|error| {
        let example = r#"{"columns":[{"path":"price","type":"decimal(18,2)"}]}"#;
        Problem::invalid(format!("the body is not JSON such as {example}: {error}"))
    })?;
    if request.columns.len().max(request.earlier.len()) > DECLARED_COLUMNS_MAX {
        return Err(Problem::invalid(format!(
            "a request may declare at most {DECLARED_COLUMNS_MAX} columns"
        )));
    }
    let table = TableColumns { streams: api.streams(), name: &stream.unwrap_or_default() };
    let mut response = table.respond(request).await.map_err(Problem::into_retryable)?;
    if let Some(comparison) = response.comparison.as_mut().filter(|_| !may_read) {
        comparison.other_paths.clear();
    }
    Ok(Json(response))
}

/// The columns of one stream, which may not exist yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TableColumns<'a> {
    pub(crate) streams: &'a Streams,
    pub(crate) name: &'a str,
}

impl TableColumns<'_> {
    async fn respond(self, request: ColumnsRequest) -> Result<Columns, Problem> {
        let ColumnsRequest { columns, mode, earlier } = request;
        let pins = lookups(columns.iter().map(|column| &column.path))?;
        let mut lookup = LookUpColumns { pins, header_after: None, may_be_stale: false };
        match mode {
            ColumnsMode::Pin => {
                return Ok(Columns { columns: self.pin(columns).await?, ..Columns::default() });
            }
            ColumnsMode::Guess => {
                return Ok(Columns { columns: self.guess(&columns).await?, ..Columns::default() });
            }
            ColumnsMode::Match => lookup.header_after = Some(lookups(&earlier)?),
            ColumnsMode::Schema => {}
            ColumnsMode::Widen => {
                for guess in guesses(&columns)? {
                    self.streams.change(Target::Name(self.name), WidenColumn(guess)).await?;
                }
            }
        }
        let found = self.look_up(lookup).await?;
        let columns = reports(found.columns);
        if mode != ColumnsMode::Schema {
            return Ok(Columns { columns, ..Columns::default() });
        }
        let schema = serde_json::to_value(found.excerpt).expect("a schema becomes JSON");
        let comparison = compare(&columns, found.input_columns);
        Ok(Columns { columns, schema: Some(schema), comparison: Some(comparison) })
    }

    /// Looks up the header of one request with CSV.
    pub(crate) async fn match_header(self, paths: &[String]) -> Result<Vec<ColumnType>, Problem> {
        let lookup =
            LookUpColumns { pins: lookups(paths)?, header_after: Some(Vec::new()), may_be_stale: true };
        Ok(reports(self.look_up(lookup).await?.columns))
    }

    pub(crate) async fn guess(self, columns: &[ColumnType]) -> Result<Vec<ColumnType>, Problem> {
        self.declare(guesses(columns)?).await
    }

    /// Pins the columns that have a type, and looks up the others.
    async fn pin(self, mut columns: Vec<ColumnType>) -> Result<Vec<ColumnType>, Problem> {
        let (declared, looked_up): (Vec<_>, Vec<_>) =
            columns.iter_mut().partition(|column| column.kind.is_some());
        // A lookup has no type, and any type serves to parse its path.
        let pins_of = |columns: &[&mut ColumnType]| {
            let pins =
                columns.iter().map(|column| Pin::new(&column.path, column.kind.as_deref().unwrap_or("text")));
            pins.collect::<Result<Vec<_>, _>>().map_err(Problem::invalid)
        };
        // Both lists are parsed first, so that an invalid request changes nothing.
        let lookup = LookUpColumns { pins: pins_of(&looked_up)?, header_after: None, may_be_stale: false };
        let mut responses = self.declare(pins_of(&declared)?).await?;
        if !looked_up.is_empty() {
            responses.extend(reports(self.look_up(lookup).await?.columns));
        }
        for (column, response) in declared.into_iter().chain(looked_up).zip(responses) {
            *column = ColumnType { path: std::mem::take(&mut column.path), ..response };
        }
        Ok(columns)
    }

    async fn declare(self, pins: Vec<Pin>) -> Result<Vec<ColumnType>, Problem> {
        if pins.is_empty() {
            return Ok(Vec::new());
        }
        let declared = self.streams.change(Target::Name(self.name), DeclareColumns(pins)).await?;
        let after_change = |mut column: DeclaredColumn| {
            if column.state == Declared::New {
                column.guess = column.pin.is_guess().then(|| column.pin.clone());
                column.state = Declared::Pinned(column.pin.clone());
            }
            report(column)
        };
        Ok(declared.into_iter().map(after_change).collect())
    }

    async fn look_up(self, lookup: LookUpColumns) -> Result<FoundColumns, Problem> {
        match self.streams.change(Target::Name(self.name), lookup.clone()).await {
            Err(streams::Error::NoStream(_)) => Ok(lookup.in_table(&Shape::empty(), &[])),
            response => Ok(response?),
        }
    }
}

fn compare(requested: &[ColumnType], table: Vec<String>) -> Comparison {
    let requested: HashSet<&String> = requested.iter().map(|column| &column.path).collect();
    let (shared, mut other_paths): (Vec<_>, Vec<_>) =
        table.into_iter().partition(|path| requested.contains(path));
    other_paths.retain(|path| path != "_text");
    Comparison { shared, others: other_paths.len(), other_paths }
}

fn reports(columns: Vec<DeclaredColumn>) -> Vec<ColumnType> {
    columns.into_iter().map(report).collect()
}

fn lookups<'a>(paths: impl IntoIterator<Item = &'a String>) -> Result<Vec<Pin>, Problem> {
    paths
        .into_iter()
        .map(|path| Pin::guess(path, None, None))
        .collect::<Result<_, _>>()
        .map_err(Problem::invalid)
}

fn guesses(columns: &[ColumnType]) -> Result<Vec<Pin>, Problem> {
    let guesses =
        columns.iter().map(|column| Pin::guess(&column.path, column.kind.as_deref(), column.unit.as_deref()));
    guesses.collect::<Result<_, _>>().map_err(Problem::invalid)
}

fn report(column: DeclaredColumn) -> ColumnType {
    let DeclaredColumn { pin, state, guess, takes_fractions } = column;
    let typed = guess.as_ref().filter(|guess| !guess.is_untyped());
    let (kind, is_pinned, obstacle) = match state {
        Declared::New => (None, false, None),
        Declared::Pinned(pin) => ((!pin.is_untyped()).then(|| pin.type_text()), !pin.is_guess(), None),
        // The guess has the format, unless the column has widened since.
        Declared::Inferred(kind) => (
            Some(typed.filter(|guess| guess.kind() == kind).map_or_else(|| kind.to_string(), Pin::type_text)),
            false,
            None,
        ),
        Declared::Blocked(reason) => (None, false, Some(reason)),
    };
    ColumnType {
        path: pin.path(),
        keys: pin.keys().to_vec(),
        unit: guess.as_ref().and_then(Pin::unit).filter(|_| kind.is_some()).map(str::to_owned),
        is_declared: guess.is_some(),
        is_guessed: typed.is_some(),
        kind,
        is_pinned,
        takes_fractions,
        obstacle,
    }
}
