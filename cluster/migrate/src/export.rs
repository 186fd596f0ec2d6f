//! `leasehold export kea`: writes the leases and the server DUID in Kea's format.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leasehold_admin::client::{StoreAccess, StoreArguments};
use leasehold_common::bytes::hex;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::{output, runtime};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::IaKind;
use leasehold_proto::v1;

use crate::import::kea::database::{Dialect, has_binary_address};
use crate::import::kea::subnet_ids::Subnets;

/// The columns supported by the lease files and tables of Kea 2.2 and later.
const COLUMNS: &str = "address,duid,valid_lifetime,expire,subnet_id,pref_lifetime,lease_type,iaid,prefix_len,fqdn_fwd,\
                       fqdn_rev,hostname,hwaddr,state,user_context,hwtype,hwaddr_source";
/// Kea's triggers update a shared counter for each row, which is slow in a long transaction.
const ROWS_PER_INSERT: usize = 1000;
const EXAMPLES_MAX: usize = 10;

/// Arguments of `leasehold export`.
#[derive(Args, Debug)]
pub struct ExportCommand {
    #[command(subcommand)]
    to: Server,
}

#[derive(Subcommand, Debug)]
enum Server {
    /// Export the leases and server DUID in Kea's format.
    ///
    /// Writes kea-leases6.csv and kea-dhcp6-serverid, plus kea-leases6.sql if Kea uses a lease database.
    Kea {
        /// Kea configuration file to read the subnet IDs from.
        file: PathBuf,
        /// Output directory; existing files are never overwritten.
        #[arg(long, value_name = "DIR")]
        out: PathBuf,
        #[command(flatten)]
        store: StoreArguments,
    },
}

/// A row of Kea's lease table.
struct Row {
    lease: Lease,
    subnet: u32,
    valid_secs: u32,
    expire_unix: u64,
}

/// Runs `leasehold export`. Fails on store or file errors, or if some leases have no Kea subnet.
pub fn run(command: &ExportCommand) -> Result<(), Failure> {
    let Server::Kea { file, out, store } = &command.to;
    let subnets = Subnets::read(file).map_err(|why| Failure::new(ExitKind::Configuration, why))?;
    let (network, leases) = runtime()?.block_on(fetch(&store.access()?.sticky()))?;
    let now_unix = jiff::Timestamp::now().as_second().cast_unsigned();
    let (mut rows, mut unmatched, mut pools) = (Vec::new(), Vec::new(), BTreeSet::new());
    for info in leases {
        let Some(lease) = info.lease.as_ref().and_then(|lease| Lease::try_from(lease).ok()) else { continue };
        let Some((valid_secs, left_secs)) = lifetime(&lease, &info, &network) else { continue };
        // A prefix reserved in Kea's host database belongs to a subnet on the host's link.
        let link_subnet = || {
            let link = network.links.iter().find(|link| info.fixed && link.name == info.link_name)?;
            link.prefixes
                .iter()
                .flat_map(leasehold_proto::convert::prefix)
                .find_map(|on_link| subnets.id_for_address(on_link))
        };
        let subnet = match lease.binding.kind {
            IaKind::Na => subnets.id_for_address(lease.prefix),
            IaKind::Pd => subnets.id_for_delegated(lease.prefix).or_else(link_subnet),
        };
        pools.insert(info.pool_name);
        match subnet {
            Some(subnet) => rows.push(Row { lease, subnet, valid_secs, expire_unix: now_unix + left_secs }),
            None => unmatched.push(lease.prefix.to_string()),
        }
    }
    let mut files = vec![("kea-leases6.csv", csv(&rows))];
    let busiest =
        network.relationships.iter().rev().max_by_key(|relationship| {
            relationship.pools.iter().filter(|pool| pools.contains(*pool)).count()
        });
    files.extend(busiest.map(|relationship| ("kea-dhcp6-serverid", colon_hex(&relationship.server_duid))));
    files.extend(subnets.database.map(|dialect| ("kea-leases6.sql", sql(&rows, dialect))));
    write(out, &files)?;
    if let Some(advice) = busiest.and_then(|relationship| server_id_advice(&relationship.server_duid)) {
        output::eprint(format_args!("warning: {advice}"));
    }
    if network.relationships.len() != 1 {
        output::eprint(
            "warning: there are several relationships, but Kea can use only one server DUID; clients of the \
             other relationships will reach Kea when they rebind",
        );
    }
    let names: Vec<&str> = files.iter().map(|(name, _)| *name).collect();
    output::print(format_args!("Wrote {} leases to {}: {}", rows.len(), out.display(), names.join(", ")))?;
    if unmatched.is_empty() {
        return Ok(());
    }
    let examples = unmatched[..unmatched.len().min(EXAMPLES_MAX)].join(", ");
    let why = format!(
        "{} has no subnet or pool for {} leases, such as {examples}; add the missing subnets or pools and \
         export again",
        file.display(),
        unmatched.len()
    );
    Err(Failure::new(ExitKind::Configuration, why))
}

