//! The parameters of the operations on a data manager. A command parses them from its command line, and may send them
//! to a server over the control socket. The server's HTTP API builds the same values.

pub use cli::args::apply::ApplyArguments;
pub use cli::args::fleet::JoinArguments;
pub use cli::args::lease::{LeaseBreakArguments, LeaseCommand, LeaseRenewArguments};
pub use cli::args::{
    FilesArguments, FindArguments, ListArguments, RemoveArguments, StateName, VerifyArguments, WaitArguments,
    WhyArguments,
};
