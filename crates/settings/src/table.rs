//! The table of settings. To add a setting, add one entry to the table.

use core::net::SocketAddr;
use std::path::PathBuf;

use flin_families::KeyFamilies;

use crate::Kind;
use crate::value::{FromValue, Value};

/// A setting as it is declared in the table.
#[derive(Debug)]
pub struct Setting {
    /// The setting's name in the configuration file. See also [`flag_name`], [`variable_name`] and
    /// [`field_name`](crate::field_name).
    pub key: &'static str,
    /// The setting's type and allowed values.
    pub kind: Kind,
    /// The default value, or `None` if the setting is required.
    pub default: Option<&'static str>,
    /// Whether the setting has a field in a FlinCluster's `spec.config`, which the operator passes
    /// on to the nodes.
    pub in_spec: bool,
    documentation: &'static str,
}

impl Setting {
    /// Returns a one-paragraph description of the setting, taken from the doc comment on its field
    /// in [`Settings`].
    pub fn description(&self) -> &'static str {
        self.documentation.trim_start()
    }
}

/// Returns a setting's command-line flag without the leading dashes, such as `max-connections`.
pub fn flag_name(key: &str) -> String {
    key.replace('_', "-")
}

/// Returns a setting's environment variable, such as `FLIN_MAX_CONNECTIONS`.
pub fn variable_name(key: &str) -> String {
    format!("FLIN_{}", key.to_uppercase())
}

