//! `loghold log consumers`, `consumers rm` and `loghold log commit`: list, remove and reposition consumers.

use rtrans::{ConsumerStatus, TransId};

use crate::args::log::ConsumersCommand;
use crate::commands::log::Context;
use crate::operations::apply::of_consumer;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::terminal::output::{or_none, print_rows};
use data_manager::suggestion::nearest;

pub(crate) fn run(context: &Context, command: Option<ConsumersCommand>) -> Outcome<Exit> {
    let reader = context.reader()?;
    let mut consumers = reader.consumers()?;
    if let Some(ConsumersCommand::Rm { consumer: name }) = command {
        if !reader.remove_consumer(&name).map_err(|error| of_consumer(&name, error))? {
            let hint = near(&name, &consumers).map_or_else(
                || "`loghold log consumers` lists those that there are".to_string(),
                |name| format!("did you mean {name}?"),
            );
            return Err(Failure::new(Exit::NotFound, format!("there is no consumer {name}")).hint(hint));
        }
        // Print the removed consumer with its position, so that `loghold log commit` can restore it.
        consumers.retain(|consumer| consumer.name == name);
    }
    print(context, &consumers)
}

/// Sets the position of a consumer, and prints that consumer.
pub(crate) fn commit(context: &Context, name: &str, id: u64) -> Outcome<Exit> {
    let reader = context.reader()?;
    let mut consumer = reader.consumer(name).map_err(|error| of_consumer(name, error))?;
    // A new consumer name may be a typo, so fetch the existing names for a suggestion.
    let others = if consumer.is_new() { Some(reader.consumers()?) } else { None };
    consumer.reset(TransId::new(id)).map_err(|error| match error {
        rtrans::Error::BeyondEnd { .. } => {
            Failure::new(Exit::NotFound, error.to_string()).hint("a position is a record that is there")
        }
        other => of_consumer(name, other),
    })?;
    if let Some(others) = others {
        let suggestion =
            near(name, &others).map_or_else(String::new, |name| format!("; did you mean {name}?"));
        context.notes.say(&format!("{name} is a new consumer{suggestion}"));
    }
    // Trimmed records do not count towards the lag.
    let next_id = reader.next_id();
    let first_unread = TransId::after(consumer.position()).max(reader.first_id());
    let lag = next_id.get().saturating_sub(first_unread.get());
    print(context, &[ConsumerStatus { name: name.to_owned(), position: consumer.position(), lag }])
}

/// Returns the consumer name that is most similar to `name`, for a "did you mean" hint.
fn near<'a>(name: &str, consumers: &'a [ConsumerStatus]) -> Option<&'a str> {
    let names: Vec<&str> = consumers.iter().map(|consumer| consumer.name.as_str()).collect();
    nearest(name, &names)
}

fn print(context: &Context, consumers: &[ConsumerStatus]) -> Outcome<Exit> {
    print_rows(context.format, &["CONSUMER", "POSITION", "LAG"], consumers, |consumer| {
        vec![consumer.name.clone(), or_none(consumer.position), consumer.lag.to_string()]
    })
}
