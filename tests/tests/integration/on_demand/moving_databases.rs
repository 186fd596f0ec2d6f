//! Moving in from a Kea that has its leases and hosts in a database, and back. `make moving` installs the servers.

use anyhow::Result;
use leasehold_tests::moving::database::Database;
use leasehold_tests::moving::there_and_back;
use leasehold_tests::netns::in_lab;

#[test]
#[ignore = "on demand: make moving"]
fn with_postgresql() -> Result<()> {
    in_lab("with_postgresql", |lab| there_and_back(lab, Some(&Database::start(lab, "postgresql")?)))
}

#[test]
#[ignore = "on demand: make moving"]
fn with_mysql() -> Result<()> {
    in_lab("with_mysql", |lab| there_and_back(lab, Some(&Database::start(lab, "mysql")?)))
}
