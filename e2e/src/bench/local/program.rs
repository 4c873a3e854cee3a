//! The programs of the servers, and how each store is started from them.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use clap::Args;

use super::beside;
use super::messaging::{self, versioned};
use super::postgres::Postgres;
use super::system::{Ports, System};

/// Servers that are not ours, and what all servers are started with.
#[derive(Debug, Clone, Args)]
pub(super) struct Programs {
    /// The program of the Redis server.
    #[arg(long, default_value = "redis-server")]
    redis: PathBuf,
    /// The program of etcd: three members are measured too, with C1 and C2.
    #[arg(long)]
    etcd: Option<PathBuf>,
    /// The program of the NATS server: three of them are measured too, with C1, C2, Q1, T1 and T2.
    #[arg(long)]
    nats: Option<PathBuf>,
    /// The folder of RabbitMQ: three servers are measured too, with Q1.
    #[arg(long, requires = "load")]
    rabbitmq: Option<PathBuf>,
    /// The folder with the jars of Kafka: three brokers are measured too, with T1 and T2.
    #[arg(long, requires = "load")]
    kafka: Option<PathBuf>,
    /// The program of `e2e/peers/load`, which puts both under load.
    #[arg(long)]
    load: Option<PathBuf>,
    /// The program of Kvrocks, for `bench-larger-than-memory`.
    #[arg(long)]
    kvrocks: Option<PathBuf>,
    /// The folder with the programs of PostgreSQL: `bench-redis` also measures BullMQ on it.
    #[arg(long)]
    pub(super) postgres: Option<PathBuf>,
    /// A library that is preloaded into every server.
    #[arg(skip)]
    pub(super) preload: Option<PathBuf>,
    /// The memory of a node of Flin and of Kvrocks, in place of their defaults.
    #[arg(skip)]
    pub(super) memory_mib: Option<u32>,
    /// Further flags of each node of Flin.
    #[arg(skip)]
    pub(super) node_flags: Vec<String>,
}

impl Programs {
    /// The peers that there are programs for.
    pub(super) fn peers(&self) -> Vec<System> {
        let etcd = self.etcd.as_ref().map(|_| System::EtcdThree);
        let nats = self.nats.as_ref().map(|_| System::NatsThree);
        let rabbitmq = self.rabbitmq.as_ref().map(|_| System::RabbitmqThree);
        let kafka = self.kafka.as_ref().map(|_| System::KafkaThree);
        [etcd, nats, rabbitmq, kafka].into_iter().flatten().collect()
    }

    /// The names and versions of all that Flin is compared with.
    ///
    /// # Errors
    /// When one does not say.
    pub(super) fn versions(&self) -> Result<BTreeMap<String, String>> {
        let redis = Some(("Redis", redis_server(&self.redis), "v="));
        let etcd = self.etcd.as_ref().map(|etcd| ("etcd", Command::new(etcd), "etcd Version: "));
        let nats = self.nats.as_ref();
        let nats = nats.map(|nats| ("nats-server", Command::new(nats), "nats-server: v"));
        let kvrocks = self.kvrocks.as_ref().map(|it| ("Kvrocks", Command::new(it), "version "));
        let programs = [redis, etcd, nats, kvrocks].into_iter().flatten();
        let mut versions = BTreeMap::new();
        for (name, program, mark) in programs {
            versions.insert(name.to_owned(), version(program, mark)?);
        }
        if self.postgres.is_some() {
            let server = self.postgres()?.program("postgres");
            versions.insert("PostgreSQL".to_owned(), version(server, "(PostgreSQL) ")?);
        }
        if let Some(folder) = &self.rabbitmq {
            let (_, version) = versioned(folder, "rabbitmq_server-", "")?;
            versions.insert("RabbitMQ".to_owned(), version);
        }
        if let Some(jars) = &self.kafka {
            versions.insert("Kafka".to_owned(), versioned(jars, "kafka-clients-", ".jar")?.1);
        }
        Ok(versions)
    }

    /// The program of `e2e/peers/load`.
    ///
    /// # Errors
    /// When it was not named.
    pub(super) fn load(&self) -> Result<&Path> {
        self.load.as_deref().context("no program was named that puts others under load")
    }

    /// The installation of PostgreSQL.
    ///
    /// # Errors
    /// When it was not named.
    pub(super) fn postgres(&self) -> Result<Postgres> {
        Postgres::new(self.postgres.as_deref().context("no PostgreSQL was named")?)
    }

