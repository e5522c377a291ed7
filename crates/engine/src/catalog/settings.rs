//! The search path, and the changes that `set_config` makes.

use std::sync::Mutex;

use datafusion::error::Result;
use engine_rows::postgres::sql_error;
use query_wire::settings::{SETTING_BYTES_MAX, canonical_name, normalize, search_path, value_of};
use query_wire::{LOCAL_PREFIX, PostgresSession};

use crate::catalog::{Catalog, PG_CATALOG, is_fixed_schema};
use crate::error::{external_error, rejected};
use crate::ipc::locked;

/// The most calls of `set_config` in one statement, whose result is held back until all are made.
const CHANGES_MAX: usize = 1024;

/// The names and values that one statement has set, as the connection gets them.
#[derive(Debug, Default)]
pub(crate) struct SettingChanges(Mutex<Vec<(String, String)>>);

impl SettingChanges {
    pub(crate) fn take(&self) -> Vec<(String, String)> {
        std::mem::take(&mut locked(&self.0))
    }
}

/// Returns the schemas in which a bare name is looked up. `pg_catalog` is first, unless the path has it elsewhere.
pub(crate) fn searched_schemas(session: &PostgresSession) -> Vec<String> {
    let mut schemas = search_path(session);
    if !schemas.iter().any(|schema| schema == PG_CATALOG) {
        schemas.insert(0, PG_CATALOG.to_owned());
    }
    schemas
}

/// Returns whether the search path names a schema that may not exist.
pub(crate) fn has_other_schemas(session: &PostgresSession) -> bool {
    search_path(session).iter().any(|schema| !is_fixed_schema(schema))
}

impl Catalog {
    /// Returns those of the schemas that exist, each once.
    pub(super) fn existing(&self, schemas: &[String]) -> Vec<String> {
        let mut existing = Vec::new();
        for name in schemas {
            if self.schemas.iter().any(|schema| schema.name == *name) && !existing.contains(name) {
                existing.push(name.clone());
            }
        }
        existing
    }

    /// Records a change for the connection to apply, and returns the new value.
    pub(super) fn set_config(&self, name: &str, value: &str, is_local: bool) -> Result<String> {
        if name.contains(['\0', LOCAL_PREFIX]) || value.contains('\0') {
            return Err(sql_error("22023", "a parameter's name or value has an invalid character"));
        }
        if name.len() + value.len() > SETTING_BYTES_MAX {
            let message =
                format!("the name and value of a parameter may have at most {SETTING_BYTES_MAX} bytes");
            return Err(sql_error("54000", message));
        }

        let name = canonical_name(name).map_err(external_error)?;
        let value = normalize(&name, value, &self.session).map_err(external_error)?;
        let Some(changes) = &self.setting_changes else {
            if value_of(&self.session, &name) == Some(&value) {
                return Ok(value);
            }
            let message = "set_config cannot change a setting beside other outputs, or with a LIMIT";
            return Err(rejected("0A000", message, "call it in a SELECT of its own, or use SET"));
        };

        let mut changes = locked(&changes.0);
        // The second call would not see the first.
        if changes.iter().any(|(earlier, _)| earlier.trim_start_matches(LOCAL_PREFIX) == name) {
            return Err(rejected(
                "0A000",
                format!("a statement cannot change {name} twice"),
                "use one statement for each value",
            ));
        }
        if changes.len() >= CHANGES_MAX {
            return Err(sql_error(
                "54000",
                format!("a statement may call set_config at most {CHANGES_MAX} times"),
            ));
        }

        changes.push((if is_local { format!("{LOCAL_PREFIX}{name}") } else { name }, value.clone()));
        Ok(value)
    }
}
