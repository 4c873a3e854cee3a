//! INFO and the related commands that report on the node itself.

use std::fmt::Display;

use bytes::Bytes;
use flin_commands::arguments::integer;
use flin_commands::redis::json;
use flin_commands::{Mode, errors};
use flin_groups::routing::requests::Topology;
use flin_groups::routing::roles::ClusterRole;
use flin_resp::Value;

use super::all_nodes::name_of;
use crate::api::resp::clients::Blocking;
use crate::api::resp::session::REDIS_VERSION;
use crate::api::resp::stats::{CommandCounts, percentile_us};
use crate::api::resp::{Port, RespOptions};
use crate::procfs::{host_memory_bytes, process_bytes};

/// Executes `WAIT replicas timeout` or `WAITAOF local replicas timeout`. There is nothing to wait
/// for, because a majority has already synced every acknowledged write.
pub(super) fn wait(topology: &Topology, arguments: &[Bytes]) -> Value {
    let followers = topology.cluster.as_ref().and_then(|cluster| {
        cluster.data_groups().map(|group| cluster.replicas_of(group).len() / 2).min()
    });
    let followers = Value::Integer(followers.unwrap_or(0) as i64);
    match arguments.iter().map(integer).collect::<Result<Vec<_>, _>>().as_deref() {
        Err(error) => error.clone(),
        Ok([.., i64::MIN..0]) => errors::static_error("ERR timeout is negative"),
        Ok([_, _]) => followers,
        Ok(_) => Value::Array(vec![Value::Integer(1), followers]),
    }
}

/// The address that a standby or a demoted cluster gives for its master. It has no connection to
/// one, but clients expect the fields.
const NO_MASTER_HOST: &str = "0.0.0.0";

/// Returns whether the node presents itself as a master. A cluster that rejects clients appears as
/// a replica whose link is down, so that clients send it neither writes nor reads.
pub(super) fn is_master(port: &Port) -> bool {
    port.services.router().role().appears_primary
}

/// Executes `ROLE`.
pub(super) fn role(port: &Port) -> Value {
    Value::Array(match is_master(port) {
        true => vec![Value::text("master"), Value::Integer(0), Value::Array(Vec::new())],
        false => vec![
            Value::text("slave"),
            Value::text(NO_MASTER_HOST),
            Value::Integer(0),
            Value::text("connect"),
            Value::Integer(-1),
        ],
    })
}

/// Executes `LASTSAVE`.
pub(super) fn last_save(options: &RespOptions) -> Value {
    Value::Integer((options.clock.now().0 / 1_000).cast_signed())
}

/// Executes `BGSAVE [SCHEDULE]`. Client libraries check the first three words of the reply.
pub(super) fn background_save(arguments: &[Bytes]) -> Value {
    if arguments.len() > 1
        || arguments.iter().any(|argument| !argument.eq_ignore_ascii_case(b"schedule"))
    {
        return errors::SYNTAX;
    }
    Value::Simple(
        "Background saving started and finished: all writes are on disk, no RDB file is made"
            .into(),
    )
}

/// Returns the list of modules for `MODULE LIST` and `HELLO`. The JSON commands are built in, but
/// clients look for the module before they use them.
pub(in crate::api::resp) fn modules() -> Value {
    Value::Array(vec![Value::map([
        ("name", Value::text(json::MODULE_NAME)),
        ("ver", Value::Integer(json::MODULE_VERSION)),
        ("path", Value::text("")),
        ("args", Value::Array(Vec::new())),
    ])])
}

fn module_line() -> String {
    let name = json::MODULE_NAME;
    let version = json::MODULE_VERSION;
    format!("name={name},ver={version},api=1,filters=0,usedby=[],using=[],options=[]")
}

/// Returns whether INFO with the arguments `sections` includes the section `name`.
pub(in crate::api::resp) fn is_wanted(name: &str, sections: &[Bytes]) -> bool {
    let is_named =
        |name: &str| sections.iter().any(|section| section.eq_ignore_ascii_case(name.as_bytes()));
    (sections.is_empty() && !matches!(name, "Commandstats" | "Latencystats"))
        || [name, "all", "default", "everything"].into_iter().any(is_named)
}

