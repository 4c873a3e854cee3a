//! Runs a framework's test program on the host, because no image contains its language.

use std::process::Stdio;

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::process::Command;

use super::flincluster::FlinCluster;

impl FlinCluster {
    /// Runs `command` against `pod` during `changes`, and appends the program's result to the
    /// summary from `changes`.
    ///
    /// The program receives a port as its last argument, and the credentials in `CREDENTIALS`. It
    /// prints one line once it is working, and another with its result after its stdin is closed.
    ///
    /// # Errors
    /// Fails if `changes` fails, or if the program exits without a result.
    pub(crate) async fn with_host_program(
        &self,
        command: &mut Command,
        pod: &str,
        changes: impl Future<Output = Result<String>>,
    ) -> Result<String> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let mut program = command
            .arg(listener.local_addr()?.port().to_string())
            .env("CREDENTIALS", serde_json::to_string(&self.admin_credentials().await?)?)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("start the program")?;
        let mut lines = BufReader::new(program.stdout.take().context("stdout is missing")?).lines();

        let work = async {
            lines.next_line().await?.context("the program has completed no job")?;
            let summary = tokio::select! {
                summary = changes => summary?,
                _ = lines.next_line() => bail!("the program has failed"),
            };

            drop(program.stdin.take());
            let result = lines.next_line().await?.context("the program has failed")?;
            Ok(format!("{summary}; {result}"))
        };

        tokio::select! {
            result = work => result,
            error = self.namespace.relay(&listener, pod) => match error? {},
        }
    }
}
