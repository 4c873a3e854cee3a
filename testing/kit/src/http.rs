//! A mock HTTP server, for tests that need answers that no real server gives on demand.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};

/// Starts a server on loopback that runs until the process exits, and returns its address.
///
/// The server calls `answer` with the text of each request, which consists of the request line, the
/// headers and the body. `answer` returns the response's status and body.
///
/// # Errors
/// Fails if the server cannot listen.
pub fn serve(
    answer: impl Fn(&str) -> (u16, &'static str) + Send + 'static,
) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // If the connection fails, the client reports that.
            respond(stream, &answer).ok();
        }
    });
    Ok(address)
}

fn respond(stream: TcpStream, answer: impl Fn(&str) -> (u16, &'static str)) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut request = String::new();
    while stream.read_line(&mut request)? > "\r\n".len() {}

    let length = request.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.and_then(|text| text.parse().ok()).unwrap_or(0)];
    stream.read_exact(&mut body)?;
    request.push_str(&String::from_utf8_lossy(&body));

    let (status, body) = answer(&request);
    let headers = format!("connection: close\r\netag: 1\r\ncontent-length: {}", body.len());
    write!(stream.get_mut(), "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}")
}
