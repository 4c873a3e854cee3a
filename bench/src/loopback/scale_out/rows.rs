//! The workloads, and the clusters that they run on.

/// A row of the table: one workload on several fresh clusters, and on three nodes of the last
/// release.
pub(super) struct Row {
    pub(super) name: &'static str,
    pub(super) title: &'static str,
    pub(super) load: Load,
    /// Whether each node is limited to a fraction of a core, as if it ran on a small host of its
    /// own.
    pub(super) has_quota: bool,
    pub(super) clusters: &'static [Shape],
}

/// The load that the clients generate.
#[derive(Clone, Copy)]
pub(super) enum Load {
    /// Connections to all nodes send a [request](super::generator) repeatedly, `pipeline` requests
    /// at a time.
    Requests { template: &'static str, pipeline: usize },
    /// A cluster-aware client sends `GET` and `SET`, with this percentage of reads.
    Routed { reads: u32 },
    /// A BullMQ worker completes jobs, and a new job is added for each completed one.
    BullMq,
    /// Like `BullMq`, but with the job framework that this command runs.
    Framework(&'static [&'static str]),
    /// RQ runs up to 50 jobs per second alongside 2,500 cache reads per second. The result is the
    /// reciprocal of a job's duration.
    JobsBesideCache,
}

/// A cluster's size, and how the cluster reached it.
#[derive(Clone, Copy)]
pub(super) struct Shape {
    pub(super) title: &'static str,
    pub(super) nodes: u16,
    pub(super) raft_groups: Option<u32>,
    pub(super) history: History,
    /// The number of nodes that clients connect to.
    pub(super) connected_nodes: u16,
}

/// What happens to a cluster before it is measured.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum History {
    /// The cluster runs the last release.
    Released,
    /// The cluster reaches its final size before the load starts.
    Sized,
    /// Like `Sized`, but the load then runs until the cluster has gathered the workload's keys into
    /// one Raft group.
    Gathered,
    /// The cluster grows from three nodes while the load runs.
    Scaled,
    /// The cluster is formed with the last release, is upgraded, and then grows while the load
    /// runs.
    Upgraded,
}

const fn shape(title: &'static str, nodes: u16, history: History) -> Shape {
    Shape { title, nodes, raft_groups: None, history, connected_nodes: nodes }
}

/// The cluster that all others are compared with.
pub(super) const BASELINE: Shape = shape("3, last release", 3, History::Released);

const SCALED: Shape = shape("3 to 6", 6, History::Scaled);
const UPGRADED: Shape = shape("upgraded, 3 to 6", 6, History::Upgraded);
const GATHERED: Shape = shape("6 from the start", 6, History::Gathered);
const THREE: Shape = shape("3", 3, History::Sized);
const SIX: Shape = shape("6", 6, History::Sized);
const SIX_RELEASED: Shape = shape("6, last release", 6, History::Released);
const OLD_CONNECTIONS: Shape = Shape { title: "6, connected to 3", connected_nodes: 3, ..SIX };
const THREE_GROUPS: Shape = Shape { title: "3, `raftGroups: 3`", raft_groups: Some(3), ..THREE };
const SIX_GROUPS: Shape = Shape { title: "6, `raftGroups: 6`", raft_groups: Some(6), ..SIX };

/// Builds a workload whose script adds one job and finishes another, using keys that it derives
/// from a prefix.
macro_rules! job {
    ($prefix:literal) => {
        requests(concat!(
            "EVAL local~id=redis.call('INCR',ARGV[1]..'id')~redis.call('HSET',ARGV[1]..id,'data',",
            "ARGV[2])~redis.call('LPUSH',KEYS[1],id)~return~redis.call('DEL',ARGV[1]..",
            "redis.call('RPOP',KEYS[1])) 1 ",
            $prefix,
            "q^:wait ",
            $prefix,
            "q^: @"
        ))
    };
}

const ENQUEUE: Load = requests("MULTI; SADD queues q^; LPUSH queue:q^ @; EXEC");

pub(super) const ROWS: [Row; 18] = [
    shared("bullmq", "BullMQ", Load::BullMq, &[SCALED, UPGRADED]),
    shared("sidekiq", "Sidekiq", Load::Framework(SIDEKIQ), &[SCALED]),
    shared("celery", "Celery", Load::Framework(&["python3", PYTHON_JOBS, "celery"]), &[SCALED]),
    shared("rq", "RQ", Load::Framework(&["python3", PYTHON_JOBS, "rq"]), &[SCALED]),
    shared(
        "rq-cache",
        "RQ alongside a cache (1 / median job time)",
        Load::JobsBesideCache,
        &[SCALED],
    ),
    shared("queues", "scripts on eight queues `bull:NAME:`", job!("bull:"), &[SCALED]),
    shared(
        "queues-other",
        "scripts on eight queues without a key family",
        job!("jobs:"),
        &[SCALED],
    ),
    shared(
        "session",
        "`MULTI` on two keys",
        requests("MULTI; HSET session:% data @; SADD user:% s; EXEC"),
        &[SCALED, GATHERED],
    ),
    shared("enqueue", "`MULTI` with one hot key", ENQUEUE, &[SCALED]),
    shared("mset", "`MSET` of two keys", requests("MSET k:# @ k:# @"), &[SCALED]),
    limited("set", "`SET`", requests("SET k:# @"), &[THREE, SIX, OLD_CONNECTIONS]),
    limited("get", "`GET`", requests("GET k:#"), &[THREE, SIX, OLD_CONNECTIONS]),
    limited(
        "set-pipe",
        "`SET`, pipeline 16",
        Load::Requests { template: "SET k:# @", pipeline: 16 },
        &[THREE, SIX],
    ),
    limited("queues-quota", "scripts on eight queues `bull:NAME:`", job!("bull:"), &[SCALED]),
    limited(
        "routed-set",
        "`SET`, cluster-aware client",
        Load::Routed { reads: 0 },
        &[THREE_GROUPS, shape("9", 9, History::Sized)],
    ),
    limited(
        "routed-get",
        "`GET`, cluster-aware client",
        Load::Routed { reads: 100 },
        &[THREE_GROUPS],
    ),
    limited(
        "mget",
        "`MGET` of ten keys",
        requests("MGET k:# k:# k:# k:# k:# k:# k:# k:# k:# k:#"),
        &[SIX, SIX_RELEASED],
    ),
    limited("enqueue-groups", "`MULTI` with one hot key", ENQUEUE, &[SIX_GROUPS, SIX_RELEASED]),
];

pub(super) const PYTHON_JOBS: &str = "e2e/frameworks/python/throughput.py";
const SIDEKIQ: &[&str] =
    &["sidekiq", "-r", "./e2e/frameworks/ruby/throughput.rb", "-q", "throughput"];

const fn requests(template: &'static str) -> Load {
    Load::Requests { template, pipeline: 1 }
}

const fn shared(
    name: &'static str,
    title: &'static str,
    load: Load,
    clusters: &'static [Shape],
) -> Row {
    Row { name, title, load, has_quota: false, clusters }
}

const fn limited(
    name: &'static str,
    title: &'static str,
    load: Load,
    clusters: &'static [Shape],
) -> Row {
    Row { name, title, load, has_quota: true, clusters }
}
