//! The parameters of the operations on a hold (chunk cache). A command parses them from its command line, and may send
//! them to a server over the control socket. The server's HTTP API builds the same values.

pub(crate) use crate::args::apply::ApplyArguments;
pub(crate) use crate::args::fleet::JoinArguments;
pub(crate) use crate::args::lease::{LeaseBreakArguments, LeaseCommand, LeaseRenewArguments};
pub(crate) use crate::args::{
    FilesArguments, FindArguments, ListArguments, RemoveArguments, StateName, VerifyArguments, WaitArguments,
    WhyArguments,
};
