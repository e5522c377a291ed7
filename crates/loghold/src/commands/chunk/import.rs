//! `loghold chunk import`: converts a third-party chunk list (a bucket listing, a manifest or an SQD network
//! assignment) into descriptors, printed as JSON Lines.

use std::path::Path;

use data_manager::data_source::redacted;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use url::Url;

use crate::args::{ImportArguments, OutputFormat};
use crate::commands::chunk::remote::{fetch, is_directory, list};
use crate::import::assignment::{ASSIGNMENT_BYTES_MAX, Assignment, Selection, check_name, unpack};
use crate::import::detect::{ImportFormat, detect};
use crate::import::manifest::read_manifest;
use crate::import::sqd::read_listing;
use crate::operations::context::Context;
use crate::process::exit::{Exit, Failure, Outcome};
use crate::process::input::{as_utf8, read_input, shown};
use crate::terminal::output::Stream;
use crate::text::block_range::show_block_ranges;
use data_manager::dataset::Dataset;
use data_manager::descriptor::Descriptor;
use quantity::counted;

/// The SHA-256 digest of a chunk list, used to detect changes between polls.
pub(crate) type Digest = [u8; 32];

/// A callback that receives descriptors in source order. An error stops the import.
pub(crate) type Taker<'a> = dyn FnMut(Descriptor) -> Outcome<()> + 'a;

pub(crate) fn run(context: &Context, arguments: &ImportArguments) -> Outcome<Exit> {
    let mut out = Stream::new(OutputFormat::Jsonl);
    let imported =
        import(context, arguments, None, &mut |descriptor| out.write(|| descriptor, |_, _| Ok(())));
    // Flush the descriptors that were printed, even if the import failed later.
    out.end()?;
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
    sink: &mut Taker<'_>,
) -> Outcome<bool> {
    let mut location = Place::parse(arguments)?;
    let format = arguments.format;
    match &location {
        Place::Url(url)
            if format == ImportFormat::Sqd || (format == ImportFormat::Auto && is_listing(url)) =>
        {
            import_listing(context, arguments, url)?.into_iter().try_for_each(sink)?;
            return Ok(true);
        }
        Place::File(file) if format == ImportFormat::Sqd => {
            return Err(Failure::usage(format!("{file} is a file: a listing needs a directory or a URL")));
        }
        _ => {}
    }
    let mut bytes = as_utf8(location.read(context)?);
    let digest: Digest = Sha256::digest(&bytes).into();
    if last_digest.as_deref().is_some_and(|last_digest| *last_digest == Some(digest)) {
        return Ok(false);
    }
    if format == ImportFormat::Auto
        && let Some(url) = named_assignment(&bytes)
    {
        context.notes.say(&format!("the network's state names {}", redacted(&url)));
        location = Place::Url(url);
        bytes = location.read(context)?;
    }
    match if format == ImportFormat::Auto { detect(&bytes) } else { format } {
        ImportFormat::Manifest => {
            import_manifest(context, arguments, &location, &bytes)?.into_iter().try_for_each(sink)?;
        }
        _ if last_digest.is_some() && arguments.worker.is_none() => {
            return Err(Failure::usage("an assignment is for many workers")
                .hint("--worker PEERID says which one this is"));
        }
        _ => import_assignment(context, arguments, &location, bytes, sink)?,
    }
    if let Some(last_digest) = &mut last_digest {
        **last_digest = Some(digest);
    }
    Ok(true)
}

/// The location of a chunk list.
enum Place {
    Url(Url),
    /// A local file, or `-` for stdin.
    File(String),
}

/// Returns whether a URL names a directory or prefix to list, rather than a single object.
fn is_listing(url: &Url) -> bool {
    url.path().ends_with('/')
}

