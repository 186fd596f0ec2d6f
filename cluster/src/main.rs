//! Entry point of the `leasehold` binary.
use std::env;
use std::ffi::OsString;
use std::process::ExitCode;

// Neither huge pages nor retaining freed memory improves throughput in `make bench`.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    leasehold_store_hooks::exec_if_launcher();
    shorten_dns_timeout();
    leasehold::cli::main()
}

/// Makes glibc ask the next name server after one second instead of five, because the first may have failed together
/// with a store node. It still accepts a slow server's answer in a later attempt.
#[expect(
    unsafe_code,
    reason = "only the environment configures glibc's resolver"
)]
fn shorten_dns_timeout() {
    // The user's options come last, and therefore win.
    let mut options = OsString::from("timeout:1 attempts:5 ");
    options.push(env::var_os("RES_OPTIONS").unwrap_or_default());

    // SAFETY: the process has no other thread yet.
    unsafe { env::set_var("RES_OPTIONS", options) };
}
