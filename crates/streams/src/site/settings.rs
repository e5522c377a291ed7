//! `Setting`: what a person can set for one stream. `InForce`: what follows from that and from the rules for all. Pure.

use std::time::Duration;

use quantity::{parse_bytes, parse_duration, show_duration};
use sealer::{Expiry, Upkeep};

use crate::log::keep::Keep;
use crate::log::mark::PARTITIONS_MAX;
use crate::site::card::Card;
use crate::site::name::table_of;
use crate::site::rules::Rules;

pub(crate) const EXPIRE: &str = "expire";
pub(crate) const KEEP: &str = "keep";
const SEAL_AFTER: &str = "seal-after";
pub(crate) const PARTITIONS: &str = "partitions";
const CLEANUP_POLICY: &str = "cleanup-policy";
const BATCH_BYTES: &str = "batch-bytes";

/// The bound that an option of some run has given to this stream alone. No person can set it.
const EXPIRE_BY_OPTION: &str = "expire-by-option";

/// The value that takes a setting back.
const DEFAULT: &str = "default";

/// A setting with a value that can be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    pub(crate) name: &'static str,
    /// As it was typed. `None` leaves the stream to the rules for all.
    text: Option<String>,
}

/// The settings of one stream as they count now.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct InForce {
    /// Its grace, and when its rows expire.
    pub upkeep: Upkeep,
    /// The bounds for the sealed records that its log keeps.
    pub keep: Vec<Keep>,
    /// How long a record waits at most until it is sealed.
    pub seal_after: Duration,
    /// Whether its own setting says that its log keeps all records, so that a short disk takes none.
    pub is_kept_for_ever: bool,
    /// How many partitions Kafka's clients see.
    pub partitions: u32,
    /// What they expect of its log.
    pub cleanup: Cleanup,
    /// The most bytes of a batch of theirs, if it has such a bound.
    pub batch_bytes_max: Option<u64>,
    /// The same for people. A setting that only Kafka's clients notice is there only if the stream stores it.
    pub shown: Vec<Shown>,
    /// The bound that an earlier run has given to it, if no rows expire because that bound is missing.
    pub missed_bound: Option<String>,
}

/// What Kafka's clients expect of a log. No record is removed for its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cleanup {
    /// Old records may leave it.
    Delete,
    /// Every record stays in it.
    Compact,
    /// Records leave it by the bounds of `keep` alone.
    Both,
}

impl Cleanup {
    fn parse(text: &str) -> Result<Cleanup, String> {
        match text.split(',').map(str::trim).collect::<Vec<_>>()[..] {
            ["delete"] => Ok(Cleanup::Delete),
            ["compact"] => Ok(Cleanup::Compact),
            ["compact", "delete"] | ["delete", "compact"] => Ok(Cleanup::Both),
            _ => Err("it is delete, compact, or compact,delete".to_owned()),
        }
    }

    /// Returns it as it is typed.
    pub fn name(self) -> &'static str {
        match self {
            Cleanup::Delete => "delete",
            Cleanup::Compact => "compact",
            Cleanup::Both => "compact,delete",
        }
    }
}

/// A setting for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shown {
    /// Its name.
    pub name: &'static str,
    /// The value that counts.
    pub value: String,
    /// Where that comes from.
    pub source: Source,
    /// The value that the stream stores, even if another one counts.
    pub stored: Option<String>,
}

/// Where the value of a setting comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The rules for all streams.
    Default,
    /// The stream stores it.
    Stream,
    /// An option of this run that names the stream.
    Option,
    /// Nothing expires until a person has decided.
    Held,
}

impl Setting {
    /// The names of all settings.
    pub const NAMES: [&str; 6] = [EXPIRE, KEEP, SEAL_AFTER, PARTITIONS, CLEANUP_POLICY, BATCH_BYTES];

    /// Reads a setting. Several bounds are separated by commas, and `default` takes the setting back.
    ///
    /// # Errors
    /// Says how to write it.
    pub fn parse(name: &str, text: &str) -> Result<Setting, String> {
        let (typed, text) = (name.trim().replace('_', "-"), text.trim());
        let name = Setting::NAMES.into_iter().find(|known| *known == typed);
        let name = name
            .ok_or_else(|| format!("a stream has no setting {typed:?}, but {}", Setting::NAMES.join(", ")))?;
        if text == DEFAULT {
            return Ok(Setting { name, text: None });
        }
        check(name, text).map_err(|why| format!("{name} cannot be {text:?}: {why}"))?;
        Ok(Setting { name, text: Some(text.to_owned()) })
    }

    /// Returns its name.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// Returns its value as [`Setting::parse`] reads it.
    pub fn value(&self) -> &str {
        self.text.as_deref().unwrap_or(DEFAULT)
    }

