//! Asks the kernel to run the packet thread as soon as a packet comes.
//!
//! Since Linux 6.12, a thread with a shorter time slice takes a core at once from one with a longer slice, such as a
//! store node on the same machine. It gets no larger share of the processor, so this needs no privilege.

use std::time::Duration;

use nix::errno::Errno;

/// Enough for a usual round, and well below the kernel's own slice, which is 700 µs or more.
const SLICE: Duration = Duration::from_micros(300);

/// The scheduling attributes of the calling thread.
#[expect(unsafe_code, reason = "neither nix nor the C library has this call")]
fn attributes() -> Result<libc::sched_attr, Errno> {
    // SAFETY: sched_attr holds integers only, for which all zero bits are valid.
    let mut own: libc::sched_attr = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel writes at most the stated size, into `own`.
    let result = unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut own, size_of_val(&own), 0) };
    Errno::result(result).map(|_| own)
}

/// Shortens the slice of the calling thread. A policy or nice value that the operator has set stays.
///
/// # Errors
/// A sandbox forbids the calls. Older kernels take them, and change nothing.
#[expect(unsafe_code, reason = "neither nix nor the C library has this call")]
pub(super) fn shorten_slice() -> Result<(), Errno> {
    let own = attributes()?;
    if own.sched_policy != libc::SCHED_OTHER.cast_unsigned() {
        return Ok(());
    }
    let wanted = libc::sched_attr { sched_runtime: SLICE.subsec_nanos().into(), ..own };
    // SAFETY: the kernel reads `wanted.size` octets, and it has set that to at most the size of `wanted`.
    Errno::result(unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const wanted, 0) }).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_slice_changes() {
        let before = attributes().unwrap();
        shorten_slice().unwrap();
        let after = attributes().unwrap();
        assert_eq!((after.sched_policy, after.sched_nice), (before.sched_policy, before.sched_nice));
        // A kernel without such slices says 0.
        let can_change = before.sched_runtime > 0 && before.sched_policy == 0;
        assert_eq!(
            after.sched_runtime,
            if can_change { SLICE.subsec_nanos().into() } else { before.sched_runtime }
        );
    }
}
