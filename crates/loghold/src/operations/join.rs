//! Keeps the chunks that a fleet gives to this worker.

use crate::args::fleet::{JoinArguments, Meeting};
use crate::args::settings::Settings;
use crate::health::Health;
use crate::health::outlook::{CODES, Withdrawal};
use crate::operations::get::is_in_bucket;
use crate::operations::operation::{Operation, Rows, Work};
use crate::process::exit::{Exit, Outcome};
use crate::process::runtime::{in_thread, run_until_stopped, runtime};
use crate::process::store_dir::expect_store;
use crate::terminal::notes::LastProblem;
use crate::terminal::output::Stream;
use chunk_store::Store;
use data_manager::Hold;
use fleet::{Beat, Board};
use quantity::counted;
use service::{Error, FleetWorker, Membership, ShareProgress};
use std::collections::BTreeSet;

/// Runs it as a job inside `serve`.
pub(crate) fn join(arguments: &JoinArguments, work: &Work, out: &mut Stream) -> Outcome<Exit> {
    arguments.run(work, &mut |row| print(row, out))
}

pub(crate) fn print(progress: ShareProgress, out: &mut Stream) -> Outcome<()> {
    let ShareProgress { plan, chunks, chunks_missing } = progress;
    let line = format!("plan {plan}: {}, {chunks_missing} of them on their way", counted(chunks, "chunk"));
    out.print_line(&progress, &line)
}

impl Operation for JoinArguments {
    const NAME: &'static str = "join";
    type Row = ShareProgress;
    type Report = Exit;

    fn reads_bucket(&self) -> bool {
        is_in_bucket(self.meeting.fleet.as_str())
    }

    fn run(&self, work: &Work, row: &mut Rows<'_, ShareProgress>) -> Outcome<Exit> {
        let Work { hold, settings, .. } = work;
        let store = store_of(&self.meeting, settings)?;
        let stores = settings.clone();
        let membership = membership(self, hold, settings);
        let worker = FleetWorker::new(hold, Board::of(&store), membership, move |url| stores.store(url));
        let ended = run_until_stopped(runtime()?, work.until.clone(), take_turns(worker, work, row));
        work.close();
        ended
    }
}

async fn take_turns(
    mut worker: FleetWorker,
    Work { hold, notes, health, .. }: &Work,
    row: &mut Rows<'_, ShareProgress>,
) -> Outcome<Exit> {
    let _ended = Withdrawal(health.fleet.clone());
    let mut last = None;
    let mut last_problem = LastProblem::default();
    loop {
        let pause = worker.pause();
        let (on, asked) = (hold.clone(), health.clone());
        let turn;
        (turn, worker) =
            in_thread("the worker", move || (worker.turn(conditions(&on, &asked)), worker)).await?;
        health.fleet.publish((
            worker.outlook().cloned(),
            worker.newest_plan().cloned(),
            worker.lost_store().map(str::to_owned),
        ));
        match turn {
            Ok(progress) => {
                last_problem.say(notes, None);
                if last != Some(progress) && progress.plan > 0 {
                    row(progress)?;
                }
                last = Some(progress);
            }
            Err(error @ Error::NameTaken(_)) => return Err(error.into()),
            // The worker keeps its chunks, and continues when the store is back.
            Err(error) => {
                let problem = format!("the fleet cannot be asked, and everything stays as it is: {error}");
                last_problem.say(notes, Some(problem));
            }
        }
        tokio::time::sleep(pause).await;
    }
}

/// Returns the codes of what needs care at this worker. Problems of the whole fleet are left out, because
/// every worker would report them.
fn conditions(hold: &Hold, health: &Health) -> Vec<String> {
    let own = health.troubles(hold).into_iter().map(|trouble| trouble.code.into_owned());
    own.filter(|code| !CODES.contains(&code.as_str())).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Returns the name of a worker that was given none: that of its machine.
pub(crate) fn machine_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

fn membership(arguments: &JoinArguments, hold: &Hold, settings: &Settings) -> Membership {
    let machine = machine_name();
    let dirs = hold.data_dirs();
    let room = dirs.iter().map(|dir| {
        dir.ready_bytes
            .saturating_add(dir.staged_bytes)
            .saturating_add(dir.free_bytes.saturating_sub(dir.kept_free_bytes))
    });
    let places: Vec<String> = settings
        .data_dirs()
        .iter()
        .map(|dir| std::path::absolute(dir).unwrap_or_default().display().to_string())
        .collect();
    let sign = Beat {
        version: 1,
        home: format!("{machine}:{}", places.join(":")),
        name: arguments.name.clone().unwrap_or(machine),
        rack: arguments.rack.clone(),
        address: arguments.address.as_ref().map(|url| url.as_str().trim_end_matches('/').to_owned()),
        capacity: arguments.capacity.unwrap_or_else(|| room.fold(0, u64::saturating_add)),
        ..Beat::default()
    };
    Membership { sign, sign_every: arguments.every, drain: arguments.drain }
}

/// Opens the store of a fleet, which has to exist.
pub(crate) fn store_of(meeting: &Meeting, settings: &Settings) -> Outcome<Store> {
    expect_store(meeting.fleet.as_str())?;
    Ok(settings.store(meeting.fleet.as_str())?)
}
