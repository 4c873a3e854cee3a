//! INFO, CONFIG and TIME: what the node tells about itself.

use std::fmt::Write;

use bytes::Bytes;
use flin_commands::Mode;
use flin_commands::errors;
use flin_commands::redis::arguments::integer;
use flin_data::database::Database;
use flin_data::read::matches;
use flin_groups::routing::requests::Topology;
use flin_resp::Value;

use crate::pubsub::event_filter;
use crate::resp::clients::Blocking;
use crate::resp::session::REDIS_VERSION;
use crate::resp::{Port, RespOptions};

/// Answers `CONFIG name`; `arguments` begin with the subcommand's name, their number is right.
pub(super) fn config(options: &RespOptions, name: &str, arguments: &[Bytes]) -> Value {
    match name {
        "get" => get(options, &arguments[1..]),
        "resetstat" => {
            errors::constant("ERR CONFIG RESETSTAT is not supported: counters only grow")
        }
        "rewrite" => errors::constant(
            "ERR CONFIG REWRITE is not supported: the configuration belongs to whoever runs the node",
        ),
        _ => errors::constant(
            "ERR CONFIG SET is not supported: change the flag, environment variable or file and \
             restart the node",
        ),
    }
}

fn get(options: &RespOptions, patterns: &[Bytes]) -> Value {
    let wanted =
        |name: &str| patterns.iter().any(|p| matches(&p.to_ascii_lowercase(), name.as_bytes()));
    let events = (event_filter::NAME.to_owned(), options.broker.event_setting.get().to_string());
    // With more than one, StackExchange.Redis stays a plain client although CLUSTER NODES replies.
    let count = if options.mode == Mode::Proxy { Database::COUNT } else { 1 };
    let databases = ("databases".to_owned(), count.to_string());
    let pairs =
        options.settings.iter().chain([&databases, &events]).filter(|(name, _)| wanted(name));
    Value::Map(pairs.map(|(name, value)| (text(name), text(value))).collect())
}

fn text(text: &str) -> Value {
    Value::bulk(text.to_owned())
}

/// `WAIT replicas timeout` and `WAITAOF local replicas timeout`. A majority has synced every write that was acknowledged.
pub(super) fn wait(topology: &Topology, arguments: &[Bytes]) -> Value {
    let followers = topology.cluster.as_ref().and_then(|cluster| {
        cluster.data_groups().map(|group| cluster.replicas_of(group).len() / 2).min()
    });
    let followers = Value::Integer(followers.unwrap_or(0) as i64);
    match arguments.iter().map(integer).collect::<Result<Vec<_>, _>>().as_deref() {
        Err(error) => error.clone(),
        Ok([.., i64::MIN..0]) => errors::constant("ERR timeout is negative"),
        Ok([_, _]) => followers,
        Ok(_) => Value::Array(vec![Value::Integer(1), followers]),
    }
}

/// `ROLE`
pub(super) fn role() -> Value {
    Value::Array(vec![Value::text("master"), Value::Integer(0), Value::Array(Vec::new())])
}

/// `LASTSAVE`
pub(super) fn last_save(options: &RespOptions) -> Value {
    Value::Integer((options.clock.now().0 / 1_000).cast_signed())
}

/// Whether INFO with the arguments `sections` has the section `name`.
pub(in crate::resp) fn is_wanted(name: &str, sections: &[Bytes]) -> bool {
    let is_named = |name: &str| sections.iter().any(|it| it.eq_ignore_ascii_case(name.as_bytes()));
    sections.is_empty() || [name, "all", "default", "everything"].into_iter().any(is_named)
}

/// `INFO [section ...]`, without `Keyspace`.
pub(super) fn info<R>(port: &Port<R>, topology: &Topology, sections: &[Bytes]) -> Value {
    let mut text = String::new();
    for (name, fields) in [
        ("Server", server(port, topology)),
        ("Clients", clients(port)),
        ("Memory", memory(&port.options)),
        ("Persistence", persistence(topology)),
        ("Stats", stats(port)),
        ("Replication", vec![("role", "master".into()), ("connected_slaves", "0".into())]),
        ("Cluster", vec![("cluster_enabled", enabled(port).into())]),
        ("Flin", flin(topology)),
        ("Commandstats", Vec::new()),
    ] {
        if !is_wanted(name, sections) || (name == "Commandstats" && sections.is_empty()) {
            continue;
        }
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        line(&mut text, format_args!("# {name}"));
        for (field, value) in fields {
            line(&mut text, format_args!("{field}:{value}"));
        }
        if name == "Commandstats" {
            for counts in port.options.stats.commands().filter(|counts| counts.calls > 0) {
                let (name, calls, errors) = (counts.name, counts.calls, counts.errors);
                let (usec, mean) =
                    (counts.latency.sum_us, counts.latency.sum_us as f64 / calls as f64);
                line(
                    &mut text,
                    format_args!(
                        "cmdstat_{name}:calls={calls},usec={usec},usec_per_call={mean:.2},\
                         rejected_calls=0,failed_calls={errors}"
                    ),
                );
            }
        }
    }
    Value::Verbatim(text.into())
}

