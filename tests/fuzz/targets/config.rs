//! Reads arbitrary bytes as a network configuration.
#![no_main]

use leasehold_fuzz::{config, seeds};

libfuzzer_sys::fuzz_target!(init: seeds::write_if_requested(), |data: &[u8]| config::run(data));
