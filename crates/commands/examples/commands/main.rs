//! Prints `docs/reference/commands.md`, which `cargo xtask generate` writes.

mod page;

fn main() {
    print!("{}", page::markdown());
}
