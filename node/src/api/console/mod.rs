//! The web console's static files and the API behind them (see docs/internals/console-design.md).
//!
//! Every call is a JSON `POST` to `/api/<name>`, and requires the same permissions as the
//! equivalent Redis command. Work that would otherwise put load on the cluster for each viewer is
//! done once for all viewers, in [`history`] and [`catalog`]. The pages are in the repository's
//! `console` directory.

mod assets;
pub(crate) mod backlog;
mod call;
mod catalog;
mod cluster;
mod commands;
mod diagnostics;
mod error;
mod groups;
mod history;
mod jobs;
mod keys;
mod merge;
mod messages;
mod origin;
mod queues;
mod reader;
mod redrive;
mod service;
mod session;
mod shards;
mod text;
mod topics;
mod usage;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Path, State};
use axum::http::{HeaderMap, header};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use bytes::Bytes;
use flin_dispatch::Services;
use flin_proto::admin::Grouping;
use flin_proto::admin::catalog_server::CatalogServer;
use flin_storage::guarded_bytes::attach_guard;
use flin_storage::ids::ClusterId;
use serde::de::DeserializeOwned;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::api::auth::Auth;
use crate::api::listener::Origin;
use crate::metrics::Metrics;
use crate::peer::administration::AdminHandler;
use crate::peer::transport::peers::Peers;
use crate::settings::Secret;
use call::Call;
use catalog::Catalog;
use error::{ApiError, ApiResult};
use history::History;
use reader::Reader;
use service::CatalogService;
use session::Sessions;

/// The maximum number of concurrent calls. Further calls wait for up to [`ADMISSION_TIMEOUT`].
const CALLS_MAX: usize = 16;
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum request size for an authenticated user.
const REQUEST_BYTES_MAX: usize = 1 << 20;

/// The maximum request size for a client that has not logged in.
const LOGIN_BYTES_MAX: usize = 16 << 10;
/// How long a client may take to send a request.
const RECEIVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The slot through which the HTTP port accesses the console. It is empty until the node has opened
/// its data.
pub(crate) type ConsoleSlot = Arc<OnceLock<Arc<Console>>>;

/// The parts of the node that the console depends on.
pub(crate) struct Dependencies {
    pub(crate) admin: Arc<AdminHandler>,
    pub(crate) services: Arc<Services>,
    pub(crate) auth: Arc<Auth>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) cluster_id: ClusterId,
    pub(crate) peer_secret: Option<Secret>,
    pub(crate) tasks: TaskTracker,
    pub(crate) stop: CancellationToken,
}

/// The state that all viewers of a node's console share.
pub(crate) struct Console {
    node: Dependencies,
    reader: Reader,
    sessions: Sessions,
    history: Arc<History>,
    catalog: Arc<Catalog>,
    calls: Semaphore,
    /// A permit for querying all partitions or all nodes, which only one call may do at a time.
    scans: Semaphore,
    /// A permit for measuring the folders of the key tree.
    measurements: Semaphore,
    redrives: Arc<Semaphore>,
}

impl Console {
    /// Creates the console and starts its background tasks.
    pub(crate) fn start(node: Dependencies) -> Arc<Console> {
        let reader = Reader::new(node.services.clone(), node.admin.cluster_view.clone());
        let console = Arc::new(Console {
            sessions: Sessions::new(node.cluster_id, node.peer_secret.clone()),
            history: Arc::default(),
            catalog: Arc::default(),
            calls: Semaphore::new(CALLS_MAX),
            scans: Semaphore::new(1),
            measurements: Semaphore::new(1),
            redrives: Arc::new(Semaphore::new(redrive::JOBS_MAX)),
            reader,
            node,
        });
        console.spawn(console.history.clone().record(console.node.admin.clone()));
        console.spawn(console.catalog.clone().refresh(console.reader.clone()));
        console
    }

    /// Returns the gRPC service that exposes the catalog.
    pub(crate) fn catalog_service(self: &Arc<Self>) -> CatalogServer<CatalogService> {
        CatalogServer::new(CatalogService(self.clone()))
    }

    fn of(slot: &ConsoleSlot) -> ApiResult<Arc<Console>> {
        slot.get().cloned().ok_or_else(|| ApiError::unavailable("the node is starting"))
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.node.tasks.spawn(self.node.stop.clone().run_until_cancelled_owned(task));
    }

    /// Builds a response whose body is charged to client memory until it has been sent.
    fn respond(&self, content_type: &'static str, body: Bytes) -> ApiResult<Response> {
        // Small replies are not charged, so that an overloaded node can still be inspected and a
        // write still gets its reply.
        let reservation = self.node.metrics.client_memory.reservation_above(256 << 10);
        reservation.try_resize(body.len() as u64).map_err(ApiError::unavailable)?;
        let headers = [(header::CONTENT_TYPE, content_type), (header::CACHE_CONTROL, "no-store")];
        Ok((headers, attach_guard(body, reservation)).into_response())
    }
}

