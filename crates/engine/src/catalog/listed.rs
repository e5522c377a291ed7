//! `ListedColumns`: the columns whose types one statement has read from the catalog.

use std::sync::Mutex;

use datafusion::arrow::datatypes::Field;
use datafusion::error::Result;
use engine_rows::postgres::PgType;
use query_wire::{DescribedColumn, EngineRequest};

use crate::catalog::Origin;
use crate::catalog::rows::Row;
use crate::error::external_error;
use crate::ipc::{ServerLink, locked};

/// The most columns of a table that are recorded, so that they fit into one request.
const COLUMNS_MAX: usize = 8192;

#[derive(Debug, Default)]
pub(crate) struct ListedColumns(Mutex<Vec<EngineRequest>>);

impl ListedColumns {
    pub(super) fn add(&self, row: &Row<'_>, fields: &[Field]) {
        let Some(table) = row.table else { return };
        let (Origin::Server(namespace) | Origin::View { namespace, .. }) = &table.origin else { return };
        let columns = fields.iter().map(|field| DescribedColumn::new(field.name(), PgType::of(field).oid()));
        let columns = columns.take(COLUMNS_MAX).collect();
        locked(&self.0).push(EngineRequest::RecordColumns(namespace.clone(), table.name.clone(), columns));
    }

    /// Has the server record that the client knows them.
    pub(crate) async fn record(&self, link: &ServerLink) -> Result<()> {
        let requests = std::mem::take(&mut *locked(&self.0));
        for request in requests {
            link.request(request).await.map_err(external_error)?;
        }
        Ok(())
    }
}
