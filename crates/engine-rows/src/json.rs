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
    EncoderOptions::default().with_explicit_nulls(true).with_encoder_factory(Arc::new(EncoderOverrides))
});

/// Encodes the values of one column as JSON, by row index.
pub(crate) struct ColumnEncoder<'a>(NullableEncoder<'a>);

impl<'a> ColumnEncoder<'a> {
    pub(crate) fn new(field: &'a FieldRef, array: &'a dyn Array) -> Result<ColumnEncoder<'a>, ArrowError> {
        make_encoder(field, array, &OPTIONS).map(ColumnEncoder)
    }

    pub(crate) fn write(&mut self, row: usize, out: &mut Vec<u8>) {
        if self.0.is_null(row) { out.extend(b"null") } else { self.0.encode(row, out) }
    }

    pub(crate) fn json_string(&mut self, row: usize) -> Option<String> {
        let mut json = Vec::new();
        self.write(row, &mut json);
        String::from_utf8(json).ok().filter(|json| json != "null")
    }

    /// Returns a value in display form: a string without quotes, a struct or list as JSON, and `None` for NULL.
    pub(crate) fn display_string(&mut self, row: usize) -> Option<String> {
        self.json_string(row).map(|json| serde_json::from_str(&json).unwrap_or(json))
    }
}

/// Overrides two of Arrow's encodings. Arrow would write binary values as hex, although most are lines of text, and
/// would write NaN and infinity as null.
#[derive(Debug)]
struct EncoderOverrides;

struct FnEncoder<F>(F);

impl<F: FnMut(usize, &mut Vec<u8>)> Encoder for FnEncoder<F> {
    fn encode(&mut self, row: usize, out: &mut Vec<u8>) {
        self.0(row, out);
    }
}

impl EncoderFactory for EncoderOverrides {
    fn make_default_encoder<'a>(
        &self,
        _: &'a FieldRef,
        array: &'a dyn Array,
        _: &'a EncoderOptions,
    ) -> Result<Option<NullableEncoder<'a>>, ArrowError> {
        let encoder: Box<dyn Encoder> = match array.data_type() {
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView => {
                let values = cast(array, &DataType::LargeBinary)?.as_binary::<i64>().clone();
                Box::new(FnEncoder(move |row, out: &mut Vec<u8>| {
                    write(&escape_invalid_utf8(values.value(row)), out);
                }))
            }
            DataType::Float64 => {
                let values = array.as_primitive::<Float64Type>();
                Box::new(FnEncoder(move |row, out: &mut Vec<u8>| match values.value(row) {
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
fn escape_invalid_utf8(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            let _infallible = write!(text, "\\x{byte:02X}");
        }
    }
    text
}
