//! Lets two nodes without certificates prove to each other that they know a secret.
//!
//! Any program may be listening at a peer's address, for example because the address has been
//! reused. That program must learn neither the secret nor any data, and must gain no access.
//!
//! ```text
//! client:  PROOF_BYTE  nonce  endpoints                        count  proof ...
//! server:                     PROOF_BYTE  nonce  certificate                    count  proof
//! ```
//!
//! A proof is an HMAC of the sender's role and the first two messages. The nonces prevent a replay,
//! and the role prevents a reflection. The client sends one proof for each valid value of the
//! secret, so a rotation only needs one value in common. The server answers with the proof for that
//! value, or with none. Strangers that connect therefore get nothing to test guesses against.
//!
//! A listener could still relay the handshake to a real node, and then read or take over the
//! connection. `endpoints` is therefore a hash of the connection's two addresses as the client sees
//! them. If the server sees the same addresses, the certificate is empty and the connection
//! continues in plaintext. Otherwise something forwards the connection. That may be a harmless NAT,
//! so the connection is not rejected. It continues with TLS, using a self-signed certificate for
//! which the proofs vouch. The relay could start that TLS session itself, so the client sends a
//! last proof inside it, which only the owner of the certificate can read.
//!
//! Nothing here protects a direct connection against someone who can read or forge its packets.

use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use ring::digest::{SHA256, digest};
use ring::hmac;
use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer, ServerName};
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::socket::Socket;
use crate::{Stream, install_provider};

/// The first byte of the handshake. Neither HTTP/2 nor TLS starts with this byte.
pub const PROOF_BYTE: u8 = b'S';

/// The size of a key, a nonce, a hash and a proof.
const FIELD_BYTES: usize = 32;
const CLIENT_ROLE: &[u8] = b"flin peer proof 1, client";
const SERVER_ROLE: &[u8] = b"flin peer proof 1, server";
const TLS_CLIENT_ROLE: &[u8] = b"flin peer proof 1, client in TLS";
/// The name in the certificate for forwarded connections.
const SERVER_NAME: &str = "peer.flin.invalid";

/// The certificate and key that this process uses for forwarded connections.
static SELF_SIGNED: LazyLock<SelfSigned> = LazyLock::new(SelfSigned::generate);

type Field = [u8; FIELD_BYTES];

/// A secret that both ends of a connection must know. The caller is responsible for applying a
/// timeout to the handshakes.
#[derive(Clone)]
pub struct SharedSecret(Arc<dyn Fn() -> Vec<Field> + Send + Sync>);

impl SharedSecret {
    /// Creates a secret. Every handshake calls `keys` to get one key for each valid value.
    pub fn new(keys: impl Fn() -> Vec<[u8; 32]> + Send + Sync + 'static) -> SharedSecret {
        install_provider();
        SharedSecret(Arc::new(keys))
    }

    /// Performs the client's side of the handshake.
    ///
    /// # Errors
    /// Returns [`ErrorKind::Unsupported`] if the server does not take part in the handshake, and
    /// [`ErrorKind::PermissionDenied`] if it does not know the secret.
    pub async fn connect(&self, mut tcp: TcpStream) -> io::Result<Stream> {
        let endpoints = hash_endpoints(tcp.local_addr()?, tcp.peer_addr()?);
        let hello = [&[PROOF_BYTE][..], &random_nonce()?, &endpoints].concat();
        tcp.write_all(&hello).await?;

        if !matches!(tcp.read_u8().await, Ok(PROOF_BYTE)) {
            let message = "it does not prove that it knows the peer secret: it runs Flin 0.5.0 or \
                           earlier, has no peer secret, or is another program";
            return Err(io::Error::new(ErrorKind::Unsupported, message));
        }
        let nonce = read_field(&mut tcp).await?;
        let mut certificate = vec![0; usize::from(tcp.read_u16().await?)];
        tcp.read_exact(&mut certificate).await?;

        let transcript = [&hello[..], &nonce, &certificate].concat();
        let keys = self.keys();
        write_proofs(&mut tcp, &keys, CLIENT_ROLE, &transcript).await?;
        read_proofs(&mut tcp, &keys, SERVER_ROLE, &transcript).await?.ok_or_else(wrong_secret)?;

        if certificate.is_empty() {
            return Ok(Stream::Plain(tcp));
        }
        let mut roots = RootCertStore::empty();
        roots.add(certificate.into()).map_err(io::Error::other)?;
        let config = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        let name = ServerName::try_from(SERVER_NAME).expect("it is a host name");
        let mut tls = TlsConnector::from(Arc::new(config)).connect(name, Socket(tcp)).await?;
        write_proofs(&mut tls, &keys, TLS_CLIENT_ROLE, &transcript).await?;
        Ok(Stream::Tls(Box::new(tls.into())))
    }

