//! Measures the cost of a call in steps, allocations and retained memory instead of time.
//!
//! A step is a control-flow edge in instrumented code: Leasehold and its dependencies, but not the standard library.
//! The compiler inserts a call to [`__sanitizer_cov_trace_pc`] on each edge, so even a runaway loop that allocates
//! nothing is detected. The global allocator counts memory. libFuzzer runs its targets on a single thread.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

static STEPS: AtomicU64 = AtomicU64::new(0);
static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);
static ALLOCATED: AtomicU64 = AtomicU64::new(0);
static FREED: AtomicU64 = AtomicU64::new(0);

/// Avoids a slow atomic add on this hot path. Correct because there is only one thread.
fn add(counter: &AtomicU64, amount: u64) {
    counter.store(counter.load(Relaxed).wrapping_add(amount), Relaxed);
}

/// Called by instrumented code at each edge. The compiler does not instrument functions with this name. It replaces a
/// function of libFuzzer that only warns.
#[expect(unsafe_code, reason = "the compiler calls it by this name")]
#[unsafe(no_mangle)]
extern "C" fn __sanitizer_cov_trace_pc() {
    STEPS.store(STEPS.load(Relaxed).wrapping_add(1), Relaxed);
}

struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

#[expect(unsafe_code, reason = "an allocator that delegates to `System`")]
// SAFETY: every call goes to `System` with the same arguments, and returns its result.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        add(&ALLOCATIONS, 1);
        add(&ALLOCATED, layout.size() as u64);
        // SAFETY: the caller upholds `System`'s requirements.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        add(&ALLOCATIONS, 1);
        add(&ALLOCATED, layout.size() as u64);
        // SAFETY: as above.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        add(&FREED, layout.size() as u64);
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        add(&ALLOCATIONS, 1);
        add(&ALLOCATED, size as u64);
        add(&FREED, layout.size() as u64);
        // SAFETY: as above.
        unsafe { System.realloc(pointer, layout, size) }
    }
}

/// The cost of a call.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// Control-flow edges taken.
    pub steps: u64,
    /// Allocations and reallocations.
    pub allocations: u64,
    /// Bytes allocated, even if they were freed again.
    pub bytes: u64,
}

/// Runs a function, and returns its result and its cost.
pub fn measure<R>(f: impl FnOnce() -> R) -> (R, Cost) {
    let before = (
        STEPS.load(Relaxed),
        ALLOCATIONS.load(Relaxed),
        ALLOCATED.load(Relaxed),
    );
    let result = f();
    let cost = Cost {
        steps: STEPS.load(Relaxed).wrapping_sub(before.0),
        allocations: ALLOCATIONS.load(Relaxed).wrapping_sub(before.1),
        bytes: ALLOCATED.load(Relaxed).wrapping_sub(before.2),
    };
    (result, cost)
}

/// Bytes that are allocated and not freed.
#[must_use]
pub fn live_bytes() -> u64 {
    ALLOCATED.load(Relaxed).wrapping_sub(FREED.load(Relaxed))
}

/// The cost limit for one kind of call.
#[derive(Debug)]
pub struct Budget {
    name: &'static str,
    limit: Cost,
    highest: [AtomicU64; 3],
}

impl Budget {
    #[must_use]
    pub const fn new(name: &'static str, limit: Cost) -> Self {
        Self {
            name,
            limit,
            highest: [AtomicU64::new(0), AtomicU64::new(0), AtomicU64::new(0)],
        }
    }

    /// Checks one call. With `LEASEHOLD_FUZZ_COSTS` set, prints each new maximum to help choose limits.
    ///
    /// # Panics
    ///
    /// If the cost exceeds `factor` times the limit.
    pub fn check(&self, cost: Cost, factor: u64) {
        let pairs = [cost.steps, cost.allocations, cost.bytes]
            .into_iter()
            .zip(&self.highest);
        let mut is_new_max = false;
        for (current, highest) in pairs {
            if current / factor.max(1) > highest.load(Relaxed) {
                highest.store(current / factor.max(1), Relaxed);
                is_new_max = true;
            }
        }
        if is_new_max && std::env::var_os("LEASEHOLD_FUZZ_COSTS").is_some() {
            eprintln!("cost of {}: {:?}", self.name, self.highest);
        }
        let limit = self.limit;
        assert!(
            cost.steps <= limit.steps * factor
                && cost.allocations <= limit.allocations * factor
                && cost.bytes <= limit.bytes * factor,
            "{} cost {cost:?}, more than {factor} times {limit:?}",
            self.name
        );
    }
}
