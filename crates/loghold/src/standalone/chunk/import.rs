//! `loghold chunk import`: converts a third-party chunk list (a bucket listing, a manifest or an SQD network
//! assignment) into descriptors, printed as JSON Lines. A descriptor lists a chunk's files and where to download them.

use std::path::Path;

use api::chunk_operations::context::Context;
use cli::args::{ImportArguments, ImportFormat, OutputFormat};
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::process::input::{as_utf8, display_name, read_input};
use cli::terminal::output::OutputWriter;
use cli::text::block_range::format_block_ranges;
use data_manager::data_source::redacted;
use data_manager::dataset::Dataset;
use data_manager::descriptor::Descriptor;
use quantity::counted;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use url::Url;

use crate::standalone::chunk::remote::{fetch, is_directory, list};
use crate::standalone::import::assignment::{
    ASSIGNMENT_BYTES_MAX, Assignment, ChunkFilter, decompress, verify_digest_in_name,
};
use crate::standalone::import::detect::detect;
use crate::standalone::import::manifest::read_manifest;
use crate::standalone::import::sqd::read_listing;

/// The SHA-256 digest of a chunk list, used to detect changes between polls.
pub(crate) type Digest = [u8; 32];

/// A callback that receives descriptors in source order. An error stops the import.
pub(crate) type DescriptorSink<'a> = dyn FnMut(Descriptor) -> CommandResult<()> + 'a;

pub(crate) fn run(context: &Context, arguments: &ImportArguments) -> CommandResult<Exit> {
    let mut out = OutputWriter::new(OutputFormat::Jsonl);
    let imported =
        import(context, arguments, None, &mut |descriptor| out.write(|| descriptor, |_, _| Ok(())));
    // Flush the descriptors that were printed, even if the import failed later.
    out.finish()?;
    imported?;
    Ok(Exit::Done)
}

/// Reads a published chunk list, and passes its descriptors to `sink`.
///
/// A caller that polls the list passes `last_digest`, which this function updates. If the list is unchanged, `sink` is
/// not called and the result is `false`.
pub(crate) fn import(
    context: &Context,
    arguments: &ImportArguments,
    mut last_digest: Option<&mut Option<Digest>>,
    sink: &mut DescriptorSink<'_>,
) -> CommandResult<bool> {
    let mut location = ListLocation::parse(arguments)?;
    let format = arguments.format;
    match &location {
        ListLocation::Url(url)
            if format == ImportFormat::Sqd || (format == ImportFormat::Auto && is_listing(url)) =>
        {
            import_listing(context, arguments, url)?.into_iter().try_for_each(sink)?;
            return Ok(true);
        }
        ListLocation::File(file) if format == ImportFormat::Sqd => {
            return Err(CommandError::usage(format!(
                "{file} is a file: a listing needs a directory or a URL"
            )));
        }
        _ => {}
    }

    let mut bytes = as_utf8(location.read(context)?);
    let digest: Digest = Sha256::digest(&bytes).into();
    if last_digest.as_deref().is_some_and(|last_digest| *last_digest == Some(digest)) {
        return Ok(false);
    }

    if format == ImportFormat::Auto
        && let Some(url) = assignment_url(&bytes)
    {
        context.notes.note(&format!("the network state points to {}", redacted(&url)));
        location = ListLocation::Url(url);
        bytes = location.read(context)?;
    }

    match if format == ImportFormat::Auto { detect(&bytes) } else { format } {
        ImportFormat::Manifest => {
            import_manifest(context, arguments, &location, &bytes)?.into_iter().try_for_each(sink)?;
        }
        _ if last_digest.is_some() && arguments.worker.is_none() => {
            return Err(CommandError::usage("an assignment covers many workers, and no worker is selected")
                .hint("select one with --worker PEERID"));
        }
        _ => import_assignment(context, arguments, &location, bytes, sink)?,
    }

    if let Some(last_digest) = &mut last_digest {
        **last_digest = Some(digest);
    }
    Ok(true)
}

/// The location of a chunk list.
enum ListLocation {
    Url(Url),
    /// A local file, or `-` for stdin.
    File(String),
}

/// Returns whether a URL names a directory or prefix to list, rather than a single object.
fn is_listing(url: &Url) -> bool {
    url.path().ends_with('/')
}

