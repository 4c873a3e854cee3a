//! Tests the handshake in which two nodes prove that they know a secret.

use std::io::{self, ErrorKind};
use std::sync::Arc;

use flin_tls::{PROOF_BYTE, SharedSecret, Stream};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;

/// The sizes of the client's first message, of the server's answer on a direct connection, and of a
/// message with one proof.
const HELLO_BYTES: usize = 65;
const CHALLENGE_BYTES: usize = 35;
const PROOF_BYTES: usize = 33;

const DATA: &[u8] = b"a key and its value";

/// Returns a secret whose valid keys each repeat one of `values`.
fn secret(values: &'static [u8]) -> SharedSecret {
    SharedSecret::new(|| values.iter().map(|value| [*value; 32]).collect())
}

/// Returns the client's and the server's end of a new connection.
async fn connection() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let client = TcpStream::connect(address).await.expect("it listens");
    (client, listener.accept().await.expect("a connection").0)
}

/// Runs the handshake, and sends [`DATA`] from the client to the server.
async fn exchange(client: (SharedSecret, TcpStream), server: (SharedSecret, TcpStream)) -> bool {
    let (sender, receiver) = tokio::join!(client.0.connect(client.1), server.0.accept(server.1));
    let mut sender = sender.expect("the server is accepted");
    let mut receiver = receiver.expect("the client is accepted");

    sender.write_all(DATA).await.expect("it is open");
    sender.flush().await.expect("it is open");
    let mut received = [0; DATA.len()];
    receiver.read_exact(&mut received).await.expect("it is open");
    assert_eq!(received, DATA);
    sender.is_plain()
}

/// Forwards bytes in both directions until one side closes, and returns the client's bytes. `edit`
/// may change the client's first message.
async fn relay(mut client: TcpStream, mut server: TcpStream, edit: fn(&mut [u8])) -> Vec<u8> {
    let mut recorded = vec![0; HELLO_BYTES];
    client.read_exact(&mut recorded).await.expect("a first message");
    edit(&mut recorded);
    server.write_all(&recorded).await.expect("it is open");

    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = server.split();
    let record = async {
        let mut buffer = [0; 4_096];
        while let Ok(count @ 1..) = from_client.read(&mut buffer).await {
            recorded.extend(&buffer[..count]);
            let _ = to_server.write_all(&buffer[..count]).await;
        }
    };
    let _ = tokio::join!(record, tokio::io::copy(&mut from_server, &mut to_client));
    recorded
}

/// Forwards the next `count` bytes, and returns them.
async fn pass_on(from: &mut TcpStream, to: &mut TcpStream, count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    from.read_exact(&mut bytes).await.expect("a message");
    to.write_all(&bytes).await.expect("it is open");
    bytes
}

fn error_kind(result: io::Result<Stream>) -> ErrorKind {
    result.expect_err("the handshake fails").kind()
}

#[tokio::test]
async fn direct_connection_stays_plain_if_the_nodes_have_one_value_in_common() {
    for (own, other) in [(&[1][..], &[1][..]), (&[2, 1], &[1]), (&[1], &[3, 2, 1])] {
        let (client, server) = connection().await;
        assert!(exchange((secret(own), client), (secret(other), server)).await);
    }
}

#[tokio::test]
async fn both_sides_reject_a_different_secret() {
    let (client, server) = connection().await;
    let [own, other] = [secret(&[1]), secret(&[2, 3])];
    let (connected, accepted) = tokio::join!(own.connect(client), other.accept(server));
    assert_eq!([connected, accepted].map(error_kind), [ErrorKind::PermissionDenied; 2]);
}

#[tokio::test]
async fn relay_sees_neither_the_key_nor_the_data() {
    let (client, front) = connection().await;
    let (back, server) = connection().await;
    let exchanging = exchange((secret(&[7]), client), (secret(&[7]), server));
    let (is_plain, recorded) = tokio::join!(exchanging, relay(front, back, |_| {}));

    assert!(!is_plain);
    for hidden in [DATA, &[7; 32]] {
        assert!(!recorded.windows(hidden.len()).any(|bytes| bytes == hidden));
    }
}

#[tokio::test]
async fn relay_cannot_change_the_addresses_that_the_client_reports() {
    let (client, front) = connection().await;
    let (back, server) = connection().await;
    let secret = secret(&[1]);
    let edit = |hello: &mut [u8]| hello[HELLO_BYTES - 1] ^= 1;

    let (connected, accepted, _) =
        tokio::join!(secret.connect(client), secret.accept(server), relay(front, back, edit));
    assert_eq!([connected, accepted].map(error_kind), [ErrorKind::PermissionDenied; 2]);
}

#[tokio::test]
async fn relay_cannot_start_the_tls_session_in_place_of_the_client() {
    let (client, mut front) = connection().await;
    let (mut back, server) = connection().await;
    let take_over = async {
        pass_on(&mut front, &mut back, HELLO_BYTES).await;
        let challenge = pass_on(&mut back, &mut front, CHALLENGE_BYTES).await;
        let length = u16::from_be_bytes(*challenge.last_chunk().unwrap());
        let certificate = pass_on(&mut back, &mut front, length.into()).await;
        let proof = pass_on(&mut front, &mut back, PROOF_BYTES).await;
        back.read_exact(&mut [0; PROOF_BYTES]).await.unwrap();
        drop(front);

        let mut roots = RootCertStore::empty();
        roots.add(certificate.into()).unwrap();
        let config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        let name = "peer.flin.invalid".try_into().unwrap();
        let mut tls = TlsConnector::from(Arc::new(config)).connect(name, back).await.unwrap();
        tls.write_all(&proof).await.unwrap();
        tls.flush().await.unwrap();
        tls
    };

    let secret = secret(&[1]);
    let (_, accepted, _) = tokio::join!(secret.connect(client), secret.accept(server), take_over);
    assert_eq!(error_kind(accepted), ErrorKind::PermissionDenied);
}

#[tokio::test]
async fn recorded_handshake_cannot_be_replayed() {
    let (client, front) = connection().await;
    let (back, server) = connection().await;
    let exchanging = exchange((secret(&[1]), client), (secret(&[1]), server));
    let (_, recorded) = tokio::join!(exchanging, relay(front, back, |_| {}));

    let (mut replayer, server) = connection().await;
    replayer.write_all(&recorded).await.unwrap();
    assert_eq!(error_kind(secret(&[1]).accept(server).await), ErrorKind::PermissionDenied);
}

#[tokio::test]
async fn client_rejects_the_reflection_of_its_own_proof() {
    let (client, mut listener) = connection().await;
    let reflect = async {
        listener.read_exact(&mut [0; HELLO_BYTES]).await.unwrap();
        let mut challenge = [0; CHALLENGE_BYTES];
        challenge[0] = PROOF_BYTE;
        listener.write_all(&challenge).await.unwrap();

        let mut proof = [0; PROOF_BYTES];
        listener.read_exact(&mut proof).await.unwrap();
        listener.write_all(&proof).await.unwrap();
    };

    let secret = secret(&[1]);
    let (connected, ()) = tokio::join!(secret.connect(client), reflect);
    assert_eq!(error_kind(connected), ErrorKind::PermissionDenied);
}

#[tokio::test]
async fn server_that_speaks_another_protocol_is_reported_as_unsupported() {
    let (client, mut server) = connection().await;
    server.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
    assert_eq!(error_kind(secret(&[1]).connect(client).await), ErrorKind::Unsupported);
}
