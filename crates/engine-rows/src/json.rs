//! Values as JSON. Arrow's encoder writes them, except for two kinds that it would hide.

use std::fmt::Write;
use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::{Array, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::json::writer::{
    Encoder, EncoderFactory, EncoderOptions, NullableEncoder, make_encoder,
};

static OPTIONS: LazyLock<EncoderOptions> = LazyLock::new(|| {
    EncoderOptions::default().with_explicit_nulls(true).with_encoder_factory(Arc::new(Faithful))
});

/// The values of one column.
pub(crate) struct Values<'a>(NullableEncoder<'a>);

impl<'a> Values<'a> {
    pub(crate) fn of(field: &'a FieldRef, array: &'a dyn Array) -> Result<Values<'a>, ArrowError> {
        make_encoder(field, array, &OPTIONS).map(Values)
    }

    pub(crate) fn write(&mut self, row: usize, out: &mut Vec<u8>) {
        if self.0.is_null(row) { out.extend(b"null") } else { self.0.encode(row, out) }
    }

    pub(crate) fn json(&mut self, row: usize) -> Option<String> {
        let mut json = Vec::new();
        self.write(row, &mut json);
        String::from_utf8(json).ok().filter(|json| json != "null")
    }

    /// Returns a value as people read it: a text without its quotes, and a struct or a list as JSON.
    pub(crate) fn text(&mut self, row: usize) -> Option<String> {
        self.json(row).map(|json| serde_json::from_str(&json).unwrap_or(json))
    }
}

/// Arrow would write bytes as hexadecimal digits, though they are mostly lines of text, and null for a number that is not finite.
#[derive(Debug)]
struct Faithful;

struct With<F>(F);

impl<F: FnMut(usize, &mut Vec<u8>)> Encoder for With<F> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        self.0(row, out);
    }
}

impl EncoderFactory for Faithful {
    fn make_default_encoder<'a>(
        &self,
        _: &'a FieldRef,
        array: &'a dyn Array,
        _: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        let encoder: Box<dyn Encoder> = match array.data_type() {
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView => {
                let all = cast(array, &DataType::LargeBinary)?.as_binary::<i64>().clone();
                Box::new(With(move |row, out: &mut Vec<u8>| write(&text_of(all.value(row)), out)))
            }
            DataType::Float64 => {
                let all = array.as_primitive::<Float64Type>();
                Box::new(With(move |row, out: &mut Vec<u8>| match all.value(row) {
                    number if number.is_finite() => write(&number, out),
                    number => write(&number.to_string().replace("inf", "Infinity"), out),
                }))
            }
            _ => return Ok(None),
        };
        Ok(Some(NullableEncoder::new(encoder, array.nulls().cloned())))
    }
}

pub(crate) fn write(value: &impl serde::Serialize, out: &mut Vec<u8>) {
    let _memory_takes_all = serde_json::to_writer(out, value);
}

/// A byte that is no part of UTF-8 becomes `\xFF`.
fn text_of(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        let _text_takes_all = chunk.invalid().iter().try_for_each(|byte| write!(text, "\\x{byte:02X}"));
    }
    text
}
