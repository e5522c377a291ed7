//! Counts the definitions of a Protobuf schema without parsing it, because the parser takes kilobytes for each.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use crate::json_text::quoted_len;
use crate::source::{FIELDS_MAX, Source, TYPES_MAX};

/// Bounds what is neither a type nor a field, such as options.
const TOKENS_MAX: usize = 300_000;

#[derive(Default)]
struct Size {
    types: usize,
    fields: usize,
    tokens: usize,
}

/// The messages of `descriptor.proto` that are counted.
#[derive(Clone, Copy)]
enum Part {
    File,
    Message,
    EnumOrService,
}

/// Checks the number of definitions. It leaves syntax errors to the compiler.
pub(crate) fn ensure_size(source: &Source) -> Result<(), String> {
    let mut size = Size::default();
    for text in source.texts() {
        match BASE64_STANDARD.decode(text) {
            Ok(descriptor) => size.add_descriptor(&descriptor),
            Err(_) => size.add_text(text),
        }
    }
    if size.types > TYPES_MAX || size.fields > FIELDS_MAX {
        return Err(format!(
            "a schema can have at most {TYPES_MAX} messages and enums, and {FIELDS_MAX} fields and values"
        ));
    }
    if size.tokens > TOKENS_MAX {
        return Err(format!("a schema can have at most {TOKENS_MAX} words, numbers and punctuation marks"));
    }
    Ok(())
}

impl Size {
    fn add_text(&mut self, mut text: &str) {
        let mut first = "";
        let mut previous = "";
        let mut is_field = false;
        // The brackets that are open in an option, whose value can look like definitions.
        let mut depth = 0_usize;
        while let Some(token) = next_token(&mut text) {
            self.tokens += 1;
            match token {
                "[" => depth += 1,
                "{" if depth > 0 || previous == "=" => depth += 1,
                "]" | "}" if depth > 0 => depth -= 1,
                _ if depth > 0 => {}
                "=" => is_field = !matches!(first, "option" | "syntax"),
                // Each further reserved number takes the parser as much as a field.
                "," if matches!(first, "reserved" | "extensions") => self.fields += 1,
                // A map has a message for its entries.
                "<" => {
                    self.types += 1;
                    self.fields += 2;
                }
                ";" | "{" | "}" => {
                    // A field with a body is a group.
                    let is_type = is_field || matches!(first, "message" | "enum" | "service");
                    self.types += usize::from(token == "{" && is_type);
                    self.fields += usize::from(is_field || first == "rpc");
                    first = "";
                    is_field = false;
                }
                _ if first.is_empty() => first = token,
                _ => {}
            }
            previous = token;
        }
    }

    fn add_descriptor(&mut self, descriptor: &[u8]) {
        let mut unvisited = vec![(Part::File, descriptor)];
        while self.types <= TYPES_MAX
            && let Some((part, mut bytes)) = unvisited.pop()
        {
            while self.types <= TYPES_MAX
                && let Some((number, inner)) = next_field(&mut bytes)
            {
                self.tokens += 1;
                let inner_part = match (part, number) {
                    (Part::File, 4) | (Part::Message, 3) => Part::Message,
                    (Part::File, 5 | 6) | (Part::Message, 4) => Part::EnumOrService,
                    (Part::File, 7) | (Part::Message, 2 | 6) | (Part::EnumOrService, 2) => {
                        self.fields += 1;
                        continue;
                    }
                    _ => continue,
                };
                self.types += 1;
                unvisited.push((inner_part, inner));
            }
        }
    }
}

/// Takes a word, a string or a punctuation mark, and skips the comments before it.
fn next_token<'t>(text: &mut &'t str) -> Option<&'t str> {
    loop {
        *text = text.trim_start();
        if let Some(comment) = text.strip_prefix("/*") {
            *text = comment.split_once("*/")?.1;
        } else if text.starts_with("//") || text.starts_with('#') {
            *text = text.split_once('\n')?.1;
        } else {
            break;
        }
    }
    let word_len =
        text.bytes().take_while(|byte| byte.is_ascii_alphanumeric() || b"_.".contains(byte)).count();
    let len = match text.chars().next()? {
        '"' | '\'' => quoted_len(text),
        first => word_len.max(first.len_utf8()),
    };
    let (token, rest) = text.split_at(len);
    *text = rest;
    Some(token)
}

/// Takes a field, and returns its number with its content if it has a length.
fn next_field<'b>(bytes: &mut &'b [u8]) -> Option<(u32, &'b [u8])> {
    let (number, wire_type) = decode_key(bytes).ok()?;
    if wire_type != WireType::LengthDelimited {
        skip_field(wire_type, number, bytes, DecodeContext::default()).ok()?;
        return Some((number, &[]));
    }
    let len = usize::try_from(decode_varint(bytes).ok()?).ok()?;
    Some((number, bytes.split_off(..len)?))
}