async fn fetch(access: &StoreAccess) -> Result<(v1::Network, Vec<v1::LeaseInfo>), Failure> {
    let network =
        access.call(async |mut store| store.show_network(v1::ShowNetworkRequest::default()).await).await?;
    let frontends = access
        .call(async |mut store| store.list_frontends(v1::ListFrontendsRequest::default()).await)
        .await?;
    for frontend in frontends.frontends.iter().filter(|f| f.current && f.epoch > 0 && !f.closed) {
        let problem = if frontend.live {
            "is still serving clients; stop it and export again to a different directory"
        } else {
            "did not shut down cleanly; its most recent leases may be missing"
        };
        output::eprint(format_args!("warning: {} {problem}", frontend.name));
    }
    Ok((network, access.leases(&v1::ListLeasesRequest::default()).await?))
}

/// Returns the valid lifetime and the remaining seconds, or `None` once expired. For a declined address, uses the
/// quarantine.
fn lifetime(lease: &Lease, info: &v1::LeaseInfo, network: &v1::Network) -> Option<(u32, u64)> {
    let ends = match lease.state {
        LeaseState::Active => lease.valid_until,
        LeaseState::Abandoned if info.quarantine_until_ms > 0 => {
            ClusterTime::from_millis(info.quarantine_until_ms)
        }
        LeaseState::Abandoned => {
            let pool = network.pools.iter().find(|pool| pool.name == info.pool_name);
            let quarantine = pool.map_or(86_400, |pool| pool.decline_quarantine_secs);
            lease.valid_until.max(lease.state_since + std::time::Duration::from_secs(quarantine.into()))
        }
        _ => return None,
    };
    if ends == ClusterTime::NEVER {
        return Some((u32::MAX, u32::MAX.into()));
    }
    let left = ends.as_millis().checked_sub(info.cluster_time_ms)?.div_ceil(1000);
    let valid = u64::from(lease.valid.finite_secs().unwrap_or(0)).max(left);
    Some((u32::try_from(valid).unwrap_or(u32::MAX).min(u32::MAX - 1), left)).filter(|_| left > 0)
}

/// Returns advice on Kea's `server-id` setting. Kea replaces a stored DUID whose type differs from the configured one
/// (LLT by default).
fn server_id_advice(duid: &[u8]) -> Option<String> {
    let (kind, key, number, rest) = match *duid {
        [0, 1, ..] => return None,
        [0, 2, a, b, c, d, ref rest @ ..] => ("EN", "enterprise-id", u32::from_be_bytes([a, b, c, d]), rest),
        [0, 3, a, b, ref rest @ ..] => ("LL", "htype", u16::from_be_bytes([a, b]).into(), rest),
        _ => {
            return Some(
                "Kea does not support this server DUID type; clients will reach Kea when they rebind"
                    .to_owned(),
            );
        }
    };
    Some(format!(
        r#"Kea keeps this DUID only if its configuration contains "server-id": {{ "type": "{kind}", "{key}": {number}, "identifier": "{}" }}"#,
        hex(rest)
    ))
}

fn colon_hex(bytes: &[u8]) -> String {
    bytes.chunks(1).map(hex).collect::<Vec<_>>().join(":")
}

impl Row {
    fn is_declined(&self) -> bool {
        self.lease.state == LeaseState::Abandoned
    }

    fn duid(&self) -> &[u8] {
        if self.is_declined() { &[0; 3] } else { self.lease.binding.duid.as_bytes() }
    }

