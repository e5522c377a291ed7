//! `JobConfig`: a command that runs inside the server and downloads chunks, either as the follower of a store or as a
//! fleet worker.

use std::net::SocketAddr;

use api::chunk_operations::operation::OperationContext;
use api::chunk_operations::{apply, join};
use cli::args::GlobalArguments;
use cli::args::apply::ApplyArguments;
use cli::args::fleet::JoinArguments;
use cli::process::exit::{CommandError, CommandResult, Exit};
use cli::terminal::output::OutputWriter;
use url::Url;

use crate::config::{ServerConfig, Settings};

#[derive(Debug)]
pub(crate) struct JobConfig {
    /// The equivalent command line. It identifies the job across reloads.
    pub(crate) command_line: String,
    command: JobCommand,
    global: GlobalArguments,
}

#[derive(Debug)]
enum JobCommand {
    Follow(ApplyArguments),
    Join(JoinArguments),
}

impl ServerConfig {
    /// Returns the configured jobs. `address` is the S3 port, at which other fleet workers can read from this server.
    pub(crate) fn jobs(&self, address: Option<SocketAddr>) -> CommandResult<Vec<JobConfig>> {
        let mut jobs = Vec::new();
        for job in self.file.followers.iter().cloned() {
            let command = JobCommand::Follow(job.arguments);
            jobs.push(JobConfig { command_line: job.command_line, command, global: job.global });
        }
        if let Some(fleet) = &self.fleet {
            let mut arguments = JoinArguments::from_env(fleet.clone()).map_err(CommandError::usage)?;
            let mut command_line = format!("fleet join --fleet {fleet}");
            // Advertise the S3 port to the fleet only if its IP address is specific: other workers cannot connect to
            // 0.0.0.0.
            if let Some(address) = address
                && !address.ip().is_unspecified()
                && arguments.address.is_none()
            {
                let url = format!("{}://{address}", self.scheme());
                arguments.address = url.parse().ok();
                command_line = format!("{command_line} --address {url}");
            }
            jobs.push(JobConfig {
                command_line,
                command: JobCommand::Join(arguments),
                global: GlobalArguments::default(),
            });
        }
        Ok(jobs)
    }
}

impl JobConfig {
    /// Returns the URL of the store whose new chunks this job downloads, or `None` if the job is a fleet worker.
    pub(crate) fn followed_store(&self) -> Option<&Url> {
        match &self.command {
            JobCommand::Follow(arguments) => Some(&arguments.from),
            JobCommand::Join(_) => None,
        }
    }

    /// Returns the job's own settings, with the server's data directories.
    pub(crate) fn settings(&self, server_settings: &Settings) -> Settings {
        Settings::resolve(&self.global, |name| std::env::var_os(name)).with_data_dirs_of(server_settings)
    }

    /// Runs the command once, until it fails or is cancelled.
    pub(crate) fn run(&self, context: &OperationContext, out: &mut OutputWriter) -> CommandResult<Exit> {
        match &self.command {
            JobCommand::Follow(arguments) => apply::apply(arguments, context, out),
            JobCommand::Join(arguments) => join::join(arguments, context, out),
        }
    }
}
