//! Programs of the system that do what only root may.

use std::process::Command;

/// Runs a script with arguments, and returns what it printed. One that fails fails the test with
/// its words.
pub fn shell(script: &str, arguments: &[&str]) -> String {
    match try_shell(script, arguments) {
        Ok(printed) => printed,
        Err(words) => panic!("{words}\n{arguments:?}\n{script}"),
    }
}

/// Like [`shell`], for whoever goes on without it.
pub fn try_shell(script: &str, arguments: &[&str]) -> Result<String, String> {
    let output = Command::new("sh")
        .args(["-euc", script, "sh"])
        .args(arguments)
        .output()
        .map_err(|error| format!("sh does not start: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    Err(format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr)))
}
