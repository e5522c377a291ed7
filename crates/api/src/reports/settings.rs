//! The JSON and text output that shows a stream's settings, and the result of changing them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::{EffectiveSettings, SettingView};

/// A stream setting with its effective value.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SettingReport {
    name: String,
    value: String,
    source: SettingSource,
    /// The value stored with the stream, even if it is overridden.
    stored: Option<String>,
}

/// Where the value of a setting comes from.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum SettingSource {
    /// The server-wide option, or its default.
    Default,
    /// The stream's stored setting.
    Stream,
    /// A per-stream command-line option of the running server.
    Option,
    /// Retention is suspended, because the stream's own `--expire` limit is no longer set.
    Held,
}

/// The result of changing stream settings.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct SetReport {
    /// The maximum number of existing rows that the new settings delete.
    pub rows_removed_max: u64,
    pub settings: Vec<SettingReport>,
}

impl SettingReport {
    pub fn list(effective: &EffectiveSettings) -> Vec<SettingReport> {
        let report = |SettingView { name, value, source, stored }: &SettingView| SettingReport {
            name: (*name).to_owned(),
            value: value.clone(),
            source: match source {
                streams::SettingSource::Default => SettingSource::Default,
                streams::SettingSource::Stream => SettingSource::Stream,
                streams::SettingSource::Option => SettingSource::Option,
                streams::SettingSource::Suspended => SettingSource::Held,
            },
            stored: stored.clone(),
        };
        effective.views.iter().map(report).collect()
    }

    /// Returns the label and the text of this setting's line in human-readable output.
    pub fn line(&self) -> (&'static str, String) {
        let source = match (self.source, &self.stored) {
            (SettingSource::Default, _) => "server default".to_owned(),
            (SettingSource::Stream, _) => "stream setting".to_owned(),
            (SettingSource::Option, None) => "server option for this stream".to_owned(),
            (SettingSource::Option, Some(stored)) => {
                format!("server option for this stream, overriding {stored}")
            }
            (SettingSource::Held, _) => {
                "suspended, because the stream's own limit is no longer set".to_owned()
            }
        };
        ("setting", format!("{}={} ({source})", self.name, self.value))
    }
}
