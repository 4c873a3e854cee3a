//! Publishes keyspace events on the same channels as Redis.

use bytes::Bytes;
use flin_data::database::Database;
use flin_data::event::KeyEvent;
use flin_groups::EventSink;
use flin_proto::peer::Publication;

use super::broker::Broker;
use super::event_filter::EventFilter;

/// The number of events that fit into one request to another node, even with maximum-length keys.
const EVENTS_PER_REQUEST: usize = 64;

impl EventSink for Broker {
    fn is_enabled(&self) -> bool {
        self.event_setting.get().0 != 0
    }

    fn notify(&self, events: Vec<KeyEvent>) {
        let filter = self.event_setting.get();
        for events in events.chunks(EVENTS_PER_REQUEST) {
            let messages: Vec<_> =
                events.iter().flat_map(|event| publications(event, filter)).flatten().collect();
            if !messages.is_empty() {
                self.publish(messages);
            }
        }
    }
}

fn publications(event: &KeyEvent, filter: EventFilter) -> [Option<Publication>; 2] {
    let (database, key) = Database::split(&event.key);
    let name = event.name.as_bytes();
    let is_wanted = database != Database::SYSTEM && filter.has(class(event.name));
    [('K', "keyspace", &key[..], name), ('E', "keyevent", name, &key[..])].map(
        |(letter, prefix, subject, payload)| {
            (is_wanted && filter.has(letter)).then(|| Publication {
                channel: [format!("__{prefix}@{}__:", database.number()).as_bytes(), subject]
                    .concat()
                    .into(),
                payload: Bytes::copy_from_slice(payload),
                ..Publication::default()
            })
        },
    )
}

/// Returns the `notify-keyspace-events` letter that enables an event.
fn class(name: &str) -> char {
    match name.as_bytes() {
        b"expired" => 'x',
        b"evicted" => 'e',
        b"set" | b"setrange" | b"setbit" | b"append" | b"incrby" | b"incrbyfloat" | b"pfadd" => '$',
        b"rpush" | b"rpop" | b"sortstore" => 'l',
        b"geosearchstore" | b"georadiusstore" => 'z',
        [b'j', ..] => 'd',
        [b'x', ..] => 't',
        [initial @ (b'l' | b's' | b'h' | b'z'), ..] => char::from(*initial),
        _ => 'g',
    }
}

/// Replaces the events of a command's individual writes with the events for the command as a whole.
pub(crate) fn command_events(command: &'static str, mut steps: Vec<KeyEvent>) -> Vec<KeyEvent> {
    let name = match command {
        // Redis publishes the `expire` events first for MSETEX, unlike for SET.
        "msetex" => {
            steps.sort_by_key(|event| event.name != "expire");
            return steps;
        }
        "georadius" | "georadiusbymember" => "georadiusstore",
        "pfmerge" => "pfadd",
        _ if command.ends_with("store") && command != "restore" => command,
        _ => return steps,
    };

    let last =
        steps.pop().map(|last| if last.name == "del" { last } else { KeyEvent { name, ..last } });
    last.into_iter().collect()
}
