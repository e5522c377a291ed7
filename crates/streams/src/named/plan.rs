//! The plan of a named stream: one table that shapes itself, in a folder of the daemon's store.

use std::sync::Arc;
use std::time::Duration;

use sealer::{
    Columns, Cut, Error, Filter, Finality, Late, Layout, Numbering, Plan, Retain, Store, Table, Upkeep,
};

use crate::named::claim::Tenure;
use crate::named::dir::Description;
use crate::output::{Event, PlanSource};

/// What the table of a stream is called within its store.
pub(crate) const RECORDS: &str = "records";

/// The name of the consumer that seals a stream.
pub const SEALER: &str = "sealer";

/// Records of so many bytes are sealed, however young they are.
pub(crate) const CHUNK_BYTES: u64 = 64 << 20;

/// Small records take memory and time besides their bytes.
const CHUNK_RECORDS: u64 = 1_000_000;

#[derive(Debug)]
pub(crate) struct OwnPlan {
    pub(crate) plan: Plan,
    pub(crate) upkeep: Upkeep,
    pub(crate) store: Store,
    pub(crate) tenure: Arc<Tenure>,
}

pub(crate) fn plan_of(Description { name, pins }: &Description, store: &Store, seal_after: Duration) -> Plan {
    let (file, columns) = (format!("{RECORDS}.parquet"), Columns::auto(pins));
    Plan {
        dataset: name.clone(),
        store: store.url().to_owned(),
        cut: Cut { records: Some(CHUNK_RECORDS), bytes: CHUNK_BYTES, age: Some(seal_after) },
        first_block: 0,
        numbering: Numbering::OnePerBlock,
        finality: Finality::Lag(0),
        late: Late::Stop,
        parent: None,
        layout: Layout::Loghold,
        retain: Retain::All,
        consumer: SEALER.to_owned(),
        tables: vec![Table { type_no: None, filter: Filter::default(), file, columns }],
    }
}

impl PlanSource for OwnPlan {
    fn plan(&self) -> Result<Plan, Error> {
        Ok(self.plan.clone())
    }

    fn upkeep(&self) -> Result<Option<Upkeep>, Error> {
        Ok(Some(self.upkeep.clone()))
    }

    fn store(&self, _: &Plan) -> Result<Store, Error> {
        Ok(self.store.clone())
    }

    /// The store was checked when the namespace was claimed.
    fn is_store_trusted(&self) -> bool {
        true
    }

    fn expect_may_seal(&self) -> Result<(), Error> {
        self.tenure.expect_own().map_err(|error| match error {
            crate::Error::Tables(error) => error,
            other => Error::Store {
                is_transient: !matches!(other, crate::Error::Claimed(_)),
                what: other.to_string(),
            },
        })
    }

    fn report(&self, event: Event<'_>) {
        let stream = self.plan.dataset.as_str();
        match event {
            Event::Sealed(chunk, _) => {
                tracing::debug!(stream, last = chunk.last_transid, "records were sealed");
            }
            Event::Retrying(error) | Event::Failed(error, _) => {
                tracing::warn!(stream, %error, "sealing has failed, and is tried again");
            }
            Event::UpkeepFailed(error) => {
                tracing::warn!(stream, %error, "upkeep has failed, and is tried again");
            }
            Event::Began(_) | Event::Overtaken | Event::Unplaced(_) | Event::Untaken(_) => {}
        }
    }
}
