//! Describes or executes a statement from the `PostgreSQL` port, and sends the result as that protocol's messages.
//!
//! | module | job |
//! |---|---|
//! | `tokens` | reads the clauses around a query, which the SQL parser does not see |
//! | `statement` | tells queries from writes and from other commands |
//! | `copy`, `explain` | the options of those statements |

mod copy;
mod explain;
mod statement;
mod tokens;

use std::iter;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::error::Result;
use engine_rows::postgres::{MessageWriter, PgType, binary_to_text, describe_statement, normalized_text};
use futures_util::TryStreamExt;
use query_wire::{PostgresAction, PostgresParameter, PostgresRequest, Query, ValueFormat};

use crate::dialect::{Parameter, Parameters, result_name};
use crate::error::unsupported;
use crate::ipc::ServerLink;
use crate::plan::Plan;
use crate::postgres::statement::{Command, Parsed};
use crate::session::Session;

pub(crate) async fn run_query(
    session: &Arc<Session>,
    query: &Query,
    request: &PostgresRequest,
    link: &ServerLink,
) -> Result<()> {
    let Parsed { statement, command, highest_parameter } = statement::parse(&query.sql)?;
    let mut oids = request.parameter_types.clone();
    oids.resize(oids.len().max(highest_parameter), 0);
    let mut parameters = match &request.action {
        PostgresAction::Describe => Parameters::Types(oids.iter().copied().map(declared_type).collect()),
        PostgresAction::Execute { parameters, .. } => {
            let declared_oids = request.declared_types.iter().chain(iter::repeat(&0));
            let values = parameters.iter().zip(&oids).zip(declared_oids);
            let values = values.map(|((value, oid), declared_oid)| decode(value, *oid, *declared_oid));
            Parameters::Values(values.collect::<Result<_>>()?)
        }
    };
    let context = session.context(&query.protocol, link)?;
    let plan = Box::pin(Plan::new(&context, statement, &mut parameters, link)).await?;
    let fields = match command {
        Command::Explain => explain::fields(),
        _ => plan.fields(&context)?.iter().map(|field| result_field(field, &oids)).collect(),
    };
    let PostgresAction::Execute { result_formats, .. } = &request.action else {
        return describe(&command, &fields, oids, &parameters, link);
    };
    let zone = &request.session.time_zone;
    let mut writer = match &command {
        Command::Copy(options) => MessageWriter::for_copy(fields.clone(), options.format(&fields)?, zone)?,
        _ => MessageWriter::for_rows(fields, result_formats, zone)?,
    };
    let mut rows = plan.execute(&context).await?;
    while let Some(mut batch) = rows.try_next().await? {
        if let Command::Explain = command {
            batch = explain::lines(&batch)?;
        }
        writer.write(&batch, &|bytes| link.send_result(bytes))?;
    }
    Ok(link.send_result(&writer.finish(|rows| command.tag(rows))?)?)
}

/// `oids` has the types that the client declared, and `parameters` also the inferred ones.
fn describe(
    command: &Command,
    fields: &Fields,
    mut oids: Vec<u32>,
    parameters: &Parameters<'_>,
    link: &ServerLink,
) -> Result<()> {
    if let Parameters::Types(types) = parameters {
        for (oid, inferred) in oids.iter_mut().zip(types).filter(|(oid, _)| declared_type(**oid).is_none()) {
            *oid = inferred.unwrap_or(PgType::Text).oid();
        }
    }
    let has_rows = !matches!(command, Command::Copy(_));
    Ok(link.send_result(&describe_statement(&oids, has_rows.then_some(fields))?)?)
}

/// Returns `None` if the client leaves the type open. A type that does not exist here, such as `inet`, is a string.
fn declared_type(oid: u32) -> Option<PgType> {
    (oid != 0 && oid != PgType::Unknown.oid()).then(|| PgType::from_oid(oid).unwrap_or(PgType::Text))
}

fn decode(parameter: &PostgresParameter, oid: u32, declared_oid: u32) -> Result<Parameter> {
    let text = match (&parameter.value, parameter.format) {
        (None, _) => None,
        (Some(bytes), ValueFormat::Text) => Some(normalized_text(bytes, declared_type(oid))?),
        (Some(bytes), ValueFormat::Binary) => {
            let unknown = || unsupported(format!("a parameter with the type OID {oid} must be sent as text"));
            Some(binary_to_text(bytes, PgType::from_oid(oid).ok_or_else(unknown)?)?)
        }
    };
    Ok(Parameter { pg_type: declared_type(oid), text, is_inferred: oid != declared_oid })
}

/// Returns a column of the plan as the client sees it.
fn result_field(field: &Field, parameter_oids: &[u32]) -> Field {
    let field = field.clone().with_name(result_name(field.name()));
    match field.data_type() {
        // The scale may depend on the value of a parameter. So that it is not promised, this type has no modifier.
        DataType::Decimal128(precision, scale) if !parameter_oids.is_empty() => {
            let unconstrained = DataType::Decimal256(*precision, *scale);
            field.with_data_type(unconstrained)
        }
        _ => field,
    }
}
