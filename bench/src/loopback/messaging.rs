//! Starts the clusters of other message brokers. They use their default settings, except that they
//! keep three copies and sync before each acknowledgement.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::system::Ports;

/// The id of every Kafka cluster in the benchmark: 16 bytes in base64.
const KAFKA_CLUSTER: &str = "ZmxpbmJlbmNobWFya3MuLg";

/// Finds the one entry in `folder` whose name is `prefix`, a version and `suffix`. Returns its path
/// and the version.
pub(super) fn versioned(folder: &Path, prefix: &str, suffix: &str) -> Result<(PathBuf, String)> {
    let entries = fs::read_dir(folder).with_context(|| format!("read {}", folder.display()))?;
    for entry in entries {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let version = name.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix));
        if let Some(version) = version.map(str::to_owned) {
            return Ok((path, version));
        }
    }
    anyhow::bail!("{} does not contain {prefix}VERSION{suffix}", folder.display())
}

/// Returns the commands that start the RabbitMQ servers, preceded by `epmd`, through which they
/// discover each other.
pub(super) fn rabbitmq(
    program: &Path,
    ports: Ports,
    nodes: u16,
    folder: &Path,
) -> Result<Vec<Command>> {
    // The servers read their shared secret from the user's home directory.
    write(&folder.join(".erlang.cookie"), "bench")?;
    restrict(&folder.join(".erlang.cookie"))?;

    let epmd_port = ports.http(0).to_string();
    let with_home = |program: &Path| {
        let mut command = Command::new(program);
        command.env("HOME", folder).env("ERL_EPMD_PORT", &epmd_port);
        command
    };
    let mut epmd = with_home(Path::new("epmd"));
    epmd.args(["-address", "127.0.0.1", "-port", &epmd_port]);
    let mut commands = vec![epmd];

    for node in 0..nodes {
        let node_dir = folder.join(node.to_string());
        fs::create_dir_all(&node_dir)
            .with_context(|| format!("create the directory {}", node_dir.display()))?;
        write(&node_dir.join("rabbitmq.conf"), &rabbitmq_settings(ports, node, nodes))?;
        write(&node_dir.join("plugins"), "[].")?;
        let mut command = with_home(&program.join("sbin/rabbitmq-server"));
        command
            // This makes the script replace itself with the server.
            .env("RUNNING_UNDER_SYSTEMD", "true")
            .env("RABBITMQ_CONF_ENV_FILE", "/dev/null")
            .env("RABBITMQ_NODENAME", format!("node{node}@localhost"))
            .env("RABBITMQ_DIST_PORT", ports.peer(node).to_string())
            .env("RABBITMQ_CONFIG_FILE", node_dir.join("rabbitmq.conf"))
            .env("RABBITMQ_ENABLED_PLUGINS_FILE", node_dir.join("plugins"))
            .env("RABBITMQ_MNESIA_BASE", node_dir.join("data"))
            .env("RABBITMQ_LOG_BASE", node_dir.join("log"))
            .env(
                "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
                "-kernel inet_dist_use_interface {127,0,0,1}",
            );
        commands.push(command);
    }
    Ok(commands)
}

fn rabbitmq_settings(ports: Ports, node: u16, nodes: u16) -> String {
    let members = (0..nodes).map(|other| {
        format!("cluster_formation.classic_config.nodes.{} = node{other}@localhost\n", other + 1)
    });
    format!(
        "listeners.tcp.1 = 127.0.0.1:{}\n\
         cluster_formation.peer_discovery_backend = classic_config\n{}",
        ports.client(node),
        members.collect::<String>(),
    )
}

/// Counts how often a RabbitMQ server has logged the arrival of another server. In each pair of
/// servers, one logs the other's arrival.
pub(super) fn rabbitmq_peer_connections(folder: &Path, nodes: u16) -> usize {
    let log = |node| folder.join(format!("{node}/log/node{node}@localhost.log"));
    let logs = (0..nodes).filter_map(|node| fs::read_to_string(log(node)).ok());
    logs.map(|log| log.matches("rabbit on node node").count()).sum()
}

/// Formats the Kafka brokers' storage and returns the commands that start them. The brokers also
/// act as controllers.
pub(super) fn kafka(jars: &Path, ports: Ports, nodes: u16, folder: &Path) -> Result<Vec<Command>> {
    let java = |class: &str| {
        let mut command = Command::new("java");
        command.arg("-Xmx512m").arg("-cp").arg(jars.join("*")).arg(class);
        command
    };

    let mut commands = Vec::new();
    for node in 0..nodes {
        let node_dir = folder.join(node.to_string());
        let file = folder.join(format!("{node}.properties"));
        write(&file, &kafka_settings(ports, node, nodes, &node_dir))?;

        let mut format = java("kafka.tools.StorageTool");
        format.args(["format", "-t", KAFKA_CLUSTER, "-c"]).arg(&file);
        let output = format.output().context("start java")?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "failed to format Kafka's storage: {}", stderr.trim());

        let mut command = java("kafka.Kafka");
        command.arg(&file);
        commands.push(command);
    }
    Ok(commands)
}

fn kafka_settings(ports: Ports, node: u16, nodes: u16, data: &Path) -> String {
    let voters: Vec<String> =
        (0..nodes).map(|node| format!("{node}@127.0.0.1:{}", ports.peer(node))).collect();
    let client = format!("CLIENT://127.0.0.1:{}", ports.client(node));
    format!(
        "process.roles=broker,controller\n\
         node.id={node}\n\
         controller.quorum.voters={}\n\
         listeners={client},CONTROLLER://127.0.0.1:{}\n\
         advertised.listeners={client}\n\
         inter.broker.listener.name=CLIENT\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT\n\
         log.dirs={}\n\
         log.flush.interval.messages=1\n\
         min.insync.replicas=2\n\
         default.replication.factor={nodes}\n\
         offsets.topic.replication.factor={nodes}\n\
         group.initial.rebalance.delay.ms=0\n",
        voters.join(","),
        ports.peer(node),
        data.display(),
    )
}

fn write(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("write {}", path.display()))
}

/// Makes a file readable only by its owner.
fn restrict(path: &Path) -> Result<()> {
    use std::os::unix::fs::PermissionsExt as _;
    let owner_only = fs::Permissions::from_mode(0o400);
    fs::set_permissions(path, owner_only)
        .with_context(|| format!("restrict the permissions of {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_know_each_other_and_listen_on_loopback() {
        let rabbitmq = rabbitmq_settings(Ports(20_000), 1, 3);
        assert!(rabbitmq.starts_with("listeners.tcp.1 = 127.0.0.1:20010\n"), "{rabbitmq}");
        assert!(rabbitmq.ends_with("classic_config.nodes.3 = node2@localhost\n"), "{rabbitmq}");
        let kafka = kafka_settings(Ports(20_000), 2, 3, Path::new("/data/2"));
        for line in [
            "controller.quorum.voters=0@127.0.0.1:20001,1@127.0.0.1:20011,2@127.0.0.1:20021",
            "listeners=CLIENT://127.0.0.1:20020,CONTROLLER://127.0.0.1:20021",
            "log.flush.interval.messages=1",
        ] {
            assert!(kafka.lines().any(|setting| setting == line), "{kafka}");
        }
    }
}
