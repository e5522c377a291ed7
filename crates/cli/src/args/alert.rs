//! Arguments of `loghold alert`.

use clap::Subcommand;

use crate::args::stream::ServerArguments;

const TEST_HELP: &str = "\
The server sends the message, with its own network settings, and the rule's format. Alertmanager gets the alert \
LogholdAlertTest, which expires after two minutes. The exit code is 1 if a receiver rejects the message.

The rules are in the server's configuration file, and `loghold status` lists them.";

#[derive(Debug, Subcommand)]
pub enum AlertCommand {
    /// Send a test message to the receivers of a rule
    #[command(after_help = TEST_HELP)]
    Test {
        /// The name of the rule
        name: String,
        #[command(flatten)]
        server: ServerArguments,
    },
}