type Fields = Vec<(&'static str, String)>;

fn server<R>(port: &Port<R>, topology: &Topology) -> Fields {
    let uptime_s = port.started.elapsed().as_secs();
    vec![
        ("redis_version", REDIS_VERSION.into()),
        ("flin_version", env!("CARGO_PKG_VERSION").into()),
        ("redis_mode", if enabled(port) == "1" { "cluster" } else { "standalone" }.into()),
        ("os", std::env::consts::OS.into()),
        ("arch_bits", usize::BITS.to_string()),
        ("process_id", std::process::id().to_string()),
        ("run_id", format!("{:040x}", topology.node.0)),
        ("tcp_port", port.address.port().to_string()),
        ("uptime_in_seconds", uptime_s.to_string()),
        ("uptime_in_days", (uptime_s / 86_400).to_string()),
    ]
}

fn clients<R>(port: &Port<R>) -> Fields {
    let blocked = port
        .connections
        .cards()
        .into_iter()
        .filter(|info| *info.blocking.borrow() == Blocking::Waiting);
    vec![
        ("connected_clients", port.options.stats.connections().to_string()),
        ("blocked_clients", blocked.count().to_string()),
        ("maxclients", port.options.connections_max.to_string()),
    ]
}

/// The resident memory of the process. Data are on disk, and `maxmemory` is their limit.
fn memory(options: &RespOptions) -> Fields {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kib = |name| status.split_once(name)?.1.split_whitespace().next()?.parse::<u64>().ok();
    let [used, peak] = ["VmRSS:", "VmHWM:"].map(|name| kib(name).unwrap_or(0) << 10);
    let setting = |name, default: &str| {
        let found = options.settings.iter().find(|(other, _)| other == name);
        found.map_or(default, |(_, value)| value).to_owned()
    };
    let human = |bytes: u64| format!("{:.2}M", bytes as f64 / f64::from(1 << 20));
    vec![
        ("used_memory", used.to_string()),
        ("used_memory_human", human(used)),
        ("used_memory_rss", used.to_string()),
        ("used_memory_peak", peak.to_string()),
        ("used_memory_peak_human", human(peak)),
        ("used_memory_peak_perc", format!("{:.2}%", 100.0 * used as f64 / peak.max(1) as f64)),
        ("mem_clients_normal", options.memory.reserved_bytes().to_string()),
        ("maxmemory", setting("maxmemory", "0")),
        ("maxmemory_policy", setting("maxmemory-policy", "noeviction")),
    ]
}

fn persistence(topology: &Topology) -> Fields {
    vec![
        ("loading", if topology.serving.is_ok() { "0" } else { "1" }.into()),
        ("aof_enabled", "1".into()),
    ]
}

fn stats<R>(port: &Port<R>) -> Fields {
    let stats = &port.options.stats;
    let calls: u64 = stats.commands().map(|counts| counts.calls).sum();
    let errors: u64 = stats.commands().map(|counts| counts.errors).sum();
    vec![
        ("total_connections_received", stats.connections_accepted().to_string()),
        ("rejected_connections", stats.connections_refused().to_string()),
        ("tracking_total_keys", port.tracker.key_count().to_string()),
        ("total_commands_processed", calls.to_string()),
        ("total_error_replies", (errors + stats.unknown_commands()).to_string()),
        ("total_net_input_bytes", stats.input_bytes().to_string()),
        ("total_net_output_bytes", stats.output_bytes().to_string()),
    ]
}

fn flin(topology: &Topology) -> Fields {
    let led = topology.leaders.iter().filter(|leader| **leader == Some(topology.node)).count();
    let leaderless = topology.leaders.iter().filter(|leader| leader.is_none()).count();
    let mut fields = vec![
        ("node_id", topology.node.to_string()),
        ("serving", if topology.serving.is_ok() { "yes" } else { "no" }.into()),
    ];
    if let Some(cluster) = &topology.cluster {
        fields.extend([
            ("cluster_id", cluster.cluster_id.to_string()),
            ("members", cluster.members.len().to_string()),
            ("partitions", cluster.partitions.to_string()),
            ("replication_factor", cluster.replication_factor.to_string()),
            ("partitions_led_here", led.to_string()),
            ("partitions_without_known_leader", leaderless.to_string()),
        ]);
    }
    fields
}

fn enabled<R>(port: &Port<R>) -> &'static str {
    match port.options.mode {
        Mode::Proxy => "0",
        Mode::Redirect => "1",
    }
}

fn line(text: &mut String, line: std::fmt::Arguments<'_>) {
    write!(text, "{line}\r\n").expect("writing to a string cannot fail");
}
