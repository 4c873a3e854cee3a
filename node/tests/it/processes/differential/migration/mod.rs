//! Tests migrations by copying data from a real Redis to Flin and then on to a second Redis, which
//! must end up with the same data as the first.

mod boundaries;
mod comparing;
mod copying;
mod following;
mod selecting;
mod sources;
mod writes;

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use flin_migrate::{
    Endpoint, Error, FileTarget, Flavor, Method, Monitor, Selection, Stage, Target, copy_server,
    export_file, import_file,
};
use flin_rdb::commands::reply;
use flin_resp::Value;
use flin_tls::Connector;

use super::connection::Connection;
use super::server::RedisServer;
use super::{Request, format_request};
use crate::processes::cluster::Cluster;
use crate::processes::place::free_ports;
use crate::test_cluster::wait_until;

/// Commands that create a key of every type, in both small and large encodings. `xN` stands for a
/// string of N bytes.
const DATA: &str = "
    SET number -300 | SET empty x0 | SET text x5000 PXAT 4102444800123 | PFADD visitors a b c
    RPUSH list a 5 -9000000000 x200 x20000 | PEXPIREAT list 4102444800456
    SADD integers 1 -70000 | SADD set a x200 | HSET small f 1 | HSET hash f x200 g x0
    ZADD scores -inf a 0.1 b 1e300 c | ZADD ranks 0.30000000000000004 x200 inf b
    XADD stream 1-5 f 1 | XADD stream 2-0 f 2
    XADD stream 3-0 g x100 h 4 | XADD stream 99999-0 f x17000
    XDEL stream 2-0 | XGROUP CREATE stream group 3-0 | XGROUP CREATECONSUMER stream group idle
    XCLAIM stream group ada 0 1-5 RETRYCOUNT 3 FORCE | XCLAIM stream group bob 0 3-0 FORCE
    XGROUP CREATE unused group 0 MKSTREAM | XADD trimmed MAXLEN 0 7-7 f v
    SELECT 15 | SET number 15 | SELECT 0";
const LIBRARY: &str =
    "#!lua name=greetings\nredis.register_function('hello', function() return 1 end)";

/// The server products that migrations are tested against.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Product {
    Redis7,
    Redis8,
    Valkey,
}

impl Product {
    fn flavor(self) -> Flavor {
        match self {
            Self::Redis7 => Flavor::Redis7_0,
            Self::Redis8 => Flavor::Redis8_8,
            Self::Valkey => Flavor::Valkey9_1,
        }
    }
}

/// A running Redis or Flin server.
struct Server {
    endpoint: Endpoint,
    connection: Connection,
    _process: Box<dyn Send>,
}

impl Server {
    async fn flin() -> Self {
        let cluster = Cluster::start(1, 4, &[]).await;
        Self::at(cluster.resp_address(0), Box::new(cluster)).await
    }

    async fn redis(options: &str) -> Self {
        Self::start(Product::Redis7, options).await
    }

    async fn start(product: Product, options: &str) -> Self {
        let [port, bus, ..] = free_ports();
        let options = format!(
            "--bind 127.0.0.1 --port {port} --cluster-port {bus} --enable-debug-command yes \
             --sanitize-dump-payload yes --repl-diskless-sync-delay 0 --proto-max-bulk-len 512mb \
             {options}"
        );
        let process = match product {
            Product::Redis7 => RedisServer::start_with(&options).await,
            Product::Redis8 => RedisServer::start_recent(&options).await,
            Product::Valkey => RedisServer::start_valkey(&options).await,
        };
        let mut server = Self::at(format!("127.0.0.1:{port}"), Box::new(process)).await;
        server.wait_for("INFO persistence", "\\nloading:0").await;
        server
    }

    /// Starts a Redis that loads and saves `dump.rdb` in `dir`.
    async fn redis_in(dir: &Path) -> Self {
        Self::redis(&format!("--dir {}", dir.display())).await
    }

    async fn at(address: String, process: Box<dyn Send>) -> Self {
        let connection = Connection::tcp(&address).await;
        let endpoint = Endpoint {
            address,
            user: None,
            password: None,
            connector: Connector::plain(),
            reconnect_delay: Duration::ZERO,
            selection: Selection::default(),
        };
        Self { endpoint, connection, _process: process }
    }

    fn target(&self) -> Target {
        Target { endpoint: self.endpoint.clone(), replace: false, compare: true }
    }

    /// Runs commands that must succeed, and returns the last reply.
    async fn run(&mut self, script: &str) -> Value {
        let word = |word: &str| match word.strip_prefix('x').map(str::parse) {
            Some(Ok(length)) => Bytes::from("x".repeat(length)),
            _ => word.replace("LIBRARY", LIBRARY).into(),
        };
        let lines = script.trim().split(['|', '\n']);
        let requests: Vec<Request> =
            lines.map(|line| line.split_whitespace().map(word).collect()).collect();
        let mut replies = self.connection.query_all(&requests).await;
        for (request, reply) in requests.iter().zip(&replies) {
            assert!(!reply.is_error(), "{}: {reply:?}", format_request(request));
        }
        replies.pop().unwrap()
    }

