//! The tasks that watch over all named streams: they look at their disk, at their store, and at their groups of readers.

use std::sync::{Arc, Weak};
use std::time::Duration;

use host::locked;
use tokio::time::sleep;

use crate::error::{Error, blocking};
use crate::named::{NamedStreams, Shared, TAKE_OVER};

/// How often the disk is looked at, and the store asked whether the namespace is still this daemon's.
const ROOM_EVERY: Duration = Duration::from_millis(500);
const CLAIM_EVERY: Duration = Duration::from_secs(10);
const GROUPS_EVERY: Duration = Duration::from_mins(10);

pub(super) async fn watch_room(own: &Weak<Shared>) {
    while let Some(own) = own.upgrade().map(NamedStreams) {
        let look = move || {
            own.look_at_room();
            Ok(())
        };
        drop(blocking(look).await);
        sleep(ROOM_EVERY).await;
    }
}

/// Lets groups expire. Their idle times are written down at each look, so the looks are rare unless the expiry is short.
pub(super) async fn watch_groups(own: &Weak<Shared>) {
    let expiry = || own.upgrade().map(|own| locked(&own.state).rules.group_expiry);
    while let Some(pause) = expiry().map(|expiry| (expiry / 4).clamp(ROOM_EVERY, GROUPS_EVERY)) {
        sleep(pause).await;
        if let Some((own, expiry)) = own.upgrade().map(NamedStreams).zip(expiry()) {
            let _tried_again_and_reported_by_the_logs = blocking(move || own.age_groups(pause, expiry)).await;
        }
    }
}

/// Notices a take-over and tables without a stream, and finishes the removals that were interrupted.
pub(super) async fn watch_store(own: &Weak<Shared>) {
    // The first try of a removal may come before the daemon has opened its cache.
    let (mut is_compared, mut is_first) = (false, true);
    while let Some(own) = own.upgrade().map(NamedStreams) {
        let tenure = Arc::clone(&own.0.tenure);
        match blocking(move || tenure.expect_own()).await {
            Err(Error::Claimed(taken)) => {
                tracing::warn!("{taken}: this one takes no more records, and seals none");
                locked(&own.0.state).members.values_mut().for_each(|(_, task)| *task = None);
                return;
            }
            Ok(()) => {
                is_compared = is_compared || find_tables_without_stream(&own).await.is_ok();
                let removed = locked(&own.0.state).removed.clone();
                for table in removed {
                    let (own, turn) = (own.clone(), own.turn_for(&table).await);
                    let _tried_again =
                        blocking(move || own.finish_removal(&table).map(|()| drop(turn))).await;
                }
            }
            // The sealers report a store that fails.
            Err(_) => {}
        }
        let pause =
            if is_first && !locked(&own.0.state).removed.is_empty() { ROOM_EVERY } else { CLAIM_EVERY };
        drop(own);
        is_first = false;
        sleep(pause).await;
    }
}

/// After a restored backup, the store may have tables that the directory has never heard of.
async fn find_tables_without_stream(own: &NamedStreams) -> Result<(), Error> {
    let site = own.0.site.clone();
    for table in blocking(move || Ok(site.store.place().folders(&site.namespace)?)).await? {
        if locked(&own.0.state).knows(&table) {
            continue;
        }
        // Its stream may have been removed since the list, or be made right now.
        let (own, turn) = (own.clone(), own.turn_for(&table).await);
        let check = move || {
            let site = &own.0.site;
            let is_known = locked(&own.0.state).knows(&table);
            let has_table = || match site.store_of(&site.namespace, &table).dataset() {
                Err(sealer::Error::Damaged { .. }) => Ok(true),
                read => read.map(|name| name.is_some()),
            };
            if !is_known && has_table()? {
                let why = format!(
                    "the store has its table, and the directory {} has no log of it{TAKE_OVER}",
                    site.dir.display()
                );
                locked(&own.0.state).unreadable.insert(table, why);
            }
            drop(turn);
            Ok(())
        };
        blocking(check).await?;
    }
    Ok(())
}
