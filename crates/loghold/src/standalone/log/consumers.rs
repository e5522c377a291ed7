//! `loghold log consumers`, `consumers rm` and `loghold log commit`: list, remove and reposition consumers.

use api::chunk_operations::apply::consumer_error;
use cli::args::log::ConsumersCommand;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::{or_none, print_rows};
use data_manager::suggestion::nearest;
use rtrans::{ConsumerStatus, TransId};

use crate::standalone::log::LogContext;

pub(crate) fn run(context: &LogContext, command: Option<ConsumersCommand>) -> CommandResult<Exit> {
    let reader = context.reader()?;
    let mut consumers = reader.consumers()?;
    if let Some(ConsumersCommand::Rm { consumer: name }) = command {
        if !reader.remove_consumer(&name).map_err(|error| consumer_error(&name, error))? {
            let hint = similar_name(&name, &consumers).map_or_else(
                || "`loghold log consumers` lists the consumers".to_string(),
                |name| format!("did you mean {name}?"),
            );
            return Err(CommandError::new(Exit::NotFound, format!("there is no consumer {name}")).hint(hint));
        }
        // Print the removed consumer with its position, so that `loghold log commit` can restore it.
        consumers.retain(|consumer| consumer.name == name);
    }
    print_consumers(context, &consumers)
}

/// Sets the position of a consumer, and prints that consumer.
pub(crate) fn commit(context: &LogContext, name: &str, id: u64) -> CommandResult<Exit> {
    let reader = context.reader()?;
    let mut consumer = reader.consumer(name).map_err(|error| consumer_error(name, error))?;
    // A new consumer name may be a typo, so fetch the existing names for a suggestion.
    let others = if consumer.is_new() { Some(reader.consumers()?) } else { None };
    consumer.reset(TransId::new(id)).map_err(|error| match error {
        rtrans::Error::BeyondEnd { .. } => CommandError::new(Exit::NotFound, error.to_string())
            .hint("the position must be the id of an existing record"),
        other => consumer_error(name, other),
    })?;
    if let Some(others) = others {
        let suggestion =
            similar_name(name, &others).map_or_else(String::new, |name| format!("; did you mean {name}?"));
        context.notes.note(&format!("{name} is a new consumer{suggestion}"));
    }
    // Trimmed records and skipped ids do not count towards the lag.
    let next_id = reader.next_id();
    let first_unread = TransId::after(consumer.position()).max(reader.first_id());
    let lag = reader.count(first_unread..next_id);
    print_consumers(context, &[ConsumerStatus { name: name.to_owned(), position: consumer.position(), lag }])
}

/// Returns the consumer name that is most similar to `name`, for a "did you mean" hint.
fn similar_name<'a>(name: &str, consumers: &'a [ConsumerStatus]) -> Option<&'a str> {
    let names: Vec<&str> = consumers.iter().map(|consumer| consumer.name.as_str()).collect();
    nearest(name, &names)
}

fn print_consumers(context: &LogContext, consumers: &[ConsumerStatus]) -> CommandResult<Exit> {
    print_rows(context.format, &["CONSUMER", "POSITION", "LAG"], consumers, |consumer| {
        vec![consumer.name.clone(), or_none(consumer.position), consumer.lag.to_string()]
    })
}
