//! A timer for periodic checks. All its users wake up together, so an idle process sleeps between their rounds.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Sleeps until the next multiple of `period`, which may be less than a period away.
pub async fn next_tick(period: Duration) {
    let now = Instant::now();
    let elapsed = now.saturating_duration_since(*ORIGIN);
    let since_tick = Duration::from_nanos_u128(elapsed.as_nanos() % period.as_nanos());

    sleep_until(now + (period - since_tick)).await;
}
