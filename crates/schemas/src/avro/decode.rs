//! Writes an Avro value as JSON in one pass. `docs/decisions.md` says why the library's decoder is not used.

use crate::avro::Avro;
use crate::avro::plan::{Field, Plan, Size, Type, TypeId};
use crate::column::VALUE;
use crate::frame::{Guid, Role};
use crate::input::{DEPTH_MAX, DecodeError, Decoded, Input, TOO_DEEP};
use crate::output::{Output, encoded_key};

struct Decoder<'d, 'o> {
    plan: &'d Plan,
    input: Input<'d>,
    out: &'d mut Output<'o>,
}

impl Avro {
    /// Returns the branch of the value, or 0 if the schema is no union.
    pub(crate) fn decode(&self, input: Input<'_>, out: &mut Output<'_>) -> Decoded<usize> {
        let role = out.role;
        let whole_payload = Type::Bytes(Size::Fixed(input.0.len() as u64));
        let mut decoder = Decoder { plan: &self.plan, input, out };
        let (variant, own) = match self.plan.get(self.plan.root) {
            // Confluent's serializers write a value of the schema `"bytes"` without its length.
            Type::Bytes(Size::Prefixed) => (0, &whole_payload),
            _ => decoder.branch(self.plan.root)?,
        };
        match (own, role) {
            (Type::Record(_) | Type::Named(..), _) | (_, Role::Key) => decoder.value(own, 0)?,
            (Type::Null, Role::Value) => decoder.out.raw(b"{}"),
            (_, Role::Value) => {
                decoder.out.raw(b"{");
                decoder.out.raw(&encoded_key(VALUE));
                decoder.value(own, 1)?;
                decoder.out.raw(b"}");
            }
        }
        if !decoder.input.is_empty() {
            return Err(DecodeError::Invalid("it is longer than its schema allows"));
        }
        if role == Role::Key && self.plan.has_unsorted_fields(variant) {
            out.sort_members();
        }
        Ok(variant)
    }
}