impl Place {
    fn parse(arguments: &ImportArguments) -> Outcome<Place> {
        let source = &arguments.source;
        if source.contains("://") {
            let url = Url::parse(source)
                .map_err(|problem| Failure::usage(format!("SOURCE is not a URL: {problem}")))?;
            let is_bucket = matches!(url.path(), "" | "/") && !matches!(url.scheme(), "http" | "https");
            let is_listing = is_bucket || arguments.format == ImportFormat::Sqd;
            return Ok(Place::Url(if is_listing { with_slash(url) } else { url }));
        }
        if source == "-" || !is_directory(Path::new(source))? {
            return Ok(Place::File(source.clone()));
        }
        let absolute =
            std::path::absolute(source).map_err(|error| Failure::io(format!("finding {source}"), &error))?;
        Url::from_directory_path(absolute)
            .map(Place::Url)
            .map_err(|()| Failure::usage(format!("{source} cannot be written as a URL")))
    }

    fn read(&self, context: &Context) -> Outcome<Vec<u8>> {
        let bytes_max = usize::try_from(ASSIGNMENT_BYTES_MAX).unwrap_or(usize::MAX);
        match self {
            Place::File(file) => read_input(Path::new(file), bytes_max),
            Place::Url(url) if is_listing(url) => {
                Err(Failure::usage(format!("{} is a directory: name a file in it", redacted(url))))
            }
            Place::Url(url) => fetch(&context.settings, url, bytes_max),
        }
    }

    /// Returns the location for use in messages, without credentials.
    fn shown(&self) -> String {
        match self {
            Place::File(file) => shown(Path::new(file)),
            Place::Url(url) => redacted(url),
        }
    }

    /// Returns the last segment of the path.
    fn name(&self) -> Option<&str> {
        match self {
            Place::File(file) => Path::new(file).file_name()?.to_str(),
            Place::Url(url) => url.path_segments()?.next_back(),
        }
    }

    /// Returns the base URL for the relative file names in a manifest.
    fn base(&self) -> Outcome<Url> {
        match self {
            Place::Url(url) => Ok(url.clone()),
            Place::File(file) => {
                let path = if file == "-" { None } else { std::path::absolute(file).ok() };
                path.and_then(|path| Url::from_file_path(path).ok()).ok_or_else(|| {
                    Failure::usage("the place of the manifest's files is not known")
                        .hint("give --base-url URL")
                })
            }
        }
    }
}

/// Lists the objects below `url`, and derives chunk descriptors from their paths.
fn import_listing(context: &Context, arguments: &ImportArguments, url: &Url) -> Outcome<Vec<Descriptor>> {
    let dataset = match &arguments.dataset {
        Some(dataset) => dataset.clone(),
        None if !matches!(url.scheme(), "file" | "http" | "https") => {
            Dataset::parse(url.as_str().trim_end_matches('/')).map_err(Failure::usage)?
        }
        None => {
            return Err(
                Failure::usage("a listing does not say which dataset it is").hint("give --dataset NAME")
            );
        }
    };
    let objects = list(&context.settings, url)?;
    let listing = read_listing(&dataset, objects).map_err(|problem| wrong(&redacted(url), &problem))?;
    let notes = &context.notes;
    if let Some(example) = &listing.foreign_example {
        notes.say(&format!(
            "left out as no file of a chunk: {}, such as {example}",
            counted(listing.foreign, "object")
        ));
    }
    if let Some(example) = listing.incomplete.first() {
        let have = if listing.incomplete.len() == 1 { "has" } else { "have" };
        let chunks = counted(listing.incomplete.len(), "chunk");
        notes.say(&format!("{chunks} {have} no blocks.parquet yet, such as {example}"));
    }
    if !listing.gaps.is_empty() {
        notes.say(&format!("blocks {} are in no chunk", show_block_ranges(&listing.gaps)));
    }
    if listing.overlaps > 0 {
        notes.say(&format!("overlaps with the chunk ahead: {}", counted(listing.overlaps, "chunk")));
    }
    if listing.chunks.is_empty() {
        return Err(Failure::new(Exit::NotFound, format!("{} holds no complete chunk", redacted(url)))
            .hint("chunks have paths such as <top>/<first block>-<last block>-<hash>/<table>.parquet"));
    }
    Ok(listing.chunks)
}

