//! Declares the types of new columns, for a producer that knows them, such as the reader of a Parquet file.

use sealer::{Declared, Pin, Shape};

use crate::error::Error;
use crate::stream::NamedStream;

impl NamedStream {
    /// Returns the state of each column. With `adds_pins`, also pins those that are [`Declared::New`].
    pub(crate) fn declare_columns(&self, pins: &[Pin], adds_pins: bool) -> Result<Vec<Declared>, Error> {
        let NamedStream { state, output, .. } = self;
        // A stream that has never had a record has no columns, so it takes a declaration while the store is unreachable.
        let has_records = self.state(0)?.next.previous().is_some();
        let table = has_records.then(|| output.snapshot()).transpose()?;
        let schema = table.as_ref().and_then(|table| table.shape());
        if !adds_pins {
            return Ok(Shape::declare(schema, &state.metadata().pins(), pins));
        }
        let mut states = Vec::new();
        state.update_metadata(|metadata, now_ms| {
            states = Shape::declare(schema, &metadata.pins(), pins);
            for (pin, _) in pins.iter().zip(&states).filter(|(_, state)| **state == Declared::New) {
                metadata.pin(pin.clone(), now_ms);
            }
        })?;
        if states.contains(&Declared::New) {
            output.wake();
            // Queries continue the schema of the last chunk, which gets the pins in the sealer's next step. If that fails
            // now, it is retried before any further record is sealed, so the producer need not wait for it.
            if has_records && let Err(error) = self.apply_declared_pins() {
                tracing::debug!(stream = state.name, %error, "the declared columns are not in the table yet");
            }
        }
        Ok(states)
    }

    fn apply_declared_pins(&self) -> Result<(), Error> {
        self.prepare_sealing()?;
        self.output.seal()?;
        self.output.refresh()?;
        Ok(())
    }
}
