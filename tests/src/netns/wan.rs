//! A long-distance link in the store's network, for kernels without netem. Threads copy frames between two TAP devices,
//! so TCP sees the real round-trip time and losses.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use nix::poll::{PollFd, PollFlags, poll};
use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};

use super::lab::Lab;
use super::node::Node;

/// Frames that would wait longer for the link are dropped.
const QUEUE_MAX: Duration = Duration::from_millis(200);

/// The properties of each direction.
#[derive(Clone, Copy, Debug)]
pub struct WanSettings {
    pub delay: Duration,
    pub loss: f64,
    pub bits_per_second: u64,
}

/// The link works until this is dropped.
#[derive(Debug)]
pub struct Wan {
    _devices: Arc<[File; 2]>,
}

impl Wan {
    /// Moves these nodes to the far end of the link.
    ///
    /// # Errors
    /// Without TAP devices.
    pub fn connect(lab: &Lab, remote: &[Node], settings: WanSettings) -> Result<Self> {
        let open = |name| {
            lab.inside(Node::Core, || open_tap(name))?
                .context("cannot create a TAP device")
        };
        let devices = Arc::new([open("wan0")?, open("wan1")?]);
        for from in 0..2 {
            let devices = Arc::downgrade(&devices);
            std::thread::spawn(move || forward(&devices, from, settings));
        }

        lab.add_bridge("remote")?;
        lab.configure(
            Node::Core,
            "link set wan0 up master store; link set wan1 up master remote",
        )?;
        for node in remote {
            lab.configure(Node::Core, &format!("link set {node}-eth1 master remote"))?;
        }
        Ok(Self { _devices: devices })
    }
}

fn forward(devices: &Weak<[File; 2]>, from: usize, settings: WanSettings) -> io::Result<()> {
    let mut rng = SmallRng::seed_from_u64(from as u64);
    let mut in_flight: VecDeque<(Instant, Vec<u8>)> = VecDeque::new();
    let mut idle_at = Instant::now();
    let mut buffer = [0; 2048];

    while let Some(devices) = devices.upgrade() {
        let mut input = &devices[from];
        let mut output = &devices[1 - from];

        if poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], 1_u8) == Ok(1) {
            let len = input.read(&mut buffer)?;
            let now = Instant::now();
            if idle_at < now + QUEUE_MAX && !rng.random_bool(settings.loss) {
                idle_at = idle_at.max(now)
                    + Duration::from_micros(len as u64 * 8_000_000 / settings.bits_per_second);
                in_flight.push_back((idle_at + settings.delay, buffer[..len].to_vec()));
            }
        }

        while let Some((_, frame)) = in_flight.pop_front_if(|(due, _)| *due <= Instant::now()) {
            // A device that is not up yet loses the frame.
            let _ = output.write(&frame);
        }
    }
    Ok(())
}

#[expect(unsafe_code, reason = "nix does not know TUNSETIFF")]
fn open_tap(name: &str) -> io::Result<File> {
    let file = File::options()
        .read(true)
        .write(true)
        .open("/dev/net/tun")?;

    // An `ifreq` starts with the name and the flags.
    let flags = i16::try_from(libc::IFF_TAP | libc::IFF_NO_PI).map_err(io::Error::other)?;
    let mut request = [0; size_of::<libc::ifreq>()];
    request[..name.len()].copy_from_slice(name.as_bytes());
    request[libc::IFNAMSIZ..][..2].copy_from_slice(&flags.to_ne_bytes());

    // SAFETY: the kernel copies one `ifreq` from and to the buffer, which has that size and outlives the call.
    nix::errno::Errno::result(unsafe {
        libc::ioctl(file.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr())
    })?;
    Ok(file)
}
