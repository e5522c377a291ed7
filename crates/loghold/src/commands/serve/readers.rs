//! The parts of `serve` that will read a log. Each becomes a consumer of it before anything is trimmed, also if
//! it cannot start yet because its store is away.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use chunk_store::{Role, register};
use rtrans::Reader;

use crate::commands::sealing::read_plan;
use crate::exit::{Failure, Outcome};

/// A part that will read a log.
#[derive(Clone, Debug)]
pub(super) enum Part {
    /// The sealer of the plan in this file, or its live tables. They need the same records.
    Plan(PathBuf),
    /// A follower with this name.
    Follower(String),
}

/// The parts, each with the directory of its log. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Readers(Arc<[(PathBuf, Part)]>);

impl Readers {
    pub(super) fn new(parts: impl IntoIterator<Item = (PathBuf, Part)>) -> Readers {
        Readers(parts.into_iter().collect())
    }

    /// Makes each part of these logs a consumer, unless it is one. This is repeated before each trim, because
    /// another log may have taken the directory.
    ///
    /// # Errors
    /// The first failure, after all parts were tried. No record may be trimmed then.
    pub(super) fn register(&self, is_meant: impl Fn(&Path) -> bool) -> Outcome<()> {
        let parts = self.0.iter().filter(|(log, _)| is_meant(log));
        let registered: Vec<Outcome<()>> = parts.map(|(log, part)| part.register(log)).collect();
        registered.into_iter().collect()
    }
}

impl Part {
    fn register(&self, log: &Path) -> Outcome<()> {
        let (name, role) = match self {
            Part::Plan(path) => {
                let unread = |failure: Failure| {
                    let what =
                        format!("nobody knows which records {} needs: {}", path.display(), failure.message);
                    Failure::new(failure.exit, what)
                };
                (read_plan(path).map_err(unread)?.consumer, Role::Sealer)
            }
            Part::Follower(name) => (name.clone(), Role::Follower),
        };
        Ok(register(&Reader::open(log)?, &name, role)?)
    }
}