    pub(crate) fn apply(&self, card: &mut Card, now_ms: u64) {
        card.set(self.name, self.text.clone(), now_ms);
        // A person has now said what holds without the option.
        if self.name == EXPIRE && card.setting(EXPIRE_BY_OPTION).is_some() {
            card.set(EXPIRE_BY_OPTION, None, now_ms);
        }
    }
}

/// Checks a value that is typed or stored.
pub(crate) fn check(name: &str, text: &str) -> Result<(), String> {
    match name {
        EXPIRE | EXPIRE_BY_OPTION => bounds(text).map(drop),
        KEEP => keep(text).map(drop),
        SEAL_AFTER => parse_duration(text).map(drop),
        PARTITIONS => parse_partitions(text).map(drop),
        CLEANUP_POLICY => Cleanup::parse(text).map(drop),
        BATCH_BYTES => parse_bytes(text).map(drop),
        _ => Err("this program does not know it".to_owned()),
    }
}

/// Reads the number of a topic's partitions.
///
/// # Errors
/// Says which numbers there can be.
pub fn parse_partitions(text: &str) -> Result<u32, String> {
    text.parse()
        .ok()
        .filter(|count| (1..=PARTITIONS_MAX).contains(count))
        .ok_or_else(|| format!("a topic has 1 to {PARTITIONS_MAX} partitions"))
}

/// Writes down the bound that an option gives to a stream, so that a later run notices if it is missing.
pub(crate) fn remember_option(card: &mut Card, rules: &Rules, now_ms: u64) {
    if let Some(bounds) = rules.bounds_of(Some(&table_of(&card.name))) {
        remember(card, &bounds, now_ms);
    }
}

/// Takes the bounds that a table has had for its own, if nobody knows them and the general ones would remove more.
pub(crate) fn remember_if_looser(card: &mut Card, had: Vec<Expiry>, rules: &Rules, now_ms: u64) {
    let (mut before, now) = (Upkeep::default(), InForce::of(card, rules));
    before.expire = had;
    let is_general = now.shown.iter().any(|shown| (shown.name, shown.source) == (EXPIRE, Source::Default));
    if is_general && now.upkeep.is_stricter_than(&before) {
        remember(card, &before.expire, now_ms);
    }
}

fn remember(card: &mut Card, bounds: &[Expiry], now_ms: u64) {
    let exact = |bound: &Expiry| match bound {
        Expiry::Age(age) if age.subsec_nanos() > 0 => format!("{}ms", age.as_millis().max(1)),
        Expiry::Age(age) if age.as_secs() % 86_400 == 0 => format!("{}d", age.as_secs() / 86_400),
        Expiry::Age(age) => format!("{}s", age.as_secs()),
        Expiry::Bytes(bytes) => format!("{bytes}B"),
        _ => "never".to_owned(),
    };
    let text = listed(bounds.iter().map(exact), "never");
    if card.setting(EXPIRE_BY_OPTION) != Some(&text) {
        card.set(EXPIRE_BY_OPTION, Some(text), now_ms);
    }
}

impl InForce {
    pub(crate) fn of(card: &Card, rules: &Rules) -> InForce {
        let upkeep = |expire| {
            let mut upkeep = Upkeep::default();
            (upkeep.grace, upkeep.expire) = (rules.grace, expire);
            upkeep
        };
        let stored = |name| card.setting(name).and_then(|text| bounds(text).ok()).map(upkeep);
        let general = upkeep(rules.bounds_of(None).unwrap_or_default());
        let (upkeep, source) = match (rules.bounds_of(Some(&table_of(&card.name))), stored(EXPIRE)) {
            (Some(of_option), _) => (upkeep(of_option), Source::Option),
            (None, Some(own)) => (own, Source::Stream),
            _ if stored(EXPIRE_BY_OPTION).is_some_and(|missed| general.is_stricter_than(&missed)) => {
                (upkeep(Vec::new()), Source::Held)
            }
            _ => (general, Source::Default),
        };
        let cleanup = card
            .setting(CLEANUP_POLICY)
            .and_then(|text| Cleanup::parse(text).ok())
            .unwrap_or(Cleanup::Delete);
        let own_keep = if cleanup == Cleanup::Compact { Some("all") } else { card.setting(KEEP) }
            .and_then(|text| keep(text).ok());
        let is_kept_for_ever = own_keep.iter().flatten().any(Keep::is_all);
        let keep = own_keep.unwrap_or_else(|| rules.keep.clone());
        let seal_after =
            card.setting(SEAL_AFTER).and_then(|text| parse_duration(text).ok()).unwrap_or(rules.seal_after);
        let shown = |name, otherwise: String, source: Option<Source>| {
            let stored = card.setting(name).map(str::to_owned);
            let source = source.unwrap_or(if stored.is_some() { Source::Stream } else { Source::Default });
            Shown {
                name,
                value: stored.clone().filter(|_| source == Source::Stream).unwrap_or(otherwise),
                source,
                stored,
            }
        };
        let of_topic =
            [PARTITIONS, CLEANUP_POLICY, BATCH_BYTES].into_iter().filter(|name| card.setting(name).is_some());
        let of_topic: Vec<Shown> = of_topic.map(|name| shown(name, String::new(), None)).collect();
        let mut shown = vec![
            shown(EXPIRE, listed(upkeep.expire.iter().map(ToString::to_string), "never"), Some(source)),
            shown(KEEP, listed(keep.iter().map(ToString::to_string), "all"), None),
            shown(SEAL_AFTER, show_duration(seal_after).replace(" 00s", "").replace(" 00m", ""), None),
        ];
        for overruled in shown.iter_mut().filter(|shown| shown.name == KEEP && cleanup == Cleanup::Compact) {
            (overruled.value, overruled.source) = ("all".to_owned(), Source::Stream);
        }
        shown.extend(of_topic);
        let partitions = card.setting(PARTITIONS).and_then(|text| parse_partitions(text).ok()).unwrap_or(1);
        let batch_bytes_max = card.setting(BATCH_BYTES).and_then(|text| parse_bytes(text).ok());
        let missed_bound =
            card.setting(EXPIRE_BY_OPTION).filter(|_| source == Source::Held).map(str::to_owned);
        InForce {
            upkeep,
            keep,
            seal_after,
            is_kept_for_ever,
            partitions,
            cleanup,
            batch_bytes_max,
            shown,
            missed_bound,
        }
    }

