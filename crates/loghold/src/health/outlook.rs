//! What the worker of this process knows of its fleet, for the status and the metrics.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use fleet::{Outlook, Plan};
use host::locked;
use quantity::show_duration;

use crate::health::trouble::Trouble;

/// The problems of a fleet. All of its workers report them, but they are not problems of one worker.
pub(crate) const CODES: [&str; 4] = ["planner_stopped", "planner_frozen", "workers_lost", "copies_missing"];

/// The state of the fleet, its newest plan, and a store of its own that is gone.
type Known = (Option<Outlook>, Option<Arc<Plan>>, Option<String>);

/// What the worker of this process knows, while it runs. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownFleet(Arc<Mutex<Known>>);

/// Withdraws what the worker knows when it ends.
pub(crate) struct Withdrawal(pub(crate) KnownFleet);

impl KnownFleet {
    pub(crate) fn publish(&self, known: Known) {
        *locked(&self.0) = known;
    }

    pub(crate) fn outlook(&self) -> Option<Outlook> {
        locked(&self.0).0.clone()
    }

    pub(crate) fn trouble_of_store(&self) -> Option<Trouble> {
        let what = format!(
            "the store {} has lost the manifests of this worker's chunks",
            locked(&self.0).2.as_ref()?
        );
        let advice = "If its stream was removed, stop this worker and remove its data directory. Otherwise put the store back.";
        Some(Trouble::new("fleet_store_gone", what, advice))
    }

    /// Returns the newest plan that the worker has read.
    pub(crate) fn newest_plan(&self) -> Option<Arc<Plan>> {
        locked(&self.0).1.clone()
    }
}

impl Drop for Withdrawal {
    fn drop(&mut self) {
        self.0.publish(Known::default());
    }
}

pub(crate) fn troubles(outlook: &Outlook) -> Vec<Trouble> {
    let mut troubles = Vec::new();
    let mut add = |code, what, advice| troubles.push(Trouble::new(code, what, advice));
    let survey = &outlook.survey;
    if outlook.is_stopped() {
        // Without fractions of a second, the text changes less often.
        let quiet = show_duration(Duration::from_secs(outlook.quiet_for.as_secs()));
        let what = format!("no planner has looked at the fleet for {quiet}");
        add(
            "planner_stopped",
            what,
            "Start `loghold fleet run` on any machine. Until then, no worker gets new chunks.",
        );
    } else if survey.is_frozen {
        let what = format!("no chunk is moved, because {} workers are silent", survey.workers_silent);
        let advice = "Start them again. Give up those that will not come back with `loghold fleet drain`.";
        add("planner_frozen", what, advice);
    }
    if survey.workers_lost > 0 {
        let what = format!("workers of the fleet are lost: {}", survey.workers_lost);
        add("workers_lost", what, "Start them again, or give them up with `loghold fleet drain`.");
    }
    if survey.copies_overdue > 0 {
        let what = format!("copies of chunks are missing in the fleet: {}", survey.copies_overdue);
        add("copies_missing", what, "`loghold fleet status` shows which workers lack them, and why.");
    }
    troubles
}

#[cfg(test)]
mod tests {
    use fleet::Survey;

    use super::*;

    #[test]
    fn each_trouble_of_a_fleet_has_its_code() {
        let codes =
            |outlook: &Outlook| troubles(outlook).into_iter().map(|trouble| trouble.code).collect::<Vec<_>>();
        let survey = Survey { look: 1, silent_after_ms: 9, ..Survey::default() };
        let mut outlook = Outlook::of(survey, Duration::ZERO);
        assert!(codes(&outlook).is_empty());
        (outlook.survey.is_frozen, outlook.survey.workers_lost, outlook.survey.copies_overdue) = (true, 1, 2);
        assert_eq!(codes(&outlook), CODES[1..]);
        outlook.quiet_for = Duration::from_millis(10);
        assert_eq!(codes(&outlook), [CODES[0], CODES[2], CODES[3]]);
    }
}
