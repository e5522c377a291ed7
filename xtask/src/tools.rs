//! Runs other programs, and reports how they failed.

use std::ffi::{OsStr, OsString};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

use serde_json::Value;

/// Returns a command for a program that is cargo or may start it. It lacks the variables in which `cargo run`
/// describes this package: build scripts watch them, so that cargo would build their packages again.
pub(crate) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|first| name.to_string_lossy().starts_with(first)) {
            command.env_remove(name);
        }
    }
    command
}

/// Returns a command for the cargo that runs this program, in the root directory.
pub(crate) fn cargo(root: &Path) -> Command {
    let mut command = command(std::env::var_os("CARGO").unwrap_or_else(|| OsString::from("cargo")));
    command.current_dir(root);
    command
}

/// Runs a command with the terminal's own output. An error names the command.
pub(crate) fn run(command: &mut Command) -> Result<(), String> {
    let status = command.status().map_err(|error| format!("{} cannot be run: {error}", shown(command)))?;
    passed(command, Ok(status))
}

/// Returns an error that names the command, unless it has succeeded.
fn passed(command: &Command, ended: io::Result<ExitStatus>) -> Result<(), String> {
    match ended {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("{} failed: {status}", shown(command))),
        Err(error) => Err(format!("cannot wait for {}: {error}", shown(command))),
    }
}

/// Runs a command without any output. Returns whether it could be run and succeeded.
pub(crate) fn succeeds(command: &mut Command) -> bool {
    let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    quiet.status().is_ok_and(|status| status.success())
}

/// Returns what a command prints, if it can be run and succeeds.
pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    let output = command
        .stderr(Stdio::inherit())
        .output()
        .map_err(|error| format!("{} cannot be run: {error}", shown(command)))?;
    if !output.status.success() {
        return Err(format!("{} failed: {}", shown(command), output.status));
    }
    String::from_utf8(output.stdout).map_err(|_| format!("{} printed invalid UTF-8", shown(command)))
}

/// Runs a command, and hands over each line of its stdout and stderr as it comes.
pub(crate) fn run_and_read(mut command: Command, mut take: impl FnMut(&str)) -> Result<(), String> {
    let shown = shown(&command);
    let failed = |error| format!("{shown} cannot be run: {error}");
    let (output, input) = io::pipe().map_err(failed)?;
    command.stdout(input.try_clone().map_err(failed)?).stderr(input);
    let mut child = command.spawn().map_err(failed)?;
    // The command has the pipe's input open too, so the output would never end.
    command.stdout(Stdio::null()).stderr(Stdio::null());
    for line in BufReader::new(output).split(b'\n').map_while(Result::ok) {
        take(&String::from_utf8_lossy(&line));
    }
    passed(&command, child.wait())
}

/// Returns the command as a person would type it.
pub(crate) fn shown(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or(command.get_program());
    let words = std::iter::once(program).chain(command.get_args());
    words.map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
}

/// Returns cargo's metadata of the workspace, without its dependencies.
pub(crate) fn metadata(root: &Path) -> Result<Value, String> {
    let mut command = cargo(root);
    command.args(["metadata", "--no-deps", "--format-version", "1"]);
    let text = output(&mut command)?;
    serde_json::from_str(&text).map_err(|error| format!("cargo metadata printed invalid JSON: {error}"))
}

/// Returns cargo's target directory. Installed tools are kept there too.
pub(crate) fn target_directory(metadata: &Value) -> Result<PathBuf, String> {
    let directory = metadata.get("target_directory").and_then(Value::as_str);
    directory.map(PathBuf::from).ok_or_else(|| "cargo metadata names no target directory".to_owned())
}
