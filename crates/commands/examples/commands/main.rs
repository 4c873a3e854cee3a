//! Prints the content of `docs/reference/commands.md`. `cargo xtask generate` writes the output to
//! that file.

mod page;

fn main() {
    print!("{}", page::markdown());
}