    /// What starts a store that keeps its data in `folder`, one command for each process.
    ///
    /// # Errors
    /// When a program is missing, or a file of settings cannot be written.
    pub(super) fn commands(
        &self,
        system: System,
        ports: Ports,
        folder: &Path,
    ) -> Result<Vec<Command>> {
        match system {
            System::FlinOne | System::FlinThree => {
                let mut command = Command::new(beside("flin-node")?);
                command.args(["dev", "--nodes", &system.nodes().to_string(), "--base-port"]);
                command.arg(ports.client(0).to_string()).arg("--data").arg(folder.join("nodes"));
                command.arg("--").args(&self.node_flags);
                command.args(self.memory_mib.map(|mib| format!("--memory-bytes={mib}MiB")));
                Ok(vec![command])
            }
            System::RedisAlways => Ok(vec![self.redis(ports.client(0), folder, "always")]),
            System::RedisEverySecond => Ok(vec![self.redis(ports.client(0), folder, "everysec")]),
            System::FloorOne | System::FloorThree => {
                let process = |node: u16| {
                    let mut command = Command::new(beside("flin-e2e")?);
                    command.args(["floor", "--port", &ports.client(node).to_string(), "--log"]);
                    command.arg(folder.join(node.to_string()));
                    match node {
                        0 => {
                            command.args((1..system.nodes()).map(|it| ports.client(it).to_string()))
                        }
                        _ => command.arg("--follow"),
                    };
                    Ok(command)
                };
                (0..system.nodes()).map(process).collect()
            }
            System::Kvrocks => Ok(vec![self.kvrocks(ports.client(0), folder)?]),
            System::Postgres => self.postgres()?.commands(ports, folder),
            System::EtcdThree => {
                let program = self.etcd.as_ref().context("no program of etcd was named")?;
                let member = |node: u16| {
                    let mut command = Command::new(program);
                    command.args(etcd_arguments(ports, node, system.nodes())).arg("--data-dir");
                    command.arg(folder.join(node.to_string()));
                    command
                };
                Ok((0..system.nodes()).map(member).collect())
            }
            System::NatsThree => {
                let program = self.nats.as_ref().context("no program of NATS was named")?;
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
            System::RabbitmqThree => {
                let folder_of_all = self.rabbitmq.as_ref().context("no RabbitMQ was named")?;
                let (program, _) = versioned(folder_of_all, "rabbitmq_server-", "")?;
                messaging::rabbitmq(&program, ports, system.nodes(), folder)
            }
            System::KafkaThree => {
                let jars = self.kafka.as_ref().context("no Kafka was named")?;
                messaging::kafka(jars, ports, system.nodes(), folder)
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

    /// Kvrocks has no setting for all its memory. Its block cache gets a half, and its four write
    /// buffers a quarter.
    fn kvrocks(&self, port: u16, folder: &Path) -> Result<Command> {
        let program = self.kvrocks.as_ref().context("no program of Kvrocks was named")?;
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

/// Everything at its default, but for the quota: old versions of keys stay, and those of long
/// rounds need more than 2 GiB.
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

/// Everything at its default, but for the sync before each acknowledgement, which Flin and etcd do
/// unasked.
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

/// Debian's redis-tools have one program for everything: it does what the name says that it is
/// started by.
fn redis_server(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.arg0("redis-server");
    command
}

/// Asks a program for its version, which follows `mark`.
fn version(mut program: Command, mark: &str) -> Result<String> {
    let output = program.arg("--version").output();
    let output = output.with_context(|| format!("start {}", program.get_program().display()))?;
    let said = String::from_utf8_lossy(&output.stdout);
    let version = said.split_once(mark).and_then(|(_, rest)| rest.split_whitespace().next());
    Ok(version.with_context(|| format!("a server says its version, not {said:?}"))?.to_owned())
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
            "--initial-cluster=0=http://127.0.0.1:20001,1=http://127.0.0.1:20011,2=http://127.0.0.1:20021",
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
             { name: bench, listen: \"127.0.0.1:20021\", routes: [\"nats://127.0.0.1:20001\", \"nats://127.0.0.1:20011\", \"nats://127.0.0.1:20021\"] }\n"
        );
    }

    #[test]
    fn version_is_what_follows_its_mark() {
        let mut echo = Command::new("echo");
        echo.arg("etcd Version: 3.6.8\nGit SHA:");
        assert_eq!(version(echo, "etcd Version: ").expect("a version"), "3.6.8");
        assert!(version(Command::new("true"), "v=").is_err());
    }
}
