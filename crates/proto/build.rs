//! Compiles `proto/*.proto` with a compiler written in Rust, so that nobody needs `protoc`.

use std::path::PathBuf;
use std::{env, error, fs};

use prost::Message;

const FILES: [&str; 8] = [
    "keys.proto",
    "queues.proto",
    "streams.proto",
    "admin.proto",
    "catalog.proto",
    "users.proto",
    "backup.proto",
    "peer.proto",
];

/// The messages of `flin.admin.v1` that the console sends as JSON.
const JSON_MESSAGES: [&str; 12] = [
    "Cluster",
    "Member",
    "Defect",
    "Rebalance",
    "RebalanceSettings",
    "Transfer",
    "Partition",
    "RaftGroup",
    "Handover",
    "Backlog",
    "QueueBacklog",
    "GroupBacklog",
];

fn main() -> Result<(), Box<dyn error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    let mut builder = tonic_prost_build::configure().bytes(".");
    for message in JSON_MESSAGES {
        let attributes = "#[derive(serde::Serialize)] #[serde(rename_all = \"camelCase\")]";
        builder = builder.message_attribute(format!(".flin.admin.v1.{message}"), attributes);
    }
    builder.compile_fds(descriptors)?;
    Ok(())
}
