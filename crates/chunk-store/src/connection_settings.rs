//! `ConnectionSettings`: the connection options of a store in a bucket.

use std::path::PathBuf;
use std::time::Duration;

/// The connection options of a store. All others come from the environment.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ConnectionSettings {
    /// Replaces the endpoint of the environment, for example to use another node of a cluster. A directory
    /// has none.
    pub endpoint: Option<String>,
    /// PEM files of certificate authorities to trust, in addition to those of the system.
    pub ca_files: Vec<PathBuf>,
    /// How long a request may go without progress while the bucket does not respond to a probe either. An upload also
    /// gets time for its bytes. The default is two minutes.
    pub answer_max: Option<Duration>,
}
