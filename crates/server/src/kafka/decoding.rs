//! Decodes the keys and values of a batch that name a schema, and declares their columns.
//!
//! This happens before the append, so the log has both forms of a value, and no row ever depends on a registry.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use kafka_wire::{ErrorCode, KafkaResult, Record, Records};
use schemas::{DecodeError, Framed, Registry, Role, SchemaId, Variant};
use sealer::{Envelope, Pin};
use streams::{CleanupPolicy, DeclareSchema, NamedStream, SchemaProblem, Target, UnknownSchemas};
use tokio::time::timeout;

use crate::kafka::broker::{Caller, to_kafka_error};
use crate::kafka::schema_cache::{KnownSchema, Lookup, Miss};

/// A table parses no longer JSON, with its frame.
const RECORD_JSON_BYTES_MAX: usize = (16 << 20) - 8;

/// How long a producer waits for the rewrite of a table. After that, queries show new values of a promoted column late.
const PROMOTION_WAIT: Duration = Duration::from_secs(5);

/// After so many unknown ids among the keys or the values of one batch, the external registry is not queried again: the
/// ids are binary data that only looks like a schema id.
const MISSES_MAX: usize = 64;

/// The schemas of one batch.
#[derive(Debug)]
pub(super) struct BatchSchemas {
    by_id: HashMap<SchemaId, Lookup>,
    /// The schemas of keys that are not versions of the subject `TOPIC-key`. A topic may then mix keys of several types, such
    /// as those of orders and customers, so their JSON has the name of the type.
    typed_keys: HashSet<SchemaId>,
    keeps_sent_values: bool,
}

/// How a lookup uses the registry of `--schema-registry`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OtherRegistry {
    /// The producer retries while it is down.
    Required,
    IfAvailable,
    NotAsked,
}

/// What a batch has used, by the id of each schema, and the variant if it was that of a value.
pub(super) type UsedSchemas = BTreeMap<(u32, String, Option<usize>), Arc<KnownSchema>>;

/// The state of one attempt to decode a batch.
pub(super) struct Decoder<'s> {
    schemas: &'s BatchSchemas,
    /// How much more JSON the batch may have, and the most for one key or value.
    room: usize,
    record_bytes_max: usize,
    key: Part<'s>,
    value: Part<'s>,
    used: UsedSchemas,
    /// Why the first value that was not decoded stays as it is.
    pub(super) first_failure: Option<(SchemaProblem, String)>,
}

/// The last key or value. Most batches have one schema for each.
#[derive(Default)]
struct Part<'s> {
    json: Vec<u8>,
    schema: Option<(SchemaId, &'s Lookup)>,
    variant: Option<Variant>,
}

/// The batch has more JSON than its memory reservation.
#[derive(Debug)]
pub(super) struct NoRoom;

fn is_key_digest(digest: &str) -> bool {
    digest.rsplit_once('.').is_some_and(|(_, part)| part == "key")
}

fn framed<'r>(record: &Record<'r>, role: Role) -> Option<Framed<'r>> {
    let header = record.headers.iter().rfind(|(name, _)| *name == role.header_name());
    Framed::find(
        if role == Role::Key { record.key? } else { record.value? },
        header.and_then(|(_, value)| *value),
    )
}

impl BatchSchemas {
    /// Looks up the schemas that the records name. Returns `None` if they name none. Fails with a retryable error if the
    /// topic refuses an unknown one.
    pub(super) async fn find(
        caller: &Caller,
        stream: &NamedStream,
        records: &Records,
    ) -> KafkaResult<Option<BatchSchemas>> {
        let mut key_ids = Vec::new();
        let mut value_ids = Vec::new();
        records.try_for_each(|record| {
            for (role, ids) in [(Role::Key, &mut key_ids), (Role::Value, &mut value_ids)] {
                let id = framed(record, role).map(|framed| framed.id);
                ids.extend(id.filter(|id| ids.last() != Some(id)));
            }
            Ok(())
        })?;
        if key_ids.is_empty() && value_ids.is_empty() {
            return Ok(None);
        }

        let mut schemas = BatchSchemas {
            by_id: HashMap::new(),
            typed_keys: HashSet::new(),
            keeps_sent_values: stream.settings().cleanup != CleanupPolicy::Delete,
        };
        schemas.look_up(caller, &value_ids, OtherRegistry::Required).await?;

        // Binary keys often look framed, and must not make a topic depend on another server.
        let has_keys = stream.has_schema_that(is_key_digest);
        let has_values = stream.has_schema_that(|_| true);
        let other = match (has_keys, has_values, value_ids.is_empty()) {
            (true, _, _) | (_, false, false) => OtherRegistry::Required,
            (false, true, _) => OtherRegistry::IfAvailable,
            (false, false, true) => OtherRegistry::NotAsked,
        };
        schemas.look_up(caller, &key_ids, other).await?;

        let (refuses_values, refuses_keys) = match stream.settings().unknown_schemas {
            Some(UnknownSchemas::Accept) => (false, false),
            Some(UnknownSchemas::Refuse) => (true, has_keys),
            None => (stream.has_schema_that(|digest| !is_key_digest(digest)), has_keys),
        };
        let required =
            value_ids.iter().filter(|_| refuses_values).chain(key_ids.iter().filter(|_| refuses_keys));
        schemas.ensure_known(stream, required)?;

        let definitions = caller.broker.streams.definitions().map_err(to_kafka_error)?;
        let versions =
            Registry(&definitions).versions(&format!("{}-key", stream.name()), true).unwrap_or_default();
        for id in key_ids {
            if let Some(Ok(known)) = schemas.by_id.get(&id)
                && known.is_own
                && versions.iter().all(|version| version.id != known.id)
            {
                schemas.typed_keys.insert(id);
            }
        }
        Ok(Some(schemas))
    }

