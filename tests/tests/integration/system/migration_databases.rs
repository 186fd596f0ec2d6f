//! Migration from and back to a Kea that stores leases and hosts in a database.

use anyhow::Result;
use leasehold_tests::migration::database::Database;
use leasehold_tests::migration::round_trip;
use leasehold_tests::netns::in_lab;

#[test]
#[ignore = "suite: interop"]
fn with_postgresql() -> Result<()> {
    in_lab("with_postgresql", |lab| {
        round_trip(lab, Some(&Database::start(lab, "postgresql")?))
    })
}

#[test]
#[ignore = "suite: interop"]
fn with_mysql() -> Result<()> {
    in_lab("with_mysql", |lab| {
        round_trip(lab, Some(&Database::start(lab, "mysql")?))
    })
}
