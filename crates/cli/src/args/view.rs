//! Arguments of `loghold view`.

use clap::Subcommand;

use crate::args::stream::ServerArguments;

const CREATE_HELP: &str = "\
A view is a stored query that SQL reads like a table, over HTTP and on the PostgreSQL port. It has the dialect of \
`loghold query`, and runs with the rights of its reader.

--latest writes the query for the current row of each Kafka key. For Debezium's change events, that has the columns \
of the source table.

Examples:
  loghold view create errors \"SELECT * FROM app WHERE level = 'error'\"
  loghold view create customers --latest shop.public.customers";

#[derive(Debug, Subcommand)]
pub enum ViewCommand {
    /// Store a query under a name
    #[command(after_help = CREATE_HELP)]
    Create {
        /// The name of the view: a-z 0-9 _
        name: String,
        /// Its query
        #[arg(required_unless_present = "latest")]
        sql: Option<String>,
        /// Show the current row of each key of this stream
        #[arg(long, value_name = "STREAM", conflicts_with = "sql")]
        latest: Option<String>,
        /// Replace a view of this name
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// List the views
    Ls(ServerArguments),
    /// Show the query and the columns of a view
    Show {
        /// The name of the view
        name: String,
        #[command(flatten)]
        server: ServerArguments,
    },
    /// Remove a view; its streams stay
    Rm {
        /// The name of the view
        name: String,
        #[command(flatten)]
        server: ServerArguments,
    },
}
