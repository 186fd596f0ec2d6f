//! The `leasehold` program: reads its arguments and hands them to the library.
use leasehold_proto::sabotage::{Mechanism, is_off};
use std::process::ExitCode;

// Keeps the feature `sabotage`, which can switch off rules, out of the program: with it, `is_off` is not `const`, and
// this does not compile.
const _: () = assert!(!is_off(Mechanism::Guard));

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    leasehold::cli::main()
}
