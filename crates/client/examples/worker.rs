//! The example worker from the manual. It exits on SIGTERM or Ctrl-C.

#[tokio::main]
async fn main() -> flin_client::Result<()> {
    let client = flin_client::Client::connect_from_env().await?;
    let send = |job: flin_client::Message| async move {
        println!("sending {}", String::from_utf8_lossy(&job.payload));
        Ok::<(), std::io::Error>(())
    };
    client.queue("mails").worker().concurrency(8).run(send).await
}
