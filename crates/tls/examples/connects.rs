//! Opens TLS connections to a RESP port at a fixed rate. Each connection performs a full handshake
//! and sends one `PING`. Run this alongside `flin bench` to see how a wave of reconnecting clients
//! affects the other clients.
//!
//! `connects HOST:PORT CA_FILE PER_SECOND SECONDS`

use std::error::Error;
use std::io;
use std::time::Duration;

use flin_tls::{Acceptor, Connector};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [address, ca_file, rate, seconds] = &arguments[..] else {
        return Err("usage: connects HOST:PORT CA_FILE PER_SECOND SECONDS".into());
    };
    let connector = Connector::from_ca_pem(&std::fs::read_to_string(ca_file)?)?;
    let rate: u32 = rate.parse()?;
    let seconds: u32 = seconds.parse()?;

    let start = Instant::now();
    let mut connects = JoinSet::new();
    for number in 0..rate.saturating_mul(seconds) {
        sleep_until(start + Duration::from_secs(number.into()) / rate).await;
        connects.spawn(timeout(Acceptor::TIMEOUT, ping(connector.clone(), address.clone())));
    }

    let results = connects.join_all().await;
    let done = results.iter().filter(|result| matches!(result, Ok(Ok(_)))).count();
    let per_second = done as f64 / start.elapsed().as_secs_f64();
    println!("{per_second:.0} connections a second, {} failed", results.len() - done);
    Ok(())
}

async fn ping(connector: Connector, address: String) -> io::Result<u8> {
    let mut stream = connector.connect(&address).await?;
    stream.write_all(b"PING\r\n").await?;
    stream.flush().await?;
    stream.read_u8().await
}
