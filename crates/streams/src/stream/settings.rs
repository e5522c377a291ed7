//! Updates stream settings. A stricter retention that would delete rows requires the user's confirmation.

use rtrans::TransId;
use sealer::{Expiry, Upkeep};

use crate::error::Error;
use crate::metadata::StreamMetadata;
use crate::metadata::settings::{
    CLEANUP_POLICY, CleanupPolicy, EXPIRE, EffectiveSettings, KEEP, LOG_COMPACTION, PARTITIONS, REBUILD,
    Setting,
};
use crate::stream::NamedStream;

/// Whether the user has confirmed settings that would delete rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// The user has not confirmed, so settings that would delete rows are rejected.
    Missing,
    /// The user has confirmed, so settings are applied even if they delete rows.
    Given,
    /// Applies nothing, and only counts the rows that would be deleted.
    DryRun,
}

impl NamedStream {
    /// Applies `settings` atomically. Returns an upper estimate of the rows that they delete.
    pub(crate) fn update_settings(
        &self,
        settings: &[Setting],
        confirmation: Confirmation,
    ) -> Result<u64, Error> {
        let NamedStream { state, output, .. } = self;
        state.merge_with_store()?;
        let mut metadata = StreamMetadata::clone(&state.metadata());
        for setting in settings {
            setting.apply(&mut metadata, 0);
        }

        // The new settings are evaluated without the server's command-line overrides for this stream. Those last only
        // for this run, and a restart without them would delete rows without asking for confirmation.
        let EffectiveSettings { maintenance: after, partitions, cleanup, .. } =
            EffectiveSettings::without_options(&metadata, &state.node.defaults());
        if partitions < self.partitions() {
            return Err(Error::Invalid(format!(
                "{} has {} partitions, and that number can only increase",
                state.name,
                self.partitions()
            )));
        }
        let turns_off =
            |setting: &Setting| setting.name == LOG_COMPACTION && !matches!(setting.value(), "on" | REBUILD);
        let is_off = if self.is_compacted() {
            settings.iter().any(turns_off)
        } else {
            metadata.setting(LOG_COMPACTION) == Some("off")
        };
        if self.settings().base_from.is_some() && cleanup != CleanupPolicy::Delete && is_off {
            return Err(Error::Invalid(format!(
                "the log of {} has been compacted already, or has had an erasure, so log-compaction must be on: to keep \
                 further records, set compaction-lag, or cleanup-policy=delete",
                state.name
            )));
        }
        let may_lack_values = !metadata.has_only_plain_pins() || !metadata.schemas.is_empty();
        if cleanup != CleanupPolicy::Delete && !self.is_compacted() && may_lack_values {
            self.ensure_log_can_be_refilled()?;
        }

        let has = |name| settings.iter().any(|setting| setting.name == name);
        let is_stricter =
            (has(EXPIRE) || has(CLEANUP_POLICY)) && after.is_stricter_than(&state.settings().maintenance);
        let rows = if is_stricter { self.rows_expired_by(&after)? } else { 0 };
        match confirmation {
            Confirmation::DryRun => return Ok(rows),
            Confirmation::Missing if rows > 0 => {
                return Err(Error::Unconfirmed { stream: state.name.clone(), rows });
            }
            _ if partitions > 1 => self.save_initial_offset_index()?,
            _ => {}
        }

        state.update_metadata(|metadata, now_ms| {
            let before = EffectiveSettings::resolve(metadata, &state.node.defaults()).partitions;
            // Never lower the partition count: a concurrent request may have raised it since this request was
            // validated.
            let accepted =
                settings.iter().filter(|setting| setting.name != PARTITIONS || partitions >= before);
            for setting in accepted {
                setting.apply(metadata, now_ms);
            }
        })?;
        if has(KEEP) {
            host::locked(&self.0.config).retention.clone_from(&state.settings().log_retention);
        }
        output.wake();

        state.publish_metadata().map_err(|error| {
            let message = format!(
                "the settings are in effect on this server, and will be saved to the store when it responds: \
                     {error}"
            );
            Error::unavailable_because(message, error)
        })?;
        Ok(rows)
    }

    /// Counts the sealed and unsealed rows that the retention limits in `maintenance` would delete.
    fn rows_expired_by(&self, maintenance: &Upkeep) -> Result<u64, Error> {
        let output = &self.output;
        // The sealer's position is read before the chunks, so that records sealed in between are not missed.
        let log = self.reader()?;
        let now = self.log().clock.wall();
        let sealer = log.consumer_status(&output.plan()?.consumer)?.and_then(|sealer| sealer.position);
        let first = TransId::after(sealer).max(log.first_id());
        let next = log.next_id();
        let mut kept = first;
        for limit in &maintenance.expire {
            if let Expiry::Age(age) = limit
                && let Some(oldest) = now.checked_sub(*age)
            {
                kept = kept.max(log.seek_time(oldest)?.unwrap_or(next));
            }
        }
        let in_chunks = output.with_keeper(|keeper| keeper.rows_beyond(maintenance))?.unwrap_or(0);
        Ok(in_chunks + (kept.get() - first.get()))
    }
}
