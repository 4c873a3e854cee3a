//! The gRPC port. It serves keys, queues and streams to clients, administration to the operator and
//! administrators, and the reflection and health services.
//!
//! Every service requires credentials ([`auth`]) except the health service, because the kubelet has
//! none.

pub mod admin;
mod auth;
mod caller;
mod connections;
mod health;
mod keys;
mod memory_limit;
mod queues;
mod streams;
mod unsent_bytes;
mod users;

use std::sync::Arc;
use std::time::Duration;

use flin_dispatch::Services;
use flin_dispatch::client_memory::ClientMemory;
use flin_proto::admin::admin_server::AdminServer;
use flin_proto::admin::users_server::UsersServer;
use flin_proto::keys::keys_server::KeysServer;
use flin_proto::keys::queues_server::QueuesServer;
use flin_proto::keys::streams_server::StreamsServer;
use tokio_util::sync::CancellationToken;
use tonic::service::InterceptorLayer;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic_health::pb::health_server::HealthServer;
use tower::layer::layer_fn;

use crate::api::auth::Auth;
use crate::api::http::Health;
use crate::api::listener::Listener;
use admin::{AdminService, Administration};
use auth::AuthMiddleware;
use health::StandardHealth;
use keys::KeysService;
use memory_limit::MemoryLimit;
use queues::QueuesService;
use streams::StreamsService;
use users::UsersService;

/// The maximum number of in-flight calls per connection. Further calls wait.
const CALLS_PER_CONNECTION_MAX: u32 = 1_024;
/// The maximum reply size. It must fit a page of a scan and one 16 MiB value.
const REPLY_BYTES_MAX: usize = 64 << 20;
/// The flow control windows. HTTP/2's defaults are too small for bulk transfers.
const STREAM_WINDOW_BYTES: u32 = 1 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 4 << 20;
/// How often an idle connection is pinged, and how long it may take to respond.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(30);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long in-flight calls may take to finish once the node is told to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The configuration of the gRPC port.
#[derive(Clone)]
pub struct GrpcOptions {
    /// The node's users, against which calls are authenticated.
    pub auth: Arc<Auth>,
    /// The maximum request size.
    pub request_bytes_max: usize,
    /// The maximum number of connected clients. Further clients wait to be accepted.
    pub connections_max: usize,
    /// How long a client that holds memory may keep the node waiting. See
    /// [`flin_dispatch::client_memory::progress_timeout`].
    pub stall: Duration,
    /// The memory budget that requests and replies are charged to.
    pub memory: Arc<ClientMemory>,
    /// Additional services for administrators.
    pub routes: Routes,
}

/// Serves gRPC on `listener` until `stop` is cancelled, then gives in-flight calls a short time to
/// finish.
///
/// # Errors
/// Fails if the transport fails or the reflection service's descriptors are invalid.
pub async fn serve(
    listener: impl Into<Listener>,
    services: Arc<Services>,
    administration: Arc<dyn Administration>,
    health: Arc<dyn Health>,
    options: GrpcOptions,
    stop: CancellationToken,
) -> Result<(), GrpcError> {
    let GrpcOptions { auth, request_bytes_max, connections_max, stall, memory, routes } = options;
    auth.started().await;

    let keys = KeysServer::new(KeysService::new(services.clone()))
        .max_decoding_message_size(request_bytes_max)
        .max_encoding_message_size(REPLY_BYTES_MAX);
    let queues = QueuesServer::new(QueuesService(services.clone()))
        .max_decoding_message_size(request_bytes_max)
        .max_encoding_message_size(REPLY_BYTES_MAX);
    let streams = StreamsServer::new(StreamsService(services))
        .max_decoding_message_size(request_bytes_max)
        .max_encoding_message_size(REPLY_BYTES_MAX);
    let admin = AdminServer::new(AdminService(administration));
    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(flin_proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };

    let server = Server::builder()
        .max_concurrent_streams(CALLS_PER_CONNECTION_MAX)
        .concurrency_limit_per_connection(CALLS_PER_CONNECTION_MAX as usize)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_frame_size(flin_tls::FRAME_BYTES_MAX)
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .layer(InterceptorLayer::new(connections::reject_plaintext))
        .layer(layer_fn(|inner| AuthMiddleware { inner, auth: auth.clone() }))
        .layer(layer_fn(|inner| MemoryLimit { inner, memory: memory.clone(), stall }))
        .add_routes(routes)
        .add_service(keys)
        .add_service(queues)
        .add_service(streams)
        .add_service(admin)
        .add_service(reflection().build_v1()?)
        .add_service(reflection().build_v1alpha()?)
        .add_service(UsersServer::new(UsersService(auth.clone())))
        .add_service(HealthServer::new(StandardHealth(health)))
        .serve_with_incoming_shutdown(
            connections::accept(listener.into(), connections_max, stall, memory.clone()),
            stop.clone().cancelled_owned(),
        );

    let deadline = async {
        stop.cancelled().await;
        tokio::time::sleep(DRAIN_TIMEOUT).await;
    };
    tokio::select! {
        result = server => Ok(result?),
        () = deadline => Ok(()),
    }
}

/// The reason that the gRPC server failed.
#[derive(Debug, thiserror::Error)]
pub enum GrpcError {
    /// The transport failed.
    #[error("serve gRPC")]
    Transport(#[from] tonic::transport::Error),
    /// The service descriptors cannot be read, which indicates a broken build.
    #[error("describe the gRPC services")]
    Reflection(#[from] tonic_reflection::server::Error),
}
