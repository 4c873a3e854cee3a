//! Opens and accepts links, which are connections that carry the messages of a gRPC call without
//! gRPC.
//!
//! With gRPC, a message switches threads twice, which costs more than the write that it carries. A
//! link is instead served by the thread that needs its messages: the Raft thread for
//! [Raft messages](super::raft_link), and the event loops for [forwarded requests](super::forward).
//!
//! ```text
//! caller:   first byte  (handshake)            token            length, message, length ...
//! receiver:                          GREETING         GREETING
//! ```
//!
//! The token is a random number from the metadata of the gRPC call, which has already authenticated
//! the caller. The link has the same handshake as the call's connection: TLS, a proof of the peer
//! secret, or none. The link closes when the call ends, so the call's keep-alive pings cover both.
//! While there is no link, the call carries the messages.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use flin_storage::mutex::lock;
use flin_tls::Stream;
use rustix::net::sockopt;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tonic::metadata::MetadataMap;

use super::dialer::Destination;
use super::secret::PeerSecret;
use super::{KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT};
use crate::api::listener::{Incoming, Socket};

/// The bytes with which a link can start. Neither HTTP/2 nor TLS starts with one of them.
pub(crate) const FIRST_BYTES: &[u8] = &[
    Purpose::Raft.first_byte(false),
    Purpose::Raft.first_byte(true),
    Purpose::Forward.first_byte(false),
    Purpose::Forward.first_byte(true),
];
const GREETING: u8 = b'L';
/// The gRPC metadata key that holds the token for the call's link.
const TOKEN: &str = "flin-link-token";

/// The bounds of the delay before another attempt to open a link. It doubles after each failure.
pub(super) const BACKOFF_MIN: Duration = Duration::from_millis(20);
pub(super) const BACKOFF_MAX: Duration = Duration::from_secs(30);

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of concurrent handshakes for each purpose. They happen before the peer is
/// authenticated, and they use time on the thread that serves the link.
const HANDSHAKES_MAX: usize = 32;

/// What a link carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Purpose {
    Raft,
    Forward,
}

/// The random number that connects a link to its call.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Token(u128);

/// Accepts the links of a node.
pub(crate) struct Links {
    /// The Raft thread's runtime.
    pub(crate) raft_runtime: OnceLock<Handle>,
    loops: Handle,
    /// The incoming calls that accept links.
    expected: Mutex<BTreeMap<(Purpose, Token), mpsc::Sender<Socket>>>,
    raft_handshakes: Arc<Semaphore>,
    forward_handshakes: Arc<Semaphore>,
    secret: Option<PeerSecret>,
}

/// Receives the links of one call until it is dropped.
pub(super) struct ExpectedLinks {
    links: Arc<Links>,
    key: (Purpose, Token),
    accepted: mpsc::Receiver<Socket>,
}

impl Purpose {
    /// Returns the first byte of a link, which also says whether a proof of the secret follows.
    const fn first_byte(self, is_proven: bool) -> u8 {
        match (self, is_proven) {
            (Purpose::Raft, false) => b'L',
            (Purpose::Raft, true) => b'K',
            (Purpose::Forward, false) => b'X',
            (Purpose::Forward, true) => b'W',
        }
    }
}

impl Token {
    /// Returns a token for a new call. On a plaintext link, the token is the first thing that the
    /// listener reads, so its first byte must not look like the start of a TLS handshake.
    pub(super) fn random() -> Token {
        Token(rand::random::<u128>() >> 8)
    }

    pub(super) fn from_metadata(metadata: &MetadataMap) -> Option<Token> {
        metadata.get(TOKEN)?.to_str().ok()?.parse().ok().map(Token)
    }

    pub(super) fn add_to(self, metadata: &mut MetadataMap) {
        metadata.insert(TOKEN, self.0.to_string().parse().expect("digits are ASCII"));
    }
}

impl Links {
    pub(super) fn new(secret: Option<PeerSecret>, loops: Handle) -> Self {
        Links {
            raft_runtime: OnceLock::new(),
            loops,
            expected: Mutex::default(),
            raft_handshakes: Arc::new(Semaphore::new(HANDSHAKES_MAX)),
            forward_handshakes: Arc::new(Semaphore::new(HANDSHAKES_MAX)),
            secret,
        }
    }

    /// Starts to accept links that present `token`.
    pub(super) fn expect(self: &Arc<Self>, purpose: Purpose, token: Token) -> ExpectedLinks {
        let (sender, accepted) = mpsc::channel(1);
        lock(&self.expected).insert((purpose, token), sender);
        ExpectedLinks { links: self.clone(), key: (purpose, token), accepted }
    }

    /// Passes a connection that started with `first`, which is one of [`FIRST_BYTES`], to its call.
    pub(crate) fn accept(self: &Arc<Self>, first: u8, incoming: Incoming) {
        let is_raft = [false, true].map(|proven| Purpose::Raft.first_byte(proven)).contains(&first);
        let (purpose, runtime, handshakes) = match is_raft {
            true => (Purpose::Raft, self.raft_runtime.get(), &self.raft_handshakes),
            false => (Purpose::Forward, Some(&self.loops), &self.forward_handshakes),
        };
        let Some(runtime) = runtime else { return };
        let Ok(permit) = handshakes.clone().try_acquire_owned() else { return };

        // A socket belongs to the runtime on which its handshake has run.
        let links = self.clone();
        let is_proven = first == purpose.first_byte(true);
        runtime.spawn(async move {
            let _ = timeout(HANDSHAKE_TIMEOUT, links.admit(purpose, is_proven, incoming)).await;
            drop(permit);
        });
    }

