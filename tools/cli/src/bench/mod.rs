//! The `flin bench` command, which runs the load generator (`tools/load`) and prints its report.

mod report;

use std::time::Duration;

use clap::{Args, ValueEnum, value_parser};
use flin_load::{End, KEYS_MAX, KeyDistribution, Plan, Progress, Stage, VALUE_BYTES_MAX, ceiling};

use crate::connection::Target;
use crate::failure::Result;
use crate::output::{Format, print};
use crate::progress::ProgressLine;
use crate::redis_url::RedisUrl;
use crate::units::{bytes, parse_bytes};
use report::Report;

/// The benchmark options.
#[derive(Clone, Debug, Args)]
pub(crate) struct Options {
    /// The RESP ports to send load to, as addresses or `rediss://` URLs. Connections are spread
    /// across them. Defaults to the port just below the gRPC port in --address
    #[arg(value_name = "HOST:PORT")]
    servers: Vec<String>,
    /// Send each request to the leader for its key, as Redis Cluster clients do
    #[arg(long)]
    cluster: bool,
    /// The number of connections
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 64,
        value_parser = value_parser!(u32).range(1..=10_000)
    )]
    connections: u32,
    /// The number of requests in flight per connection
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 1,
        value_parser = value_parser!(u32).range(1..=1_024)
    )]
    pipeline: u32,
    /// Let the requests of a pipeline run concurrently if they are for different Raft groups. Has
    /// no effect on servers without CLIENT UNORDERED
    #[arg(long)]
    unordered: bool,
    /// The percentage of requests that are reads (GET). The rest are writes (SET)
    #[arg(
        long,
        value_name = "PERCENT",
        default_value_t = 0,
        value_parser = value_parser!(u32).range(0..=100)
    )]
    reads: u32,
    /// The number of distinct keys
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 100_000,
        value_parser = value_parser!(u64).range(1..=KEYS_MAX)
    )]
    keys: u64,
    /// The order in which keys are accessed
    #[arg(long, value_enum, default_value_t)]
    order: KeyOrder,
    /// The key prefix
    #[arg(long, value_name = "TEXT", default_value = "bench:")]
    prefix: String,
    /// The size of each value. Values consist of random bytes
    #[arg(long, value_name = "BYTES", default_value = "256", value_parser = parse_value_size)]
    value_size: usize,
    /// The total number of requests per second across all connections. By default, requests are
    /// sent as fast as the servers reply
    #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u32).range(1..=10_000_000))]
    rate: Option<u32>,
    /// How long to measure, in seconds
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 10,
        value_parser = value_parser!(u32).range(1..=86_400)
    )]
    seconds: u32,
    /// Measure this many requests instead of a fixed time
    #[arg(
        long,
        value_name = "NUMBER",
        conflicts_with = "seconds",
        value_parser = value_parser!(u64).range(1..)
    )]
    requests: Option<u64>,
    /// How long to send load before the measurement starts, in seconds
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 2,
        value_parser = value_parser!(u32).range(0..=3_600)
    )]
    warm_up: u32,
    /// Skip writing every key once before a benchmark that includes reads
    #[arg(long)]
    no_fill: bool,
    /// Check that every value read is complete, belongs to its key, and is not older than the last
    /// acknowledged write
    #[arg(long)]
    verify: bool,
    /// Also measure the load generator's own maximum throughput, against a no-op server
    #[arg(long)]
    ceiling: bool,
    /// The request timeout, in seconds
    #[arg(
        long,
        value_name = "SECONDS",
        default_value_t = 10,
        value_parser = value_parser!(u32).range(1..=600)
    )]
    timeout: u32,
    /// The number of load generator threads
    #[arg(
        long,
        value_name = "NUMBER",
        default_value_t = 1,
        value_parser = value_parser!(u32).range(1..=64)
    )]
    threads: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
enum KeyOrder {
    /// Random, with all keys equally likely
    #[default]
    Uniform,
    /// Random, with a few hot keys (exponent 0.99)
    Zipfian,
    /// In sequence
    Sequential,
}

