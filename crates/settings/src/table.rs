//! The table of settings. A new setting is one entry in it.

use core::net::SocketAddr;
use std::path::PathBuf;

use flin_families::KeyFamilies;

use crate::Kind;
use crate::value::{FromValue, Value};

/// A setting as it is declared in the table.
#[derive(Debug)]
pub struct Setting {
    /// Its name in the configuration file; see also [`flag_name`], [`variable_name`] and
    /// [`field_name`](crate::field_name).
    pub key: &'static str,
    /// Its type and allowed values.
    pub kind: Kind,
    /// `None` if the setting must be given.
    pub default: Option<&'static str>,
    /// Whether `spec.config` of a FlinCluster has a field for it, which the operator passes on to
    /// the nodes.
    pub in_spec: bool,
    documentation: &'static str,
}

impl Setting {
    /// What the setting does, in one paragraph: the documentation of its field in [`Settings`].
    pub fn description(&self) -> &'static str {
        self.documentation.trim_start()
    }
}

/// The name of a setting on the command line, without the dashes before it: `max-connections`.
pub fn flag_name(key: &str) -> String {
    key.replace('_', "-")
}

/// The name of a setting in the environment: `FLIN_MAX_CONNECTIONS`.
pub fn variable_name(key: &str) -> String {
    format!("FLIN_{}", key.to_uppercase())
}

/// The setting with this key.
pub fn find(key: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.key == key)
}

macro_rules! is_in_spec {
    () => {
        false
    };
    (in_spec) => {
        true
    };
}

