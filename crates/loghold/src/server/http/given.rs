//! `Given`: the texts of a request's parameters, until they are read as the types of a route. Pure.

use data_manager::suggestion::nearest;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde::de::value::MapDeserializer;
use serde_json::{Map, Value, json};
use url::form_urlencoded;

use crate::server::http::reply::Problem;

/// Each name stands once, with a text. One that may be repeated has an array of texts.
#[derive(Debug, Default)]
pub(super) struct Given(Vec<(String, Value)>);

impl Given {
    /// Divides a query. It may have the parameters of `schemas`, but for those that belong `in_path`.
    pub(super) fn of(query: &str, schemas: &Map<String, Value>, in_path: &[&str]) -> Result<Given, Problem> {
        // Invalid bytes would be replaced below, and the value would be another one.
        if query.contains('%') {
            percent_decode_str(query).decode_utf8().map_err(|_| not_utf8())?;
        }
        // This is what `force=$FORCE` becomes if the variable is not set, and records would be lost by it.
        if let Some(name) = query
            .split('&')
            .filter_map(|pair| pair.strip_suffix('='))
            .find(|name| ["force", "yes"].contains(name))
        {
            return Err(Problem::invalid(format!("{name} has an empty value: it is true or false")));
        }
        let mut given: Vec<(String, Value)> = Vec::new();
        for (name, value) in form_urlencoded::parse(query.as_bytes()) {
            let Some(schema) = schemas.get(&*name).filter(|_| !in_path.contains(&&*name)) else {
                let known = schemas.keys().map(String::as_str).filter(|name| !in_path.contains(name));
                return Err(unknown(&name, &known.collect::<Vec<_>>()));
            };
            match given.iter_mut().find(|(known, _)| *known == name) {
                Some((_, Value::Array(values))) => values.push(value.into()),
                Some(_) => return Err(Problem::invalid(format!("{name} is given twice"))),
                None if schema.get("items").is_some() => given.push((name.into(), json!([value]))),
                None => given.push((name.into(), value.into())),
            }
        }
        Ok(Given(given))
    }

    /// Adds a parameter of the path.
    pub(super) fn add(&mut self, name: &str, text: &str) {
        self.0.push((name.to_owned(), text.into()));
    }

    /// Reads the texts. `P` must not have flattened fields, because they are read last, and a fault in one of them
    /// would be blamed on the last parameter.
    pub(super) fn read<P: DeserializeOwned>(mut self) -> Result<P, Problem> {
        let mut last = "";
        let pairs = self.0.iter_mut().map(|(name, value)| (name.as_str(), value.take()));
        let read = P::deserialize(MapDeserializer::new(pairs.inspect(|(name, _)| last = name)));
        read.map_err(|error| unreadable(last, &error))
    }
}

pub(super) fn not_utf8() -> Problem {
    Problem::invalid("the address is not UTF-8")
}

fn unknown(name: &str, known: &[&str]) -> Problem {
    let meant = nearest(name, known).map(|meant| format!(": did you mean {meant}?"));
    Problem::invalid(format!("there is no parameter {name:?} here{}", meant.unwrap_or_default()))
}

fn unreadable(name: &str, error: &serde_json::Error) -> Problem {
    let said = error.to_string();
    Problem::invalid(match said.strip_prefix("missing field ") {
        Some(missing) => format!("the parameter {} is missing", missing.trim_matches('`')),
        None => format!("{name} is {said}"),
    })
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::server::http::parameters::Count;

    #[derive(Debug, Deserialize)]
    struct Wanted {
        rows: Count,
        #[serde(default)]
        block: Vec<Count>,
        name: Option<String>,
    }

    fn read(query: &str) -> Result<(u64, Vec<u64>, Option<String>), String> {
        let schemas = json!({ "rows": {}, "block": { "items": {} }, "name": {}, "id": {} });
        let read = Given::of(query, schemas.as_object().unwrap(), &["id"]).and_then(Given::read);
        let Wanted { rows, block, name } = read.map_err(|problem| problem.detail)?;
        Ok((rows.0, block.iter().map(|block| block.0).collect(), name))
    }

    #[test]
    fn repeated_values_keep_their_order_and_a_text_stays_a_text() {
        assert_eq!(read("block=9&rows=1&name=007&block=2"), Ok((1, vec![9, 2], Some("007".to_owned()))));
    }

    #[test]
    fn a_refusal_names_the_parameter_wherever_it_stands() {
        for (query, beginning) in [
            ("rows=x&name=a&block=1", "rows is \"x\""),
            ("name=a&rows=x&block=1", "rows is \"x\""),
            ("block=1&rows=1&block=y&name=a", "block is \"y\""),
            ("name=a", "the parameter rows is missing"),
            ("rows=1&name=a&rows=1", "rows is given twice"),
            ("rows=1&id=2", "there is no parameter \"id\""),
            ("rows=1&name=%ff", "the address is not UTF-8"),
        ] {
            let said = read(query).unwrap_err();
            assert!(said.starts_with(beginning), "{query}: {said}");
        }
    }
}
