//! Encodes Arrow values as JSON or as text. Uses Arrow's encoder, except for binary values and non-finite floats.

use std::borrow::Cow;
use std::fmt::Write;
use std::sync::{Arc, LazyLock};

use datafusion::arrow::array::{Array, AsArray, BinaryArray, LargeStringArray, StringArray, StringViewArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef, Float32Type, Float64Type};
use datafusion::arrow::error::ArrowError;
use datafusion::arrow::json::writer::{
    Encoder, EncoderFactory, EncoderOptions, NullableEncoder, make_encoder,
};

static OPTIONS: LazyLock<EncoderOptions> = LazyLock::new(|| {
    EncoderOptions::default().with_explicit_nulls(true).with_encoder_factory(Arc::new(EncoderOverrides))
});

/// Without the overrides.
static ARROW_OPTIONS: LazyLock<EncoderOptions> = LazyLock::new(EncoderOptions::default);

/// Encodes the values of one column, by row index. Allocates nothing for a row, unless it has escapes to resolve.
pub(crate) struct ColumnEncoder<'a> {
    encoder: NullableEncoder<'a>,
    texts: Option<Texts<'a>>,
    buffer: Vec<u8>,
}

/// A column whose values are their own display form.
#[derive(Clone, Copy)]
enum Texts<'a> {
    Utf8(&'a StringArray),
    LargeUtf8(&'a LargeStringArray),
    Utf8View(&'a StringViewArray),
    Binary(&'a BinaryArray),
}

impl<'a> ColumnEncoder<'a> {
    pub(crate) fn new(field: &'a FieldRef, array: &'a dyn Array) -> Result<ColumnEncoder<'a>, ArrowError> {
        let texts = match array.data_type() {
            DataType::Utf8 => Some(Texts::Utf8(array.as_string())),
            DataType::LargeUtf8 => Some(Texts::LargeUtf8(array.as_string())),
            DataType::Utf8View => Some(Texts::Utf8View(array.as_string_view())),
            DataType::Binary => Some(Texts::Binary(array.as_binary())),
            _ => None,
        };
        Ok(ColumnEncoder { encoder: make_encoder(field, array, &OPTIONS)?, texts, buffer: Vec::new() })
    }

    /// Returns whether the column has strings or bytes.
    pub(crate) fn is_text(&self) -> bool {
        self.texts.is_some()
    }

    /// Appends a value as JSON.
    pub(crate) fn write(&mut self, row: usize, out: &mut Vec<u8>) {
        if self.encoder.is_null(row) { out.extend(b"null") } else { self.encoder.encode(row, out) }
    }

    /// Returns a value as JSON, and `None` for NULL.
    pub(crate) fn json(&mut self, row: usize) -> Option<&str> {
        if self.encoder.is_null(row) {
            return None;
        }
        self.buffer.clear();
        self.encoder.encode(row, &mut self.buffer);
        str::from_utf8(&self.buffer).ok().filter(|json| *json != "null")
    }

    /// Returns a value in display form: a string without quotes, a struct or list as JSON, and `None` for NULL.
    pub(crate) fn display(&mut self, row: usize) -> Option<Cow<'_, str>> {
        let Some(texts) = self.texts else { return self.json(row).map(unquote) };
        (!self.encoder.is_null(row)).then(|| match texts {
            Texts::Utf8(array) => array.value(row).into(),
            Texts::LargeUtf8(array) => array.value(row).into(),
            Texts::Utf8View(array) => array.value(row).into(),
            Texts::Binary(array) => escape_invalid_utf8(array.value(row)),
        })
    }
}

/// Decodes a JSON string. Returns any other text unchanged, including a string that is invalid.
pub(crate) fn unquote(json: &str) -> Cow<'_, str> {
    let Some(content) = json.strip_circumfix('"', '"') else {
        return json.into();
    };
    if content.bytes().any(|byte| matches!(byte, b'"' | b'\\' | ..b' ')) {
        serde_json::from_str::<String>(json).map_or(json.into(), Cow::Owned)
    } else {
        content.into()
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
        field: &'a FieldRef,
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
            DataType::Float32 => {
                let values = array.as_primitive::<Float32Type>();
                let mut finite = make_encoder(field, array, &ARROW_OPTIONS)?;
                Box::new(FnEncoder(move |row, out: &mut Vec<u8>| match values.value(row) {
                    number if number.is_finite() => finite.encode(row, out),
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
fn escape_invalid_utf8(bytes: &[u8]) -> Cow<'_, str> {
    if let Ok(text) = str::from_utf8(bytes) {
        return text.into();
    }
    let mut text = String::new();
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        for byte in chunk.invalid() {
            let _infallible = write!(text, "\\x{byte:02X}");
        }
    }
    text.into()
}