macro_rules! settings {
    ($($(#[doc = $line:literal])+ $key:ident: $type:ty = $default:expr, $kind:expr $(, $in_spec:ident)?;)+) => {
        /// The values of all settings of a node.
        #[derive(Clone, Debug)]
        pub struct Settings {
            $($(#[doc = $line])+ pub $key: $type,)+
        }

        /// Every setting, in the order of the documentation.
        pub const SETTINGS: &[Setting] = &[
            $(Setting {
                key: stringify!($key),
                kind: $kind,
                default: $default,
                in_spec: is_in_spec!($($in_spec)?),
                documentation: concat!($($line),+),
            },)+
        ];

        impl Settings {
            /// Takes the value of each setting from `value_of`, which must return one of the
            /// setting's own kind.
            ///
            /// # Errors
            /// The first error of `value_of`.
            pub fn from_values<E>(
                mut value_of: impl FnMut(&'static Setting) -> Result<Value, E>,
            ) -> Result<Settings, E> {
                let mut value = |key| value_of(find(key).expect("the key is in the table"));
                Ok(Settings {
                    $($key: <$type>::from_value(&value(stringify!($key))?)
                        .expect("a test checks that the kind of each setting fits its field"),)+
                })
            }

            /// The name and value of every setting. Secrets are not among them, only the names of
            /// their files.
            pub fn listing(&self) -> Vec<(String, String)> {
                vec![$((stringify!($key).to_owned(), self.$key.to_text()),)+]
            }
        }
    };
}

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;

// name: type = default, kind and allowed values[, in_spec];
//
// The operator hashes the settings that are `in_spec` in the order of this table, and restarts pods
// when the hash changes: do not reorder them.
settings! {
    /// The name of the node; in Kubernetes the name of its pod. A node that is named in the
    /// bootstrap file forms the cluster together with the others named there. Any other node joins
    /// it.
    node_name: String = None, Kind::Text;
    /// The directory of the node's log and state. Only one process may use it at a time.
    data_dir: PathBuf = Some("/var/lib/flin"), Kind::Path;
    /// The file with the cluster's id, number of partitions, replication factor, phase and first
    /// members.
    bootstrap_file: PathBuf = Some("/etc/flin/bootstrap/cluster.json"), Kind::Path;
    /// The key families of a new cluster: prefixes in which one `*` stands for a name. All keys
    /// with the same prefix share a partition. If it is empty, a new cluster gets `bull:*:`, and an
    /// existing one keeps its families. A node does not start with other families than its cluster
    /// has.
    key_families: Option<KeyFamilies> = Some(""), Kind::OptionalKeyFamilies;
    /// A TOML file with settings of this table, except this one. The node starts without the file
    /// if it is the default one, and refuses to start if a file that was named does not exist.
    config_file: Option<PathBuf> = Some("/etc/flin/flin.toml"), Kind::OptionalPath;

    /// The file with the password of clients: `AUTH` in RESP, `authorization: Bearer` in gRPC.
    client_password_file: Option<PathBuf> = Some("/etc/flin/secrets/client-password"), Kind::OptionalPath;
    /// The file with the secret by which the nodes of a cluster authenticate each other.
    peer_secret_file: Option<PathBuf> = Some("/etc/flin/secrets/peer-secret"), Kind::OptionalPath;
    /// Whether the node starts without a password or peer secret if its file does not exist. Use it
    /// only in networks where everybody may do everything.
    allow_no_auth: bool = Some("false"), Kind::Flag;
    /// The time in milliseconds for which the previous password or peer secret stays valid after
    /// its file has changed. All nodes and clients must get the new one in this time.
    secret_grace_ms: u64 = Some("600000"), Kind::Number { min: 0, max: 604_800_000 };
    /// The directory with the files `tls.crt`, `tls.key`, `ca.crt` and `mode`, which may change
    /// while the node runs. TLS is off if it is the default directory and has none of them.
    tls_dir: Option<PathBuf> = Some("/etc/flin/tls"), Kind::OptionalPath;
    /// The file with the password of the user `flin-operator`, which has all rights and
    /// which no ACL command can change. While the file does not exist, there is no such user.
    operator_password_file: Option<PathBuf> = Some("/etc/flin/secrets/operator-password"), Kind::OptionalPath;
    /// The file with the password of the user `flin-metrics`, which may only read `/metrics` and
    /// run `INFO`. While the file does not exist, there is no such user.
    metrics_password_file: Option<PathBuf> = Some("/etc/flin/secrets/metrics-password"), Kind::OptionalPath;
    /// Whether `/metrics` asks for the credentials of a user who may run `INFO`.
    http_auth: bool = Some("false"), Kind::Flag;
    /// What the audit log records, as JSON lines on standard output: nothing, refused logins and
    /// requests, or also logins and administration.
    audit_log: String = Some("all"), Kind::OneOf(&["off", "refusals", "all"]);

    /// The address for Redis clients. The node answers every command there and forwards it to the
    /// leader of the key.
    resp_address: SocketAddr = Some("0.0.0.0:6380"), Kind::Address;
    /// The address for gRPC: keys, administration, reflection and health.
    grpc_address: SocketAddr = Some("0.0.0.0:6381"), Kind::Address;
    /// The address for HTTP: the console, `/healthz`, `/readyz` and `/metrics`.
    http_address: SocketAddr = Some("0.0.0.0:6382"), Kind::Address;
    /// The address for other nodes. They connect to `advertised_peer_address`.
    peer_address: SocketAddr = Some("0.0.0.0:6383"), Kind::Address;
    /// The address for Redis Cluster clients. For a key with its leader on another node they get
    /// `MOVED` with that node's `advertised_client_address`.
    cluster_resp_address: SocketAddr = Some("0.0.0.0:6384"), Kind::Address;
    /// The host and port at which other nodes reach `peer_address`. A node that is named in the
    /// bootstrap file finds it there if it is not set. Any other node needs it to join.
    advertised_peer_address: Option<String> = Some(""), Kind::OptionalHostPort;
    /// The host and port at which clients reach `cluster_resp_address`. A node that is named in the
    /// bootstrap file finds it there if it is not set. Any other node needs it to join.
    advertised_client_address: Option<String> = Some(""), Kind::OptionalHostPort;
    /// The host and port at which a node that joins looks for members, after it has tried the first
    /// members. The host may resolve to many addresses, also to the node's own: the node tries
    /// each. In Kubernetes it is the headless Service.
    join_address: Option<String> = Some(""), Kind::OptionalHostPort;
    /// The failure zone of the node. The replicas of a partition are placed in different zones as
    /// far as possible.
    zone: Option<String> = Some(""), Kind::OptionalText;
    /// A JSON file that may appear and change while the node runs, with `clientAddress` and `zone`
    /// by node name. The first replaces `advertised_client_address`; the second is used if `zone`
    /// is not set.
    advertise_file: Option<PathBuf> = Some("/etc/flin/bootstrap/advertise.json"), Kind::OptionalPath;

    /// The log level, or a list of levels by module.
    log_level: String = Some("info"), Kind::LogFilter, in_spec;
    /// The format of the log, which is written to standard error.
    log_format: String = Some("text"), Kind::OneOf(&["text", "json"]);
    /// Requests that take at least this many milliseconds are listed by `SLOWLOG GET`.
    slowlog_threshold_ms: u64 = Some("50"), Kind::Number { min: 0, max: 3_600_000 }, in_spec;

    /// Whether `HELLO` names the server `redis` instead of `flin`. redis-py needs that for
    /// client-side caching.
    identify_as_redis: bool = Some("false"), Kind::Flag, in_spec;
    /// The number of connections that each port for clients (RESP, Redis Cluster and gRPC) accepts
    /// at the same time. Further ones are closed; Redis clients get an error before that.
    max_connections: usize = Some("10000"), Kind::Number { min: 1, max: 1_000_000 }, in_spec;
    /// The size of the largest request, with all its arguments. A payload of `RESTORE` above 16MiB
    /// does not count, and may have 64MiB.
    max_request_bytes: usize = Some("32MiB"), Kind::Bytes { min: 64 << 10, max: 48 * MIB }, in_spec;

    /// The number of threads that serve Redis clients and execute their commands. With 0 there is
    /// one for each processor of the node. In a pod only those count that it requests, but at least
    /// two.
    event_loops: usize = Some("0"), Kind::Number { min: 0, max: 256 }, in_spec;

    /// The memory of the node; caches and buffers are parts of it. A quarter is for requests and
    /// replies of clients: when it is in use, clients get an error that tells them to try later. If
    /// it is not set: the limit of the node's control group, or 1GiB if there is none.
    memory_bytes: Option<u64> = Some(""), Kind::OptionalBytes { min: 128 * MIB, max: TIB };
    /// The memory for blocks of data that were read from disk. If it is not set: a sixteenth of
    /// `memory_bytes`. Indexes and filters that need more take it from the cache of records.
    block_cache_bytes: Option<u64> = Some(""), Kind::OptionalBytes { min: MIB, max: TIB }, in_spec;
    /// The size of a write buffer (memtable). Recent writes take up to four times as much. If it is
    /// not set: a thirty-second of `memory_bytes`.
    write_buffer_bytes: Option<u64> = Some(""), Kind::OptionalBytes { min: MIB, max: 64 * GIB }, in_spec;

    /// The size of one file of the raft log.
    log_segment_bytes: u64 = Some("16MiB"), Kind::Bytes { min: MIB, max: GIB };
    /// The disk space for the raft log, at least four times `log_segment_bytes`. Above it the
    /// oldest quarter is removed. While the disk has room, the log grows to twice this size for a
    /// follower that is down, and to eight times, or the size of the data, for one that catches up.
    /// Followers that need removed entries get a snapshot. On a volume below 4GiB the default is an
    /// eighth of the volume.
    log_budget_bytes: u64 = Some("512MiB"), Kind::Bytes { min: 4 * MIB, max: TIB }, in_spec;
    /// The space of the data volume that is kept free. A node with less refuses writes that need
    /// space, and serves reads and deletes. If it is not set: a tenth of the volume, at least
    /// 512MiB and at most 1GiB, and never more than half of the volume.
    disk_reserve_bytes: Option<u64> = Some(""), Kind::OptionalBytes { min: MIB, max: TIB };
    /// How fast the node reads all its data in the background, again and again, to find damaged
    /// files before a client or a repair needs them. The default reads 50GiB in seven hours.
    scrub_bytes_per_second: u64 = Some("2MiB"), Kind::Bytes { min: 1 << 10, max: GIB };
    /// For caches: the size of the live data of the whole cluster, keys and values counted once,
    /// above which keys are evicted. If it is not set, nothing is evicted. It must be the same on
    /// all nodes.
    evict_above_bytes: Option<u64> = Some(""), Kind::OptionalBytes { min: MIB, max: 1024 * TIB }, in_spec;
    /// Which keys are evicted above `evict_above_bytes`, as `maxmemory-policy` in Redis. `volatile`
    /// policies take only keys with a time to live; `allkeys` policies also others, except queues,
    /// streams and topics. `ttl` takes those that expire soonest, and `lru` those that were used
    /// longest ago; `lfu` does the same. If no key may be evicted, writes that add data get `OOM`.
    /// It must be the same on all nodes.
    eviction_policy: String = Some("volatile-ttl"), Kind::OneOf(&[
        "noeviction", "volatile-ttl", "volatile-lru", "volatile-lfu", "volatile-random",
        "allkeys-lru", "allkeys-lfu", "allkeys-random",
    ]), in_spec;

    /// The length of a raft tick in milliseconds.
    tick_ms: u64 = Some("100"), Kind::Number { min: 10, max: 10_000 };
    /// The election timeout in ticks. Each follower waits a random time between this and twice as
    /// long.
    election_ticks: u32 = Some("8"), Kind::Number { min: 2, max: 1_000 };
    /// The time between two heartbeats of a leader in ticks, less than `election_ticks`.
    heartbeat_ticks: u32 = Some("2"), Kind::Number { min: 1, max: 500 };
    /// Whether a leader answers reads alone for about half a second after a majority confirmed it.
    /// Turn it off if machines can be paused without their clocks counting the pause, as some
    /// hypervisors do. Every read then costs a round trip between nodes.
    lease_reads: bool = Some("true"), Kind::Flag, in_spec;
    /// The longest time in milliseconds that a node takes to stop: it hands its leaderships over
    /// and answers the requests that it accepted.
    shutdown_grace_ms: u64 = Some("20000"), Kind::Number { min: 0, max: 600_000 };

    /// Whether `http_address` serves the web console. It has the same users and rights as the other
    /// ports.
    console: bool = Some("true"), Kind::Flag, in_spec;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_is_an_allowed_value() {
        for setting in SETTINGS {
            if let Some(default) = setting.default {
                assert!(setting.kind.parse(default).is_ok(), "{}", setting.key);
            }
            assert!(!setting.description().is_empty());
        }
    }

    #[test]
    fn every_highest_value_fits_the_field() {
        let highest = |setting: &'static Setting| {
            let text = match setting.kind.bounds() {
                Some((_, max)) => max.to_string(),
                None => setting.default.unwrap_or("demo-0").to_owned(),
            };
            setting.kind.parse(&text)
        };
        Settings::from_values(highest).unwrap();
    }
}