    async fn admit(&self, purpose: Purpose, is_proven: bool, incoming: Incoming) -> Option<()> {
        let incoming = incoming.into_current_runtime().ok()?;
        detect_silence(&incoming.tcp).ok()?;
        let mut socket = match is_proven {
            true => incoming.establish_with_secret(&self.secret.as_ref()?.shared()).await?,
            false => incoming.establish().await?,
        };
        socket.origin().check_call().ok()?;

        // Without TLS, an eavesdropper can read the token, so the token cannot replace the proof.
        let needs_proof = self.secret.as_ref().is_some_and(|secret| !secret.allows_old_peers());
        if needs_proof && socket.origin().is_plain && !is_proven {
            return None;
        }

        greet(&mut socket).await.ok()?;
        let token = Token(socket.read_u128().await.ok()?);
        let call = lock(&self.expected).get(&(purpose, token))?.clone();
        let slot = call.try_reserve().ok()?;
        greet(&mut socket).await.ok()?;
        slot.send(socket);
        Some(())
    }
}

impl ExpectedLinks {
    /// Waits for the call's next link. This method is cancel-safe.
    pub(super) async fn next(&mut self) -> Option<Socket> {
        self.accepted.recv().await
    }
}

impl Drop for ExpectedLinks {
    fn drop(&mut self) {
        lock(&self.links.expected).remove(&self.key);
    }
}

/// Opens a link for the call that has `token`. Must run on the runtime that will use the link.
pub(super) async fn open(
    destination: &Destination,
    purpose: Purpose,
    token: Token,
) -> io::Result<Stream> {
    let handshake = async {
        let mut tcp = TcpStream::connect(destination.address).await?;
        tcp.set_nodelay(true)?;
        detect_silence(&tcp)?;

        tcp.write_u8(purpose.first_byte(destination.connector.proves_secret())).await?;
        let mut stream =
            destination.connector.upgrade(tcp, &destination.address.to_string()).await?;
        expect_greeting(&mut stream).await?;
        stream.write_u128(token.0).await?;
        stream.flush().await?;
        expect_greeting(&mut stream).await.map(|()| stream)
    };
    timeout(HANDSHAKE_TIMEOUT, handshake).await?
}

/// Makes the link fail if its packets are lost. The call's keep-alives cannot detect a loss that
/// affects only this connection, for example because a firewall has forgotten it.
fn detect_silence(tcp: &TcpStream) -> io::Result<()> {
    let silence_ms = (KEEP_ALIVE_INTERVAL + KEEP_ALIVE_TIMEOUT).as_millis() as u32;
    sockopt::set_tcp_user_timeout(tcp, silence_ms)?;
    sockopt::set_tcp_keepidle(tcp, KEEP_ALIVE_INTERVAL)?;
    sockopt::set_tcp_keepintvl(tcp, KEEP_ALIVE_INTERVAL)?;
    Ok(sockopt::set_socket_keepalive(tcp, true)?)
}

async fn greet(stream: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
    stream.write_u8(GREETING).await?;
    stream.flush().await
}

async fn expect_greeting(stream: &mut Stream) -> io::Result<()> {
    if stream.read_u8().await? == GREETING { Ok(()) } else { Err(ErrorKind::InvalidData.into()) }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use flin_storage::feature_level::FeatureLevel;
    use flin_tls::Connector;
    use tokio::net::TcpListener;

    use super::*;
    use crate::api::listener::Listener;
    use crate::settings::Secret;

    /// Opens a link through `connector`, and returns whether `links` has accepted it.
    async fn is_accepted(
        links: &Arc<Links>,
        connector: Connector,
        purpose: Purpose,
        token: Token,
    ) -> bool {
        let listener = Listener::from(TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap());
        let destination = Destination { address: listener.local_addr().unwrap(), connector };
        let accept = async {
            let mut incoming = listener.accept().await;
            links.accept(incoming.tcp.read_u8().await.unwrap(), incoming);
        };
        tokio::join!(open(&destination, purpose, token), accept).0.is_ok()
    }

    #[tokio::test]
    async fn link_needs_the_token_of_an_open_call_with_the_same_purpose() {
        let links = Arc::new(Links::new(None, Handle::current()));
        links.raft_runtime.get_or_init(Handle::current);
        let token = Token::random();
        let mut expected = links.expect(Purpose::Forward, token);

        assert!(!is_accepted(&links, Connector::plain(), Purpose::Forward, Token::random()).await);
        assert!(!is_accepted(&links, Connector::plain(), Purpose::Raft, token).await);
        assert!(is_accepted(&links, Connector::plain(), Purpose::Forward, token).await);
        assert!(expected.next().await.is_some());

        drop(expected);
        assert!(!is_accepted(&links, Connector::plain(), Purpose::Forward, token).await);
    }

    #[tokio::test]
    async fn token_does_not_replace_the_proof_of_the_secret() {
        let secret = PeerSecret::new(Secret::new("the-peer-secret".into()));
        secret.observe_level(FeatureLevel::SIXTH);
        let proof = Connector::from_secret(secret.shared());
        let links = Arc::new(Links::new(Some(secret), Handle::current()));
        let token = Token::random();
        let _expected = links.expect(Purpose::Forward, token);

        assert!(!is_accepted(&links, Connector::plain(), Purpose::Forward, token).await);
        assert!(is_accepted(&links, proof, Purpose::Forward, token).await);
    }

    #[test]
    fn link_is_never_mistaken_for_another_handshake() {
        for first in FIRST_BYTES {
            assert!(!flin_tls::is_handshake(&[*first]));
            assert!(![flin_tls::PROOF_BYTE, b'P'].contains(first));
        }
        for _ in 0..10_000 {
            assert!(!flin_tls::is_handshake(&Token::random().0.to_be_bytes()));
        }
    }
}
