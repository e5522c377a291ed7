//! Shows log events of the hold on stderr: warnings by default, all events with `-v`, only errors with `-q`.

use std::collections::BTreeMap;
use std::fmt;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use crate::args::GlobalArguments;
use crate::terminal::output::{json_line, note_line, print_message, says_json};

/// The crates whose events are shown.
const OURS: [&str; 6] = ["buckets", "data_manager", "host", "loghold", "object_cache", "streams"];

/// Shows the events of these crates from now on.
pub(crate) fn show(arguments: &GlobalArguments) {
    let level_max = match (arguments.quiet, arguments.verbose) {
        (true, _) => Level::ERROR,
        (false, true) => Level::DEBUG,
        (false, false) => Level::WARN,
    };
    let ours = Targets::new().with_targets(OURS.map(|name| (name, level_max)));
    // This only fails if there is another subscriber already. That one gets the events then.
    let _somebody_listens = tracing_subscriber::registry().with(Messages.with_filter(ours)).try_init();
}

/// Prints each event like the program's other messages, so that it keeps clear of a progress bar.
struct Messages;

impl<S: Subscriber> Layer<S> for Messages {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = Fields::default();
        event.record(&mut fields);
        let message = fields.0.remove("message").unwrap_or_default();
        print_message(&if says_json() {
            let level = event.metadata().level().as_str().to_ascii_lowercase();
            json_line(
                &level,
                &message,
                fields.0.into_iter().map(|(name, value)| (name.to_owned(), value.into())).collect(),
            )
        } else {
            let fields = fields.0.iter().map(|(name, value)| format!(", {name}: {value}"));
            note_line(&(message + &fields.collect::<String>()))
        });
    }
}

/// The fields of an event as text. One of them is its message.
#[derive(Default)]
struct Fields(BTreeMap<&'static str, String>);

impl Visit for Fields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}
