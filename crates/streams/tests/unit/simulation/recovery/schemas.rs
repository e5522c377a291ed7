//! Producers with a schema whose decimal column `fee` gets wider, and an operator who pins that column and undoes it.

use sealer::Pin;

use super::run::Run;
use crate::DeclareSchema;

const SCALE_MAX: usize = 9;

/// More digits than a double has.
const WHOLE_DIGITS: &str = "123456789012345678";

pub(super) fn fee(scale: usize) -> String {
    format!("{WHOLE_DIGITS}.{}", "1".repeat(scale))
}

impl Run {
    /// Later records get a new version of the schema.
    pub(super) fn evolve(&mut self) {
        self.scale = SCALE_MAX.min(self.scale + 1);
    }

    /// Does what the Kafka port does before it appends records. It is needed again if a server lacks the schema.
    pub(super) fn declare_schemas_of(&self, uids: &[u64]) {
        for scale in uids.iter().filter_map(|uid| self.model.scales.get(uid)) {
            let digest = format!("v{scale}");
            if !self.stream().has_schema(&digest) || self.stream().postpones_declared_types() {
                let kind = format!("decimal({},{scale})", WHOLE_DIGITS.len() + scale);
                println!("    declares fee as {kind}");
                self.insist(DeclareSchema {
                    digest,
                    columns: vec![Pin::guess("fee", Some(&kind), None).unwrap()],
                });
            }
        }
    }

    pub(super) fn pin_or_auto(&self) {
        let text = Pin::new("fee", "text").unwrap();
        let pin = if self.stream().requested_pins().contains(&text) { text.removal() } else { text };
        println!("    {pin}");
        self.insist(pin);
    }
}
