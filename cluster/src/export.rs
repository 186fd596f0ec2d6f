//! `leasehold export kea`: writes the leases and the server's DUID as Kea reads them.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_proto::words::IaKind;

use crate::admin::connect::StoreAccess;
use crate::admin::{StoreArguments, hex};
use crate::exit::{ExitKind, Failure};
use crate::import::kea::database::{Dialect, has_binary_address};
use crate::import::kea::subnets::Subnets;
use crate::output;

/// The columns that every Kea since 2.2 reads from a file, and has in its tables.
const COLUMNS: &str = "address,duid,valid_lifetime,expire,subnet_id,pref_lifetime,lease_type,iaid,prefix_len,fqdn_fwd,\
                       fqdn_rev,hostname,hwaddr,state,user_context,hwtype,hwaddr_source";
/// Rows in one statement. Kea's triggers count each row in one place, which gets slow in a long transaction.
const ROWS_AT_ONCE: usize = 1000;
const TOLD_MAX: usize = 10;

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

/// A lease as Kea has it.
struct Row {
    lease: Lease,
    subnet: u32,
    valid_secs: u32,
    expire_unix: u64,
}

/// Runs `leasehold export`.
///
/// # Errors
/// The store cannot be asked, a file cannot be read or written, or Kea has no subnet for some leases.
pub fn run(command: &ExportCommand) -> Result<(), Failure> {
    let Server::Kea { file, out, store } = &command.to;
    let subnets = Subnets::read(file).map_err(|why| Failure::new(ExitKind::Configuration, why))?;
    let (network, leases) = crate::cli::runtime()?.block_on(ask(&store.access()?.staying()))?;
    let now_unix = jiff::Timestamp::now().as_second().cast_unsigned();
    let (mut rows, mut lost, mut pools) = (Vec::new(), Vec::new(), BTreeSet::new());
    for info in leases {
        let Some(lease) = info.lease.as_ref().and_then(|lease| Lease::try_from(lease).ok()) else { continue };
        let Some((valid_secs, left_secs)) = lifetime(&lease, &info, &network) else { continue };
        // A prefix that a host of Kea's database reserves belongs to a subnet of the host's link.
        let of_link = || {
            let link = network.links.iter().find(|link| info.fixed && link.name == info.link_name)?;
            link.prefixes
                .iter()
                .flat_map(leasehold_proto::convert::prefix)
                .find_map(|on_link| subnets.of_address(on_link))
        };
        let subnet = match lease.binding.kind {
            IaKind::Na => subnets.of_address(lease.prefix),
            IaKind::Pd => subnets.of_delegated(lease.prefix).or_else(of_link),
        };
        pools.insert(info.pool_name);
        match subnet {
            Some(subnet) => rows.push(Row { lease, subnet, valid_secs, expire_unix: now_unix + left_secs }),
            None => lost.push(lease.prefix.to_string()),
        }
    }
    let mut files = vec![("kea-leases6.csv", csv(&rows))];
    let busiest = network
        .relationships
        .iter()
        .rev()
        .max_by_key(|ours| ours.pools.iter().filter(|pool| pools.contains(*pool)).count());
    files.extend(busiest.map(|ours| ("kea-dhcp6-serverid", colons(&ours.server_duid))));
    files.extend(subnets.database.map(|dialect| ("kea-leases6.sql", sql(&rows, dialect))));
    write(out, &files)?;
    if let Some(advice) = busiest.and_then(|ours| server_id(&ours.server_duid)) {
        output::tell(format_args!("warning: {advice}"));
    }
    if network.relationships.len() != 1 {
        output::tell(
            "warning: there are several relationships, but Kea can use only one server DUID; clients of the \
             other relationships will reach Kea when they rebind",
        );
    }
    let names: Vec<&str> = files.iter().map(|(name, _)| *name).collect();
    output::print(format_args!("Wrote {} leases to {}: {}", rows.len(), out.display(), names.join(", ")))?;
    if lost.is_empty() {
        return Ok(());
    }
    let some = lost[..lost.len().min(TOLD_MAX)].join(", ");
    let why = format!(
        "{} has no subnet or pool for {} leases, such as {some}; add the missing subnets or pools and \
         export again",
        file.display(),
        lost.len()
    );
    Err(Failure::new(ExitKind::Configuration, why))
}

async fn ask(access: &StoreAccess) -> Result<(v1::Network, Vec<v1::LeaseInfo>), Failure> {
    let network =
        access.call(async |mut store| store.show_network(v1::ShowNetworkRequest::default()).await).await?;
    let frontends = access
        .call(async |mut store| store.list_frontends(v1::ListFrontendsRequest::default()).await)
        .await?;
    for frontend in frontends.frontends.iter().filter(|f| f.current && f.epoch > 0 && !f.closed) {
        let how = if frontend.live {
            "is still serving clients; stop it and export again to a different directory"
        } else {
            "did not shut down cleanly; its most recent leases may be missing"
        };
        output::tell(format_args!("warning: {} {how}", frontend.name));
    }
    Ok((network, access.leases(&v1::ListLeasesRequest::default()).await?))
}

/// The valid lifetime, and how much of it is left. Of a declined address, the quarantine. `None` if it is over.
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

/// What Kea needs beside its file. It replaces a DUID there that is of another type than its configuration says, by default LLT.
fn server_id(duid: &[u8]) -> Option<String> {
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

fn colons(octets: &[u8]) -> String {
    octets.chunks(1).map(hex).collect::<Vec<_>>().join(":")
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
        let (address, duid, state) = (row.lease.prefix.ip(), colons(row.duid()), u8::from(row.is_declined()));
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

/// A script that puts the rows in place of all that `lease6` has. It finds out the types of the columns, which differ
/// between Kea's releases. A run that was cut off can be repeated.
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
        // For a lease without an end, the tables have the moment at which it was given.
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
    for piece in rows.chunks(ROWS_AT_ONCE) {
        let _ = writeln!(
            text,
            "INSERT INTO lease6 ({columns}) VALUES\n{};",
            piece.iter().map(values).collect::<Vec<_>>().join(",\n")
        );
    }
    text
}

fn write(folder: &Path, files: &[(&str, String)]) -> Result<(), Failure> {
    let wrong = |path: &Path, why: String| {
        Failure::new(ExitKind::Other, format!("cannot write {}: {why}", path.display()))
    };
    if let Some(there) = files.iter().map(|(name, _)| folder.join(name)).find(|path| path.exists()) {
        return Err(wrong(&there, "the file already exists; specify a different directory".to_owned()));
    }
    std::fs::create_dir_all(folder).map_err(|error| wrong(folder, error.to_string()))?;
    files.iter().try_for_each(|(name, text)| {
        let path = folder.join(name);
        let written = std::fs::File::create_new(&path)
            .and_then(|mut file| file.write_all(text.as_bytes()).and_then(|()| file.sync_all()));
        written.map_err(|error| wrong(&path, error.to_string()))
    })
}
