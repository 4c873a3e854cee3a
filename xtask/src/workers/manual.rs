//! Runs the examples that the manual's page on workers quotes.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use flin_kit::{Process, Signal};

use super::packages::{Installed, Language};
use super::trial::{TIMEOUT, length, stop, until, until_slowly, url, wait_for_success};
use crate::server::query;
use crate::workspace::Workspace;

/// The maximum number of lines in a snippet in the manual.
const SHOWN_LINES_MAX: usize = 10;

/// The examples of one package.
struct Examples<'a> {
    package: &'a Installed,
    port: u16,
    dir: &'a Path,
}

pub(super) fn test(
    workspace: &Workspace,
    packages: &[Installed],
    port: u16,
    dir: &Path,
) -> Result<()> {
    let page = std::fs::read_to_string(workspace.root.join("docs/build/workers.md"))?;
    for package in packages {
        check_page(workspace, &page, package.language)?;

        let examples = Examples { package, port, dir };
        for name in package.language.examples() {
            examples.run(name).with_context(|| package.language.example(name))?;
        }
    }
    Ok(())
}

/// Checks that the manual's code blocks are short, and that they are excerpts of the examples.
fn check_page(workspace: &Workspace, page: &str, language: Language) -> Result<()> {
    let read = |name| std::fs::read_to_string(workspace.root.join(language.example(name)));
    let examples = language.examples().iter().copied().map(read);
    let examples = examples.collect::<Result<String, _>>()?;

    let fence = format!("```{}\n", language.name());
    let blocks: Vec<_> =
        page.split(&fence).skip(1).filter_map(|rest| rest.split("```").next()).collect();
    ensure!(!blocks.is_empty(), "the page shows no worker in {language:?}");
    for block in blocks {
        ensure!(examples.contains(block), "this code is shown but never run:\n{block}");
        ensure!(block.lines().count() <= SHOWN_LINES_MAX, "too long:\n{block}");
    }
    Ok(())
}

impl Examples<'_> {
    fn run(&self, name: &str) -> Result<()> {
        match name {
            "producer" => self.producer(),
            "consumer" => self.consumer(),
            "service" => self.service(),
            "webhooks" => self.webhooks(),
            _ => self.worker().and_then(|()| self.worker_without_a_node()),
        }
    }

    fn producer(&self) -> Result<()> {
        query(self.port, &["Q.DELETE", "mails"])?;
        query(self.port, &["T.DELETE", "orders"])?;

        let mut producer = self.start("producer", self.port)?;
        wait_for_success(&mut producer)?;
        ensure!(producer.log() == "added\n", producer.failure("the reminder was not added"));
        Ok(())
    }

    /// Reads the entry that the producer has published.
    fn consumer(&self) -> Result<()> {
        let mut consumer = self.start("consumer", self.port)?;
        consumer.wait_for_log("billing 12\n", TIMEOUT)?;
        stop(&mut consumer)
    }

    fn worker(&self) -> Result<()> {
        stop(&mut self.start_sender("worker")?)
    }

    fn service(&self) -> Result<()> {
        let mut service = self.start_sender("service")?;

        // Uvicorn raises the signal again after its graceful shutdown.
        let status = service.stop(TIMEOUT)?;
        let is_reraised = status.signal() == Some(Signal::TERM.as_raw())
            && service.log().contains("shutdown complete");
        ensure!(status.success() || is_reraised, service.failure(&format!("ended with {status}")));
        Ok(())
    }

    /// Checks that the job for an endpoint that is gone becomes a dead letter.
    fn webhooks(&self) -> Result<()> {
        let endpoint = TcpListener::bind("127.0.0.1:0")?;
        endpoint.set_nonblocking(true)?;
        let payload = format!(r#"{{"url": "http://{}"}}"#, endpoint.local_addr()?);
        query(self.port, &["Q.PUSH", "webhooks", &payload])?;

        let mut worker = self.start("webhooks", self.port)?;
        until_slowly("a dead letter", || {
            if let Ok((mut connection, _)) = endpoint.accept()
                && connection.read(&mut [0; 4096])? > 0
            {
                connection.write_all(b"HTTP/1.1 410 Gone\r\nContent-Length: 0\r\n\r\n")?;
            }
            Ok(length(self.port, "webhooks", "dead")? == 1)
        })?;
        stop(&mut worker)
    }

    /// Checks that a worker that cannot reach any node reports the error, and still exits on
    /// SIGTERM. Rust's example is skipped, because it connects first and therefore exits with an
    /// error.
    fn worker_without_a_node(&self) -> Result<()> {
        if self.package.language == Language::Rust {
            return Ok(());
        }

        let closed_port = TcpListener::bind("127.0.0.1:0")?.local_addr()?.port();
        let mut worker = self.start("worker", closed_port)?;
        until("a warning", || Ok(worker.log().to_lowercase().contains("refused")))?;
        stop(&mut worker)
    }

    /// Starts an example that sends mails, and waits until it has sent one.
    fn start_sender(&self, name: &str) -> Result<Process> {
        let mail = format!("{}-{name}", self.package.language.name());
        query(self.port, &["Q.PUSH", "mails", &mail])?;

        let mut process = self.start(name, self.port)?;
        // Python's `print` writes the line break separately, so another handler can come between.
        process.wait_for_log(&format!("sending {mail}"), TIMEOUT)?;
        Ok(process)
    }

    fn start(&self, name: &str, port: u16) -> Result<Process> {
        let log = self.dir.join(format!("{}-{name}.log", self.package.language.name()));
        self.package.command(name).env("FLIN_URL", url(port)).env("PORT", "0").background(&log)
    }
}
