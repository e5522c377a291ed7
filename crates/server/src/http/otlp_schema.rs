//! The pins (type overrides) that give an OpenTelemetry stream its standard columns.

use otlp::Signal;
use sealer::{Pin, Shape};

/// Every signal has this column, and a user is unlikely to pin it for other data.
const MARKER_COLUMN: &str = "scope_attributes";

pub(super) fn standard_pins(signal: Signal) -> impl Iterator<Item = Pin> {
    signal.columns().map(|(path, kind)| Pin::new(path, kind).expect("the columns of OTLP are valid pins"))
}

/// Returns the notes on a table's schema. A pin without values usually has a mistyped path, but OpenTelemetry's standard
/// columns are often empty, so they get no note.
pub(super) fn schema_notes(schema: &Shape, stream: &str) -> Vec<String> {
    let mut optional = Vec::new();
    if schema.pins().iter().any(|pin| pin.path() == MARKER_COLUMN) {
        optional.extend(Signal::ALL.into_iter().flat_map(standard_pins));
    }
    schema.notes_with_optional_pins(stream, &optional)
}
