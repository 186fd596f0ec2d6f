//! Feeds the frontend's engine packets and store messages in any order.
#![no_main]

use leasehold_fuzz::{engine, seeds};

libfuzzer_sys::fuzz_target!(init: seeds::write_if_requested(), |data: &[u8]| engine::run(data));