    async fn wait_for(&mut self, command: &str, text: &str) {
        wait_until(async || format!("{:?}", self.run(command).await).contains(text)).await;
    }

    async fn fill(&mut self) {
        self.run(DATA).await;
        self.run("FUNCTION LOAD LIBRARY").await;
    }

    /// Adds keys that are large enough to be read in pages and written in pieces.
    async fn fill_large(&mut self) {
        for n in 1..=80 {
            self.run(&format!(
                "RPUSH long {n} x60000 | XADD log {n} f x60000 | HSET wide {n} x60000"
            ))
            .await;
        }
    }

    /// Returns the content of a Redis that was filled with [`DATA`]: its digest, plus the details
    /// that the digest does not cover.
    async fn content(&mut self) -> Vec<Value> {
        let mut content = Vec::new();
        for read in
            ["DEBUG DIGEST", "PEXPIRETIME text", "PEXPIRETIME list", "FUNCTION LIST WITHCODE"]
        {
            content.push(self.run(read).await);
        }

        for key in ["stream", "unused", "trimmed"] {
            let info = reply::items(self.run(&format!("XINFO STREAM {key}")).await).unwrap();
            let names =
                ["last-generated-id", "max-deleted-entry-id", "entries-added", "last-entry"];
            content.extend(names.map(|name| reply::field(&info, name).unwrap()));
            let groups = self.run(&format!("XINFO GROUPS {key}")).await;
            content.extend(
                reply::list(groups, reply::items)
                    .unwrap()
                    .iter()
                    .flat_map(|group| group[..8].to_vec()),
            );
        }

        let pending =
            reply::list(self.run("XPENDING stream group - + 10").await, reply::tuple).unwrap();
        content.extend(
            pending.into_iter().flat_map(|[id, consumer, _idle, count]| [id, consumer, count]),
        );
        content
    }

    /// Exports this Flin server's data to a new Redis server, and returns that server.
    async fn exported(&self) -> Server {
        let copy = Server::redis("").await;
        Migration::copy(self, copy.target(), Method::Scan).complete().await;
        copy
    }
}

/// A migration that runs on its own thread.
struct Migration {
    monitor: Arc<Monitor>,
    notices: Arc<Mutex<Vec<String>>>,
    thread: std::thread::JoinHandle<Result<(), Error>>,
}

impl Migration {
    fn start(run: impl FnOnce(&Monitor) -> Result<(), Error> + Send + 'static) -> Self {
        let notices = Arc::new(Mutex::new(Vec::new()));
        let sink = Arc::clone(&notices);
        let monitor =
            Arc::new(Monitor::new(move |notice| sink.lock().unwrap().push(notice.to_string())));
        let shared = Arc::clone(&monitor);
        Self { monitor, notices, thread: std::thread::spawn(move || run(&shared)) }
    }

    fn copy(source: &Server, target: Target, method: Method) -> Self {
        let source = source.endpoint.clone();
        Self::start(move |monitor| copy_server(&source, &target, method, monitor))
    }

    /// Starts following `source` and waits until the snapshot has been copied.
    async fn follow(source: &Server, target: Target) -> Self {
        let migration = Self::copy(source, target, Method::Follow);
        wait_until(async || {
            migration.monitor.progress().stage == Stage::Following || migration.thread.is_finished()
        })
        .await;
        migration
    }

    async fn cut_over(self) {
        self.monitor.cut_over();
        self.complete().await;
    }

    fn import(dir: &Path, target: Target) -> Self {
        let file = dir.join("dump.rdb");
        Self::start(move |monitor| import_file(&file, &target, monitor))
    }

    fn export(flin: &Server, dir: &Path, flavor: Flavor, replace: bool) -> Self {
        let path = dir.join("dump.rdb");
        let selection = flin.endpoint.selection.clone();
        let file = FileTarget { path, flavor, replace, compare: true, selection };
        let source = flin.endpoint.clone();
        Self::start(move |monitor| export_file(&source, &file, monitor))
    }

    /// Waits for the migration to finish and returns its notices, sorted.
    async fn result(self) -> Result<Vec<String>, Error> {
        let (result, notices) = self.outcome().await;
        result.inspect_err(|_| eprintln!("{notices:#?}")).map(|()| notices)
    }

    /// Waits like [`Migration::result`], but returns the notices even if the migration fails.
    async fn outcome(self) -> (Result<(), Error>, Vec<String>) {
        wait_until(async || self.thread.is_finished()).await;
        let mut notices = self.notices.lock().unwrap().clone();
        notices.sort();
        (self.thread.join().unwrap(), notices)
    }

    async fn complete(self) {
        assert_eq!(self.result().await.unwrap(), [""; 0]);
    }
}