/// Executes `INFO [section ...]`, except for the `Keyspace` section.
pub(super) fn info(port: &Port, topology: &Topology, sections: &[Bytes]) -> Value {
    let options = &port.options;
    let called = || options.stats.commands().filter(|counts| counts.calls > 0);
    let cluster_enabled = u8::from(options.mode == Mode::Redirect);
    let error_stat = |(code, count)| (format!("errorstat_{code}"), format!("count={count}"));

    let all: [(&str, &dyn Fn() -> String); 13] = [
        ("Server", &|| lines(server(port, topology))),
        ("Clients", &|| lines(clients(port))),
        ("Memory", &|| lines(memory(port))),
        ("Persistence", &|| lines(persistence(port, topology))),
        ("Stats", &|| lines(stats(port))),
        ("Replication", &|| lines(replication(port))),
        ("CPU", &|| lines(cpu().unwrap_or_default())),
        ("Modules", &|| lines([("module", module_line())])),
        ("Errorstats", &|| lines(options.stats.error_codes().into_iter().map(error_stat))),
        ("Cluster", &|| lines([("cluster_enabled", cluster_enabled.to_string())])),
        ("Flin", &|| lines(flin(port, topology))),
        ("Commandstats", &|| lines(called().map(command_stat))),
        ("Latencystats", &|| lines(called().map(latency_stat))),
    ];

    let wanted = all.into_iter().filter(|(name, _)| is_wanted(name, sections));
    let texts: Vec<_> = wanted.map(|(name, lines)| format!("# {name}\r\n{}", lines())).collect();
    Value::Verbatim(texts.join("\r\n").into())
}

type Fields = Vec<(&'static str, String)>;

fn command_stat(CommandCounts { name, calls, errors, latency }: CommandCounts) -> (String, String) {
    let usec = latency.sum_us;
    let mean = latency.sum_us as f64 / calls as f64;
    let times = format!("calls={calls},usec={usec},usec_per_call={mean:.2}");
    (format!("cmdstat_{name}"), format!("{times},rejected_calls=0,failed_calls={errors}"))
}

fn latency_stat(CommandCounts { name, latency, .. }: CommandCounts) -> (String, String) {
    let [p50, p99, p999] = [500, 990, 999]
        .map(|permille| percentile_us(&latency.buckets, permille, latency.max_us) as f64);
    (
        format!("latency_percentiles_usec_{name}"),
        format!("p50={p50:.3},p99={p99:.3},p99.9={p999:.3}"),
    )
}

fn server(port: &Port, topology: &Topology) -> Fields {
    let uptime_s = port.started.elapsed().as_secs();
    vec![
        ("redis_version", REDIS_VERSION.into()),
        ("flin_version", env!("CARGO_PKG_VERSION").into()),
        ("redis_mode", port.options.redis_mode().into()),
        ("os", std::env::consts::OS.into()),
        ("arch_bits", usize::BITS.to_string()),
        ("process_id", std::process::id().to_string()),
        ("run_id", format!("{:040x}", topology.node.0)),
        ("tcp_port", port.address.port().to_string()),
        ("server_time_usec", (port.options.clock.now().0 * 1_000).to_string()),
        ("uptime_in_seconds", uptime_s.to_string()),
        ("uptime_in_days", (uptime_s / 86_400).to_string()),
    ]
}

fn clients(port: &Port) -> Fields {
    let clients = port.options.stats.clients();
    let blocked = clients.iter().filter(|info| *info.blocking.borrow() == Blocking::Waiting);
    let subscribed = clients.iter().filter(|info| info.labels().subscriptions != [0; 3]);
    vec![
        ("connected_clients", port.options.stats.connections().to_string()),
        ("blocked_clients", blocked.count().to_string()),
        ("pubsub_clients", subscribed.count().to_string()),
        ("maxclients", port.options.connections_max.to_string()),
    ]
}

/// Returns the `Memory` section. In a cache, `used_memory` is the size of the cluster's live data,
/// which `maxmemory` limits. Otherwise it is the resident memory of the process.
fn memory(port: &Port) -> Fields {
    let options = &port.options;
    let [resident, peak] = ["VmRSS:", "VmHWM:"].map(|name| process_bytes(name).unwrap_or(0));
    let total = host_memory_bytes().unwrap_or(0);
    let setting = |name, default: &str| {
        let found = options.settings.iter().find(|(other, _)| other == name);
        found.map_or(default, |(_, value)| value).to_owned()
    };
    let human = |bytes: u64| format!("{:.2}M", bytes as f64 / f64::from(1 << 20));

    let limit = setting("maxmemory", "0");
    let used = if limit == "0" { resident } else { port.services.router().data_bytes() };
    let peak = peak.max(used);

    vec![
        ("used_memory", used.to_string()),
        ("used_memory_human", human(used)),
        ("used_memory_rss", resident.to_string()),
        ("used_memory_peak", peak.to_string()),
        ("used_memory_peak_human", human(peak)),
        ("used_memory_peak_perc", format!("{:.2}%", 100.0 * used as f64 / peak.max(1) as f64)),
        ("total_system_memory", total.to_string()),
        ("total_system_memory_human", human(total)),
        // The allocator wastes almost no memory, and the size of the data on disk says nothing
        // about fragmentation.
        ("mem_fragmentation_ratio", "1.00".into()),
        ("mem_clients_normal", options.memory.reserved_bytes().to_string()),
        ("maxmemory", limit),
        ("maxmemory_policy", setting("maxmemory-policy", "noeviction")),
    ]
}

/// Returns the `Persistence` section. The statuses are constant because every acknowledged write is
/// on disk, and a node that cannot write its log stops.
fn persistence(port: &Port, topology: &Topology) -> Fields {
    let options = &port.options;
    let is_restoring = port.services.router().role().role == ClusterRole::Restoring;
    vec![
        ("loading", if topology.serving.is_ok() && !is_restoring { "0" } else { "1" }.into()),
        ("rdb_changes_since_last_save", "0".into()),
        ("rdb_bgsave_in_progress", "0".into()),
        ("rdb_last_save_time", (options.clock.now().0 / 1_000).to_string()),
        ("rdb_last_bgsave_status", "ok".into()),
        ("aof_enabled", "1".into()),
        ("aof_rewrite_in_progress", "0".into()),
        ("aof_last_write_status", "ok".into()),
    ]
}

fn replication(port: &Port) -> Fields {
    let mut fields = match is_master(port) {
        true => vec![("role", "master".into())],
        false => vec![
            ("role", "slave".into()),
            ("master_host", NO_MASTER_HOST.into()),
            ("master_port", "0".into()),
            ("master_link_status", "down".into()),
            ("slave_read_only", "1".into()),
        ],
    };

    fields.extend([
        ("connected_slaves", "0".into()),
        ("master_repl_offset", port.options.raft_metrics.entries_applied.get().to_string()),
    ]);
    fields
}

/// Returns the CPU time of the process, or `None` if `/proc` is unavailable.
fn cpu() -> Option<Fields> {
    /// Linux's `USER_HZ`.
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // Skip past the parenthesized process name, which may contain spaces.
    let mut ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11);
    let mut seconds =
        || Some(format!("{:.6}", ticks.next()?.parse::<f64>().ok()? / TICKS_PER_SECOND));
    Some(vec![("used_cpu_user", seconds()?), ("used_cpu_sys", seconds()?)])
}

