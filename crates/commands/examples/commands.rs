//! Prints `docs/reference/commands.md`: `cargo run -p flin-resp --example commands > docs/reference/commands.md`.

fn main() {
    print!("{}", flin_commands::markdown());
}
