//! Describes or executes a statement from the `PostgreSQL` port, and sends the result as that protocol's messages.
//!
//! | module | job |
//! |---|---|
//! | `tokens` | reads the clauses around a query, which the SQL parser does not see |
//! | `statement` | tells queries from writes and from other commands |
//! | `copy`, `explain` | the options of those statements |
//! | `binary_copy` | rejects a binary `COPY` whose client expects other columns |
//! | `formats` | rejects a statement whose result a setting would print differently |

mod binary_copy;
mod copy;
mod explain;
mod formats;
mod statement;
mod tokens;

use std::iter;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::error::Result;
use engine_rows::postgres::{
    CopyFormat, MessageWriter, PgType, binary_to_text, describe_statement, normalized_text,
    parameter_statuses,
};
use futures_util::TryStreamExt;
use query_wire::{PostgresAction, PostgresParameter, PostgresRequest, Query, ValueFormat};

use crate::catalog::{ListedColumns, SettingChanges};
use crate::dialect::{Parameter, Parameters, only_changes_settings, result_name};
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
    let Parsed { mut statement, command, highest_parameter, has_wildcard } = statement::parse(&query.sql)?;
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
    let may_change_settings = matches!(command, Command::Select) && only_changes_settings(&mut statement)?;
    let setting_changes = may_change_settings.then(Arc::<SettingChanges>::default);
    if let Some(changes) = &setting_changes {
        context.state_ref().write().config_mut().set_extension(Arc::clone(changes));
    }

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
        Command::Copy(options) => {
            let format = options.format(&fields)?;
            let mut formats = [ValueFormat::Text];
            if matches!(format, CopyFormat::Binary) {
                formats = [ValueFormat::Binary];
                if let Some(described) = &request.described_query {
                    binary_copy::ensure_description_holds(session, query, described, &fields, link).await?;
                }
                // A client that has described the whole result does not rely on the catalog.
                if request.described_query.as_ref().is_none_or(|described| described.subquery.is_some()) {
                    binary_copy::ensure_catalog_holds(&plan, has_wildcard, request, link).await?;
                }
            }
            formats::ensure_unaffected(&plan, &fields, &formats, &request.session)?;
            MessageWriter::for_copy(fields, format, zone)?
        }
        Command::Explain => MessageWriter::for_rows(fields, result_formats, zone)?,
        Command::Select => {
            formats::ensure_unaffected(&plan, &fields, result_formats, &request.session)?;
            MessageWriter::for_rows(fields, result_formats, zone)?
        }
    };

    let listed = Arc::<ListedColumns>::default();
    context.state_ref().write().config_mut().set_extension(Arc::clone(&listed));
    let mut rows = plan.execute(&context).await?;
    if let Some(changes) = setting_changes {
        // The changes precede the result, and are known only at its end.
        let batches: Vec<_> = rows.try_collect().await?;
        link.send_result(&parameter_statuses(&changes.take())?)?;
        for batch in batches {
            writer.write(&batch, &|bytes| link.send_result(bytes))?;
        }
        return Ok(link.send_result(&writer.finish(|rows| command.tag(rows))?)?);
    }

    while let Some(mut batch) = rows.try_next().await? {
        if let Command::Explain = command {
            batch = explain::lines(&batch)?;
        } else if batch.num_rows() > 0 {
            listed.record(link).await?;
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
