//! Starts the operator and runs it until it receives a shutdown signal.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use flin_crds::{FlinQueue, FlinTopic};
use futures::FutureExt;
use futures::future::join_all;
use kube::{Api, Client};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use tracing::{error, info};
use tracing_subscriber::EnvFilter;

use crate::backup;
use crate::collection;
use crate::controller::{self, ControllerOptions};
use crate::failpoint::Failpoints;
use crate::http;
use crate::leadership::Candidate;
use crate::metrics::Metrics;
use crate::nodes::RemoteNodes;
use crate::platform::Platform;
use crate::reconcile::Context;
use crate::settings::{LogFormat, Settings};
use crate::user;
use crate::validate::Defaults;

/// The delay before restarting a controller that stopped unexpectedly.
const RESTART_DELAY: Duration = Duration::from_secs(5);

/// Runs the operator until SIGTERM or SIGINT.
///
/// # Errors
/// Fails if the log filter is invalid, the API server cannot be reached, or the lease cannot be
/// read or created.
pub async fn run(settings: Settings) -> anyhow::Result<()> {
    init_logging(&settings)?;
    let version = env!("CARGO_PKG_VERSION");
    info!(version, node_image = %settings.node_image, "starting");

    // Stop the HTTP server only after the lease is released, because the operator exits as soon as
    // the server stops.
    let stop_http = CancellationToken::new();
    let metrics = Arc::new(Metrics::default());
    let (set_ready, ready) = watch::channel(false);
    let mut servers = JoinSet::new();
    let address = settings.http_address;
    servers.spawn(http::serve(address, Arc::clone(&metrics), ready, stop_http.clone()));

    let client = Client::try_default().await.context("configure the API server client")?;
    let server = client.apiserver_version().await.context("connect to the API server")?;
    info!(kubernetes = %server.git_version, "connected to the API server");
    set_ready.send_replace(true);

    let result = tokio::select! {
        result = run_as_leader(&settings, client, Arc::clone(&metrics)) => result,
        Some(ended) = servers.join_next() => ended.context("serve HTTP")?,
    };
    stop_http.cancel();
    while let Some(ended) = servers.join_next().await {
        ended.context("serve HTTP")??;
    }
    info!("stopped");
    result
}

/// Runs the controllers whenever this operator holds the lease, until a shutdown signal arrives.
async fn run_as_leader(
    settings: &Settings,
    client: Client,
    metrics: Arc<Metrics>,
) -> anyhow::Result<()> {
    let defaults = Defaults {
        node_image: settings.node_image.clone(),
        cluster_domain: settings.cluster_domain.clone(),
        platform: Platform::detect(&client).await.context("list the API groups")?,
    };
    let mut context = Context::new(
        client.clone(),
        Arc::new(RemoteNodes),
        defaults,
        Arc::clone(&metrics),
        settings.pod_name.clone(),
        Failpoints::new(settings.failpoint.clone(), settings.failpoint_memory.clone()),
    );
    context.pod_monitor_labels.clone_from(&settings.pod_monitor_labels);
    let context = Arc::new(context);

    let scopes = settings.controller_options();
    let leases = Api::namespaced(client, &settings.namespace);
    let candidate = Candidate::new(leases, settings.class.as_deref(), settings.pod_name.clone());

    let stop = &CancellationToken::new();
    let stop_on_signal = async {
        shutdown_signal().await?;
        info!("stopping after a signal");
        stop.cancel();
        anyhow::Ok(())
    };

    let controllers =
        || join_all(scopes.iter().map(|options| run_controllers(&context, options))).map(drop);
    tokio::try_join!(candidate.lead(&metrics, stop, controllers), stop_on_signal)?;
    Ok(())
}

/// Runs the controllers of all kinds for one namespace, or for all namespaces, until the future is
/// dropped.
async fn run_controllers(context: &Arc<Context>, options: &ControllerOptions) {
    tokio::join!(
        supervise("clusters", || controller::run(Arc::clone(context), options.clone())),
        supervise("users", || user::run(context, options.clone())),
        supervise("backups", || backup::run_backups(context, options.clone())),
        supervise("schedules", || backup::run_schedules(context, options.clone())),
        supervise("queues", || collection::run::<FlinQueue>(context, options.clone())),
        supervise("topics", || collection::run::<FlinTopic>(context, options.clone())),
    );
}

/// Restarts a controller whenever it stops or panics, so that the other controllers are not
/// affected.
async fn supervise<F: Future<Output = ()>>(controller: &'static str, run: impl Fn() -> F) {
    loop {
        let panicked = AssertUnwindSafe(run()).catch_unwind().await.is_err();
        error!(controller, panicked, "controller stopped unexpectedly, restarting it");
        sleep(RESTART_DELAY).await;
    }
}

async fn shutdown_signal() -> anyhow::Result<()> {
    let mut terminate = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
    }
    Ok(())
}

fn init_logging(settings: &Settings) -> anyhow::Result<()> {
    let filter = EnvFilter::try_new(&settings.log)
        .with_context(|| format!("--log {:?} is not a valid filter", settings.log))?;
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    match settings.log_format {
        LogFormat::Text => log.with_ansi(false).init(),
        LogFormat::Json => log.json().init(),
    }
    Ok(())
}