    /// The columns from `subnet_id` to `prefix_len`.
    fn numbers(&self) -> String {
        let Lease { prefix, binding, preferred, .. } = &self.lease;
        let kind = if binding.kind == IaKind::Pd { 2 } else { 0 };
        format!(
            "{},{},{kind},{},{}",
            self.subnet,
            preferred.to_wire().min(self.valid_secs),
            binding.iaid.0,
            prefix.len_bits()
        )
    }
}

fn csv(rows: &[Row]) -> String {
    rows.iter().fold(format!("{COLUMNS}\n"), |mut text, row| {
        let (address, duid, state) =
            (row.lease.prefix.ip(), colon_hex(row.duid()), u8::from(row.is_declined()));
        // Writing into a String cannot fail.
        let _ = writeln!(
            text,
            "{address},{duid},{},{},{},0,0,,,{state},,,",
            row.valid_secs,
            row.expire_unix,
            row.numbers()
        );
        text
    })
}

/// Builds a script that replaces the contents of `lease6`. It detects the column types, which vary between Kea
/// releases, and is safe to rerun if interrupted.
fn sql(rows: &[Row], dialect: Dialect) -> String {
    let columns = "address,duid,valid_lifetime,expire,subnet_id,pref_lifetime,lease_type,iaid,prefix_len,fqdn_fwd,fqdn_rev,hostname,hwaddr,hwtype,hwaddr_source,state";
    let mut text = match dialect {
        Dialect::PostgreSql => "\\set ON_ERROR_STOP on\n\
             SELECT pg_typeof((NULL::lease6).iaid) = 'integer'::regtype AS signed \\gset\n\
             DO $$ BEGIN LOOP DELETE FROM lease6 WHERE address IN (SELECT address FROM lease6 LIMIT 1000); \
             EXIT WHEN NOT FOUND; COMMIT; END LOOP; END $$;\n"
            .to_owned(),
        Dialect::MySql => format!(
            "SET time_zone = '+00:00';\nSET @binary = {};\nDELETE FROM lease6;\n",
            has_binary_address("lease6")
        ),
    };
    let values = |row: &Row| {
        let (address, duid, valid, state) =
            (row.lease.prefix.ip(), hex(row.duid()), row.valid_secs, u8::from(row.is_declined()));
        // For an infinite lease, `expire` holds the time of assignment.
        let expire = if valid == u32::MAX { row.expire_unix - u64::from(valid) } else { row.expire_unix };
        let (mut numbers, iaid) = (row.numbers(), row.lease.binding.iaid.0);
        if dialect == Dialect::MySql {
            let address = format!("IF(@binary,INET6_ATON('{address}'),'{address}')");
            return format!(
                "({address},x'{duid}',{valid},FROM_UNIXTIME({expire}),{numbers},0,0,'',NULL,NULL,NULL,{state})"
            );
        }
        if let Some((before, after)) =
            numbers.rsplit_once(&format!(",{iaid},")).filter(|_| iaid.cast_signed() < 0)
        {
            numbers =
                format!("{before},CASE WHEN :'signed' THEN {} ELSE {iaid} END,{after}", iaid.cast_signed());
        }
        format!(
            "('{address}',decode('{duid}','hex'),{valid},to_timestamp({expire}),{numbers},false,false,'','',0,0,{state})"
        )
    };
    for chunk in rows.chunks(ROWS_PER_INSERT) {
        let _ = writeln!(
            text,
            "INSERT INTO lease6 ({columns}) VALUES\n{};",
            chunk.iter().map(values).collect::<Vec<_>>().join(",\n")
        );
    }
    text
}

fn write(dir: &Path, files: &[(&str, String)]) -> Result<(), Failure> {
    let write_error =
        |path: &Path, why: String| Failure::other(format!("cannot write {}: {why}", path.display()));
    if let Some(existing) = files.iter().map(|(name, _)| dir.join(name)).find(|path| path.exists()) {
        return Err(write_error(
            &existing,
            "the file already exists; specify a different directory".to_owned(),
        ));
    }
    std::fs::create_dir_all(dir).map_err(|error| write_error(dir, error.to_string()))?;
    files.iter().try_for_each(|(name, text)| {
        let path = dir.join(name);
        let written = std::fs::File::create_new(&path)
            .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
        written.map_err(|error| write_error(&path, error.to_string()))
    })
}
