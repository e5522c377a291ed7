//! Confluent's wire format: a magic byte and a schema id, either before the payload or in a header of the record.

use std::fmt;
use std::str::FromStr;

/// Whether bytes are the key or the value of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Role {
    /// The key.
    Key,
    /// The value.
    Value,
}

/// The 16 bytes that identify a schema in any registry. They are written like a UUID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Guid(pub [u8; 16]);

/// How a record names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// By its id in a registry.
    Number(u32),
    /// By its GUID.
    Guid(Guid),
}

/// A key or a value that names its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Framed<'a> {
    /// The schema.
    pub id: SchemaId,
    /// What follows the id in its header, if a header has it.
    pub(crate) header_rest: Option<&'a [u8]>,
    pub(crate) payload: &'a [u8],
}

impl Role {
    /// Returns the name of the header that may have the schema id.
    pub fn header_name(self) -> &'static [u8] {
        match self {
            Role::Key => b"__key_schema_id",
            Role::Value => b"__value_schema_id",
        }
    }
}

impl<'a> Framed<'a> {
    /// Returns the schema id of a key or value. As in Confluent's deserializers, its `header` takes precedence.
    pub fn find(bytes: &'a [u8], header: Option<&'a [u8]>) -> Option<Framed<'a>> {
        let (id, rest) = match header.unwrap_or(bytes).split_first()? {
            (0, rest) => {
                let (id, rest) = rest.split_first_chunk()?;
                // No registry assigns 0, and most integers that are sent as keys begin like that.
                (SchemaId::Number(Some(u32::from_be_bytes(*id)).filter(|id| *id != 0)?), rest)
            }
            (1, rest) => rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Guid(*guid)), rest))?,
            _ => return None,
        };
        Some(match header {
            Some(_) => Framed { id, header_rest: Some(rest), payload: bytes },
            None => Framed { id, header_rest: None, payload: rest },
        })
    }

    /// Returns whether the payload begins and ends like a JSON object.
    pub fn is_like_json(&self) -> bool {
        matches!(self.payload.trim_ascii(), [b'{', .., b'}'])
    }

    /// Returns whether the id is in a header, and not before the payload.
    pub fn is_in_header(&self) -> bool {
        self.header_rest.is_some()
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            write!(f, "{}{byte:02x}", if [4, 6, 8, 10].contains(&index) { "-" } else { "" })?;
        }
        Ok(())
    }
}

impl FromStr for Guid {
    type Err = hex::FromHexError;

    fn from_str(text: &str) -> Result<Guid, hex::FromHexError> {
        let mut bytes = [0; 16];
        hex::decode_to_slice(text.replace('-', ""), &mut bytes)?;
        Ok(Guid(bytes))
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(number) => number.fmt(f),
            SchemaId::Guid(guid) => guid.fmt(f),
        }
    }
}
