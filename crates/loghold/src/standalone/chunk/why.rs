//! `loghold chunk why`: shows the detailed state of a chunk, selected by its id or by a block.

use std::time::Duration;

use api::chunk_operations::context::Context;
use api::chunk_operations::why::Subject;
use api::reports::chunk::ChunkReport;
use cli::args::WhyArguments;
use cli::process::exit::{CommandResult, Exit};
use cli::terminal::output::{escape_control, print_lines};
use cli::text::block_range::format_block_range;
use quantity::{show_bytes, show_duration};

pub(crate) fn run(context: &Context, arguments: &WhyArguments) -> CommandResult<Exit> {
    // Validate the arguments before opening the data manager.
    Subject::parse(arguments)?;
    let reports = context.access(Context::open_for_reading)?.run(arguments)?;
    print_lines(context.settings.format, &reports, |report| format_report(report).into_bytes())
}

fn format_report(report: &ChunkReport) -> String {
    let wanted = match (report.is_wanted, &*report.state) {
        (true, _) => "wanted",
        (false, "partial") => "left by an earlier download",
        (false, _) => "not wanted any more",
    };
    let total = report.bytes_total.filter(|&total| total != report.bytes);
    let total = total.map_or_else(String::new, |total| format!(" of {}", show_bytes(total)));
    let show_millis = |ms| show_duration(Duration::from_millis(ms));
    let pinned_for = show_millis(report.pinned_for_ms.unwrap_or_default());
    let lines = [
        ("chunk", Some(report.id.clone())),
        ("dataset", Some(report.dataset_name.as_ref().unwrap_or(&report.dataset_id).clone())),
        ("blocks", Some(format_block_range(&report.block_range.range()))),
        ("state", Some(format!("{}, {wanted}", report.state))),
        ("size", Some(format!("{}{total}", show_bytes(report.bytes)))),
        ("tries", (report.failed_tries > 0).then(|| format!("{} failed in a row", report.failed_tries))),
        ("error", report.last_error.clone()),
        ("next try", report.next_try_ms.map(|next_try| format!("in {}", show_millis(next_try)))),
        ("source", report.source.clone()),
        ("pins", (report.pins > 0).then(|| format!("{}, for {pinned_for}", report.pins))),
        ("leases", Some(report.leases.join(", ")).filter(|leases| !leases.is_empty())),
        ("path", Some(report.path.as_str().to_owned()).filter(|path| !path.is_empty())),
    ];
    let lines =
        lines.into_iter().filter_map(|(name, value)| Some(format!("{name:<8}  {}", escape_control(&value?))));
    lines.collect::<Vec<_>>().join("\n")
}