impl ListLocation {
    fn parse(arguments: &ImportArguments) -> CommandResult<ListLocation> {
        let source = &arguments.source;
        if source.contains("://") {
            let url = Url::parse(source)
                .map_err(|problem| CommandError::usage(format!("SOURCE is not a URL: {problem}")))?;
            let is_bucket = matches!(url.path(), "" | "/") && !matches!(url.scheme(), "http" | "https");
            let is_listing = is_bucket || arguments.format == ImportFormat::Sqd;
            return Ok(ListLocation::Url(if is_listing { with_trailing_slash(url) } else { url }));
        }
        if source == "-" || !is_directory(Path::new(source))? {
            return Ok(ListLocation::File(source.clone()));
        }
        let absolute = std::path::absolute(source)
            .map_err(|error| CommandError::io(format!("resolving the path {source}"), &error))?;
        Url::from_directory_path(absolute)
            .map(ListLocation::Url)
            .map_err(|()| CommandError::usage(format!("{source} cannot be written as a URL")))
    }

    fn read(&self, context: &Context) -> CommandResult<Vec<u8>> {
        let bytes_max = usize::try_from(ASSIGNMENT_BYTES_MAX).unwrap_or(usize::MAX);
        match self {
            ListLocation::File(file) => read_input(Path::new(file), bytes_max),
            ListLocation::Url(url) if is_listing(url) => {
                Err(CommandError::usage(format!("{} is a directory: name a file in it", redacted(url))))
            }
            ListLocation::Url(url) => fetch(&context.settings, url, bytes_max),
        }
    }

    /// Returns the chunk list's path or URL for use in messages, without credentials.
    fn display_name(&self) -> String {
        match self {
            ListLocation::File(file) => display_name(Path::new(file)),
            ListLocation::Url(url) => redacted(url),
        }
    }

    /// Returns the last segment of the chunk list's path or URL.
    fn file_name(&self) -> Option<&str> {
        match self {
            ListLocation::File(file) => Path::new(file).file_name()?.to_str(),
            ListLocation::Url(url) => url.path_segments()?.next_back(),
        }
    }

    /// Returns the base URL for the relative file names in a manifest.
    fn base_url(&self) -> CommandResult<Url> {
        match self {
            ListLocation::Url(url) => Ok(url.clone()),
            ListLocation::File(file) => {
                let path = if file == "-" { None } else { std::path::absolute(file).ok() };
                path.and_then(|path| Url::from_file_path(path).ok()).ok_or_else(|| {
                    CommandError::usage("the location of the manifest's files is unknown")
                        .hint("give --base-url URL")
                })
            }
        }
    }
}

/// Lists the objects below `url`, and derives chunk descriptors from their paths.
fn import_listing(
    context: &Context,
    arguments: &ImportArguments,
    url: &Url,
) -> CommandResult<Vec<Descriptor>> {
    let dataset = match &arguments.dataset {
        Some(dataset) => dataset.clone(),
        None if !matches!(url.scheme(), "file" | "http" | "https") => {
            Dataset::parse(url.as_str().trim_end_matches('/')).map_err(CommandError::usage)?
        }
        None => {
            return Err(CommandError::usage("a listing does not include the dataset name")
                .hint("give --dataset NAME"));
        }
    };

    let objects = list(&context.settings, url)?;
    let listing =
        read_listing(&dataset, objects).map_err(|problem| invalid_input(&redacted(url), &problem))?;

    let notes = &context.notes;
    if let Some(example) = &listing.foreign_example {
        notes.note(&format!(
            "skipped {} outside any chunk, such as {example}",
            counted(listing.foreign, "object")
        ));
    }
    if let Some(example) = listing.incomplete.first() {
        let have = if listing.incomplete.len() == 1 { "has" } else { "have" };
        let chunks = counted(listing.incomplete.len(), "chunk");
        notes.note(&format!("{chunks} {have} no blocks.parquet yet, such as {example}"));
    }
    if !listing.gaps.is_empty() {
        notes.note(&format!("blocks {} are not in any chunk", format_block_ranges(&listing.gaps)));
    }
    if listing.overlaps > 0 {
        notes.note(&format!("found {} overlapping the previous chunk", counted(listing.overlaps, "chunk")));
    }

    if listing.chunks.is_empty() {
        return Err(CommandError::new(
            Exit::NotFound,
            format!("{} contains no complete chunk", redacted(url)),
        )
        .hint("chunks have paths such as <top>/<first block>-<last block>-<hash>/<table>.parquet"));
    }
    Ok(listing.chunks)
}

