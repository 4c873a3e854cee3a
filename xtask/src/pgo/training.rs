//! The load that an instrumented node is trained on.
//!
//! The compiler optimizes code for size if it never runs during the training. The load therefore
//! covers every data type and the commands on whole collections, not just the hot paths.

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use flin_kit::node::{self, PORTS_PER_NODE};
use flin_kit::{Process, free_ports};

use crate::packages::{self, Purpose};
use crate::programs::{Language, Programs};
use crate::progress::Step;
use crate::shell::{Run, run};
use crate::workspace::Workspace;

/// The text of this file. A change to it invalidates the cached profile.
pub(super) const SOURCE: &str = include_str!("training.rs");

const TIMEOUT: Duration = Duration::from_secs(180);

/// The requests for `redis-benchmark`. Each line has the number of requests, the pipeline length
/// and the command. `#` stands for a random number below 100,000, and `VALUE` for 256 bytes.
const WRITES_AND_READS: &str = "
    60000  1 SET k:# VALUE
    300000 16 SET k:# VALUE
    100000 16 SET new:#:# VALUE
    60000  1 GET k:#
    200000 16 GET k:#";

/// More requests in the same format. The words of a Lua script are joined by `~`.
const OTHER_COMMANDS: &str = r#"
    20000 1 EVAL for~i=1,5~do~redis.call('INCR',KEYS[i])~end 5 a b c d e
    10000 8 SET expiring:# VALUE PX 1000
    10000 8 MSET k:# VALUE k:# VALUE
    10000 8 MGET k:# k:# k:#
    10000 8 DEL k:#
    20000 8 HSET session:# a 1 b 2 c VALUE
    20000 8 HGETALL session:#
    20000 8 HSET hash # #
    20000 8 HGET hash #
    20000 8 SADD set1 #
    20000 8 SADD set2 #
    20000 8 ZADD sorted # m:#
    20000 1 ZADD sorted # m:#
    10000 8 ZRANK sorted m:#
    30000 8 RPUSH list VALUE
    10000 8 LPOP list
    5000  8 BLPOP list 1
    5000  8 LMOVE list moved LEFT RIGHT
    5000  8 COPY k:# copied REPLACE
    5000  8 JSON.SET document $ {"id":1,"name":"a","tags":["a",2.5],"size":{"a":1}}
    10000 8 JSON.SET document $.size.a 2
    10000 8 JSON.GET document $.size.a
    20000 8 XADD stream * field #
    1     1 EVAL redis.pcall('XGROUP','CREATE',KEYS[1],'group',0) 1 stream
    5000  8 XREADGROUP GROUP group consumer COUNT 1 BLOCK 1000 STREAMS stream >
    40000 1 Q.PUSH queue VALUE
    10000 1 Q.POP queue
    20000 1 EVAL return~redis.call('Q.ACK',KEYS[1],redis.call('Q.TAKE',KEYS[1])[1][2]) 1 queue
    2000  1 Q.TAKE queue
    10000 8 PUBLISH channel VALUE"#;

/// The commands on whole collections, in the same format. They use a single connection.
const BULK_COMMANDS: &str = "
    5 1 KEYS k:0000000099*
    5 1 HGETALL hash
    5 1 LRANGE list 0 -1
    5 1 XRANGE stream - +
    5 1 ZRANGE sorted 0 -1 WITHSCORES
    5 1 SINTER set1 set2
    5 1 DUMP hash
    5 1 SUNIONSTORE result set1 set2
    5 1 ZUNIONSTORE result 2 sorted set1
    9 1 COPY hash result REPLACE";

/// A local cluster of instrumented nodes.
struct Cluster {
    process: Process,
    first_port: u16,
    /// The load generator, with the options that it needs for this cluster.
    benchmark: Run,
}

/// Sends the load to clusters of `node`, whose data is stored in `work`. The nodes write their
/// profiles to `raw` when they exit.
pub(super) fn run_load(
    workspace: &Workspace,
    step: &Step,
    node: &Path,
    redis_benchmark: &Path,
    work: &Path,
    raw: &Path,
) -> Result<()> {
    packages::ensure(step, Purpose::Generate)?;
    let bullmq = Programs::new(workspace, "frameworks", Language::Node)?;
    bullmq.install(step)?;

    // The first node is the leader, and the second node forwards requests to it.
    let node = run(node).env("LLVM_PROFILE_FILE", raw.join("%p.profraw"));
    let plain = Cluster::start(&node, redis_benchmark, &work.join("plain"), false)?;
    plain.send(step, 0, 64, WRITES_AND_READS)?;
    plain.send(step, 1, 64, WRITES_AND_READS)?;
    plain.send(step, 0, 64, OTHER_COMMANDS)?;
    plain.send(step, 0, 1, BULK_COMMANDS)?;

    let jobs = bullmq.command("bullmq-throughput.js").arg(plain.first_port.to_string());
    jobs.args(["4", "64", "bull", "1000"]).timeout(TIMEOUT).logged(step.log())?;
    plain.stop()?;

    let encrypted = Cluster::start(&node, redis_benchmark, &work.join("encrypted"), true)?;
    encrypted.send(step, 0, 64, WRITES_AND_READS)?;
    encrypted.stop()
}

impl Cluster {
    fn start(node: &Run, redis_benchmark: &Path, data: &Path, has_tls: bool) -> Result<Self> {
        let first_port = free_ports(3 * PORTS_PER_NODE)?;
        let mut dev = node.clone().args(node::dev_args(first_port, data));
        let mut benchmark = run(redis_benchmark).args(["-q", "-r", "100000"]).timeout(TIMEOUT);
        if has_tls {
            dev = dev.arg("--tls");
            benchmark = benchmark.args(["--tls", "--cacert"]).arg(data.join("tls/ca.crt"));
        }

        let mut process = dev.background(&data.with_extension("log"))?;
        process.wait_for_log(node::READY, TIMEOUT)?;
        Ok(Cluster { process, first_port, benchmark })
    }

    /// Sends each line of `load` to the node with the given index.
    fn send(&self, step: &Step, node: u16, connections: u32, load: &str) -> Result<()> {
        let port = self.first_port + node * PORTS_PER_NODE;
        let benchmark = self.benchmark.clone().args(["-p", &port.to_string()]);
        let benchmark = benchmark.args(["-c", &connections.to_string()]);
        for line in load.trim().lines() {
            benchmark.clone().args(arguments(line)).logged(step.log())?;
        }
        Ok(())
    }

    fn stop(mut self) -> Result<()> {
        let status = self.process.stop(TIMEOUT)?;
        ensure!(status.success(), self.process.failure("the cluster did not stop cleanly"));
        Ok(())
    }
}

/// Converts a line of the load to the arguments of `redis-benchmark`.
fn arguments(line: &str) -> Vec<String> {
    let expand = |word: &str| match word {
        "VALUE" => "x".repeat(256),
        word => word.replace('#', "__rand_int__").replace('~', " "),
    };

    let mut arguments: Vec<_> = line.split_whitespace().map(expand).collect();
    arguments.insert(0, "-n".to_owned());
    arguments.insert(2, "-P".to_owned());
    arguments
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_becomes_the_arguments_of_the_load_generator() {
        let expected = ["-n", "20", "-P", "8", "EVAL", "return 1", "1", "k:__rand_int__"];
        assert_eq!(arguments("  20  8 EVAL return~1 1 k:#"), expected);
    }
}
