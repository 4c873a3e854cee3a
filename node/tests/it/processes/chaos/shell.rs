//! Runs the system utilities that perform operations requiring root.

use std::process::Command;

/// Runs a script with `arguments` and returns its output. If the script fails, the test fails with
/// its error message.
pub fn shell(script: &str, arguments: &[&str]) -> String {
    match try_shell(script, arguments) {
        Ok(printed) => printed,
        Err(error) => panic!("{error}\n{arguments:?}\n{script}"),
    }
}

/// Runs a script like [`shell`], but returns an error for callers that can tolerate a failure.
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