fn stats(port: &Port) -> Fields {
    let stats = &port.options.stats;
    let calls: u64 = stats.commands().map(|counts| counts.calls).sum();
    let errors: u64 = stats.error_codes().values().sum();
    let [commands, input, output] = port.rates.get();
    let lookups = port.services.lookups();
    let kib = |bytes: u64| format!("{:.2}", bytes as f64 / 1_024.0);
    let [channels, patterns, shard_channels] = port.options.broker.subscriptions().name_counts();

    vec![
        ("total_connections_received", stats.connections_accepted.get().to_string()),
        ("rejected_connections", stats.connections_refused.get().to_string()),
        ("tracking_total_keys", port.tracker.key_count().to_string()),
        ("total_commands_processed", calls.to_string()),
        ("total_error_replies", errors.to_string()),
        ("total_net_input_bytes", stats.input_bytes.get().to_string()),
        ("total_net_output_bytes", stats.output_bytes.get().to_string()),
        ("instantaneous_ops_per_sec", commands.to_string()),
        ("instantaneous_input_kbps", kib(input)),
        ("instantaneous_output_kbps", kib(output)),
        ("expired_keys", port.options.raft_metrics.keys_expired.get().to_string()),
        ("evicted_keys", port.options.raft_metrics.keys_evicted.get().to_string()),
        ("keyspace_hits", lookups.hits.to_string()),
        ("keyspace_misses", lookups.misses.to_string()),
        ("pubsub_channels", channels.to_string()),
        ("pubsub_patterns", patterns.to_string()),
        ("pubsubshard_channels", shard_channels.to_string()),
        ("acl_access_denied_auth", stats.wrong_passwords.get().to_string()),
    ]
}

fn flin(port: &Port, topology: &Topology) -> Fields {
    let options = &port.options;
    let missing =
        options.broker.unresponsive_nodes().into_iter().map(|node| name_of(topology, node));
    let led = topology.leaders.iter().filter(|leader| **leader == Some(topology.node)).count();
    let leaderless = topology.leaders.iter().filter(|leader| leader.is_none()).count();

    let mut fields = vec![
        ("node_id", topology.node.to_string()),
        ("serving", if topology.serving.is_ok() { "yes" } else { "no" }.into()),
    ];
    if let Some(cluster) = &topology.cluster {
        fields.extend([
            ("cluster_id", cluster.cluster_id.to_string()),
            ("cluster_role", port.services.router().role().role.name().into()),
            ("members", cluster.members.len().to_string()),
            ("partitions", cluster.partitions.to_string()),
            ("replication_factor", cluster.replication_factor.to_string()),
            ("partitions_led_here", led.to_string()),
            ("partitions_without_known_leader", leaderless.to_string()),
            ("missing_nodes", missing.collect::<Vec<_>>().join(",")),
        ]);
    }
    fields
}

/// Formats the `name:value` lines of INFO and CLUSTER INFO.
pub(super) fn lines(fields: impl IntoIterator<Item = (impl Display, String)>) -> String {
    fields
        .into_iter()
        .map(|(name, value)| format!("{name}:{value}\r\n"))
        .collect::<Vec<_>>()
        .concat()
}
