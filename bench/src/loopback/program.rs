//! The server binaries, and the commands that start each store.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;
use flin_kit::node::dev_args;

use super::postgres::Postgres;
use super::sibling_binary;
use super::system::{Ports, System};

/// The binaries of third-party servers, and the settings that all servers are started with.
#[derive(Debug, Clone, Args)]
pub(super) struct Programs {
    /// The Redis server binary.
    #[arg(long, default_value = "redis-server")]
    redis: PathBuf,
    /// The etcd binary. If set, three etcd members are also measured, with C1 and C2.
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// The NATS server binary. If set, three NATS servers are also measured, with C1, C2, Q1, T1
    /// and T2.
    #[arg(long)]
    nats: Option<PathBuf>,
    /// The Kvrocks binary, for `flin-bench larger-than-memory`.
    #[arg(long)]
    kvrocks: Option<PathBuf>,
    /// The directory that contains the PostgreSQL binaries. If set, `flin-bench redis` also
    /// measures BullMQ on PostgreSQL.
    #[arg(long)]
    pub(super) postgres: Option<PathBuf>,
    /// A library that is preloaded into every server.
    #[arg(skip)]
    pub(super) preload: Option<PathBuf>,
    /// The memory of each Flin node and of Kvrocks, overriding their defaults.
    #[arg(skip)]
    pub(super) memory_mib: Option<u32>,
    /// Additional flags for each Flin node.
    #[arg(skip)]
    pub(super) node_flags: Vec<String>,
}

impl Programs {
    /// Returns the peers whose binaries were given.
    pub(super) fn peers(&self) -> Vec<System> {
        let etcd = self.etcd.as_ref().map(|_| System::EtcdThree);
        let nats = self.nats.as_ref().map(|_| System::NatsThree);
        [etcd, nats].into_iter().flatten().collect()
    }

    /// Returns the name and version of every store that Flin is compared with.
    ///
    /// # Errors
    /// Fails if a store does not report its version.
    pub(super) fn versions(&self) -> Result<BTreeMap<String, String>> {
        let redis = Some(("Redis", redis_server(&self.redis), "v="));
        let etcd = self.etcd.as_ref().map(|etcd| ("etcd", Command::new(etcd), "etcd Version: "));
        let nats = self.nats.as_ref();
        let nats = nats.map(|nats| ("nats-server", Command::new(nats), "nats-server: v"));
        let kvrocks = self.kvrocks.as_ref().map(|path| ("Kvrocks", Command::new(path), "version "));
        let programs = [redis, etcd, nats, kvrocks].into_iter().flatten();

        let mut versions = BTreeMap::new();
        for (name, program, prefix) in programs {
            versions.insert(name.to_owned(), version(program, prefix)?);
        }

        if self.postgres.is_some() {
            let server = self.postgres()?.program("postgres");
            versions.insert("PostgreSQL".to_owned(), version(server, "(PostgreSQL) ")?);
        }
        Ok(versions)
    }

    /// Returns the PostgreSQL installation.
    ///
    /// # Errors
    /// Fails if its path was not given.
    pub(super) fn postgres(&self) -> Result<Postgres> {
        Postgres::new(self.postgres.as_deref().context("--postgres was not given")?)
    }

    /// Returns the commands that start a store with its data in `folder`, one per process.
    ///
    /// # Errors
    /// Fails if a binary is missing or a configuration file cannot be written.
    pub(super) fn commands(
        &self,
        system: System,
        ports: Ports,
        folder: &Path,
    ) -> Result<Vec<Command>> {
        match system {
            System::FlinOne | System::FlinThree => {
                let mut command = Command::new(sibling_binary("flin-node")?);
                command.args(dev_args(ports.client(0), &folder.join("nodes")));
                command.args(["--nodes", &system.nodes().to_string()]);
                command.arg("--").args(&self.node_flags);
                command.args(self.memory_mib.map(|mib| format!("--memory-bytes={mib}MiB")));
                Ok(vec![command])
            }
            System::RedisAlways => Ok(vec![self.redis(ports.client(0), folder, "always")]),
            System::RedisEverySecond => Ok(vec![self.redis(ports.client(0), folder, "everysec")]),
            System::FloorOne | System::FloorThree => {
                let process = |node: u16| {
                    let mut command = Command::new(sibling_binary("flin-bench")?);
                    command.args(["floor", "--port", &ports.client(node).to_string(), "--log"]);
                    command.arg(folder.join(node.to_string()));
                    match node {
                        0 => command.args(
                            (1..system.nodes()).map(|follower| ports.client(follower).to_string()),
                        ),
                        _ => command.arg("--follow"),
                    };
                    Ok(command)
                };
                (0..system.nodes()).map(process).collect()
            }
            System::Kvrocks => Ok(vec![self.kvrocks(ports.client(0), folder)?]),
            System::Postgres => self.postgres()?.commands(ports, folder),
            System::EtcdThree => {
                let program = self.etcd.as_ref().context("--etcd was not given")?;
                let member = |node: u16| {
                    let mut command = Command::new(program);
                    command.args(etcd_arguments(ports, node, system.nodes())).arg("--data-dir");
                    command.arg(folder.join(node.to_string()));
                    command
                };
                Ok((0..system.nodes()).map(member).collect())
            }
            System::NatsThree => {
                let program = self.nats.as_ref().context("--nats was not given")?;
                let server = |node: u16| {
                    let file = folder.join(format!("{node}.conf"));
                    let data = folder.join(node.to_string());
                    fs::write(&file, nats_settings(ports, node, system.nodes(), &data))
                        .with_context(|| format!("write {}", file.display()))?;
                    let mut command = Command::new(program);
                    command.arg("--config").arg(file);
                    Ok(command)
                };
                (0..system.nodes()).map(server).collect()
            }
        }
    }

