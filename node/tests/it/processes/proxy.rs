//! A proxy in front of a node that lets a test cut or stall connections.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

/// A proxy that forwards connections to a node until it is dropped.
pub struct Proxy {
    address: SocketAddr,
    link: Arc<Link>,
    _passing: JoinSet<()>,
}

struct Link {
    target: String,
    /// A connection is cut once it has sent more than this many bytes, as long as
    /// [`Link::cuts_left`] is above zero.
    cut_after: usize,
    cuts_left: AtomicUsize,
    /// The first byte of the connections that may be cut, or `None` for all connections.
    first_byte: Option<u8>,
    /// Whether forwarding is paused. Connections stay open while it is.
    jammed: watch::Sender<bool>,
}

impl Proxy {
    /// Starts a proxy for `target` that cuts a connection once it has sent more than `cut_after`
    /// bytes. At most `cuts` connections are cut.
    pub async fn cutting(target: String, cut_after: usize, cuts: usize) -> Self {
        Proxy::cutting_some(target, None, cut_after, cuts).await
    }

    /// Works like [`Proxy::cutting`], but cuts only connections that start with `first_byte`, if
    /// that is given.
    pub async fn cutting_some(
        target: String,
        first_byte: Option<u8>,
        cut_after: usize,
        cuts: usize,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let jammed = watch::Sender::new(false);
        let cuts_left = AtomicUsize::new(cuts);
        let link = Arc::new(Link { target, cut_after, cuts_left, first_byte, jammed });
        let mut passing = JoinSet::new();
        passing.spawn(accept_loop(listener, link.clone()));
        Proxy { address, link, _passing: passing }
    }

    /// Starts a proxy for `target` that never cuts a connection.
    pub async fn to(target: String) -> Self {
        Proxy::cutting(target, usize::MAX, 0).await
    }

    /// Returns the proxy's listen address.
    pub fn address(&self) -> String {
        self.address.to_string()
    }

    /// Returns the number of connections that the proxy has yet to cut.
    pub fn cuts_left(&self) -> usize {
        self.link.cuts_left.load(Ordering::Relaxed)
    }

    /// Pauses or resumes forwarding.
    pub fn set_paused(&self, jammed: bool) {
        self.link.jammed.send_replace(jammed);
    }
}

async fn accept_loop(listener: TcpListener, link: Arc<Link>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                let (from, _) = accepted.expect("a connection");
                let link = link.clone();
                // Ignore errors, because both sides notice when the connection closes.
                connections.spawn(async move { drop(forward_connection(from, &link).await) });
            }
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn forward_connection(mut from: TcpStream, link: &Link) -> io::Result<()> {
    let mut cut_after = link.cut_after;
    if let Some(expected) = link.first_byte {
        let mut first = [0];
        from.peek(&mut first).await?;
        if first != [expected] {
            cut_after = usize::MAX;
        }
    }

    let mut to = TcpStream::connect(&link.target).await?;
    from.set_nodelay(true)?;
    to.set_nodelay(true)?;
    let (mut from_read, mut from_write) = from.split();
    let (mut to_read, mut to_write) = to.split();
    // When either direction finishes, close both.
    tokio::select! {
        outbound = pump(&mut from_read, &mut to_write, link, cut_after) => outbound,
        inbound = pump(&mut to_read, &mut from_write, link, usize::MAX) => inbound,
    }
}

async fn pump(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    link: &Link,
    cut_after: usize,
) -> io::Result<()> {
    let mut jammed = link.jammed.subscribe();
    let mut buffer = vec![0; 64 << 10];
    let mut passed = 0_usize;
    loop {
        let count = from.read(&mut buffer).await?;
        let _ = jammed.wait_for(|jammed| !jammed).await;
        if count == 0 {
            return Ok(());
        }

        passed = passed.saturating_add(count);
        let cut = |left: usize| left.checked_sub(1);
        if passed > cut_after
            && link.cuts_left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, cut).is_ok()
        {
            return Ok(());
        }
        to.write_all(&buffer[..count]).await?;
    }
}
