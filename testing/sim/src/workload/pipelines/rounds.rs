//! Chooses the commands that the connections of a round send.

use flin_check::one_server::{Command, Key};

use crate::prng::Prng;

/// The number of keys in a round. The last key is a list, and the others are strings.
pub(super) const KEYS: Key = 6;
const LIST: Key = KEYS - 1;
/// The maximum number of commands in a pipeline.
const COMMANDS_MAX: u64 = 12;

/// The pipelines that one connection sends.
type Connection = Vec<Vec<Command>>;

/// Plans one round. Every write has a value that is unique in the round, except in a move.
pub(super) struct RoundPlanner {
    prng: Prng,
    last_value: u32,
}

/// Returns a pipeline that reads all keys of a round.
pub(super) fn read_all_keys() -> Vec<Command> {
    vec![Command::Mget((0..LIST).collect()), Command::Range(LIST)]
}

impl RoundPlanner {
    pub fn new(prng: Prng) -> Self {
        RoundPlanner { prng, last_value: 0 }
    }

    pub fn plan(mut self) -> Vec<Connection> {
        match self.prng.below(10) {
            0..6 => self.mixed_round(),
            6..8 => self.race_round(),
            _ => self.move_round(),
        }
    }

    /// Plans connections that all read and write.
    fn mixed_round(&mut self) -> Vec<Connection> {
        let mut connections = Vec::new();
        for _ in 0..self.prng.range(3, 4) {
            connections.push(self.repeat(1, 3, Self::any_pipeline));
        }
        connections
    }

    /// Plans a writer, and readers that would see its writes out of order.
    fn race_round(&mut self) -> Vec<Connection> {
        let mut connections = vec![self.repeat(3, 4, |this| this.repeat(2, 5, Self::append))];
        for _ in 0..3 {
            connections.push(self.repeat(3, 5, |this| this.repeat(1, 6, Self::read)));
        }
        connections
    }

    /// Plans a writer that moves a value between two keys and back, and readers that must never
    /// miss the value. A read that validates only that each key is still absent can miss it.
    fn move_round(&mut self) -> Vec<Connection> {
        let value = self.value();
        let moved = |from: Key, to: Key| {
            Command::Atomic(vec![Command::GetDel(from), Command::Set(to, value.clone())])
        };

        // Two moves in one pipeline would commit together, and no reader could see the first one.
        let moves = (0..16).map(|step| vec![moved(step % 2, 1 - step % 2)]);
        let mut connections: Vec<Connection> = vec![moves.collect()];
        for _ in 0..3 {
            connections.push(self.repeat(5, 8, |this| match this.prng.percent(70) {
                true => vec![Command::Mget(vec![0, 1])],
                false => vec![Command::Exists(vec![0, 1])],
            }));
        }
        connections
    }

    fn any_pipeline(&mut self) -> Vec<Command> {
        match self.prng.below(10) {
            // Short pipelines go to one group after another.
            0..3 => self.repeat(1, 3, Self::any_command),
            // Long pipelines of only plain writes or only reads take the shortcuts.
            3..5 => self.repeat(4, COMMANDS_MAX, Self::plain_write),
            5 => self.repeat(4, COMMANDS_MAX, Self::read),
            6..8 => self.reads_before_writes(),
            _ => self.repeat(4, COMMANDS_MAX, Self::any_command),
        }
    }

    /// Returns a pipeline on one key, which is forwarded as one batch. Its reads would see its
    /// later writes if they ran again.
    fn reads_before_writes(&mut self) -> Vec<Command> {
        let key = self.string_key();
        let mut commands = Vec::new();
        for _ in 0..self.prng.range(1, 2) {
            commands.push(Command::Get(key));
            match self.prng.percent(40) {
                true => commands.push(Command::Del(vec![key])),
                false => commands.push(Command::Append(key, self.value())),
            }
        }
        commands
    }

    fn any_command(&mut self) -> Command {
        match self.prng.below(20) {
            0..6 => self.read(),
            6..15 => self.plain_write(),
            15 => Command::Del(self.string_keys()),
            16..18 => Command::Pop(LIST),
            _ => Command::Atomic(self.repeat(1, 3, Self::atomic_step)),
        }
    }

    /// Returns a command of a transaction. It uses no list, because a simulated coordinator cannot
    /// wait for a list's elements.
    fn atomic_step(&mut self) -> Command {
        match self.prng.below(10) {
            0..3 => Command::Get(self.string_key()),
            3 => Command::GetDel(self.string_key()),
            _ => self.append(),
        }
    }

    fn plain_write(&mut self) -> Command {
        match self.prng.below(20) {
            0..2 => Command::Set(self.string_key(), self.value()),
            2 => Command::GetDel(self.string_key()),
            3 => Command::Del(self.string_keys()),
            4..7 => Command::Push(LIST, self.value()),
            _ => self.append(),
        }
    }

    fn append(&mut self) -> Command {
        Command::Append(self.string_key(), self.value())
    }

    fn read(&mut self) -> Command {
        match self.prng.below(10) {
            0..2 => Command::Mget(self.string_keys()),
            2 => Command::Exists(self.string_keys()),
            _ => Command::Get(self.string_key()),
        }
    }

    fn string_key(&mut self) -> Key {
        self.prng.below(LIST.into()) as Key
    }

    fn string_keys(&mut self) -> Vec<Key> {
        self.repeat(2, 4, Self::string_key)
    }

    fn value(&mut self) -> String {
        self.last_value += 1;
        format!("{},", self.last_value)
    }

    /// Returns between `min` and `max` results of `make`.
    fn repeat<T>(&mut self, min: u64, max: u64, make: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.prng.range(min, max)).map(|_| make(self)).collect()
    }
}
