//! Checks that a new cluster without `spec.tls` serves a plaintext client and encrypts everything
//! on its peer port. The same capture is then repeated with TLS off, where it must find the data.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::ResourceExt;
use kube::api::DeleteParams;
use serde_json::json;

use crate::harness::{
    Capture, FlinCluster, Kubernetes, Poll, await_condition, small_spec_with, with_namespace,
};

const NAME: &str = "fresh";
const NODE: &str = "fresh-0";
const OTHER_NODES: [&str; 2] = ["fresh-1", "fresh-2"];
const PEER_PORT: u16 = 6383;

const KEY_PREFIX: &str = "confidential-key";
const VALUE_TEXT: &str = "confidential-value";
const WRITES: usize = 200;
/// The first bytes of every plaintext gRPC connection. HTTP/2 compresses its headers, so a secret
/// in a header would not be visible as text.
const HTTP2_PREFACE: &str = "PRI * HTTP/2.0";

const RESTART_TIMEOUT: Duration = Duration::from_secs(150);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) async fn run(kubernetes: &Kubernetes) -> Result<String> {
    with_namespace(kubernetes, "e2e-tls-default", async |namespace| {
        let spec = small_spec_with(json!({"tls": null}));
        let cluster = FlinCluster::create_available(namespace, NAME, spec).await?;
        cluster.await_tls_mode("Internal").await?;

        let encrypted = capture_writes(&cluster).await.context("capture with the default mode")?;
        for text in [KEY_PREFIX, VALUE_TEXT, HTTP2_PREFACE] {
            ensure!(!contains(&encrypted, text.as_bytes()), "the peer port shows {text:?}");
        }
        let passwords = namespace.api::<Secret>().get(&cluster.secret()).await?;
        for (name, secret) in passwords.data.context("the Secret has no passwords")? {
            ensure!(!contains(&encrypted, &secret.0), "the peer port shows the {name}");
        }

        cluster.change(json!({"tls": {"mode": "Off"}})).await?;
        cluster.await_tls_mode("Off").await?;
        let plain = capture_writes(&cluster).await.context("capture with TLS off")?;
        for text in [KEY_PREFIX, VALUE_TEXT, HTTP2_PREFACE] {
            ensure!(contains(&plain, text.as_bytes()), "the capture misses {text:?} with TLS off");
        }

        Ok(format!("no key, value or secret in {} KiB between nodes", encrypted.len() >> 10))
    })
    .await
}

/// Captures the first node's traffic with its peers, while they connect to it anew and a plaintext
/// client writes through it.
async fn capture_writes(cluster: &FlinCluster) -> Result<Vec<u8>> {
    let value = VALUE_TEXT.repeat(200);
    let work = async {
        for name in OTHER_NODES {
            restart(cluster, name).await?;
        }

        let credentials = cluster.namespace.credentials(&cluster.secret()).await?;
        ensure!(credentials.ca.is_none(), "the client would use TLS");
        let mut connection = cluster.namespace.connect(NODE, &credentials).await?;
        for number in 0..WRITES {
            let key = format!("{KEY_PREFIX}-{number}");
            let command = [b"SET".as_slice(), key.as_bytes(), value.as_bytes()];
            let reply = connection.call(&command, REQUEST_TIMEOUT).await;
            ensure!(matches!(reply, Ok(redis::Value::Okay)), "SET {key}: {reply:?}");
        }
        Ok(())
    };

    let capture = Capture::start(&cluster.pod(NODE).await?, PEER_PORT).await?;
    let packets = capture.during(work).await?;
    let written = WRITES * value.len();
    ensure!(packets.len() >= written, "{written} bytes were written, {} captured", packets.len());
    Ok(packets)
}

/// Replaces a pod, and waits until the new pod is ready.
async fn restart(cluster: &FlinCluster, name: &str) -> Result<()> {
    let old_uid = cluster.pod(name).await?.uid();
    cluster.namespace.api::<Pod>().delete(name, &DeleteParams::default()).await?;

    await_condition(&format!("{name} is back"), RESTART_TIMEOUT, async || {
        let pod = cluster.pod(name).await?;
        let is_new = pod.uid() != old_uid;
        let containers = pod.status.and_then(|status| status.container_statuses);
        let is_ready = containers.into_iter().flatten().any(|container| container.ready);
        Ok(Poll::when(is_new && is_ready, format!("new: {is_new}, ready: {is_ready}")))
    })
    .await
}

fn contains(packets: &[u8], bytes: &[u8]) -> bool {
    packets.windows(bytes.len()).any(|window| window == bytes)
}
