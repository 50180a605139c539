//! Tribunal's command line with this crate's parts:
//! `cargo run -- run --nemesis out-of-memory --set ignore-errors=true`.

fn main() -> std::process::ExitCode {
    seats::tester().main()
}
