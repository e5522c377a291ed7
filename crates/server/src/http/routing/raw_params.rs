//! `RawParams`: the query and path parameters of a request as strings, before they are deserialized into a handler's
//! parameter type. No I/O.

use cli::text::destructive::nearest_harmless;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde::de::value::MapDeserializer;
use serde_json::{Map, Value, json};
use url::form_urlencoded;

use crate::http::response::Problem;

/// A request's query and path parameters. Each name appears once. Its value is a string, or an array of strings for a
/// repeatable parameter.
#[derive(Debug, Default)]
pub(crate) struct RawParams(Vec<(String, Value)>);

impl RawParams {
    /// Parses a query string. Accepts only the parameters in `schemas`, except for the path parameters in `in_path`.
    pub(crate) fn parse(
        query: &str,
        schemas: &Map<String, Value>,
        in_path: &[&str],
    ) -> Result<RawParams, Problem> {
        // `form_urlencoded` would silently replace invalid UTF-8, and so change the value.
        if query.contains('%') {
            percent_decode_str(query).decode_utf8().map_err(|_| not_utf8())?;
        }
        // `force=$FORCE` with an unset shell variable becomes `force=`. Reading that as true could delete records.
        if let Some(name) = query
            .split('&')
            .filter_map(|pair| pair.strip_suffix('='))
            .find(|name| ["force", "yes"].contains(name))
        {
            return Err(Problem::invalid(format!("{name} has an empty value: expected true or false")));
        }

        let mut params: Vec<(String, Value)> = Vec::new();
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            let schema = match schemas.get(&*name) {
                Some(schema) if !in_path.contains(&&*name) => schema,
                _ => {
                    let allowed = schemas.keys().map(String::as_str).filter(|name| !in_path.contains(name));
                    return Err(unknown_parameter(&name, &allowed.collect::<Vec<_>>()));
                }
            };
            match params.iter_mut().find(|(key, _)| *key == name) {
                Some((_, Value::Array(values))) => values.push(value.into()),
                Some(_) => return Err(Problem::invalid(format!("{name} is given twice"))),
                None if schema.get("items").is_some() => params.push((name.into(), json!([value]))),
                None => params.push((name.into(), value.into())),
            }
        }
        Ok(RawParams(params))
    }

    /// Adds a path parameter.
    pub(crate) fn add_path_param(&mut self, name: &str, text: &str) {
        self.0.push((name.to_owned(), text.into()));
    }

    /// Deserializes the parameters into `P`. `P` must not have flattened fields: serde reads those last, so their
    /// errors would be attributed to the last parameter.
    pub(crate) fn deserialize<P: DeserializeOwned>(mut self) -> Result<P, Problem> {
        let mut current_name = "";
        let pairs = self.0.iter_mut().map(|(name, value)| (name.as_str(), value.take()));
        let result = P::deserialize(MapDeserializer::new(pairs.inspect(|(name, _)| current_name = name)));
        result.map_err(|error| invalid_parameter(current_name, &error))
    }
}

pub(crate) fn not_utf8() -> Problem {
    Problem::invalid("the URL is not UTF-8")
}

fn unknown_parameter(name: &str, allowed: &[&str]) -> Problem {
    let suggestion =
        nearest_harmless(name, allowed).map(|suggestion| format!(": did you mean {suggestion}?"));
    Problem::invalid(format!("unknown parameter {name:?}{}", suggestion.unwrap_or_default()))
}

fn invalid_parameter(name: &str, error: &serde_json::Error) -> Problem {
    let message = error.to_string();
    Problem::invalid(match message.strip_prefix("missing field ") {
        Some(missing) => format!("the parameter {} is missing", missing.trim_matches('`')),
        None => format!("{name} is {message}"),
    })
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::http::routing::parameters::CountParam;

    #[derive(Debug, Deserialize)]
    struct TestParams {
        rows: CountParam,
        #[serde(default)]
        block: Vec<CountParam>,
        name: Option<String>,
    }

    fn read(query: &str) -> Result<(u64, Vec<u64>, Option<String>), String> {
        let schemas = json!({ "rows": {}, "block": { "items": {} }, "name": {}, "id": {} });
        let read =
            RawParams::parse(query, schemas.as_object().unwrap(), &["id"]).and_then(RawParams::deserialize);
        let TestParams { rows, block, name } = read.map_err(|problem| problem.detail)?;
        Ok((rows.0, block.iter().map(|block| block.0).collect(), name))
    }

    #[test]
    fn repeated_values_keep_their_order_and_a_string_stays_a_string() {
        assert_eq!(read("block=9&rows=1&name=007&block=2"), Ok((1, vec![9, 2], Some("007".to_owned()))));
    }

    #[test]
    fn a_rejection_names_the_parameter_at_any_position() {
        for (query, prefix) in [
            ("rows=x&name=a&block=1", "rows is \"x\""),
            ("name=a&rows=x&block=1", "rows is \"x\""),
            ("block=1&rows=1&block=y&name=a", "block is \"y\""),
            ("name=a", "the parameter rows is missing"),
            ("rows=1&name=a&rows=1", "rows is given twice"),
            ("rows=1&id=2", "unknown parameter \"id\""),
            ("rows=1&name=%ff", "the URL is not UTF-8"),
        ] {
            let message = read(query).unwrap_err();
            assert!(message.starts_with(prefix), "{query}: {message}");
        }
    }
}