    /// Performs the server's side of the handshake.
    ///
    /// # Errors
    /// Returns [`ErrorKind::PermissionDenied`] if the client does not know the secret.
    pub async fn accept(&self, mut tcp: TcpStream) -> io::Result<Stream> {
        let mut hello = [0; 1 + 2 * FIELD_BYTES];
        tcp.read_exact(&mut hello).await?;

        let is_direct = hello.ends_with(&hash_endpoints(tcp.peer_addr()?, tcp.local_addr()?));
        let certificate: &[u8] = if is_direct { &[] } else { &SELF_SIGNED.certificate };
        let length = u16::try_from(certificate.len()).expect("the certificate is small");
        let nonce = random_nonce()?;
        let reply = [&[PROOF_BYTE][..], &nonce, &length.to_be_bytes(), certificate].concat();
        tcp.write_all(&reply).await?;

        let transcript = [&hello[..], &nonce, certificate].concat();
        let key = read_proofs(&mut tcp, &self.keys(), CLIENT_ROLE, &transcript).await?;
        write_proofs(&mut tcp, key.as_slice(), SERVER_ROLE, &transcript).await?;
        let key = key.ok_or_else(wrong_secret)?;

        if is_direct {
            return Ok(Stream::Plain(tcp));
        }
        let mut tls = TlsAcceptor::from(SELF_SIGNED.config.clone()).accept(Socket(tcp)).await?;
        let proven = read_proofs(&mut tls, &[key], TLS_CLIENT_ROLE, &transcript).await?;
        proven.ok_or_else(wrong_secret)?;
        Ok(Stream::Tls(Box::new(tls.into())))
    }

    fn keys(&self) -> Vec<hmac::Key> {
        self.0().iter().map(|key| hmac::Key::new(hmac::HMAC_SHA256, key)).collect()
    }
}

impl fmt::Debug for SharedSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedSecret(redacted)")
    }
}

struct SelfSigned {
    certificate: CertificateDer<'static>,
    config: Arc<ServerConfig>,
}

impl SelfSigned {
    fn generate() -> SelfSigned {
        let generated = rcgen::generate_simple_self_signed([SERVER_NAME.to_owned()])
            .expect("the name is valid, and the system has already provided random numbers");
        let certificate = generated.cert.der().clone();
        let key = PrivatePkcs8KeyDer::from(generated.signing_key.serialize_der());

        let config = ServerConfig::builder()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.clone()], key.into())
            .expect("the key belongs to the certificate");
        SelfSigned { certificate, config: Arc::new(config) }
    }
}

/// Sends one proof for each of `keys`.
async fn write_proofs(
    stream: &mut (impl AsyncWrite + Unpin),
    keys: &[hmac::Key],
    role: &[u8],
    transcript: &[u8],
) -> io::Result<()> {
    let signed = [role, transcript].concat();
    let mut message = vec![u8::try_from(keys.len()).expect("a secret has few valid values")];
    for key in keys {
        message.extend(hmac::sign(key, &signed).as_ref());
    }
    stream.write_all(&message).await?;
    stream.flush().await
}

/// Reads the other side's proofs, and returns one of `keys` that they prove.
async fn read_proofs(
    stream: &mut (impl AsyncRead + Unpin),
    keys: &[hmac::Key],
    role: &[u8],
    transcript: &[u8],
) -> io::Result<Option<hmac::Key>> {
    let signed = [role, transcript].concat();
    let mut proven = None;
    for _ in 0..stream.read_u8().await? {
        let proof = read_field(stream).await?;
        proven = proven.or(keys.iter().find(|key| hmac::verify(key, &signed, &proof).is_ok()));
    }
    Ok(proven.cloned())
}

async fn read_field(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<Field> {
    let mut field = [0; FIELD_BYTES];
    stream.read_exact(&mut field).await?;
    Ok(field)
}

fn random_nonce() -> io::Result<Field> {
    let mut nonce = [0; FIELD_BYTES];
    SystemRandom::new().fill(&mut nonce).map_err(|_| io::Error::other("no random numbers"))?;
    Ok(nonce)
}

/// Hashes a connection's addresses. A server that listens on IPv6 sees IPv4 addresses in their
/// mapped form, so the hash uses the canonical form.
fn hash_endpoints(client: SocketAddr, server: SocketAddr) -> Field {
    let text = [client, server].map(|end| format!("{} {}", end.ip().to_canonical(), end.port()));
    digest(&SHA256, text.join(" ").as_bytes()).as_ref().try_into().expect("SHA-256 has 32 bytes")
}

fn wrong_secret() -> io::Error {
    let message = "wrong peer secret: nodes of one cluster share the file given by \
                   --peer-secret-file";
    io::Error::new(ErrorKind::PermissionDenied, message)
}
