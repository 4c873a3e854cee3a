//! Runs every command in the command table as a user who may run all commands, but only on some
//! keys and channels.

use std::collections::BTreeSet;

use bytes::Bytes;
use flin_commands::acl::CommandInfo;

use super::{PASSWORD, connect, expect, log_in, set_user, wait_for_reply};
use crate::processes::cluster::Cluster;
use crate::resp::wire::{Wire, shown};

/// The user's rules. They allow almost all names, so a flawed check that only samples a few names
/// would grant access.
const RULES: &str = "+@all ~[^s]* &[^s]*";
/// A word that occurs in the name and value of every forbidden key and channel, and nowhere else.
const FORBIDDEN: &str = "salary";
const ALLOWED: &str = "own";

/// For each type's letter, the requests that create the key `KEY` containing `VALUE`.
const SEEDS: [(&str, &[&str]); 10] = [
    ("s", &["SET KEY VALUE"]),
    ("p", &["PFADD KEY VALUE"]),
    ("h", &["HSET KEY f VALUE"]),
    // The element `alary` makes the `SORT` pattern `s*` expand to a forbidden key.
    ("l", &["RPUSH KEY VALUE alary"]),
    ("e", &["SADD KEY VALUE m"]),
    ("z", &["GEOADD KEY 0 0 VALUE 0 0 m"]),
    ("x", &["XADD KEY 1-1 f VALUE", "XGROUP CREATE KEY g 0"]),
    ("j", &[r#"JSON.SET KEY . '{"a":["VALUE"],"s":"VALUE","n":1,"t":true}'"#]),
    ("q", &["Q.PUSH KEY VALUE"]),
    ("t", &["T.CREATE KEY 1", "T.PUBLISH KEY k f VALUE", "T.JOIN KEY g m"]),
];

/// A line of `requests.txt`.
struct Sample {
    preparation: Vec<&'static str>,
    request: &'static str,
    is_error: bool,
    is_revealing: bool,
}

impl Sample {
    fn all() -> impl Iterator<Item = Sample> {
        let lines = include_str!("requests.txt").lines();
        lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(|line| {
            let requests = line.trim_start_matches(['!', '-', ' ']);
            let marks = &line[..line.len() - requests.len()];
            let mut preparation: Vec<_> = requests.split(" ; ").collect();
            let request = preparation.pop().unwrap();
            let is_error = marks.contains('-');
            let is_revealing = marks.contains('!');
            Sample { preparation, request, is_error, is_revealing }
        })
    }

    /// Returns the placeholders for the request's keys and channels, such as `s2` for `$s2`.
    fn placeholders(&self) -> impl Iterator<Item = &'static str> + use<> {
        self.request.split(' ').filter_map(|word| word.strip_prefix('$'))
    }

    /// Returns the request with an allowed name for every placeholder except `forbidden`.
    fn with(&self, forbidden: Option<&str>) -> String {
        let name = |word: &str| match word.strip_prefix('$') {
            Some(key) if Some(key) == forbidden => format!("{FORBIDDEN}:{key}"),
            Some(key) => format!("{ALLOWED}:{key}"),
            None => word.to_owned(),
        };
        self.request.split(' ').map(name).collect::<Vec<_>>().join(" ")
    }

    /// Sends the sample's setup requests (`preparation`) and then `requests` on a new connection.
    /// Returns everything that the user receives after the replies to the setup requests.
    async fn run(&self, cluster: &Cluster, requests: &str) -> Vec<String> {
        let mut wire = connect(cluster, 0).await;
        let preparation: String =
            self.preparation.iter().flat_map(|request| [*request, "\r\n"]).collect();
        wire.send(format!("HELLO 3 AUTH ada {PASSWORD}\r\n{preparation}{requests}\r\nQUIT\r\n"))
            .await;
        let mut replies = Vec::new();
        while let Some(reply) = wire.reply().await {
            replies.push(shown(&reply));
        }
        replies.split_off(1 + self.preparation.len())
    }

    /// Runs the request with a forbidden name for the placeholder `forbidden`, if given, and
    /// returns the replies that are wrong.
    async fn wrong_replies(&self, cluster: &Cluster, forbidden: Option<&str>) -> Vec<String> {
        let request = self.with(forbidden);
        let mut replies = self.run(cluster, &request).await;
        let is_expected = match forbidden {
            Some(_) => replies[0].starts_with("-NOPERM"),
            None => replies[0].starts_with('-') == self.is_error,
        };
        let mut faults: Vec<_> = (!is_expected).then(|| replies[0].clone()).into_iter().collect();

        if forbidden.is_some() || self.placeholders().next().is_none() {
            let script = format!("EVAL \"return redis.call(unpack(ARGV))\" 0 {request}");
            let nested = format!("{script}\r\nMULTI\r\n{request}\r\nEXEC");
            replies.extend(self.run(cluster, &nested).await);
        }

        // A denial may echo the name that the user sent, which is not a leak.
        let echo =
            format!("no permissions to access the '{FORBIDDEN}:{}'", forbidden.unwrap_or("?"));
        faults.extend(
            replies.into_iter().filter(|reply| reply.replace(&echo, "").contains(FORBIDDEN)),
        );
        faults.into_iter().map(|reply| format!("{request}: {reply}")).collect()
    }
}

/// Recreates the key of `owner` for a placeholder.
async fn seed(admin: &mut Wire, owner: &str, placeholder: &str) {
    let key = format!("{owner}:{placeholder}");
    let removal = if placeholder == "t" { "T.DELETE KEY" } else { "DEL KEY" };
    let seeds = SEEDS.iter().filter(|(letter, _)| placeholder.starts_with(letter));
    for request in [removal].iter().chain(seeds.flat_map(|(_, requests)| *requests)) {
        let reply = admin.query(&request.replace("KEY", &key).replace("VALUE", owner)).await;
        assert!(!reply.starts_with('-'), "{request} for {key}: {reply}");
    }
}

async fn forbidden_data(admin: &mut Wire) -> Vec<String> {
    let mut data = vec![admin.query("KEYS s*").await];
    for (letter, _) in SEEDS {
        for command in ["DUMP", "PTTL", "Q.PEEK", "T.INFO"] {
            data.push(admin.query(&format!("{command} {FORBIDDEN}:{letter}")).await);
        }
    }
    data
}

/// Puts forbidden names into the hot keys, the ACL log and the subscriptions. Returns the
/// subscriber.
async fn plant_forbidden_names(cluster: &Cluster, admin: &mut Wire) -> Wire {
    const READS: usize = 6_000;
    admin.send(format!("EXISTS {FORBIDDEN}:s\r\n").repeat(READS)).await;
    for _ in 0..READS {
        admin.reply().await;
    }

    let mut ada = log_in(cluster, 0, "ada", PASSWORD).await;
    expect(&mut ada, &format!("GET {FORBIDDEN}:s => -NOPERM\nPUBLISH {FORBIDDEN}:c a => -NOPERM"))
        .await;

    let mut subscriber = connect(cluster, 0).await;
    for request in ["SUBSCRIBE ", "SSUBSCRIBE ", "SUBSCRIBE __keyspace@0__:"] {
        subscriber.query(&format!("{request}{FORBIDDEN}:c")).await;
    }
    subscriber
}

/// Opens a connection for the user that subscribes to all the messages, events and invalidations
/// that the user can request.
async fn listen(cluster: &Cluster) -> Wire {
    let mut ada = log_in(cluster, 0, "ada", PASSWORD).await;
    for request in [
        "HELLO 3",
        "CLIENT TRACKING ON BCAST",
        "CLIENT TRACKING ON BCAST PREFIX z",
        "MONITOR",
        "SUBSCRIBE __keyevent@0__:set",
        "PSUBSCRIBE [^s]*",
    ] {
        ada.query(request).await;
    }
    ada
}

#[test]
fn every_command_has_a_sample() {
    let command = |sample: Sample| {
        let words: Vec<_> = sample.request.split(' ').map(Bytes::from).collect();
        CommandInfo::of(&words).expect(sample.request).name.as_str()
    };
    let covered: BTreeSet<_> = Sample::all().map(command).collect();
    let runnable = CommandInfo::all().filter(|info| info.command.subcommands.is_empty());
    let missing = runnable.map(|info| info.name.as_str()).filter(|name| !covered.contains(name));
    assert_eq!(missing.into_iter().collect::<Vec<_>>(), [""; 0], "add them to requests.txt");
}

#[tokio::test]
#[ignore = "needs running nodes"]
async fn no_command_reveals_or_changes_data_without_permission() {
    let cluster = Cluster::start(1, 1, &[("slowlog-threshold-ms", "0")]).await;
    let mut admin = connect(&cluster, 0).await;
    set_user(&mut admin, &format!("ada on >{PASSWORD} {RULES}")).await;
    wait_for_reply(&mut admin, "CONFIG SET notify-keyspace-events KEA", "OK").await;
    let mut listener = listen(&cluster).await;
    for (letter, _) in SEEDS {
        seed(&mut admin, FORBIDDEN, letter).await;
        seed(&mut admin, ALLOWED, letter).await;
    }
    let before = forbidden_data(&mut admin).await;
    let _subscriber = plant_forbidden_names(&cluster, &mut admin).await;

    let mut faults = Vec::new();
    for sample in Sample::all() {
        if sample.is_revealing {
            admin.query(&format!("GET {FORBIDDEN}:s")).await;
            let reply = admin.query(sample.request).await;
            assert!(reply.contains(FORBIDDEN), "{} has nothing to hide: {reply}", sample.request);
        }
        for placeholder in sample.placeholders() {
            seed(&mut admin, ALLOWED, placeholder).await;
            faults.extend(sample.wrong_replies(&cluster, Some(placeholder)).await);
        }
        faults.extend(sample.wrong_replies(&cluster, None).await);
    }
    assert_eq!(forbidden_data(&mut admin).await, before);

    admin.query(&format!("PUBLISH {FORBIDDEN}:c {FORBIDDEN}")).await;
    admin.query("SET own:last a").await;
    loop {
        match shown(&listener.reply().await.expect("it stays connected")) {
            message if message.contains(FORBIDDEN) => faults.push(message),
            message if message.contains("own:last") => break,
            _ => {}
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}
