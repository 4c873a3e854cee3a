//! An S3 server that pods can reach: `rclone serve s3` on this machine, at its address in the network of the kind cluster.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};

use super::Skipped;
use super::condition::{Poll, await_condition};
use super::kubernetes::Kubernetes;
use super::machine::Machine;

const BUCKET: &str = "backups";
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A server with one bucket and one valid pair of keys. It ends when it is dropped.
pub(crate) struct S3Server {
    program: PathBuf,
    address: SocketAddr,
    directory: TempDir,
    process: Option<Child>,
}

impl S3Server {
    /// Prepares a server, which runs once it [has keys](Self::replace_keys).
    ///
    /// # Errors
    /// [`Skipped`] if rclone is not installed.
    pub(crate) async fn new(kubernetes: &Kubernetes) -> Result<Self> {
        let programs = std::env::var_os("TEST_SERVERS")
            .ok_or(Skipped("rclone is missing; `cargo xtask test` installs it with micromamba"))?;
        let machine = Machine::control_plane(kubernetes).await?.address().await?;
        let address = TcpListener::bind(local_address_towards(machine)?).await?.local_addr()?;
        let directory = tempfile::tempdir()?;
        std::fs::create_dir(directory.path().join(BUCKET))?;
        Ok(Self { program: Path::new(&programs).join("rclone"), address, directory, process: None })
    }

    /// The field `s3` of a store in the bucket, whose keys are in the Secret `secret`.
    pub(crate) fn store(&self, secret: &str) -> Value {
        let endpoint = format!("http://{}", self.address);
        json!({"bucket": BUCKET, "endpoint": endpoint, "credentialsSecretName": secret})
    }

    /// Revokes the keys, and returns new ones as the values of a Secret.
    ///
    /// # Errors
    /// When the server does not start.
    pub(crate) async fn replace_keys(&mut self) -> Result<Value> {
        if let Some(mut process) = self.process.take() {
            process.kill().await.context("stop the S3 server")?;
        }
        let [id, secret] = [(); 2].map(|()| format!("{:032x}", rand::random::<u128>()));
        let process = Command::new(&self.program)
            .args(["serve", "s3", "--quiet", "--config", "", "--addr", &self.address.to_string()])
            .args(["--auth-key", &format!("{id},{secret}")])
            .arg(self.directory.path())
            .stdin(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn();
        self.process = Some(process.context("start the S3 server")?);
        await_condition("the S3 server listens", START_TIMEOUT, async || {
            TcpStream::connect(self.address).await?;
            Ok(Poll::Ready(()))
        })
        .await?;
        Ok(json!({"AWS_ACCESS_KEY_ID": id, "AWS_SECRET_ACCESS_KEY": secret}))
    }
}

/// The address from which this machine reaches `peer`, with port 0. Connecting a UDP socket looks up the route and sends nothing.
fn local_address_towards(peer: IpAddr) -> Result<SocketAddr> {
    let socket = UdpSocket::bind(if peer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
    socket.connect((peer, 9)).with_context(|| format!("find the route to {peer}"))?;
    Ok(SocketAddr::new(socket.local_addr()?.ip(), 0))
}
