//! Tests which clients receive the public certificate, and how the certificate is reloaded.

use std::fs;
use std::path::Path;
use std::time::SystemTime;

use flin_tls::{
    Acceptor, Authority, Connector, Mode, NodeTls, PUBLIC_CERTIFICATE_FILE, PUBLIC_KEY_FILE, Pem,
    Protocol, PublicSettings, valid_for,
};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair};
use tokio::net::TcpListener;

use crate::{DAY, issue, load};

fn issue_for(names: &[&str]) -> Pem {
    let authority = Authority::generate("test", valid_for(DAY)).expect("a CA");
    authority.issue(names, valid_for(DAY)).expect("a certificate")
}

fn settings(directory: &Path) -> PublicSettings {
    PublicSettings {
        certificate_file: directory.join(PUBLIC_CERTIFICATE_FILE),
        key_file: directory.join(PUBLIC_KEY_FILE),
        is_optional: true,
        serves_without_sni: false,
    }
}

fn write(directory: &Path, public: &Pem) {
    fs::write(directory.join(PUBLIC_CERTIFICATE_FILE), &public.certificate).expect("a file");
    fs::write(directory.join(PUBLIC_KEY_FILE), &public.key).expect("a file");
}

/// Returns whether a client that trusts only the CA of `trusted` completes a handshake with a node
/// that listens on `ip`. The client sends no server name if `name` is an IP address.
async fn connects(tls: &NodeTls, ip: &str, name: &str, trusted: &Pem) -> bool {
    let listener = TcpListener::bind((ip, 0)).await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let connector = Connector::from_ca_pem(&trusted.ca).expect("a CA").with_server_name(name);
    let server = async {
        let (tcp, _) = listener.accept().await.expect("a connection");
        Acceptor::new(tls.clone(), Protocol::Text).accept(tcp).await
    };
    let (client, _) = tokio::join!(connector.connect(&address), server);
    client.is_ok()
}

#[tokio::test]
async fn server_name_selects_the_certificate() {
    let own = issue_for(&["db.svc", "db.test", "nodes.test", "a.b.nodes.test"]);
    let public = issue_for(&["DB.test", "*.nodes.test"]);
    let (directory, tls) = load(&own, Mode::Required);
    write(directory.path(), &public);
    let tls = tls.with_public(settings(directory.path())).unwrap();

    for name in ["db.test", "db.test.", "db-0.nodes.test"] {
        assert!(connects(&tls, "127.0.0.1", name, &public).await, "{name}");
    }
    for name in ["db.svc", "nodes.test", "a.b.nodes.test"] {
        assert!(connects(&tls, "127.0.0.1", name, &own).await, "{name}");
    }
}

#[tokio::test]
async fn client_without_a_server_name_receives_the_public_certificate_only_on_request() {
    let own = issue_for(&["192.0.2.1", "db.svc"]);
    let public = issue_for(&["192.0.2.1"]);
    for serves_without_sni in [false, true] {
        let (directory, tls) = load(&own, Mode::Required);
        write(directory.path(), &public);
        let settings = PublicSettings { serves_without_sni, ..settings(directory.path()) };
        let tls = tls.with_public(settings).unwrap();

        let expected = if serves_without_sni { &public } else { &own };
        assert!(connects(&tls, "127.0.0.2", "192.0.2.1", expected).await);
        assert!(connects(&tls, "127.0.0.2", "db.svc", &own).await);
        assert!(connects(&tls, "127.0.0.1", "192.0.2.1", &own).await);
    }
}

#[test]
fn certificate_needs_no_ca_and_no_client_authentication() {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["db.test".to_owned()]).unwrap();
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let certificate = params.self_signed(&key).unwrap().pem();

    let (directory, tls) = load(&issue(valid_for(DAY)), Mode::Required);
    write(directory.path(), &Pem { certificate, key: key.serialize_pem(), ca: String::new() });
    let tls = tls.with_public(settings(directory.path())).unwrap();
    assert_eq!(tls.public().unwrap().names, ["db.test"]);
}

#[test]
fn unusable_files_are_reported_and_change_nothing() {
    let good = issue(valid_for(DAY));
    let tomorrow = SystemTime::now() + DAY;
    let (directory, tls) = load(&issue(valid_for(DAY)), Mode::Required);
    write(directory.path(), &good);
    let tls = tls.with_public(settings(directory.path())).unwrap();
    assert!(!tls.reload_public().unwrap());

    for (bad, advice) in [
        (Pem { key: issue(valid_for(DAY)).key, ..good.clone() }, "must belong to the first"),
        (Pem { key: String::new(), ..good.clone() }, "must hold a private key"),
        (Pem { certificate: String::new(), ..good.clone() }, "must hold certificates"),
        (issue_for(&[]), "no subject alternative name"),
        (issue(tomorrow..tomorrow + DAY), "not valid yet"),
    ] {
        write(directory.path(), &bad);
        let error = tls.reload_public().unwrap_err().to_string();
        assert!(error.contains(advice), "{error}");
        assert_eq!(tls.public().unwrap().certificate, good.certificate);
    }
}

#[test]
fn certificate_is_dropped_only_if_both_optional_files_are_removed() {
    for is_optional in [false, true] {
        let (directory, tls) = load(&issue(valid_for(DAY)), Mode::Required);
        write(directory.path(), &issue(valid_for(DAY)));
        let settings = PublicSettings { is_optional, ..settings(directory.path()) };
        let tls = tls.with_public(settings.clone()).unwrap();

        fs::remove_file(&settings.key_file).unwrap();
        assert!(tls.reload_public().unwrap_err().to_string().contains("public.key does not exist"));
        fs::remove_file(&settings.certificate_file).unwrap();
        assert_eq!(tls.reload_public().is_ok(), is_optional);
        assert_eq!(tls.public().is_none(), is_optional);
    }
}
