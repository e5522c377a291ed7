//! `POST /v1/streams/{stream}/columns`: declares the types of new columns. The scope `append` suffices, because a
//! producer also chooses these types with its first values.

use sealer::{Declared, Pin};
use streams::{DeclareColumns, Streams, Target};

use crate::reports::columns::{ColumnType, Columns, DECLARED_COLUMNS_MAX};
use crate::server::http::response::{Json, Problem};
use crate::server::http::routing::body;
use crate::server::http::routing::context::RequestContext;
use crate::server::http::routing::parameters::NoParams;

const BODY_BYTES_MAX: usize = 1 << 20;

pub(crate) async fn declare(call: RequestContext, _: NoParams) -> Result<Json<Columns>, Problem> {
    let RequestContext { api, headers, body, stream, .. } = call;
    let (body, _reservation) = body::read(&api.body_pool, &headers, body, BODY_BYTES_MAX).await?;
    let Columns { columns } = serde_json::from_slice(&body).map_err(|error| {
        let example = r#"{"columns":[{"path":"price","type":"decimal(18,2)"}]}"#;
        Problem::invalid(format!("the body is not JSON such as {example}: {error}"))
    })?;
    if columns.len() > DECLARED_COLUMNS_MAX {
        return Err(Problem::invalid(format!(
            "a request may declare at most {DECLARED_COLUMNS_MAX} columns"
        )));
    }
    Ok(Json(Columns { columns: declare_in(api.streams(), &stream.unwrap_or_default(), columns).await? }))
}

/// Declares or looks up the columns of a request, and returns those of the response.
pub(crate) async fn declare_in(
    streams: &Streams,
    name: &str,
    mut columns: Vec<ColumnType>,
) -> Result<Vec<ColumnType>, Problem> {
    let (declared, looked_up): (Vec<_>, Vec<_>) =
        columns.iter_mut().partition(|column| column.kind.is_some());
    // Both lists are parsed first, so that an invalid request changes nothing.
    let declaration = DeclareColumns { pins: pins_of(&declared)?, is_dry_run: false };
    let lookup = DeclareColumns { pins: pins_of(&looked_up)?, is_dry_run: true };
    for (change, columns) in [(declaration, declared), (lookup, looked_up)] {
        update(streams, name, change, columns).await.map_err(Problem::into_retryable)?;
    }
    Ok(columns)
}

/// A lookup has no type, and any type serves to parse its path.
fn pins_of(columns: &[&mut ColumnType]) -> Result<Vec<Pin>, Problem> {
    let pins = columns.iter().map(|column| Pin::new(&column.path, column.kind.as_deref().unwrap_or("text")));
    pins.collect::<Result<_, _>>().map_err(Problem::invalid)
}

/// Applies the change, and turns the columns of the request into those of the response.
async fn update(
    streams: &Streams,
    name: &str,
    change: DeclareColumns,
    columns: Vec<&mut ColumnType>,
) -> Result<(), Problem> {
    if columns.is_empty() {
        return Ok(());
    }
    let (pins, is_dry_run) = (change.pins.clone(), change.is_dry_run);
    let states = match streams.change(Target::Name(name), change).await {
        Err(streams::Error::NoStream(_)) if is_dry_run => vec![Declared::New; pins.len()],
        states => states?,
    };
    for ((column, pin), state) in columns.into_iter().zip(pins).zip(states) {
        (column.kind, column.is_pinned, column.obstacle) = match state {
            Declared::New if is_dry_run => (None, false, None),
            Declared::New => (Some(pin.type_text()), true, None),
            Declared::Pinned(pin) => (Some(pin.type_text()), true, None),
            Declared::Inferred(kind) => (Some(kind.to_string()), false, None),
            Declared::Blocked(reason) => (None, false, Some(reason)),
        };
    }
    Ok(())
}