    async fn look_up(&mut self, caller: &Caller, ids: &[SchemaId], other: OtherRegistry) -> KafkaResult<()> {
        let broker = &caller.broker;
        let definitions = broker.streams.definitions().map_err(to_kafka_error)?;
        let url = broker.server.current().config.kafka.schema_registry.clone();
        let mut url = url.filter(|_| other != OtherRegistry::NotAsked);
        let mut misses = 0;

        for &id in ids {
            if self.by_id.contains_key(&id) {
                continue;
            }
            let lookup = match (broker.schemas.own(&definitions, id).await?, &url) {
                (Some(own), _) => own,
                (None, Some(registry)) if misses < MISSES_MAX => {
                    match broker.schemas.external(&broker.server, registry, id).await {
                        Err(_) if other == OtherRegistry::IfAvailable => {
                            // The remaining ids may still be our own.
                            url = None;
                            continue;
                        }
                        lookup => lookup?,
                    }
                }
                (None, _) => {
                    let cause =
                        "it is not registered here, and --schema-registry names no registry that has it";
                    Err(Miss::unknown(cause.to_owned()))
                }
            };
            misses += usize::from(lookup.is_err());
            self.by_id.insert(id, lookup);
        }
        Ok(())
    }

    /// A record that is stored without its schema never gets its columns. An id is often unknown only for a while, as
    /// after a restore, or while another registry lags.
    fn ensure_known<'i>(
        &self,
        stream: &NamedStream,
        ids: impl Iterator<Item = &'i SchemaId>,
    ) -> KafkaResult<()> {
        let refused = stream.refused_schema();
        for id in ids {
            match self.by_id.get(id) {
                Some(Err(Miss { cause, is_unknown: true })) => {
                    let cause = format!("their schema {id} is unknown: {cause}");
                    stream.report_schema_problem(SchemaProblem::Refused(id.to_string()), cause.clone());
                    return Err(ErrorCode::KafkaStorageError.with_message(cause));
                }
                _ if refused.as_ref().is_some_and(|refused| *refused == id.to_string()) => {
                    stream.forget_refused_schema();
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns whether any of the schemas is known, so that the batch may grow.
    pub(super) fn has_any(&self) -> bool {
        self.by_id.values().any(Result::is_ok)
    }
}

impl<'s> Decoder<'s> {
    /// The batch may have `room` bytes of JSON now, and `room_max` in the last attempt.
    pub(super) fn new(schemas: &'s BatchSchemas, room: usize, room_max: usize) -> Decoder<'s> {
        let record_bytes_max = RECORD_JSON_BYTES_MAX.min(room_max / 2);
        let (key, value, used, first_failure) = Default::default();
        Decoder { schemas, room, record_bytes_max, key, value, used, first_failure }
    }

    pub(super) fn into_used(self) -> UsedSchemas {
        self.used
    }

    /// Adds the decoded forms of a record to its envelope.
    pub(super) fn decode<'d>(
        &'d mut self,
        record: &Record<'_>,
        envelope: &mut Envelope<'d>,
    ) -> Result<(), NoRoom> {
        let has_key = self.decode_part(record, Role::Key)?;
        let has_value = self.decode_part(record, Role::Value)?;
        envelope.decoded_key = has_key.then_some(&self.key.json);
        envelope.decoded_value = has_value.then_some(&self.value.json);
        envelope.keeps_sent_value = self.schemas.keeps_sent_values;
        Ok(())
    }

    /// Returns whether the part has a decoded form that the envelope needs.
    fn decode_part(&mut self, record: &Record<'_>, role: Role) -> Result<bool, NoRoom> {
        let Some(framed) = framed(record, role) else { return Ok(false) };
        let part = if role == Role::Key { &mut self.key } else { &mut self.value };
        if part.schema.is_none_or(|(id, _)| id != framed.id) {
            part.schema = self.schemas.by_id.get(&framed.id).map(|lookup| (framed.id, lookup));
            part.variant = None;
        }

        // A table reads JSON without help, if at most a numeric id precedes it.
        let is_plain_frame = framed.is_in_header() || matches!(framed.id, SchemaId::Number(_));
        let known = match part.schema {
            Some((_, Ok(known))) => known,
            Some((_, Err(Miss { cause, is_unknown })))
                if role == Role::Value && !(is_plain_frame && framed.is_like_json()) =>
            {
                let problem = if *is_unknown { SchemaProblem::Unknown } else { SchemaProblem::Mismatch };
                self.first_failure
                    .get_or_insert_with(|| (problem, format!("its schema is {}: {cause}", framed.id)));
                return Ok(false);
            }
            _ => return Ok(false),
        };

        part.json.clear();
        if role == Role::Value {
            part.json.push(0);
            part.json.extend(known.id.to_be_bytes());
        }
        let bytes_max = self.room.min(self.record_bytes_max);
        let mut room = bytes_max;
        let decoded = known.schema.decode(framed, role, &mut part.json, &mut room);
        // Failures count too, so that the byte budget (`room`) also limits the CPU time.
        self.room -= bytes_max - room;

        match decoded {
            Ok(variant) => {
                if role == Role::Key && self.schemas.typed_keys.contains(&framed.id) {
                    let len = part.json.len();
                    known.schema.add_type_name(variant, &mut part.json);
                    self.room = self.room.checked_sub(part.json.len() - len).ok_or(NoRoom)?;
                }
                if part.variant.replace(variant) != Some(variant) {
                    let variant = (role == Role::Value).then_some(variant.0);
                    self.used.insert((known.id, known.digest.clone(), variant), Arc::clone(known));
                }
                Ok(role == Role::Key || !(known.schema.is_json() && is_plain_frame))
            }
            Err(DecodeError::TooLarge) if bytes_max < self.record_bytes_max => Err(NoRoom),
            Err(cause) => {
                let part = if role == Role::Key { "its key does not match" } else { "it does not match" };
                self.first_failure.get_or_insert_with(|| {
                    (SchemaProblem::Mismatch, format!("{part} the schema {}: {cause}", framed.id))
                });
                Ok(false)
            }
        }
    }
}

/// Declares the schemas that a stream has not had before.
pub(super) async fn declare(caller: &Caller, stream: &NamedStream, used: UsedSchemas) -> KafkaResult<()> {
    for ((_, digest, variant), known) in used {
        let digest = variant.map_or_else(|| format!("{digest}.key"), |variant| format!("{digest}.{variant}"));
        if !stream.has_schema(&digest) {
            authorize(caller, &known)?;
        } else if !stream.postpones_declared_types() {
            continue;
        }
        let columns =
            caller.run_blocking(move |_| variant.map(|variant| guesses(&known, Variant(variant)))).await;
        let change = DeclareSchema { digest: digest.clone(), columns: columns.unwrap_or_default() };
        let streams = caller.broker.streams.clone();
        let name = stream.name().to_owned();
        let declaring = tokio::spawn(async move { streams.change(Target::Name(&name), change).await });
        if let Ok(Ok(Err(error))) = timeout(PROMOTION_WAIT, declaring).await {
            return Err(to_kafka_error(error));
        }
        if !stream.has_schema(&digest) {
            return Err(
                ErrorCode::KafkaStorageError.with_message("the columns of a new schema are not declared yet")
            );
        }
    }
    Ok(())
}

/// The rows would show the field names of a schema to a producer that may not read it in the registry.
fn authorize(caller: &Caller, known: &KnownSchema) -> KafkaResult<()> {
    let definitions = caller.broker.streams.definitions().map_err(to_kafka_error)?;
    if known.is_own && !caller.sender.permissions.can_see_schema(Registry(&definitions), known.id) {
        let message = format!("the token has no rights on a subject of the schema {}", known.id);
        return Err(ErrorCode::TopicAuthorizationFailed.with_message(message));
    }
    Ok(())
}

fn guesses(known: &KnownSchema, variant: Variant) -> Vec<Pin> {
    let columns = known.schema.columns(variant, &|key| !Pin::is_needed_for(key));
    columns.iter().filter_map(|column| Pin::guess_at(&column.path, &column.kind).ok()).collect()
}
