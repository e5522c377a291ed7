//! Shows log events of the hold on stderr: warnings by default, all events with `-v`, only errors with `-q`.

use std::collections::BTreeMap;
use std::fmt;

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::args::GlobalArguments;
use crate::output::{json_line, note_line, print_message, says_json};

/// The crates whose events are shown.
const OURS: [&str; 6] = ["buckets", "data_manager", "host", "loghold", "object_cache", "streams"];

/// Shows the events of these crates from now on.
pub(crate) fn show(arguments: &GlobalArguments) {
    let level_max = match (arguments.quiet, arguments.verbose) {
        (true, _) => Level::ERROR,
        (false, true) => Level::DEBUG,
        (false, false) => Level::WARN,
    };
    // This only fails if there is another subscriber already. That one gets the events then.
    let _somebody_listens = tracing::subscriber::set_global_default(Listener { level_max });
}

struct Listener {
    level_max: Level,
}

impl Subscriber for Listener {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let is_ours = metadata.target().split("::").next().is_some_and(|name| OURS.contains(&name));
        is_ours && metadata.is_event() && *metadata.level() <= self.level_max
    }

    /// Spans are not shown, so all of them can have the same id.
    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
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

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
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
