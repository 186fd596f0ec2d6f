//! The `leasehold` program: reads its arguments and hands them to the library.
use std::process::ExitCode;

// Neither huge pages nor retaining freed memory improves throughput in `make bench`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    leasehold::cli::main()
}
