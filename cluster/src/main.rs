//! Entry point of the `leasehold` binary.
use std::process::ExitCode;

// Neither huge pages nor retaining freed memory improves throughput in `make bench`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    leasehold_store_hooks::exec_if_launcher();
    leasehold::cli::main()
}