    /// Returns the same as it would be in a run whose options name no stream.
    pub(crate) fn without_options(card: &Card, rules: &Rules) -> InForce {
        let mut rules = rules.clone();
        rules.expire.retain(|rule| rule.table().is_none());
        InForce::of(card, &rules)
    }
}

/// Lets a stream keep its rows until a person has decided, because nobody knows its own bound any more.
pub(crate) fn doubt_bound(card: &mut Card, now_ms: u64) {
    card.set(EXPIRE_BY_OPTION, Some("never".to_owned()), now_ms);
}

fn bounds(text: &str) -> Result<Vec<Expiry>, String> {
    let all = text.split(',').map(Expiry::parse).collect::<Result<Vec<_>, _>>()?;
    if all.len() > 1 && all.contains(&None) {
        return Err("`never` contradicts a bound".to_owned());
    }
    Ok(all.into_iter().flatten().collect())
}

fn keep(text: &str) -> Result<Vec<Keep>, String> {
    let all = text.split(',').map(Keep::parse).collect::<Result<Vec<_>, _>>()?;
    if all.len() > 1 && all.iter().any(Keep::is_all) {
        return Err("`all` contradicts a bound".to_owned());
    }
    Ok(all)
}

fn listed(texts: impl Iterator<Item = String>, none: &str) -> String {
    Some(texts.collect::<Vec<_>>().join(",")).filter(|all| !all.is_empty()).unwrap_or_else(|| none.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::rules::tests::rules;

    /// Starts a run with these options, and returns where the stream's bound comes from, and how many it has.
    fn run(card: &mut Card, expire: &[&str]) -> (Source, usize) {
        remember_option(card, &rules(expire), 1);
        let in_force = InForce::of(&Card::decode(&card.encode()).unwrap(), &rules(expire));
        (in_force.shown[0].source, in_force.upkeep.expire.len())
    }

    #[test]
    fn a_bound_that_goes_missing_gives_way_to_no_stricter_one_until_a_person_decides() {
        let card = &mut Card::new("orders", 1);
        assert_eq!(run(card, &["30d"]), (Source::Default, 1));
        assert_eq!(run(card, &["30d", "orders=90d", "orders=1GiB"]), (Source::Option, 2));
        assert_eq!(run(card, &["30d", "order=90d"]), (Source::Held, 0));
        assert_eq!(run(card, &["100d"]), (Source::Default, 1));
        assert_eq!(run(card, &["100d", "1MiB"]), (Source::Held, 0), "a run between does not make it forget");
        Setting::parse("expire", "default").unwrap().apply(card, 1);
        assert_eq!(run(card, &["30d"]), (Source::Default, 1));
    }

    #[test]
    fn a_stored_bound_counts_before_the_general_one_and_after_an_option_that_names_the_stream() {
        let card = &mut Card::new("orders", 1);
        Setting::parse("expire", "never").unwrap().apply(card, 1);
        assert_eq!(run(card, &["1s"]), (Source::Stream, 0));
        assert_eq!(run(card, &["orders=1500ms"]), (Source::Option, 1));
        assert_eq!(run(card, &["1s"]), (Source::Stream, 0));
    }

    #[test]
    fn a_value_that_could_mean_two_things_is_refused() {
        for (name, text) in
            [("expire", "30"), ("expire", "never,1d"), ("expire", ""), ("keep", "all,1d"), ("expiry", "1d")]
        {
            assert!(Setting::parse(name, text).is_err(), "{name}={text}");
        }
        assert_eq!(Setting::parse("seal_after", " 10s").unwrap().value(), "10s");
    }
}
