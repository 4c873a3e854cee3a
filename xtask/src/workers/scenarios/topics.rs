//! Missing topics, keys, deletions and shards.

use anyhow::{Result, ensure};

use crate::workers::trial::{TIMEOUT, Trial, stop, wait_for_success};

pub(super) fn publishing_before_create_fails_and_leaves_the_name_free(
    trial: &mut Trial,
) -> Result<()> {
    let mut publisher = trial.start("publish", &["count=1"])?;
    ensure!(!publisher.wait(TIMEOUT)?.success(), "publishing to a missing topic succeeded");

    // The error may also quote the topic's name, which contains the word.
    let error = publisher.log().replace(&trial.queue, "").to_lowercase();
    ensure!(error.contains("create"), publisher.failure("the error does not say what to do"));

    let kind = trial.query(&["TYPE", &trial.topic])?;
    ensure!(kind == "none", "publishing created a {kind}");
    Ok(())
}

pub(super) fn consumer_waits_for_its_topic(trial: &mut Trial) -> Result<()> {
    let mut consumer = trial.start("consume", &[])?;
    consumer.wait_for_log(&trial.topic, TIMEOUT)?;

    trial.create_topic(2)?;
    trial.query(&["T.PUBLISH", &trial.topic, "ada", "number", "1"])?;
    trial.wait_for("entry ada 1")?;
    stop(&mut consumer)
}

pub(super) fn consumer_sees_keys_and_deletions(trial: &mut Trial) -> Result<()> {
    wait_for_success(&mut trial.start("compact", &[])?)?;

    let mut consumer = trial.start("consume", &[])?;
    trial.wait_for("deleted")?;
    stop(&mut consumer)?;
    trial.check_events(&["entry gold 71", "deleted silver"])
}

/// A client that blocks one pooled connection for each shard runs out of connections.
pub(super) fn consumer_reads_128_shards(trial: &mut Trial) -> Result<()> {
    let shards = 128;
    trial.create_topic(shards)?;

    // The node spreads entries without a key evenly, so each shard receives one.
    let entries = ["ENTRY", "", "1", "number", "0"].repeat(shards);
    trial.query(&[&["T.MPUBLISH", &trial.topic][..], &entries].concat())?;

    let mut consumer = trial.start("consume", &[])?;
    trial.wait_for_many(shards, "entry -")?;
    stop(&mut consumer)
}