impl<'d> Decoder<'d, '_> {
    /// Returns the type of the next value. For a union, it reads which branch that is.
    #[inline]
    fn branch(&mut self, id: TypeId) -> Decoded<(usize, &'d Type)> {
        let own = self.plan.get(id);
        let Type::Union(branches) = own else { return Ok((0, own)) };
        let index = usize::try_from(self.input.zigzag()?).unwrap_or(usize::MAX);
        let branch = branches.get(index).ok_or(DecodeError::Invalid("a union has no such branch"))?;
        Ok((index, self.plan.get(*branch)))
    }

    fn value(&mut self, own: &Type, depth: usize) -> Decoded {
        match own {
            Type::Record(_) | Type::Named(..) | Type::Array(_) | Type::Map(_) if depth >= DEPTH_MAX => {
                Err(TOO_DEEP)
            }
            Type::Record(fields) => self.record(b"", fields, depth + 1),
            Type::Named(id, member) if let Type::Record(fields) = self.plan.get(*id) => {
                self.record(member, fields, depth + 1)
            }
            Type::Array(items) => self.blocks(*b"[]", |decoder| decoder.item(*items, depth + 1)),
            Type::Map(values) => self.blocks(*b"{}", |decoder| {
                let key = decoder.bytes(Size::Prefixed)?;
                decoder.out.string(key)?;
                decoder.out.raw(b":");
                decoder.item(*values, depth + 1)
            }),
            scalar => self.scalar(scalar),
        }
    }

    fn item(&mut self, id: TypeId, depth: usize) -> Decoded {
        let (_, own) = self.branch(id)?;
        self.value(own, depth)
    }

    fn record(&mut self, type_member: &[u8], fields: &[Field], depth: usize) -> Decoded {
        self.out.raw(b"{");
        self.out.raw(type_member);
        for field in fields {
            match self.branch(field.type_id)? {
                (_, Type::Null) => self.out.skip(),
                (_, own) => {
                    self.out.raw(&field.key);
                    self.value(own, depth)?;
                    self.out.end_item()?;
                }
            }
        }
        self.out.close(b'}');
        Ok(())
    }

    fn blocks(&mut self, [open, close]: [u8; 2], item: impl Fn(&mut Self) -> Decoded) -> Decoded {
        self.out.raw(&[open]);
        loop {
            let count = self.input.zigzag()?;
            if count == 0 {
                self.out.close(close);
                return Ok(());
            }
            if count < 0 {
                let _block_bytes = self.input.zigzag()?;
            }
            // Items may have no bytes, so the input does not bound their number.
            let count = usize::try_from(count.unsigned_abs()).unwrap_or(usize::MAX);
            self.out.ensure_space(count.saturating_mul(2))?;
            for _ in 0..count {
                item(self)?;
                self.out.end_item()?;
            }
        }
    }

    #[inline]
    fn bytes(&mut self, size: Size) -> Decoded<&'d [u8]> {
        let len = match size {
            Size::Fixed(len) => len,
            Size::Prefixed => self.input.zigzag()?.cast_unsigned(),
        };
        self.input.take(len)
    }

    fn scalar(&mut self, own: &Type) -> Decoded {
        match own {
            Type::Bool => match self.input.array()? {
                [byte @ (0 | 1)] => self.out.bool(byte == 1),
                _ => return Err(DecodeError::Invalid("a boolean is neither 0 nor 1")),
            },
            // Python's writers do not check the range of an `int`, and its readers accept the result.
            Type::Int | Type::Long => self.out.integer(self.input.zigzag()?),
            Type::Float => self.out.float(f32::from_le_bytes(self.input.array()?)),
            Type::Double => self.out.float(f64::from_le_bytes(self.input.array()?)),
            Type::String | Type::IsoText(_) => {
                let text = self.bytes(Size::Prefixed)?;
                // Debezium ends its dates and local times with a `Z` that says nothing.
                let has_no_zone = matches!(own, Type::IsoText("date" | "local_time"));
                self.out.string(if has_no_zone { text.strip_suffix(b"Z").unwrap_or(text) } else { text })?;
            }
            Type::Bytes(size) => {
                let bytes = self.bytes(*size)?;
                self.out.base64(bytes)?;
            }
            Type::Enum(symbols) => {
                let symbol = usize::try_from(self.input.zigzag()?).ok().and_then(|index| symbols.get(index));
                self.out
                    .string(symbol.ok_or(DecodeError::Invalid("an enum has no such symbol"))?.as_bytes())?;
            }
            Type::Decimal { size, scale, .. } => {
                let unscaled = self.bytes(*size)?;
                self.out.decimal(unscaled, (*scale).into())?;
            }
            Type::BigDecimal => {
                let mut parts = Input(self.bytes(Size::Prefixed)?);
                let len = parts.zigzag()?.cast_unsigned();
                self.out.decimal(parts.take(len)?, parts.zigzag()?)?;
            }
            Type::VariableDecimal => {
                let scale = self.input.zigzag()?;
                let unscaled = self.bytes(Size::Prefixed)?;
                self.out.decimal(unscaled, scale)?;
            }
            Type::Uuid => self.out.string(Guid(self.input.array()?).to_string().as_bytes())?,
            Type::Duration => {
                for key in [r#"{"months":"#, r#","days":"#, r#","milliseconds":"#] {
                    self.out.raw(key.as_bytes());
                    self.out.integer(u32::from_le_bytes(self.input.array()?));
                }
                self.out.raw(b"}");
            }
            Type::Date => self.out.days(self.input.zigzag()?),
            Type::Clock(unit) => self.out.clock(self.input.zigzag()?, *unit),
            Type::Timestamp(unit, zone) => self.out.timestamp(self.input.zigzag()?, *unit, *zone),
            // The parser rejects a union directly within another one.
            Type::Null
            | Type::Union(_)
            | Type::Record(_)
            | Type::Named(..)
            | Type::Array(_)
            | Type::Map(_) => {
                self.out.raw(b"null");
            }
        }
        Ok(())
    }
}
