//! Tests TLS directories and handshake limits. The tests in `node/tests/it/processes/tls` cover
//! whole nodes.

mod mutual;
mod proof;
mod public;

use std::fs;
use std::ops::Range;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use flin_tls::{
    Acceptor, Authority, CA_FILE, CERTIFICATE_FILE, KEY_FILE, MODE_FILE, Mode, NodeTls, Pem,
    Protocol, Refusal, inspect, valid_for,
};
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};

const DAY: Duration = Duration::from_secs(86_400);

fn issue(valid: Range<SystemTime>) -> Pem {
    let authority = Authority::generate("test", valid_for(DAY)).expect("a CA");
    authority.issue(&["localhost"], valid).expect("a certificate")
}

fn load(pem: &Pem, mode: Mode) -> (TempDir, NodeTls) {
    let directory = tempfile::tempdir().expect("a directory");
    pem.write(directory.path(), mode).expect("files");
    let tls = NodeTls::load(directory.path()).expect("valid files");
    (directory, tls)
}

#[test]
fn stored_authority_issues_the_requested_certificates() {
    let first = Authority::generate("test", valid_for(DAY)).unwrap();
    let stored = Authority::from_pem(first.certificate_pem(), &first.key_pem()).unwrap();
    let names = ["*.nodes.test", "127.0.0.1", "::1"];
    let valid = UNIX_EPOCH + DAY..UNIX_EPOCH + 2 * DAY;
    let pem = stored.issue(&names, valid.clone()).unwrap();
    pem.check().unwrap();
    let info = inspect(&pem.certificate).unwrap().remove(0);
    assert_eq!(info.names, names);
    assert_eq!(info.valid, valid);
}

#[test]
fn keys_use_the_curve_with_cheap_handshakes() {
    let authority = Authority::generate("test", valid_for(DAY)).unwrap();
    for key in [authority.key_pem(), issue(valid_for(DAY)).key] {
        let key = rcgen::KeyPair::from_pem(&key).unwrap();
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }
}

#[test]
fn unusable_file_is_reported_and_changes_nothing() {
    let good = issue(valid_for(DAY));
    let other = issue(valid_for(DAY));
    let cases: [(&str, Vec<u8>, &str); 8] = [
        (KEY_FILE, other.key.into(), "tls.key must be the key of"),
        (KEY_FILE, Vec::new(), "tls.key must hold a private key"),
        (CA_FILE, other.ca.into(), "must be issued by a CA in ca.crt"),
        (CA_FILE, vec![0x30, 0x82, 0x01], "ca.crt is not text; convert DER to PEM"),
        (CA_FILE, vec![b'x'; 2 << 20], "larger than 1 MiB"),
        (CERTIFICATE_FILE, good.certificate[..200].into(), "tls.crt must hold certificates"),
        (MODE_FILE, "on".into(), "must be off, optional, internal or required"),
        (MODE_FILE, Vec::new(), "must be off, optional, internal or required"),
    ];

    for (name, content, expected) in cases {
        let (directory, tls) = load(&good, Mode::Required);
        fs::write(directory.path().join(name), content).unwrap();
        let error = tls.reload().unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(tls.current().certificates.as_ref().unwrap().fingerprint, good.fingerprint());
        assert!(NodeTls::load_if_present(directory.path()).is_err());
    }
}

#[test]
fn files_may_have_crlf_and_a_byte_order_mark_or_be_utf16() {
    let (directory, tls) = load(&issue(valid_for(DAY)), Mode::Optional);
    assert!(!tls.reload().unwrap());
    for name in [CERTIFICATE_FILE, KEY_FILE, CA_FILE, MODE_FILE] {
        let path = directory.path().join(name);
        let text = fs::read_to_string(&path).unwrap().replace('\n', "\r\n");
        fs::write(path, format!("\u{feff}{text}\r\n")).unwrap();
    }
    assert!(tls.reload().unwrap());

    // The same text in UTF-16 is no change.
    for name in [CERTIFICATE_FILE, KEY_FILE, CA_FILE, MODE_FILE] {
        let path = directory.path().join(name);
        let text = fs::read_to_string(&path).unwrap();
        fs::write(path, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>())
            .unwrap();
    }
    assert!(!tls.reload().unwrap());
}

#[test]
fn only_the_mode_file_changes_the_mode_of_a_running_node() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let open = NodeTls::load_if_present(path).unwrap();
    assert!(!open.reload().unwrap());
    issue(valid_for(DAY)).write(path, Mode::Off).unwrap();
    fs::remove_file(path.join(MODE_FILE)).unwrap();
    assert!(open.reload().is_err());
    let closed = NodeTls::load_if_present(path).unwrap();
    fs::remove_dir_all(path).unwrap();
    assert!(closed.reload().is_err());
    assert_eq!((open.mode(), closed.mode()), (Mode::Off, Mode::Required));
}

#[test]
fn valid_certificate_is_kept_until_its_successor_is_valid() {
    let (directory, tls) = load(&issue(valid_for(DAY)), Mode::Required);
    let tomorrow = SystemTime::now() + DAY;
    issue(tomorrow..tomorrow + DAY).write(directory.path(), Mode::Required).unwrap();
    assert!(tls.reload().unwrap_err().to_string().contains("not valid yet"));
}

#[tokio::test]
async fn unfinished_handshake_is_abandoned() {
    let (_directory, tls) = load(&issue(valid_for(DAY)), Mode::Required);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    client.write_all(&[0x16]).await.unwrap();
    let (tcp, _) = listener.accept().await.unwrap();
    tokio::time::pause();
    let accepted = Acceptor::new(tls, Protocol::Text).accept(tcp).await;
    assert_eq!(accepted.unwrap_err(), Refusal::Timeout);
}
