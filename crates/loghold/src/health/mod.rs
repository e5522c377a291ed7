//! What needs care in this process: in its hold, in its fleet, and in the parts of `serve`.

pub(crate) mod outlook;
pub(crate) mod parts;
pub(crate) mod trouble;

use data_manager::Hold;

use crate::health::trouble::{Trouble, troubles};

/// Returns what needs care in this process.
pub(crate) fn troubles_of(hold: &Hold) -> Vec<Trouble> {
    let mut troubles = troubles(&hold.totals(), &hold.data_dirs(), &hold.sources());
    troubles.extend(outlook::here().iter().flat_map(outlook::troubles));
    parts::complete(&mut troubles);
    troubles
}