/// Runs the benchmark and prints the report.
///
/// # Errors
/// Returns [`Failure::Load`](crate::failure::Failure::Load) if nothing can be measured. After
/// printing the report, returns [`Failure::Unanswered`](crate::failure::Failure::Unanswered) if no
/// request got a reply, or [`Failure::Wrong`](crate::failure::Failure::Wrong) if `--verify` found
/// incorrect values.
pub(crate) fn run(target: &Target, format: Format, options: &Options) -> Result<()> {
    let plan = options.plan(target.clone())?;
    let mut line = ProgressLine::new();

    if options.ceiling && line.is_terminal() {
        line.show("measuring the generator itself");
    }
    let ceiling = options.ceiling.then(|| ceiling(&plan)).transpose()?;

    let outcome = flin_load::run(&plan, |progress| {
        if line.is_terminal() {
            line.show(&describe(progress, &plan));
        }
    })?;
    drop(line);

    let report = Report::new(&plan, &outcome, ceiling.map(|ceiling| ceiling.per_second()));
    print(&report, format)?;
    report.check()
}

impl Options {
    /// Returns whether the command line specifies the servers to benchmark.
    pub(crate) fn has_explicit_servers(&self) -> bool {
        !self.servers.is_empty()
    }

    fn servers(&self, target: &Target) -> Result<Vec<String>> {
        Ok(if self.has_explicit_servers() {
            self.servers.clone()
        } else {
            vec![target.resp_address()?]
        })
    }

    fn plan(&self, mut target: Target) -> Result<Plan> {
        let mut servers = self.servers(&target)?;
        for server in &mut servers {
            if let Some(url) = RedisUrl::parse(server)? {
                server.clone_from(&url.address);
                target = target.with_url(url);
            }
        }

        let seconds = |count: u32| Duration::from_secs(count.into());
        Ok(Plan {
            servers,
            cluster: self.cluster,
            connector: target.connector()?,
            user: target.user().map(str::to_owned),
            password: target.password()?,
            connections: self.connections as usize,
            pipeline: self.pipeline as usize,
            unordered: self.unordered,
            threads: self.threads as usize,
            reads_percent: self.reads,
            prefix: self.prefix.clone(),
            keys: self.keys,
            distribution: match self.order {
                KeyOrder::Uniform => KeyDistribution::Uniform,
                KeyOrder::Zipfian => KeyDistribution::Zipfian,
                KeyOrder::Sequential => KeyDistribution::Sequential,
            },
            value_bytes: self.value_size,
            rate: self.rate,
            fill: self.reads > 0 && !self.no_fill,
            warm_up: seconds(self.warm_up),
            end: self.requests.map_or(End::After(seconds(self.seconds)), End::Requests),
            verify: self.verify,
            timeout: seconds(self.timeout),
        })
    }
}

fn parse_value_size(text: &str) -> Result<usize, String> {
    let size = parse_bytes(text)?;
    let size = usize::try_from(size).ok().filter(|size| *size <= VALUE_BYTES_MAX);
    size.ok_or_else(|| format!("a value can be at most {}", bytes(VALUE_BYTES_MAX as u64)))
}

/// Describes the progress of a run in one line.
fn describe(progress: Progress, plan: &Plan) -> String {
    let Progress { stage, elapsed, answered, failed, .. } = progress;
    let per_second = answered as f64 / elapsed.as_secs_f64();
    let activity = match (stage, plan.end) {
        (Stage::Fill, _) => format!("writing every key once: {answered} of {}", plan.keys),
        (Stage::WarmUp, _) => "warming up".to_owned(),
        (Stage::Measure, End::After(time)) => {
            format!("measuring: {} s of {} s", elapsed.as_secs(), time.as_secs())
        }
        (Stage::Measure, End::Requests(count)) => format!("measuring: {answered} of {count}"),
    };
    let errors = if failed > 0 { format!(", {failed} errors") } else { String::new() };
    format!("{activity}, {per_second:.0} requests/s{errors}")
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Bench {
        #[command(flatten)]
        options: Options,
    }

    #[test]
    fn load_targets_the_node_at_the_address_unless_servers_are_given() {
        for (address, line, expected) in [
            ("127.0.0.1:6381", "bench", "127.0.0.1:6380"),
            ("demo:7651", "bench", "demo:7650"),
            ("redis://demo:7650", "bench", "demo:7650"),
            ("demo:7651", "bench other:6379", "other:6379"),
        ] {
            let target = Target::of(address, None).resolve().unwrap();
            let options = Bench::try_parse_from(line.split(' ')).unwrap().options;
            assert_eq!(options.servers(&target).unwrap(), [expected], "{address}");
        }
    }
}
