//! The write load for the backup scenarios, and the reads that reveal all of its effects.

use std::fmt;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use flin_bench::client::{Connection, Credentials, Reply as _, Value};
use tokio::time::{Instant, sleep};

use crate::harness::FlinCluster;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of rounds after which a new set of queues, streams and topics is used, so that the
/// contents of each fit in one reply.
const ROUNDS_PER_SET: usize = 50;

/// A record of the acknowledged writes.
#[derive(Default)]
pub(super) struct Written {
    /// The receipt of the message leased in each round.
    receipts: Vec<String>,
}

impl fmt::Display for Written {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} rounds of keys, messages, receipts, entries and group positions",
            self.receipts.len()
        )
    }
}

/// A client of a cluster's first node.
pub(super) struct Session {
    cluster: FlinCluster,
    credentials: Credentials,
    connection: Connection,
}

impl Session {
    pub(super) async fn open(cluster: &FlinCluster) -> Result<Self> {
        Self::open_as(cluster, &cluster.admin_credentials().await?).await
    }

    pub(super) async fn open_as(cluster: &FlinCluster, credentials: &Credentials) -> Result<Self> {
        let pod = format!("{}-0", cluster.name);
        let connection = cluster.namespace.connect(&pod, credentials).await?;
        Ok(Self { cluster: cluster.clone(), credentials: credentials.clone(), connection })
    }

    /// Sends a command once. Reconnects first if the node has closed the connection, as it does
    /// after `TRYAGAIN` and `UNKNOWNOUTCOME`.
    pub(super) async fn attempt(&mut self, words: &[&[u8]]) -> Result<Value> {
        if self.connection.is_closed() {
            *self = Self::open_as(&self.cluster, &self.credentials).await?;
        }
        Ok(self.connection.call(words, TIMEOUT).await?)
    }

    /// Sends a command, retrying it during elections. A retried write may take effect twice, which
    /// is harmless because it happens before the content is read.
    pub(super) async fn call(&mut self, command: &str) -> Result<Value> {
        let words: Vec<_> = command.split(' ').map(str::as_bytes).collect();
        let is_transient = |error: &str| {
            ["TRYAGAIN", "CLUSTERDOWN", "UNKNOWNOUTCOME"].iter().any(|code| error.starts_with(code))
        };

        let start = Instant::now();
        loop {
            let reply = self.attempt(&words).await.with_context(|| command.to_owned())?;
            match reply.error() {
                Some(error) if is_transient(&error) && start.elapsed() < TIMEOUT => {
                    sleep(Duration::from_millis(100)).await
                }
                Some(error) if !error.starts_with("BUSYGROUP") => {
                    bail!("{command}: {error}")
                }
                _ => return Ok(reply),
            }
        }
    }

    pub(super) async fn write_round(&mut self, written: &mut Written) -> Result<()> {
        let round = written.receipts.len();
        let set = round / ROUNDS_PER_SET;
        if round.is_multiple_of(ROUNDS_PER_SET) {
            self.call(&format!("XGROUP CREATE events{set} audit 0 MKSTREAM")).await?;
            self.call(&format!("T.CREATE orders{set} 2")).await?;
            self.call(&format!("T.JOIN orders{set} billing worker")).await?;
            self.call(&format!("T.LEAVE orders{set} billing worker")).await?;
        }

        for write in [
            format!("SET key{round} {round}"),
            format!("Q.PUSH jobs{set} VALUES a{round} b{round} c{round}"),
            format!("XADD events{set} * round {round}"),
            format!("XREADGROUP GROUP audit worker STREAMS events{set} >"),
            format!("T.SEEK orders{set} billing $"),
            format!("T.PUBLISH orders{set} customer{round} round {round}"),
        ] {
            self.call(&write).await?;
        }

        let taken = self.call(&format!("Q.TAKE jobs{set} VISIBLE 3600000")).await?;
        let receipt = items(&taken).first().and_then(|message| items(message).get(1)?.text());
        written
            .receipts
            .push(receipt.with_context(|| format!("no receipt in {taken:?}"))?.to_owned());
        Ok(())
    }

    /// Reads back the written data, and returns each read command with its reply.
    pub(super) async fn content(&mut self, written: &Written) -> Result<Vec<(String, Value)>> {
        let of_set = [
            "Q.LEN jobs#",
            "Q.PEEK jobs# COUNT 1000",
            "XRANGE events# - +",
            "XINFO GROUPS events#",
            "XPENDING events# audit",
            "XRANGE orders#[0] - +",
            "XRANGE orders#[1] - +",
            "T.GROUP orders# billing",
        ];
        let sets = 0..written.receipts.len().div_ceil(ROUNDS_PER_SET);
        let reads = sets.flat_map(|set| of_set.map(|read| read.replace('#', &set.to_string())));

        let mut content = Vec::new();
        for read in reads.chain(["MGET first second", "DBSIZE"].map(String::from)) {
            let reply = self.call(&read).await?;
            content.push((read, reply));
        }
        Ok(content)
    }

    /// Checks that the reads return the replies in `expected`, and then runs [`Session::check`].
    pub(super) async fn compare(
        &mut self,
        written: &Written,
        expected: &[(String, Value)],
    ) -> Result<()> {
        for ((read, found), (_, expected)) in self.content(written).await?.iter().zip(expected) {
            ensure!(
                found == expected,
                "{read} returns {found:?} after the restore, not {expected:?}"
            );
        }
        self.check(written).await
    }

    /// Checks that every key has its value and that every receipt still acknowledges its lease.
    async fn check(&mut self, written: &Written) -> Result<()> {
        for round in 0..written.receipts.len() {
            let value = self.call(&format!("GET key{round}")).await?;
            ensure!(value.text() == Some(&round.to_string()), "key{round} is {value:?}");
        }
        for (set, receipts) in written.receipts.chunks(ROUNDS_PER_SET).enumerate() {
            let valid = self.call(&format!("Q.ACK jobs{set} {}", receipts.join(" "))).await?;
            ensure!(
                valid == Value::Int(receipts.len().try_into()?),
                "{valid:?} receipts of jobs{set} are valid"
            );
        }
        Ok(())
    }
}

fn items(reply: &Value) -> &[Value] {
    if let Value::Array(items) = reply { items } else { &[] }
}