/// Parses a manifest into chunk descriptors.
fn import_manifest(
    context: &Context,
    arguments: &ImportArguments,
    location: &Place,
    bytes: &[u8],
) -> Outcome<Vec<Descriptor>> {
    let base = match &arguments.base_url {
        Some(base) => with_slash(base.clone()),
        None => location.base()?,
    };
    let manifest = read_manifest(bytes, arguments.dataset.as_ref(), &base)
        .map_err(|problem| wrong(&location.shown(), &problem))?;
    if manifest.unchecked_digests > 0 {
        context.notes.say("the manifest's MD5 digests are not checked; its sizes are");
    }
    Ok(manifest.chunks)
}

/// Parses an SQD network assignment, and passes the chunks of the selected dataset and worker to `sink`.
fn import_assignment(
    context: &Context,
    arguments: &ImportArguments,
    location: &Place,
    published: Vec<u8>,
    sink: &mut Taker<'_>,
) -> Outcome<()> {
    let shown = location.shown();
    match location.name().and_then(|name| check_name(name, &published)) {
        Some(Err(problem)) => return Err(Failure::new(Exit::Corrupt, format!("{shown}: {problem}"))),
        Some(Ok(())) => context.notes.say("the assignment's digest is the one in its name"),
        None => {}
    }
    let bytes = unpack(published).map_err(|problem| wrong(&shown, &problem))?;
    let parse_error = |problem: String| {
        wrong(&shown, &problem)
            .hint("an SQD assignment is read in its first version, as FlatBuffer; JSON is a manifest")
    };
    let assignment = Assignment::parse(&bytes).map_err(parse_error)?;
    let mut selection = Selection { dataset: arguments.dataset.clone(), worker: None };
    if let Some(peer) = &arguments.worker {
        let number = assignment.worker_number(peer).map_err(parse_error)?;
        selection.worker = Some(number.ok_or_else(|| {
            let workers = assignment.workers_len();
            Failure::new(
                Exit::NotFound,
                format!("worker {} is not among the {workers} workers of this assignment", peer.text()),
            )
        })?);
    }
    let mut is_empty = true;
    let mut sink_error = None;
    let skipped = assignment.each_chunk(&selection, |chunk| {
        is_empty = false;
        sink_error = sink(chunk).err();
        sink_error.is_none()
    });
    if let Some((count, example)) = skipped.map_err(parse_error)? {
        let reason = "is not <top>/<first block>-<last block>-<hash>";
        context.notes.say(&format!("left out: {}, as the id {reason}: {example}", counted(count, "chunk")));
    }
    if is_empty {
        const NAMES_MAX: usize = 8;
        let names = assignment.dataset_names(NAMES_MAX).map_err(parse_error)?.join(", ");
        let error = Failure::new(Exit::NotFound, "the assignment has no such chunk");
        return Err(error.hint(format!("its datasets begin with {names}")));
    }
    match sink_error {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

/// If `bytes` is the state document of the SQD network, returns the URL of the current assignment that it points to.
fn named_assignment(bytes: &[u8]) -> Option<Url> {
    #[derive(Deserialize)]
    struct State {
        assignment: Named,
    }
    #[derive(Deserialize)]
    struct Named {
        fb_url_v1: String,
    }
    let state: State = serde_json::from_slice(bytes).ok()?;
    Url::parse(&state.assignment.fb_url_v1).ok().filter(|url| matches!(url.scheme(), "http" | "https"))
}

fn wrong(source: &str, problem: &str) -> Failure {
    Failure::usage(format!("{source}: {problem}"))
}

fn with_slash(mut url: Url) -> Url {
    if !url.path().ends_with('/') {
        let path = format!("{}/", url.path());
        url.set_path(&path);
    }
    url
}
