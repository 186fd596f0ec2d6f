//! Decodes arbitrary bytes as a datagram, both as a server and as a client.
#![no_main]

use leasehold_fuzz::{decode, seeds};

libfuzzer_sys::fuzz_target!(init: seeds::write_if_requested(), |data: &[u8]| decode::run(data));
