//! A worker: takes messages, does what they ask for, and gives back what does not work. Run it as often as you like.

use std::time::Duration;

use flin_client::{Client, Message, QueueSettings, Result, Take};

#[tokio::main]
async fn main() -> Result<()> {
    run(Client::connect_from_env().await?).await
}

/// Works until nothing has come for a second; yours will wait longer.
pub async fn run(client: Client) -> Result<()> {
    let mails = client.queue("example/mails");
    // What did not work twice stays in the queue with the reason, and nobody gets it.
    mails.configure(QueueSettings { max_deliveries: 2, ..mails.settings().await? }).await?;
    for name in ["ada", "grace", "nobody"] {
        mails.push(name).await?;
    }
    let take = Take { lease: Some(Duration::from_secs(30)), wait: Duration::from_secs(1) };
    while let Some(mail) = mails.take(take).await? {
        let is_in_time = match send(&mail) {
            Ok(()) => mail.ack().await?,
            Err(reason) => mail.nack(Duration::ZERO, reason).await?,
        };
        if !is_in_time {
            println!("somebody else has it by now");
        }
    }
    println!("{} could not be sent", mails.lengths().await?.dead);
    Ok(())
}

fn send(mail: &Message) -> std::result::Result<(), &'static str> {
    println!("to {:?}, try {}", mail.payload, mail.deliveries);
    if mail.payload == "nobody" { Err("no such address") } else { Ok(()) }
}