/// Adds the console to the HTTP port's routes.
pub(crate) fn add_routes(routes: Router, slot: ConsoleSlot) -> Router {
    let console = assets::routes().route("/api/{*name}", post(serve).with_state(slot));
    routes.merge(console.route_layer(map_response(assets::add_security_headers)))
}

async fn serve(
    State(slot): State<ConsoleSlot>,
    ConnectInfo(origin): ConnectInfo<Origin>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> ApiResult<Response> {
    origin::check_same_origin(&headers)?;
    let console = Console::of(&slot)?;

    match name.as_str() {
        "login" => {
            let credentials = parse(&receive(body, LOGIN_BYTES_MAX).await?)?;
            return console.log_in(&origin, &headers, credentials);
        }
        "logout" => return Ok(console.sessions.log_out()),
        _ => {}
    }

    let call = console.authenticate(&origin, &headers)?;
    let admitted = timeout(ADMISSION_TIMEOUT, call.console.calls.acquire()).await;
    let _permit = admitted.map_err(|_| ApiError::unavailable("the console is busy"))?;
    dispatch(&call, &name, &receive(body, REQUEST_BYTES_MAX).await?).await
}

async fn dispatch(call: &Call, name: &str, body: &[u8]) -> ApiResult<Response> {
    let download = |bytes| call.console.respond("application/octet-stream", bytes);
    let reply = match name {
        "session" => cluster::session(call),
        "overview" => cluster::overview(call).await?,
        "backlog/queues" => cluster::queue_backlog(call).await?,
        "backlog/groups" => cluster::group_backlog(call).await?,
        "partitions" => cluster::partitions(call).await?,
        "history" => cluster::history(call, parse(body)?)?,
        "keys" => keys::browse(call, parse(body)?).await?,
        "keys/usage" => usage::folders(call, parse(body)?).await?,
        "key" => keys::describe(call, parse(body)?).await?,
        "key/command" => commands::read(call, parse(body)?).await?,
        "key/download" => return download(commands::download(call, parse(body)?).await?),
        "key/change" => commands::change(call, parse(body)?).await?,
        "queues" => queues::list(call, parse(body)?).await?,
        "queue" => queues::describe(call, parse(body)?).await?,
        "queue/messages" => messages::list(call, parse(body)?).await?,
        "queue/reasons" => messages::reasons(call, parse(body)?).await?,
        "queue/purge" => queues::purge(call, parse(body)?).await?,
        "queue/delete" => queues::delete(call, parse(body)?).await?,
        "queue/pause" => queues::pause(call, parse(body)?).await?,
        "job" => jobs::find(call, parse(body)?).await?,
        "job/download" => return download(jobs::download(call, parse(body)?).await?),
        "job/cancel" => jobs::cancel(call, parse(body)?).await?,
        "message" => messages::describe(call, parse(body)?).await?,
        "message/download" => return download(messages::download(call, parse(body)?).await?),
        "message/redrive" => messages::redrive(call, parse(body)?).await?,
        "message/remove" => messages::remove(call, parse(body)?).await?,
        "redrive" => redrive::status(call, parse(body)?).await?,
        "redrive/start" => redrive::start(call, parse(body)?).await?,
        "redrive/cancel" => redrive::cancel(call, parse(body)?).await?,
        "topics" => topics::list(call, parse(body)?).await?,
        "topic" => topics::describe(call, parse(body)?).await?,
        "topic/entries" => topics::entries(call, parse(body)?).await?,
        "topic/delete" => topics::delete(call, parse(body)?).await?,
        "slowlog" => diagnostics::slow_log(call).await?,
        "hotkeys" => diagnostics::hot_keys(call).await?,
        "activity/users" => diagnostics::busiest(call, Grouping::User).await?,
        "activity/commands" => diagnostics::busiest(call, Grouping::Command).await?,
        "clients" => diagnostics::clients(call, parse(body)?).await?,
        "users" => diagnostics::users(call)?,
        "refusals" => diagnostics::refusals(call)?,
        _ => return Err(ApiError::not_found("this node does not know that call; reload the page")),
    };
    call.console.respond("application/json", reply.to_string().into())
}

async fn receive(body: Body, bytes_max: usize) -> ApiResult<Bytes> {
    let received =
        timeout(RECEIVE_TIMEOUT, to_bytes(body, bytes_max)).await.ok().and_then(Result::ok);
    received.ok_or_else(|| {
        let seconds = RECEIVE_TIMEOUT.as_secs();
        ApiError::invalid(format!("send at most {bytes_max} bytes, within {seconds} seconds"))
    })
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> ApiResult<T> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::invalid(format!("invalid request: {error}")))
}
