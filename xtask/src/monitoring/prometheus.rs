//! Runs a Prometheus server that scrapes a node over HTTPS with a password, as the PodMonitor of a
//! TLS-enabled cluster would configure it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use flin_kit::{Process, node};
use serde_json::{Value, json};

use crate::server::ServerOptions;
use crate::shell::run;
use crate::workspace::Workspace;

const TIMEOUT: Duration = Duration::from_secs(120);
const CA_FILE: &str = "node/tls/ca.crt";

/// A running Prometheus server and the node that it scrapes. Both are killed on drop.
pub(super) struct Prometheus {
    processes: Vec<Process>,
    promtool: PathBuf,
    address: String,
    resp_port: String,
    work: PathBuf,
}

impl Prometheus {
    pub(super) fn start(
        workspace: &Workspace,
        programs: &Path,
        options: &ServerOptions,
        work: &Path,
    ) -> Result<Self> {
        let port = options.free_ports(6)?;
        fs::write(work.join("password"), "only-for-this-test")?;
        fs::write(work.join("prometheus.yaml"), configuration(port + 2).to_string())?;

        let node = run(options.node(workspace))
            .dir(work)
            .args(node::dev_args(port, Path::new("node")))
            .args(["--tls", "--nodes=1", "--partitions=2"])
            .args(["--", "--http-auth=true", "--metrics-password-file=password"]);
        let mut this = Self {
            processes: vec![node.background(&work.join("node.log"))?],
            promtool: programs.join("promtool"),
            address: format!("127.0.0.1:{}", port + 5),
            resp_port: port.to_string(),
            work: work.to_owned(),
        };
        this.wait_for("the node", || Ok(this.request(&["set", "key", "text"])? == "OK"))?;

        let server = run(programs.join("prometheus"))
            .dir(work)
            .args(["--config.file=prometheus.yaml", "--storage.tsdb.path=data"])
            .args(["--web.listen-address", &this.address]);
        this.processes.push(server.background(&work.join("prometheus.log"))?);
        this.await_data("up == 1")?;
        Ok(this)
    }

    /// Returns whether the query yields any data. Fails if the query is invalid.
    pub(super) fn has_data(&self, query: &str) -> Result<bool> {
        let url = format!("http://{}", self.address);
        Ok(!run(&self.promtool).args(["query", "instant", &url, query]).output()?.is_empty())
    }

    pub(super) fn await_data(&self, query: &str) -> Result<()> {
        self.wait_for(query, || {
            // Send a write that fails, so that both the command rate and the error rate are above
            // zero.
            self.request(&["incr", "key"])?;
            self.has_data(query)
        })
    }

    fn request(&self, command: &[&str]) -> Result<String> {
        let client = run("redis-cli").dir(&self.work).args(["--tls", "--cacert", CA_FILE]);
        client.args(["-p", &self.resp_port]).args(command).output()
    }

    fn wait_for(&self, what: &str, condition: impl Fn() -> Result<bool>) -> Result<()> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match condition() {
                Ok(true) => return Ok(()),
                result if Instant::now() > deadline => {
                    let logs = self.work.display();
                    return result
                        .and(Err(anyhow!("no result")))
                        .context(format!("wait for {what} (logs are in {logs})"));
                }
                _ => std::thread::sleep(Duration::from_millis(250)),
            }
        }
    }
}

fn configuration(http_port: u16) -> Value {
    json!({"scrape_configs": [{
        "job_name": "nodes",
        "scrape_interval": "2s",
        "scheme": "https",
        "tls_config": {"ca_file": CA_FILE, "server_name": "localhost"},
        "basic_auth": {"username": "flin-metrics", "password_file": "password"},
        "static_configs": [{
            "targets": [format!("127.0.0.1:{http_port}")],
            "labels": {"namespace": "flin", "flin_cluster": "demo", "pod": "demo-0"},
        }],
    }]})
}
