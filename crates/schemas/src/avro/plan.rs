//! `Plan`: the types of an Avro schema with all names resolved, and with the meanings that Kafka Connect gives them.

use std::collections::HashMap;

use apache_avro::Schema;
use apache_avro::schema::{InnerDecimalSchema, Name, RecordSchema, UuidSchema};
use serde_json::Value;

use crate::column::{ANY_DECIMAL, Layout};
use crate::output::{Unit, Zone, encoded_key, type_member};

/// An index into [`Plan::types`].
pub(super) type TypeId = usize;

#[derive(Debug, Default)]
pub(super) struct Plan {
    types: Vec<Type>,
    record_names: HashMap<TypeId, String>,
    pub(super) root: TypeId,
}

#[derive(Debug)]
pub(super) enum Type {
    Null,
    Bool,
    Int,
    Long,
    Float,
    Double,
    String,
    Bytes(Size),
    Enum(Vec<String>),
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Record(Vec<Field>),
    /// One of several records in a union, with the member of its JSON that says which.
    Named(TypeId, Box<[u8]>),
    Decimal {
        size: Size,
        precision: u64,
        scale: u32,
    },
    /// Bytes that contain the unscaled value and then the scale.
    BigDecimal,
    /// Debezium's record of the scale and then the unscaled value.
    VariableDecimal,
    Uuid,
    Duration,
    Date,
    Clock(Unit),
    Timestamp(Unit, Zone),
    /// A string that a column of this type reads.
    IsoText(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Size {
    Prefixed,
    Fixed(u64),
}

#[derive(Debug)]
pub(super) struct Field {
    name: String,
    pub(super) key: Box<[u8]>,
    pub(super) type_id: TypeId,
}

#[derive(Default)]
struct Builder {
    plan: Plan,
    named: HashMap<Name, TypeId>,
}

impl Plan {
    /// `json` is what `document` was parsed from. The library drops the attributes of primitive types.
    pub(super) fn new(document: &Schema, json: &Value) -> Result<Plan, String> {
        let mut builder = Builder::default();
        let document = builder.add(document, json)?;
        let mut plan = builder.plan;
        if let Type::Record(fields) = plan.get(document) {
            plan.root = fields.last().map_or(document, |field| field.type_id);
        }
        (0..plan.types.len()).for_each(|id| plan.name_branches(id));
        Ok(plan)
    }

    /// The records of a union may have the same fields, and then only their names tell their values apart.
    fn name_branches(&mut self, id: TypeId) {
        let Type::Union(branches) = self.get(id) else { return };
        let mut branches = branches.clone();
        if branches.iter().filter_map(|branch| self.record_name(*branch)).count() < 2 {
            return;
        }
        for branch in &mut branches {
            if let Some(member) = self.record_name(*branch).map(type_member) {
                self.types.push(Type::Named(*branch, member));
                *branch = self.types.len() - 1;
            }
        }
        if let Some(union) = self.types.get_mut(id) {
            *union = Type::Union(branches);
        }
    }

    pub(super) fn record_name(&self, id: TypeId) -> Option<&str> {
        self.record_names.get(&id).map(String::as_str)
    }

    #[inline]
    pub(super) fn get(&self, id: TypeId) -> &Type {
        self.types.get(id).unwrap_or(&Type::Null)
    }

    /// Returns the type of a value, unless it is null. If the schema is a union, `variant` is the branch.
    pub(super) fn variant(&self, variant: usize) -> Option<TypeId> {
        let id =
            if let Type::Union(branches) = self.get(self.root) { *branches.get(variant)? } else { self.root };
        match self.get(id) {
            Type::Null => None,
            Type::Named(record, _) => Some(*record),
            _ => Some(id),
        }
    }

    pub(super) fn has_unsorted_fields(&self, variant: usize) -> bool {
        let own = self.variant(variant).map(|id| self.get(id));
        matches!(own, Some(Type::Record(fields)) if !fields.is_sorted_by_key(|field| &field.name))
    }

    pub(super) fn layout(&self, id: TypeId) -> Layout<TypeId> {
        Layout::of(match self.get(id) {
            Type::Null => return Layout::Unknown,
            Type::Array(items) => return Layout::List(self.without_null(*items)),
            Type::Record(fields) => {
                let field = |field: &Field| (field.name.clone(), self.without_null(field.type_id));
                return Layout::Struct(fields.iter().map(field).collect());
            }
            Type::Decimal { precision, scale, .. } => return Layout::decimal(*precision, (*scale).into()),
            Type::BigDecimal | Type::VariableDecimal => ANY_DECIMAL,
            Type::Bool => "bool",
            Type::Int | Type::Long => "long",
            Type::Float | Type::Double => "double",
            Type::String | Type::Bytes(_) | Type::Enum(_) | Type::Uuid | Type::Clock(_) => "text",
            Type::Map(_) | Type::Union(_) | Type::Named(..) | Type::Duration => "json",
            Type::Date => "date",
            Type::Timestamp(_, Zone::Utc) => "time",
            Type::Timestamp(_, Zone::Local) => "local_time",
            Type::IsoText(kind) => kind,
        })
    }

    /// Returns the only branch of a union that is not null, or else the type itself.
    fn without_null(&self, id: TypeId) -> TypeId {
        let Type::Union(branches) = self.get(id) else { return id };
        let mut others = branches.iter().filter(|branch| !matches!(self.get(**branch), Type::Null));
        match (others.next(), others.next()) {
            (Some(only), None) => *only,
            _ => id,
        }
    }
}

impl Builder {
    fn add(&mut self, schema: &Schema, mut json: &Value) -> Result<TypeId, String> {
        if let Schema::Ref { name } = schema {
            return self.named.get(name).copied().ok_or_else(|| format!("the type {name} is not defined"));
        }
        while let Some(inner @ (Value::Object(_) | Value::Array(_))) = json.get("type") {
            json = inner;
        }

        // A record may contain itself, so its place exists before its fields do.
        let id = self.plan.types.len();
        self.plan.types.push(Type::Null);
        if let Some(name) = schema.name() {
            for alias in schema.aliases().into_iter().flatten() {
                self.named.entry(alias.fully_qualified_name(name.namespace()).into_owned()).or_insert(id);
            }
            self.named.insert(name.clone(), id);
        }

        let within = |key| json.get(key).unwrap_or(&Value::Null);
        let own = match schema {
            Schema::Record(record) => self.record(record, within("fields"))?,
            Schema::Array(array) => Type::Array(self.add(&array.items, within("items"))?),
            Schema::Map(map) => Type::Map(self.add(&map.types, within("values"))?),
            Schema::Union(union) => {
                let branches = union.variants().iter().enumerate();
                let branches =
                    branches.map(|(index, branch)| self.add(branch, json.get(index).unwrap_or(&Value::Null)));
                Type::Union(branches.collect::<Result<_, _>>()?)
            }
            scalar => connect_type(scalar, json).unwrap_or_else(|| standard_type(scalar)),
        };

        if let (Type::Record(_), Some(name)) = (&own, schema.name()) {
            self.plan.record_names.insert(id, name.fullname(None));
        }
        if let Some(place) = self.plan.types.get_mut(id) {
            *place = own;
        }
        Ok(id)
    }

    fn record(&mut self, record: &RecordSchema, json: &Value) -> Result<Type, String> {
        if let [scale, value] = record.fields.as_slice()
            && record.name.fullname(None) == "io.debezium.data.VariableScaleDecimal"
            && matches!((&scale.schema, &value.schema), (Schema::Int, Schema::Bytes))
        {
            return Ok(Type::VariableDecimal);
        }
        let mut fields = Vec::new();
        for (index, field) in record.fields.iter().enumerate() {
            let json = json.get(index).and_then(|field| field.get("type")).unwrap_or(&Value::Null);
            let type_id = self.add(&field.schema, json)?;
            fields.push(Field { name: field.name.clone(), key: encoded_key(&field.name), type_id });
        }
        Ok(Type::Record(fields))
    }
}

/// Returns the type that `connect.name` gives to a primitive one.
fn connect_type(schema: &Schema, json: &Value) -> Option<Type> {
    let name = json.get("connect.name")?.as_str()?;
    let debezium = name.strip_prefix("io.debezium.time.");
    let connect = name.strip_prefix("org.apache.kafka.connect.data.");
    Some(match (schema, debezium, connect) {
        (Schema::Int, Some("Date"), _) | (Schema::Int, _, Some("Date")) => Type::Date,
        (Schema::Int, Some("Time"), _) | (Schema::Int, _, Some("Time")) => Type::Clock(Unit::Millis),
        (Schema::Long, Some("MicroTime"), _) => Type::Clock(Unit::Micros),
        (Schema::Long, Some("NanoTime"), _) => Type::Clock(Unit::Nanos),
        (Schema::Long, Some("Timestamp"), _) => Type::Timestamp(Unit::Millis, Zone::Local),
        (Schema::Long, Some("MicroTimestamp"), _) => Type::Timestamp(Unit::Micros, Zone::Local),
        (Schema::Long, Some("NanoTimestamp"), _) => Type::Timestamp(Unit::Nanos, Zone::Local),
        (Schema::Long, _, Some("Timestamp")) => Type::Timestamp(Unit::Millis, Zone::Utc),
        (Schema::String, Some("ZonedTimestamp"), _) => Type::IsoText("time"),
        (Schema::String, Some("IsoDate"), _) => Type::IsoText("date"),
        (Schema::String, Some("IsoTimestamp"), _) => Type::IsoText("local_time"),
        (Schema::Bytes, _, Some("Decimal")) => {
            let parameter =
                |name: &str| json.get("connect.parameters")?.get(name)?.as_str()?.parse::<u32>().ok();
            let precision = parameter("connect.decimal.precision").unwrap_or(38).into();
            Type::Decimal { size: Size::Prefixed, precision, scale: parameter("scale")? }
        }
        // Confluent's converter writes the precision 64 if the source has named none.
        (Schema::Decimal(decimal), _, Some("Decimal"))
            if matches!(decimal.inner, InnerDecimalSchema::Bytes)
                && json.pointer("/connect.parameters/connect.decimal.precision").is_none() =>
        {
            Type::Decimal { size: Size::Prefixed, precision: 38, scale: decimal.scale.try_into().ok()? }
        }
        _ => return None,
    })
}

fn standard_type(schema: &Schema) -> Type {
    match schema {
        Schema::Boolean => Type::Bool,
        Schema::Int => Type::Int,
        Schema::Long => Type::Long,
        Schema::Float => Type::Float,
        Schema::Double => Type::Double,
        Schema::String | Schema::Uuid(UuidSchema::String) => Type::String,
        Schema::Bytes | Schema::Uuid(UuidSchema::Bytes) => Type::Bytes(Size::Prefixed),
        Schema::Fixed(fixed) => Type::Bytes(Size::Fixed(fixed.size as u64)),
        Schema::Enum(own) => Type::Enum(own.symbols.clone()),
        Schema::Decimal(decimal) => Type::Decimal {
            size: match &decimal.inner {
                InnerDecimalSchema::Bytes => Size::Prefixed,
                InnerDecimalSchema::Fixed(fixed) => Size::Fixed(fixed.size as u64),
            },
            precision: decimal.precision.get() as u64,
            scale: decimal.scale.try_into().unwrap_or(u32::MAX),
        },
        Schema::BigDecimal => Type::BigDecimal,
        Schema::Uuid(UuidSchema::Fixed(_)) => Type::Uuid,
        Schema::Duration(_) => Type::Duration,
        Schema::Date => Type::Date,
        Schema::TimeMillis => Type::Clock(Unit::Millis),
        Schema::TimeMicros => Type::Clock(Unit::Micros),
        Schema::TimestampMillis => Type::Timestamp(Unit::Millis, Zone::Utc),
        Schema::TimestampMicros => Type::Timestamp(Unit::Micros, Zone::Utc),
        Schema::TimestampNanos => Type::Timestamp(Unit::Nanos, Zone::Utc),
        Schema::LocalTimestampMillis => Type::Timestamp(Unit::Millis, Zone::Local),
        Schema::LocalTimestampMicros => Type::Timestamp(Unit::Micros, Zone::Local),
        Schema::LocalTimestampNanos => Type::Timestamp(Unit::Nanos, Zone::Local),
        Schema::Null
        | Schema::Array(_)
        | Schema::Map(_)
        | Schema::Union(_)
        | Schema::Record(_)
        | Schema::Ref { .. } => Type::Null,
    }
}
