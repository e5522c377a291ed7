//! `loghold chunk why`: shows everything that is known of a block or a chunk.

use std::time::Duration;

use data_manager::Hold;
use data_manager::status::ChunkStatus;

use crate::absent::{block_is_absent, chunks_with};
use crate::args::WhyArguments;
use crate::block_range::show_block_range;
use crate::chunk_report::ChunkReport;
use crate::commands::chunk::all_statuses;
use crate::context::Context;
use crate::exit::{Exit, Failure, Outcome};
use crate::id_prefix::IdPrefix;
use crate::operation::{Operation, Rows, Work};
use crate::output::{plain, print_lines};
use data_manager::dataset::Dataset;
use quantity::{show_bytes, show_duration};

pub(crate) fn run(context: &Context, arguments: &WhyArguments) -> Outcome<Exit> {
    // A wrong argument is reported before the hold is opened.
    Subject::parse(arguments)?;
    let reports = context.access(Context::look)?.ask(arguments)?;
    print_lines(context.settings.format, &reports, |report| paragraph(report).into_bytes())
}

impl Operation for WhyArguments {
    const NAME: &'static str = "why";
    type Row = ();
    type Report = Vec<ChunkReport>;

    fn run(&self, Work { hold, .. }: &Work, _: &mut Rows<'_, ()>) -> Outcome<Vec<ChunkReport>> {
        let statuses = match Subject::parse(self)? {
            Subject::Chunk(prefix) => vec![chunk_of(hold, &prefix)?],
            Subject::Block(dataset, block) => {
                let statuses = chunks_with(hold, &dataset, block);
                if statuses.is_empty() {
                    return Err(block_is_absent(hold, &dataset, block));
                }
                statuses
            }
        };
        Ok(statuses.iter().map(ChunkReport::new).collect())
    }
}

enum Subject {
    Chunk(IdPrefix),
    Block(Dataset, u64),
}

impl Subject {
    fn parse(arguments: &WhyArguments) -> Outcome<Subject> {
        match arguments.block {
            Some(block) => {
                Ok(Subject::Block(Dataset::parse(&arguments.subject).map_err(Failure::usage)?, block))
            }
            None => IdPrefix::parse(&arguments.subject).map(Subject::Chunk).map_err(|problem| {
                Failure::usage(format!("{:?}: {problem}", arguments.subject))
                    .hint("ask of a block with `loghold chunk why DATASET BLOCK`")
            }),
        }
    }
}

pub(crate) fn chunk_of(hold: &Hold, prefix: &IdPrefix) -> Outcome<ChunkStatus> {
    let statuses = all_statuses(hold);
    let id = prefix.resolve(&statuses.iter().map(|status| status.id).collect())?;
    let status = statuses.into_iter().find(|status| status.id == id);
    status.ok_or_else(|| Failure::new(Exit::NotFound, "the chunk has just gone"))
}

fn paragraph(report: &ChunkReport) -> String {
    let wanted = match (report.is_wanted, &*report.state) {
        (true, _) => "wanted",
        (false, "partial") => "left by an earlier download",
        (false, _) => "not wanted any more",
    };
    let total = report.bytes_total.filter(|&total| total != report.bytes);
    let total = total.map_or_else(String::new, |total| format!(" of {}", show_bytes(total)));
    let time = |ms| show_duration(Duration::from_millis(ms));
    let pinned_for = time(report.pinned_for_ms.unwrap_or_default());
    let lines = [
        ("chunk", Some(report.id.clone())),
        ("dataset", Some(report.dataset_name.as_ref().unwrap_or(&report.dataset_id).clone())),
        ("blocks", Some(show_block_range(&report.block_range.range()))),
        ("state", Some(format!("{}, {wanted}", report.state))),
        ("size", Some(format!("{}{total}", show_bytes(report.bytes)))),
        ("tries", (report.failed_tries > 0).then(|| format!("{} failed in a row", report.failed_tries))),
        ("error", report.last_error.clone()),
        ("next try", report.next_try_ms.map(|next_try| format!("in {}", time(next_try)))),
        ("source", report.source.clone()),
        ("pins", (report.pins > 0).then(|| format!("{}, for {pinned_for}", report.pins))),
        ("leases", Some(report.leases.join(", ")).filter(|leases| !leases.is_empty())),
        ("path", Some(report.path.shown().to_owned()).filter(|path| !path.is_empty())),
    ];
    let lines = lines.into_iter().filter_map(|(name, value)| Some(format!("{name:<8}  {}", plain(&value?))));
    lines.collect::<Vec<_>>().join("\n")
}
