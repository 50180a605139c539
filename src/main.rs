//! The binary: parse, call, turn the outcome into an exit code. Everything else is in the library.

use std::process::ExitCode;

/// Requests and histories are made of many small allocations that other threads free.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    tribunal::cli::main()
}