    fn redis(&self, port: u16, folder: &Path, sync: &str) -> Command {
        let mut command = redis_server(&self.redis);
        command.args(["--port", &port.to_string(), "--bind", "127.0.0.1"]);
        command.args(["--save", "", "--appendonly", "yes", "--appendfsync", sync, "--dir"]);
        command.arg(folder);
        command
    }

    /// Returns the command that starts Kvrocks. It has no setting for its total memory, so its
    /// block cache gets 50% of the budget and its four write buffers share 25%.
    fn kvrocks(&self, port: u16, folder: &Path) -> Result<Command> {
        let program = self.kvrocks.as_ref().context("--kvrocks was not given")?;
        let mut command = Command::new(program);
        command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--log-dir", "stdout"]);
        command.args(["--rocksdb.write_options.sync", "yes", "--dir"]).arg(folder);
        if let Some(mib) = self.memory_mib {
            command.args(["--rocksdb.block_cache_size", &(mib / 2).to_string()]);
            command.args(["--rocksdb.write_buffer_size", &(mib / 16).to_string()]);
        }
        Ok(command)
    }
}

/// Returns the arguments of an etcd member. All settings are defaults except the quota: etcd keeps
/// old versions of keys, which need more than 2 GiB in long rounds.
fn etcd_arguments(ports: Ports, node: u16, nodes: u16) -> Vec<String> {
    let client = format!("http://127.0.0.1:{}", ports.client(node));
    let peer = |node| format!("http://127.0.0.1:{}", ports.peer(node));
    let cluster: Vec<String> = (0..nodes).map(|node| format!("{node}={}", peer(node))).collect();
    vec![
        format!("--name={node}"),
        format!("--listen-client-urls={client}"),
        format!("--advertise-client-urls={client}"),
        format!("--listen-peer-urls={}", peer(node)),
        format!("--initial-advertise-peer-urls={}", peer(node)),
        format!("--initial-cluster={}", cluster.join(",")),
        "--initial-cluster-token=bench".to_owned(),
        "--quota-backend-bytes=8589934592".to_owned(),
        "--log-level=warn".to_owned(),
    ]
}

/// Returns the configuration of a NATS server. All settings are defaults, except that it syncs
/// before each acknowledgement, as Flin and etcd do by default.
fn nats_settings(ports: Ports, node: u16, nodes: u16, data: &Path) -> String {
    let routes: Vec<String> =
        (0..nodes).map(|node| format!("\"nats://127.0.0.1:{}\"", ports.peer(node))).collect();
    format!(
        "server_name: \"server-{node}\"\n\
         listen: \"127.0.0.1:{}\"\n\
         http: \"127.0.0.1:{}\"\n\
         jetstream {{ store_dir: \"{}\", sync_interval: always }}\n\
         cluster {{ name: bench, listen: \"127.0.0.1:{}\", routes: [{}] }}\n",
        ports.client(node),
        ports.http(node),
        data.display(),
        ports.peer(node),
        routes.join(", "),
    )
}

/// Returns a command that runs `program` under the name `redis-server`. Debian's redis-tools
/// package has a multi-call binary whose behaviour depends on the name it is started with.
fn redis_server(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.arg0("redis-server");
    command
}

/// Runs a binary with `--version` and returns the word that follows `prefix`.
fn version(mut program: Command, prefix: &str) -> Result<String> {
    let output = program.arg("--version").output();
    let output = output.with_context(|| format!("start {}", program.get_program().display()))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let version = stdout.split_once(prefix).and_then(|(_, rest)| rest.split_whitespace().next());
    Ok(version.with_context(|| format!("found no version in the output {stdout:?}"))?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_of_etcd_know_each_other_and_listen_on_loopback() {
        let arguments = etcd_arguments(Ports(20_000), 1, 3);
        for expected in [
            "--name=1",
            "--listen-client-urls=http://127.0.0.1:20010",
            "--listen-peer-urls=http://127.0.0.1:20011",
            "--initial-cluster=0=http://127.0.0.1:20001,1=http://127.0.0.1:20011,\
             2=http://127.0.0.1:20021",
        ] {
            assert!(arguments.iter().any(|argument| argument == expected), "{arguments:?}");
        }
    }

    #[test]
    fn servers_of_nats_sync_always_and_listen_on_loopback() {
        let settings = nats_settings(Ports(20_000), 2, 3, Path::new("/data/2"));
        assert_eq!(
            settings,
            "server_name: \"server-2\"\nlisten: \"127.0.0.1:20020\"\nhttp: \
             \"127.0.0.1:20022\"\njetstream \
             { store_dir: \"/data/2\", sync_interval: always }\ncluster \
             { name: bench, listen: \"127.0.0.1:20021\", routes: [\"nats://127.0.0.1:20001\", \
             \"nats://127.0.0.1:20011\", \"nats://127.0.0.1:20021\"] }\n"
        );
    }

    #[test]
    fn version_is_parsed_after_its_prefix() {
        let mut echo = Command::new("echo");
        echo.arg("etcd Version: 3.6.8\nGit SHA:");
        assert_eq!(version(echo, "etcd Version: ").expect("a version"), "3.6.8");
        assert!(version(Command::new("true"), "v=").is_err());
    }
}