/// Returns the setting with the given key.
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
    ($(
        $(#[doc = $line:literal])+
        $key:ident: $type:ty = $default:expr, $kind:expr $(, $in_spec:ident)?;
    )+) => {
        /// The values of all of a node's settings.
        #[derive(Clone, Debug)]
        pub struct Settings {
            $($(#[doc = $line])+ pub $key: $type,)+
        }

        /// All settings, in the order in which they are documented.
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
            /// Builds the settings by calling `value_of` for each one. `value_of` must return a
            /// value of the setting's kind.
            ///
            /// # Errors
            /// Returns the first error from `value_of`.
            pub fn from_values<E>(
                mut value_of: impl FnMut(&'static Setting) -> Result<Value, E>,
            ) -> Result<Settings, E> {
                let mut value = |key| value_of(find(key).expect("the key is in the table"));
                Ok(Settings {
                    $($key: <$type>::from_value(&value(stringify!($key))?)
                        .expect("a test checks that the kind of each setting fits its field"),)+
                })
            }

            /// Returns the name and value of every setting. The list contains no secrets, only the
            /// paths of the files that hold them.
            pub fn listing(&self) -> Vec<(String, String)> {
                vec![$((stringify!($key).to_owned(), self.$key.to_text()),)+]
            }
        }
    };
}

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;
const TIB: u64 = 1 << 40;

// Entry format: `name: type = default, kind and allowed values[, in_spec];`
//
// Do not reorder the `in_spec` settings. The operator hashes them in table order, and restarts the
// pods when the hash changes.
settings! {
    /// The name of the node. In Kubernetes, this is the name of its pod. The nodes that are listed
    /// in the bootstrap file form the cluster together, and any other node joins the existing
    /// cluster.
    node_name: String = None, Kind::Text;
    /// The directory that stores the node's log and state. Only one process may use it at a time.
    data_dir: PathBuf = Some("/var/lib/flin"), Kind::Path;
    /// The file that contains the cluster's id, partition count, replication factor, phase and
    /// initial members.
    bootstrap_file: PathBuf = Some("/etc/flin/bootstrap/cluster.json"), Kind::Path;
    /// The key families of a new cluster. A key family is a prefix in which a single `*` stands for
    /// a name, and all keys with the same prefix share a partition. If this is empty, a new cluster
    /// uses `arq:*:,bull:*:,rq:*:` and an existing cluster keeps its families. A node does not
    /// start if its families differ from the cluster's.
    key_families: Option<KeyFamilies> = Some(""), Kind::OptionalKeyFamilies;
    /// A TOML file that can contain any setting except this one. If the default file does not
    /// exist, the node starts without it. If an explicitly specified file does not exist, the node
    /// fails to start.
    config_file: Option<PathBuf> = Some("/etc/flin/flin.toml"), Kind::OptionalPath;

    /// The file that contains the client password, which is sent with `AUTH` in RESP and with
    /// `authorization: Bearer` in gRPC.
    client_password_file: Option<PathBuf> = Some("/etc/flin/secrets/client-password"),
        Kind::OptionalPath;
    /// The file that contains the secret that the nodes of a cluster use to authenticate each
    /// other.
    peer_secret_file: Option<PathBuf> = Some("/etc/flin/secrets/peer-secret"), Kind::OptionalPath;
    /// Whether the node may start without a password or peer secret when the corresponding file
    /// does not exist. Enable this only on networks where everyone is trusted with full access.
    allow_no_auth: bool = Some("false"), Kind::Flag;
    /// How long the previous password or peer secret remains valid after its file has changed, in
    /// milliseconds. All nodes and clients must switch to the new one within this time.
    secret_grace_ms: u64 = Some("600000"), Kind::Number { min: 0, max: 604_800_000 };
    /// The directory that contains the files `tls.crt`, `tls.key`, `ca.crt` and `mode`. The files
    /// may change while the node is running. TLS is off if the default directory is used and
    /// contains none of these files.
    tls_dir: Option<PathBuf> = Some("/etc/flin/tls"), Kind::OptionalPath;
    /// The file that contains a second certificate, typically from a public CA, followed by its
    /// intermediate certificates. Clients receive it if they connect by a name that it covers.
    /// Other nodes never do. The file may change while the node is running, and the default file
    /// does not have to exist.
    public_certificate_file: Option<PathBuf> = Some("/etc/flin/tls/public.crt"), Kind::OptionalPath;
    /// The file that contains the private key of `public_certificate_file`.
    public_certificate_key_file: PathBuf = Some("/etc/flin/tls/public.key"), Kind::Path;
    /// Whether clients that send no server name (SNI) receive the public certificate instead of the
    /// node's own. Connections to `127.0.0.1` and `::1` are exempt. Requires version 0.5.0.
    public_certificate_without_sni: bool = Some("false"), Kind::Flag, in_spec;
    /// The file that contains the password of the `flin-operator` user. This user has all
    /// permissions and cannot be changed by ACL commands. The user exists only while the file
    /// exists.
    operator_password_file: Option<PathBuf> = Some("/etc/flin/secrets/operator-password"),
        Kind::OptionalPath;
    /// The file that contains the password of the `flin-metrics` user. This user may only read
    /// `/metrics` and run `INFO`. The user exists only while the file exists.
    metrics_password_file: Option<PathBuf> = Some("/etc/flin/secrets/metrics-password"),
        Kind::OptionalPath;
    /// Whether `/metrics` requires the credentials of a user who is allowed to run `INFO`.
    http_auth: bool = Some("false"), Kind::Flag;
    /// The events that the audit log writes to standard output as JSON lines. `off` records
    /// nothing, `refusals` records rejected logins and denied requests, and `all` also records
    /// successful logins and administrative actions.
    audit_log: String = Some("all"), Kind::OneOf(&["off", "refusals", "all"]);

    /// The listen address for Redis clients. The node accepts every command on this address and
    /// forwards it to the key's leader.
    resp_address: SocketAddr = Some("0.0.0.0:6380"), Kind::Address;
    /// The listen address for gRPC, which serves keys, administration, reflection and health
    /// checks.
    grpc_address: SocketAddr = Some("0.0.0.0:6381"), Kind::Address;
    /// The listen address for HTTP, which serves the console, the health checks and `/metrics`.
    http_address: SocketAddr = Some("0.0.0.0:6382"), Kind::Address;
    /// The listen address for other nodes, which connect to it through `advertised_peer_address`.
    peer_address: SocketAddr = Some("0.0.0.0:6383"), Kind::Address;
    /// The listen address for Redis Cluster clients. If a key's leader is on another node, the
    /// client receives `MOVED` with that node's `advertised_client_address`.
    cluster_resp_address: SocketAddr = Some("0.0.0.0:6384"), Kind::Address;
    /// The host and port that other nodes use to reach `peer_address`. If this is not set, a node
    /// that is listed in the bootstrap file uses the address from that file. Any other node must
    /// set it in order to join.
    advertised_peer_address: Option<String> = Some(""), Kind::OptionalHostPort;
    /// The host and port that clients use to reach `cluster_resp_address`. If this is not set, a
    /// node that is listed in the bootstrap file uses the address from that file. Any other node
    /// must set it in order to join.
    advertised_client_address: Option<String> = Some(""), Kind::OptionalHostPort;
    /// The host and port where a joining node looks for members after it has tried the initial
    /// members. The host may resolve to several addresses, including the node's own, and the node
    /// tries each of them. In Kubernetes, this is the headless Service.
    join_address: Option<String> = Some(""), Kind::OptionalHostPort;
    /// The node's failure zone. A partition's replicas are placed in different zones where
    /// possible.
    zone: Option<String> = Some(""), Kind::OptionalText;
    /// A JSON file that maps node names to a `clientAddress` and a `zone`. The file may be created
    /// or changed while the node is running. `clientAddress` overrides `advertised_client_address`,
    /// and `zone` is used if the `zone` setting is not set.
    advertise_file: Option<PathBuf> = Some("/etc/flin/bootstrap/advertise.json"),
        Kind::OptionalPath;

    /// The log level, or a list of per-module levels.
    log_level: String = Some("info"), Kind::LogFilter, in_spec;
    /// The format of the log, which is written to standard error.
    log_format: String = Some("text"), Kind::OneOf(&["text", "json"]);
    /// Requests that run for at least this many milliseconds are listed by `SLOWLOG GET`.
    slowlog_threshold_ms: u64 = Some("10"), Kind::Number { min: 0, max: 3_600_000 }, in_spec;

    /// Whether `HELLO` reports the server name as `redis` instead of `flin`. redis-py requires this
    /// for client-side caching.
    identify_as_redis: bool = Some("false"), Kind::Flag, in_spec;
    /// The maximum number of concurrent connections on each client port (RESP, Redis Cluster and
    /// gRPC). Additional connections are closed, and Redis clients receive an error first.
    max_connections: usize = Some("10000"), Kind::Number { min: 1, max: 1_000_000 }, in_spec;
    /// The maximum size of a request, including all its arguments. A `RESTORE` payload larger than
    /// 16MiB does not count towards this limit, and can be up to 64MiB.
    max_request_bytes: usize = Some("32MiB"), Kind::Bytes { min: 64 << 10, max: 48 * MIB }, in_spec;

    /// The number of threads that serve Redis clients and execute their commands. If this is 0, the
    /// node uses one thread per CPU. In a pod, only the requested CPUs are counted, with a minimum
    /// of two.
    event_loops: usize = Some("0"), Kind::Number { min: 0, max: 256 }, in_spec;

    /// The node's total memory, which includes its caches and buffers. 25% of it is reserved for
    /// client requests and replies. Commands on large keys work with another 25%. When a share is
    /// used up, commands wait their turn for it. Defaults to the memory limit of the node's control
    /// group, or to 1GiB if there is no limit.
    memory_bytes: Option<u64> = Some(""), Kind::OptionalBytes { min: 128 * MIB, max: TIB };
    /// The memory for caching data blocks that were read from disk. Defaults to 1/16 of
    /// `memory_bytes`. If indexes and filters need more than this, they take the extra memory from
    /// the row cache.
    block_cache_bytes: Option<u64> = Some(""), Kind::OptionalBytes { min: MIB, max: TIB }, in_spec;
    /// The size of one write buffer (memtable). Recent writes can use up to four times this much
    /// memory. Defaults to 1/32 of `memory_bytes`.
    write_buffer_bytes: Option<u64> = Some(""),
        Kind::OptionalBytes { min: MIB, max: 64 * GIB }, in_spec;

    /// The size of one segment file of the Raft log.
    log_segment_bytes: u64 = Some("16MiB"), Kind::Bytes { min: MIB, max: GIB };
    /// The disk space for the Raft log, which must be at least four times `log_segment_bytes`. When
    /// the log exceeds this size, its oldest 25% is removed. As long as the disk has free space,
    /// the log can grow to twice this size for a follower that is down. For a follower that is
    /// catching up, it can grow to eight times this size, or to the size of the data if that is
    /// larger. Followers that need removed entries receive a snapshot instead. On a volume smaller
    /// than 4GiB, the default is 1/8 of the volume.
    log_budget_bytes: u64 = Some("512MiB"), Kind::Bytes { min: 4 * MIB, max: TIB }, in_spec;
    /// The amount of space to keep free on the data volume. A node with less free space rejects
    /// pops and writes that need space, but still serves reads and deletes. Defaults to 10% of the
    /// volume, with a minimum of 512MiB and a maximum of 1GiB, but never more than half of the
    /// volume.
    disk_reserve_bytes: Option<u64> = Some(""), Kind::OptionalBytes { min: MIB, max: TIB };
    /// The rate at which the node continuously rereads all its data in the background, to find
    /// corrupted files before a client or a repair needs them. At the default rate, reading 50GiB
    /// takes seven hours.
    scrub_bytes_per_second: u64 = Some("2MiB"), Kind::Bytes { min: 1 << 10, max: GIB };
    /// The size of the cluster's live data above which keys are evicted, for using Flin as a cache.
    /// The size covers the whole cluster and counts each key and value once. If this is not set,
    /// nothing is evicted. The value must be the same on all nodes.
    evict_above_bytes: Option<u64> = Some(""),
        Kind::OptionalBytes { min: MIB, max: 1024 * TIB }, in_spec;
    /// Which keys are evicted when the data exceeds `evict_above_bytes`, like `maxmemory-policy` in
    /// Redis. The `volatile` policies only evict keys that have a time to live. The `allkeys`
    /// policies evict other keys too, except for queues, streams and topics. `ttl` evicts the keys
    /// that expire soonest, and both `lru` and `lfu` evict the least recently used keys. If no key
    /// can be evicted, writes that add data fail with `OOM`. The value must be the same on all
    /// nodes.
    eviction_policy: String = Some("volatile-ttl"), Kind::OneOf(&[
        "noeviction", "volatile-ttl", "volatile-lru", "volatile-lfu", "volatile-random",
        "allkeys-lru", "allkeys-lfu", "allkeys-random",
    ]), in_spec;

    /// The length of a Raft tick, in milliseconds.
    tick_ms: u64 = Some("100"), Kind::Number { min: 10, max: 10_000 };
    /// The election timeout, in ticks. Each follower waits for a random time between one and two
    /// times this value.
    election_ticks: u32 = Some("8"), Kind::Number { min: 2, max: 1_000 };
    /// The interval between a leader's heartbeats, in ticks. It must be less than `election_ticks`.
    heartbeat_ticks: u32 = Some("2"), Kind::Number { min: 1, max: 500 };
    /// Whether a leader serves reads without contacting other nodes for about half a second after a
    /// majority has confirmed its leadership. This saves a round trip between nodes, but a leader
    /// serves stale reads if its host is paused and its clocks do not count the pause, as happens
    /// with some hypervisors.
    lease_reads: bool = Some("false"), Kind::Flag, in_spec;
    /// The maximum time that a node takes to shut down, in milliseconds. During this time, the node
    /// transfers its leaderships and replies to the requests that it has already accepted.
    shutdown_grace_ms: u64 = Some("20000"), Kind::Number { min: 0, max: 600_000 };

    /// Whether `http_address` serves the web console. The console uses the same users and
    /// permissions as the other ports.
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
    fn every_maximum_fits_its_field() {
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
