//! A tour of the client's API for keys, queues and streams.

use std::time::Duration;

use flin_client::{Client, Condition, EntryId, NewMessage, Outcome, Result, Set, Take};
use futures::TryStreamExt;

#[tokio::main]
async fn main() -> Result<()> {
    run(std::env::var("FLIN_URL").as_deref().unwrap_or("redis://127.0.0.1:6380")).await
}

/// Runs the tour against the cluster at `url`.
pub async fn run(url: &str) -> Result<()> {
    let client = Client::connect(url).await?; // redis://:password@host:6380
    client.set("greeting", "hello").await?;
    assert_eq!(client.get("greeting").await?.as_deref(), Some(&b"hello"[..]));

    let mails = client.queue("mails");
    mails.push("welcome ada").await?;
    while let Some(mail) = mails.take(Take::default()).await? {
        println!("sending {:?}", mail.payload);
        mail.ack().await?; // otherwise the mail is redelivered after 30 seconds
    }

    let reminders = client.queue("reminders");
    let reminder = NewMessage::new("call ada").unique("ada").delay(Duration::from_secs(3600));
    assert_eq!(reminders.add(reminder.clone()).await?.outcome, Outcome::Added);
    assert_eq!(reminders.add(reminder).await?.outcome, Outcome::Duplicate);
    assert!(reminders.cancel("ada").await?);

    // A lock that is released automatically if its owner dies.
    let lock = Set { ttl: Some(Duration::from_secs(30)), condition: Condition::IfAbsent };
    if client.set_with("lock/report", "ada", lock).await? {
        client.increment("reports", 1).await?;
        client.compare_and_delete("lock/report", "ada").await?;
    }

    let visits = client.stream("visits");
    visits.add([("page", "/"), ("by", "ada")]).await?;
    let mut all = visits.read(EntryId::START, Duration::ZERO);
    while let Some(visit) = all.try_next().await? {
        println!("{:?} at {}", visit.get("page"), visit.id);
    }
    Ok(())
}