/// Parses a manifest into chunk descriptors.
fn import_manifest(
    context: &Context,
    arguments: &ImportArguments,
    location: &ListLocation,
    bytes: &[u8],
) -> CommandResult<Vec<Descriptor>> {
    let base = match &arguments.base_url {
        Some(base) => with_trailing_slash(base.clone()),
        None => location.base_url()?,
    };
    let manifest = read_manifest(bytes, arguments.dataset.as_ref(), &base)
        .map_err(|problem| invalid_input(&location.display_name(), &problem))?;
    if manifest.unchecked_digests > 0 {
        context.notes.note("file sizes are checked against the manifest, but MD5 digests are not");
    }
    Ok(manifest.chunks)
}

/// Parses an SQD network assignment, and passes the chunks of the selected dataset and worker to `sink`.
fn import_assignment(
    context: &Context,
    arguments: &ImportArguments,
    location: &ListLocation,
    published: Vec<u8>,
    sink: &mut DescriptorSink<'_>,
) -> CommandResult<()> {
    let shown = location.display_name();
    match location.file_name().and_then(|name| verify_digest_in_name(name, &published)) {
        Some(Err(problem)) => return Err(CommandError::new(Exit::Corrupt, format!("{shown}: {problem}"))),
        Some(Ok(())) => context.notes.note("the assignment's digest matches the digest in its name"),
        None => {}
    }

    let bytes = decompress(published).map_err(|problem| invalid_input(&shown, &problem))?;
    let parse_error = |problem: String| {
        invalid_input(&shown, &problem).hint(
            "only version 1 SQD assignments (FlatBuffer) are supported; JSON input is read as a manifest",
        )
    };
    let assignment = Assignment::parse(&bytes).map_err(parse_error)?;

    let mut selection = ChunkFilter { dataset: arguments.dataset.clone(), worker: None };
    if let Some(peer) = &arguments.worker {
        let number = assignment.worker_index(peer).map_err(parse_error)?;
        selection.worker = Some(number.ok_or_else(|| {
            let workers = assignment.worker_count();
            CommandError::new(
                Exit::NotFound,
                format!("worker {} is not among the {workers} workers of this assignment", peer.to_base58()),
            )
        })?);
    }

    let mut is_empty = true;
    let mut sink_error = None;
    let skipped = assignment.for_each_chunk(&selection, |chunk| {
        is_empty = false;
        sink_error = sink(chunk).err();
        sink_error.is_none()
    });
    if let Some((count, example)) = skipped.map_err(parse_error)? {
        let reason = "is not <top>/<first block>-<last block>-<hash>";
        context
            .notes
            .note(&format!("skipped {}, because the id {reason}: {example}", counted(count, "chunk")));
    }

    if is_empty {
        const NAMES_MAX: usize = 8;
        let names = assignment.dataset_names(NAMES_MAX).map_err(parse_error)?.join(", ");
        let error = CommandError::new(Exit::NotFound, "the assignment has no matching chunk");
        return Err(error.hint(format!("the assignment's datasets include {names}")));
    }
    match sink_error {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// If `bytes` is the state document of the SQD network, returns the URL of the current assignment that it points to.
fn assignment_url(bytes: &[u8]) -> Option<Url> {
    #[derive(Deserialize)]
    struct NetworkState {
        assignment: AssignmentLink,
    }
    #[derive(Deserialize)]
    struct AssignmentLink {
        fb_url_v1: String,
    }
    let state: NetworkState = serde_json::from_slice(bytes).ok()?;
    Url::parse(&state.assignment.fb_url_v1).ok().filter(|url| matches!(url.scheme(), "http" | "https"))
}

fn invalid_input(source: &str, problem: &str) -> CommandError {
    CommandError::usage(format!("{source}: {problem}"))
}

fn with_trailing_slash(mut url: Url) -> Url {
    if !url.path().ends_with('/') {
        let path = format!("{}/", url.path());
        url.set_path(&path);
    }
    url
}
