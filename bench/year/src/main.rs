//! Plays a stream in simulated time, into the directory of a daemon that is not running. It ends at the present
//! time. `bench/year.py` then measures the real daemon on that directory.

use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

use bench_kit::Outcome;
use host::sim::{ManualClock, Random};
use host::{Clock, Disk};
use rtrans::{Batch, Log, Options, Retention, Threads, TypeNo};
use sealer::{Keeper, Plan, Sealer, Source, Store, Upkeep};

const USAGE: &str = "bench-year DIR STREAM DAYS RECORDS_A_MINUTE HOURS_IN_LOG";
const MINUTE: Duration = Duration::from_mins(1);

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    bench_kit::end(run(&arguments))
}

fn run(arguments: &[String]) -> Outcome<()> {
    let [dir, stream, days, rate, hours] = arguments else { return Err(USAGE.into()) };
    let minutes = days.parse::<u32>()? * 24 * 60;
    let rate = rate.parse()?;
    let kept = Duration::from_hours(hours.parse()?);
    let time = ManualClock::new(Clock::system().wall() - minutes * MINUTE);
    let options = Options { threads: Threads::None, ..Options::default() };
    let log = Log::open_on(
        &Disk::open(&Path::new(dir).join("streams").join(stream).join("log"))?,
        &time.clock(),
        options,
    )?;
    log.never_reuse_files()?;
    // The daemon has the same plan, and the same upkeep.
    let plan = Plan::parse(&format!(
        "dataset = '{stream}'\nstore = 'file://{dir}/store/default/{stream}'\n\
         cut = {{ records = 1000000, bytes = '64MiB', age = '1m' }}\n\
         table = [{{ file = 'records.parquet', columns = 'auto' }}]"
    ))?;
    let store = Store::open(&plan.store)?;
    let mut keeper = Keeper::new(plan.clone(), Upkeep::default(), &store, &time.clock());
    let mut sealer = Sealer::open_on(plan, Source::Reader(log.reader().clone()), &store, &time.clock())?;
    let mut dice = Random::new(1);
    let mut merged = 0;
    for minute in 0..minutes {
        let now_ms = time.clock().wall().duration_since(UNIX_EPOCH)?.as_millis().try_into()?;
        let events: Vec<String> =
            (0..rate).map(|place| event(&mut dice, now_ms, 60_000 * place / rate)).collect();
        log.append_batch(
            &events.iter().fold(Batch::new(), |batch, event| batch.push(TypeNo(0), event.as_bytes())),
        )?;
        time.advance(MINUTE);
        sealer.step()?;
        loop {
            let kept = keeper.step()?;
            merged += kept.merged.map_or(0, |chunk| chunk.last_transid - chunk.first_transid + 1);
            if kept.next_in != Some(Duration::ZERO) {
                break;
            }
        }
        if minute % 60 == 59 {
            log.retain(&Retention { age_max: Some(kept), ..Retention::default() })?;
        }
    }
    println!("{merged}");
    Ok(log.close()?)
}

/// Returns a click of about 120 bytes.
fn event(dice: &mut Random, minute_ms: u64, offset_ms: u64) -> String {
    let at = minute_ms + offset_ms;
    let user = dice.below(100_000);
    let page = dice.below(500);
    let total = dice.below(20_000);
    let kind = ["view", "click", "cart", "order"][total as usize % 4];
    let session = dice.below(1 << 32);
    format!(
        r#"{{"sent_at":{at},"user_id":{user},"kind":"{kind}","page":"/items/{page}","session":"{session:08x}","total":{}.{:02}}}"#,
        total / 100,
        total % 100
    )
}
