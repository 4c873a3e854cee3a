//! An S3 server that pods can reach. Pods cannot reach anything outside the cluster, so
//! `rclone serve s3` runs as a systemd service on the control plane node.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::kubernetes::Kubernetes;
use super::machine::Machine;

const BUCKET: &str = "backups";
const PORT: u16 = 9_333;
const SERVICE: &str = "e2e-s3";
const DIRECTORY: &str = "/var/e2e-s3";
/// The server's maximum lifetime, which ensures that it stops even if its scenario is interrupted.
const LIFETIME_SECONDS: u32 = 1_800;

/// An S3 server with one bucket and one valid key pair.
pub(crate) struct S3Server {
    machine: Machine,
    address: SocketAddr,
}

impl S3Server {
    /// Prepares an empty server, which starts once it [has keys](Self::replace_keys).
    ///
    /// # Errors
    /// Fails if rclone is not installed.
    pub(crate) async fn new(kubernetes: &Kubernetes) -> Result<Self> {
        let programs = std::env::var_os("TEST_SERVERS")
            .context("rclone is missing; `cargo xtask test` installs it with micromamba")?;
        let machine = Machine::control_plane(kubernetes).await?;
        let server = Self { address: SocketAddr::new(machine.address().await?, PORT), machine };
        server.remove().await?;
        server.machine.run(&format!("mkdir -p {DIRECTORY}/data/{BUCKET}")).await?;
        server.machine.upload(&Path::new(&programs).join("rclone"), DIRECTORY).await?;
        Ok(server)
    }

    /// Returns the `s3` field of a backup store's spec. The store uses this server's bucket, and
    /// reads its keys from the Secret named `secret`.
    pub(crate) fn store(&self, secret: &str) -> Value {
        let endpoint = format!("http://{}", self.address);
        json!({"bucket": BUCKET, "endpoint": endpoint, "credentialsSecretName": secret})
    }

    /// Revokes the current keys and returns new ones, formatted as the data of a Secret.
    ///
    /// # Errors
    /// Fails if the server does not start.
    pub(crate) async fn replace_keys(&self) -> Result<Value> {
        let [id, secret] = [(); 2].map(|()| format!("{:032x}", rand::random::<u128>()));
        let address = self.address;
        let script = format!(
            "systemctl stop {SERVICE} || true
            systemd-run --collect --unit {SERVICE} --property RuntimeMaxSec={LIFETIME_SECONDS} \
                {DIRECTORY}/rclone serve s3 --config '' --addr {address} --auth-key {id},{secret} {DIRECTORY}/data
            curl --silent --show-error --globoff --retry 20 --retry-delay 1 --retry-connrefused http://{address}"
        );
        self.machine.run(&script).await.context("start the S3 server")?;
        Ok(json!({"AWS_ACCESS_KEY_ID": id, "AWS_SECRET_ACCESS_KEY": secret}))
    }

    /// Stops the server and deletes its files.
    ///
    /// # Errors
    /// Fails if the commands fail on the control plane node.
    pub(crate) async fn remove(&self) -> Result<()> {
        self.machine.run(&format!("systemctl stop {SERVICE} || true; rm -rf {DIRECTORY}")).await
    }
}
