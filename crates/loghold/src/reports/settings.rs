//! The JSON and text output that shows a stream's settings, and the result of changing them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use streams::{EffectiveSettings, SettingView};

/// One setting as it counts now.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SettingReport {
    name: String,
    value: String,
    source: SettingSource,
    /// The value that the stream stores, even if another one counts.
    stored: Option<String>,
}

/// Where the value of a setting comes from.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
enum SettingSource {
    /// The daemon's option for all streams, or its default.
    Default,
    /// The stream stores it.
    Stream,
    /// An option of this run that names the stream.
    Option,
    /// No rows expire, because the stream's own bound has gone missing.
    Held,
}

/// The answer to a change of settings.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SetReport {
    /// How many of the present rows the new settings remove at the most.
    pub(crate) rows_removed_max: u64,
    pub(crate) settings: Vec<SettingReport>,
}

impl SettingReport {
    pub(crate) fn list(effective: &EffectiveSettings) -> Vec<SettingReport> {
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
    pub(crate) fn line(&self) -> (&'static str, String) {
        let source = match (self.source, &self.stored) {
            (SettingSource::Default, _) => "as for all streams".to_owned(),
            (SettingSource::Stream, _) => "its own".to_owned(),
            (SettingSource::Option, None) => "by an option of this run".to_owned(),
            (SettingSource::Option, Some(stored)) => {
                format!("by an option of this run, and {stored} without that")
            }
            (SettingSource::Held, _) => "because its own bound has gone missing".to_owned(),
        };
        ("setting", format!("{}={} ({source})", self.name, self.value))
    }
}
