//! Encodes Arrow values as JSON. Uses Arrow's encoder, except for binary values and non-finite floats.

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

/// Encodes the values of one column as JSON, by row index.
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

    /// Returns a value in display form: a string without quotes, a struct or list as JSON, and `None` for NULL.
    pub(crate) fn text(&mut self, row: usize) -> Option<String> {
        self.json(row).map(|json| serde_json::from_str(&json).unwrap_or(json))
    }
}

/// Overrides two of Arrow's encodings. Arrow would write binary values as hex, although most are lines of text, and
/// would write NaN and infinity as null.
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
                let values = cast(array, &DataType::LargeBinary)?.as_binary::<i64>().clone();
                Box::new(With(move |row, out: &mut Vec<u8>| write(&text_of(values.value(row)), out)))
            }
            DataType::Float64 => {
                let values = array.as_primitive::<Float64Type>();
                Box::new(With(move |row, out: &mut Vec<u8>| match values.value(row) {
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
    let _infallible = serde_json::to_writer(out, value);
}

/// Decodes UTF-8, and escapes each invalid byte in the form `\xFF`.
fn text_of(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            let _infallible = write!(text, "\\x{byte:02X}");
        }
    }
    text
}
