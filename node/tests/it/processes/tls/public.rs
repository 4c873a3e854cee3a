//! Tests nodes that have a public certificate in addition to their own.

use std::fs;
use std::time::UNIX_EPOCH;

use flin_proto::admin::GetNodeRequest;
use flin_proto::admin::admin_client::AdminClient;
use flin_tls::{
    Connector, Mode, NodeTls, PUBLIC_CERTIFICATE_FILE, PUBLIC_KEY_FILE, Pem, PublicCertificate,
    inspect, valid_for,
};

use super::clients::{PING, channel};
use super::{Cluster, DAY, assert_has, authority, certificate, exchange, start};

const PUBLIC_NAME: &str = "db.example.test";

/// Returns a certificate for the public name, issued by a new CA.
fn public_certificate(days: u32) -> Pem {
    authority().issue(&[PUBLIC_NAME], valid_for(days * DAY)).expect("a certificate")
}

/// Returns a client that connects by the public name and trusts only the CA of `public`.
fn public_client(public: &Pem) -> Connector {
    Connector::from_ca_pem(&public.ca).expect("a CA").with_server_name(PUBLIC_NAME)
}

/// Starts a node that requires TLS and has the `public` certificate.
async fn node_with(own: &Pem, public: &Pem) -> Cluster {
    let mut cluster = start(1).await;
    cluster.configure(&[0], own, Mode::Required).await;
    cluster.terminate(0).await;

    cluster.write_public(public);
    let path = |name| cluster.files(0).join(name).display().to_string();
    let [certificate, key] = [PUBLIC_CERTIFICATE_FILE, PUBLIC_KEY_FILE].map(path);
    cluster.set(0, "public-certificate-file", certificate);
    cluster.set(0, "public-certificate-key-file", key);
    cluster.launch(0);
    cluster.ready().await;
    cluster
}

impl Cluster {
    fn write_public(&self, public: &Pem) {
        fs::write(self.files(0).join(PUBLIC_KEY_FILE), &public.key).expect("a file");
        fs::write(self.files(0).join(PUBLIC_CERTIFICATE_FILE), &public.certificate)
            .expect("a file");
    }

    /// Waits until the node reports `public` in its headers and its metrics.
    async fn wait_for_public(&self, public: &Pem) {
        let loaded = PublicCertificate::new(public.certificate.clone(), public.key.clone());
        let header = format!("flin-tls-public-fingerprint: {}", loaded.expect("valid").fingerprint);
        self.wait_for_header(&[0], &header).await;

        let expiry = inspect(&public.certificate).expect("a certificate")[0].valid.end;
        let seconds = expiry.duration_since(UNIX_EPOCH).expect("a later time").as_secs();
        let series = format!("expiry_timestamp_seconds{{certificate=\"public\"}} {seconds}\n");
        self.wait_for_series(&public_client(public), &series).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs redis-cli"]
async fn client_ports_serve_both_certificates_and_the_peer_port_only_the_nodes_own() {
    let own = authority().issue(&["127.0.0.1", PUBLIC_NAME], valid_for(DAY)).unwrap();
    let public = authority().issue(&["127.0.0.1", PUBLIC_NAME], valid_for(DAY)).unwrap();
    let cluster = node_with(&own, &public).await;
    let [resp, grpc, _, peer, cluster_resp] = cluster.addresses(0);

    for client in [public_client(&public), cluster.connector()] {
        assert_has(exchange(&client, &resp, PING).await, "+PONG");
        assert_has(exchange(&client, &cluster_resp, PING).await, "+PONG");
        AdminClient::new(channel(&client, &grpc)).get_node(GetNodeRequest {}).await.unwrap();
        cluster.wait_for_series(&client, "flin_tls_mode").await;
    }

    // redis-cli sends a server name only if it is told to.
    let public_ca = cluster.write_secret(0, "public-ca", &public.ca);
    let own_ca = cluster.ca_file().display().to_string();
    for options in [&["--cacert", &public_ca, "--sni", PUBLIC_NAME][..], &["--cacert", &own_ca]] {
        let mut redis_cli = tokio::process::Command::new("redis-cli");
        redis_cli.arg("--tls").args(options).args(["-u", &format!("rediss://{resp}"), "PING"]);
        let output = redis_cli.output().await.expect("redis-cli is installed");
        assert_eq!(output.stdout, b"PONG\n", "{output:?}");
    }

    // The peer port neither presents the public certificate nor trusts the public CA.
    let as_node = |pem: Pem| {
        let files = tempfile::tempdir().unwrap();
        pem.write(files.path(), Mode::Required).unwrap();
        Connector::from_node(NodeTls::load(files.path()).unwrap()).with_server_name(PUBLIC_NAME)
    };
    as_node(own.clone()).connect(&peer).await.unwrap();
    let outsider = as_node(Pem { ca: format!("{}{}", own.ca, public.ca), ..public });
    assert_has(outsider.connect(&peer).await.unwrap_err(), "CA of the certificate is not trusted");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs running nodes"]
async fn each_certificate_is_renewed_without_a_restart_even_if_the_other_is_unusable() {
    let first = public_certificate(2);
    let second = public_certificate(3);
    let cluster = node_with(&certificate(), &first).await;
    cluster.wait_for_public(&first).await;

    cluster.write_public(&Pem { key: second.key.clone(), ..first.clone() });
    let failed = "flin_reload_failed{files=\"public_certificate\"}";
    cluster.wait_for_series(&public_client(&first), &format!("{failed} 1")).await;
    cluster.wait_for_log(0, "must belong to the first certificate").await;
    let renewed = certificate();
    cluster.configure(&[0], &renewed, Mode::Required).await;

    Pem { key: String::new(), ..renewed }.write(&cluster.files(0), Mode::Required).unwrap();
    cluster.write_public(&second);
    cluster.wait_for_public(&second).await;
    cluster.wait_for_series(&cluster.connector(), &format!("{failed} 0")).await;
}
