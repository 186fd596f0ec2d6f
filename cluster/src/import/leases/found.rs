//! The leases of another server, as its files or tables have them in the end.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use leasehold_proto::v1;
use leasehold_proto::words::{Duid, IaKind, Prefix};

use crate::config::spreadsheet_text;
use crate::import::{dhcpd, kea};

/// The longest file: some ten million leases.
const OCTETS_MAX: u64 = 2 << 30;
/// The client of a declined address, which other servers do not keep.
const NOBODY: [u8; 3] = [0; 3];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::import) enum State {
    Active,
    Declined,
    Ended,
    /// A temporary address, or one that its client chose itself.
    NotLeased,
}

#[derive(Debug)]
pub(in crate::import) struct Lease {
    pub(in crate::import) prefix: Prefix,
    pub(in crate::import) kind: IaKind,
    pub(in crate::import) duid: Vec<u8>,
    /// Empty if it is not known.
    pub(in crate::import) hardware_address: Vec<u8>,
    pub(in crate::import) iaid: u32,
    pub(in crate::import) preferred_secs: u32,
    pub(in crate::import) valid_secs: u32,
    /// `i64::MAX`: never.
    pub(in crate::import) ends_unix: i64,
    pub(in crate::import) state: State,
}

/// The number of a source, and a line of it.
pub(super) type Place = (usize, usize);

#[derive(Debug, Default)]
pub(in crate::import) struct Found {
    pub(super) sources: Vec<String>,
    /// By their first address, as both servers keep them.
    pub(super) leases: BTreeMap<u128, (Place, Lease)>,
    pub(super) unread: Vec<(Place, String)>,
    pub(in crate::import) server_duid: Option<Vec<u8>>,
}

pub(in crate::import) fn read_text(path: &Path) -> Result<String, String> {
    let wrong = |why| format!("{}: {why}", path.display());
    let mut octets = Vec::new();
    let read = File::open(path).and_then(|file| file.take(OCTETS_MAX + 1).read_to_end(&mut octets));
    if read.map_err(|error| wrong(format!("cannot read the file: {error}")))? as u64 > OCTETS_MAX {
        return Err(wrong(format!(
            "the file exceeds {} GiB; split it and import each part",
            OCTETS_MAX >> 30
        )));
    }
    spreadsheet_text(&octets).map(|(text, _)| text).map_err(wrong)
}

impl Found {
    /// Reads a file of any of the three kinds, which its first line tells apart.
    pub(super) fn read(file: &Path) -> Result<Self, String> {
        let text = kea::leases::text_of(file)?;
        let mut found = Self::default();
        let first = text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#'));
        match first {
            Some(line) if line.starts_with(['{', '[', '/', '<']) => {
                kea::leases::of_configuration(file, &mut found)?
            }
            Some(line) if dhcpd::leases::may_begin_with(line) => {
                dhcpd::leases::read(file, &text, &mut found)?
            }
            _ => kea::leases::of_file(file, &text, &mut found)?,
        }
        Ok(found)
    }

    /// What is added from now on comes from this source.
    pub(in crate::import) fn begin(&mut self, source: String) {
        self.sources.push(source);
    }

    /// Whether an address is leased to another IA than that of this lease.
    pub(in crate::import) fn is_anothers(&self, lease: &Lease) -> bool {
        let known = self.leases.get(&lease.prefix.bits()).map(|(_, known)| known);
        known.is_some_and(|known| {
            known.state != State::Ended && (&known.duid, known.iaid) != (&lease.duid, lease.iaid)
        })
    }

    /// Adds a lease in place of what its address had before, or why a line has none.
    pub(in crate::import) fn add(&mut self, line: usize, lease: Result<Lease, String>) {
        let place = (self.sources.len() - 1, line);
        match lease {
            Ok(lease) => drop(self.leases.insert(lease.prefix.bits(), (place, lease))),
            Err(why) => self.unread.push((place, why)),
        }
    }
}

impl Lease {
    /// The lease as the store takes it. `None` if it has run out, or there is no such lease here.
    pub(super) fn at(&self, now_unix: i64) -> Option<v1::ImportedLease> {
        let declined = self.state == State::Declined;
        let left_secs = match self.state {
            State::Ended => 0,
            // What an earlier import brought of it runs out by itself, and may be newer.
            _ if self.ends_unix <= now_unix => return None,
            State::NotLeased => return None,
            _ if self.ends_unix == i64::MAX => u32::MAX,
            _ => u32::try_from(self.ends_unix - now_unix).unwrap_or(u32::MAX).min(u32::MAX - 1),
        };
        Some(v1::ImportedLease {
            prefix: Some(self.prefix.into()),
            kind: v1::IaKind::from(self.kind).into(),
            // One octet too many is enough to have it refused.
            duid: if declined && Duid::new(&self.duid).is_err() {
                NOBODY.into()
            } else {
                self.duid.iter().copied().take(131).collect()
            },
            hardware_address: self.hardware_address.clone(),
            iaid: self.iaid,
            preferred_lifetime_secs: self.preferred_secs,
            valid_lifetime_secs: self.valid_secs,
            left_secs,
            declined,
        })
    }
}
