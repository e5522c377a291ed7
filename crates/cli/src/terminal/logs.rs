//! Prints `tracing` events on stderr: warnings by default, debug events with `-v`, only errors with `-q`.

use std::collections::BTreeMap;
use std::fmt;

use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

use crate::args::GlobalArguments;
use crate::terminal::output::{json_line, json_logs_enabled, note_line, print_message};

/// The crates whose events are shown.
const LOGGED_CRATES: [&str; 10] = [
    "api",
    "buckets",
    "cli",
    "client",
    "data_manager",
    "host",
    "loghold",
    "object_cache",
    "server",
    "streams",
];

/// Installs the global `tracing` subscriber.
pub fn init(arguments: &GlobalArguments) {
    let level_max = match (arguments.quiet, arguments.verbose) {
        (true, _) => Level::ERROR,
        (false, true) => Level::DEBUG,
        (false, false) => Level::WARN,
    };
    let targets = Targets::new().with_targets(LOGGED_CRATES.map(|name| (name, level_max)));
    // `try_init` fails only if a subscriber is already installed, which then receives the events.
    let _already_installed = tracing_subscriber::registry().with(StderrLayer.with_filter(targets)).try_init();
}

/// A `tracing` layer that prints each event on stderr like the program's other messages, as text or as a JSON line.
struct StderrLayer;

impl<S: Subscriber> Layer<S> for StderrLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut fields = EventFields::default();
        event.record(&mut fields);
        let message = fields.0.remove("message").unwrap_or_default();
        let line = if json_logs_enabled() {
            let level = event.metadata().level().as_str().to_ascii_lowercase();
            let fields = fields.0.into_iter().map(|(name, value)| (name.to_owned(), value.into()));
            json_line(&level, &message, fields.collect())
        } else {
            let fields = fields.0.iter().map(|(name, value)| format!(", {name}: {value}"));
            note_line(&(message + &fields.collect::<String>()))
        };
        print_message(&line);
    }
}

/// Collects the fields of an event as strings, including its `message`.
#[derive(Default)]
struct EventFields(BTreeMap<&'static str, String>);

impl Visit for EventFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name(), value.to_owned());
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }
}
