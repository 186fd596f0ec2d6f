//! Reduces the packet thread's scheduling latency.
//!
//! Since Linux 6.12, a thread with a shorter time slice preempts one with a longer slice, such as a store node on the
//! same machine. Its CPU share does not grow, so no privilege is needed.

use std::time::Duration;

use nix::errno::Errno;

/// Enough for a typical round, and well below the kernel's default of at least 700 µs.
const SLICE: Duration = Duration::from_micros(300);

/// The scheduling attributes of the calling thread.
#[expect(unsafe_code, reason = "neither nix nor the C library has this call")]
fn attributes() -> Result<libc::sched_attr, Errno> {
    // SAFETY: sched_attr holds integers only, for which all zero bits are valid.
    let mut current: libc::sched_attr = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel writes at most the stated size into `current`.
    let result = unsafe {
        libc::syscall(
            libc::SYS_sched_getattr,
            0,
            &raw mut current,
            size_of_val(&current),
            0,
        )
    };
    Errno::result(result).map(|_| current)
}

/// Shortens the calling thread's time slice, preserving its policy and nice value.
///
/// Fails if a sandbox forbids the system calls. Has no effect on older kernels.
#[expect(unsafe_code, reason = "neither nix nor the C library has this call")]
pub(super) fn shorten_slice() -> Result<(), Errno> {
    let current = attributes()?;
    if current.sched_policy != libc::SCHED_OTHER.cast_unsigned() {
        return Ok(());
    }

    let updated = libc::sched_attr {
        sched_runtime: SLICE.subsec_nanos().into(),
        ..current
    };
    // SAFETY: the kernel reads `updated.size` bytes, and it set that field to at most the size of `updated`.
    Errno::result(unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const updated, 0) })
        .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_slice_changes() {
        let before = attributes().unwrap();
        shorten_slice().unwrap();
        let after = attributes().unwrap();
        assert_eq!(
            (after.sched_policy, after.sched_nice),
            (before.sched_policy, before.sched_nice)
        );
        // Kernels without custom slices report 0.
        let can_change = before.sched_runtime > 0 && before.sched_policy == 0;
        assert_eq!(
            after.sched_runtime,
            if can_change {
                SLICE.subsec_nanos().into()
            } else {
                before.sched_runtime
            }
        );
    }
}
