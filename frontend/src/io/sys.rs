//! Wrappers for `recvmmsg` and `sendmmsg`. Callers add context to the `Errno`.
//!
//! The `nix` versions are unsuitable. Its `sendmmsg` uses the same control messages for a whole batch, but each reply
//! has its own source address and interface. Its `recvmmsg` does not reset `msg_controllen` after the kernel shrinks
//! it, and borrows the buffers for as long as the headers live.

use std::os::fd::{AsRawFd, BorrowedFd};

use nix::errno::Errno;

/// A message header with every field zero and every pointer null.
#[expect(
    unsafe_code,
    reason = "msghdr has private padding on some C libraries, so no literal can build it"
)]
pub(super) fn zeroed_header() -> libc::mmsghdr {
    // SAFETY: mmsghdr holds integers and raw pointers only, for which all zero bits are valid.
    unsafe { std::mem::zeroed() }
}

/// Receives one datagram per header without blocking. Returns the number received.
///
/// # Safety
///
/// In each header, `msg_name`, `msg_iov` (with its buffers) and `msg_control` must either be null with length zero,
/// or point to memory that is writable for the stated length and not otherwise referenced during the call.
#[expect(unsafe_code, reason = "see the header of this file")]
pub(super) unsafe fn recvmmsg(
    fd: BorrowedFd<'_>,
    headers: &mut [libc::mmsghdr],
) -> Result<usize, Errno> {
    let count = libc::c_uint::try_from(headers.len()).unwrap_or(libc::c_uint::MAX);
    // SAFETY: the caller guarantees that the header pointers are valid. `headers` has `count` entries, and a null
    // timeout is allowed.
    let received = unsafe {
        libc::recvmmsg(
            fd.as_raw_fd(),
            headers.as_mut_ptr(),
            count,
            libc::MSG_DONTWAIT,
            std::ptr::null_mut(),
        )
    };
    Errno::result(received).map(|n| usize::try_from(n).unwrap_or(0))
}

/// Sends one datagram per header, in order, without blocking. Returns the number sent. An error refers to the first
/// header.
///
/// # Safety
///
/// In each header, `msg_name`, `msg_iov` (with its buffers) and `msg_control` must either be null with length zero,
/// or point to memory that is readable for the stated length.
#[expect(unsafe_code, reason = "see the header of this file")]
pub(super) unsafe fn sendmmsg(
    fd: BorrowedFd<'_>,
    headers: &mut [libc::mmsghdr],
) -> Result<usize, Errno> {
    let count = libc::c_uint::try_from(headers.len()).unwrap_or(libc::c_uint::MAX);
    // SAFETY: the caller guarantees that the header pointers are valid. `headers` has `count` entries, and the kernel
    // writes only their `msg_len`.
    let sent = unsafe {
        libc::sendmmsg(
            fd.as_raw_fd(),
            headers.as_mut_ptr(),
            count,
            libc::MSG_DONTWAIT,
        )
    };
    Errno::result(sent).map(|n| usize::try_from(n).unwrap_or(0))
}
