//! `leasehold export kea`: writes the leases, host reservations and server DUID in Kea's format.

mod flex_id;
mod reservations;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use leasehold_admin::connection::StoreArguments;
use leasehold_client::{StoreAccess, hosts};
use leasehold_common::bytes::hex;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::{output, runtime};
use leasehold_model::network::names::{FLAG_N, FLAG_S};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::IaKind;
use leasehold_proto::v1;
use serde_json::{Value, json};

use crate::import::kea::database::{Dialect, has_binary_address};
use crate::import::kea::subnet_ids::Subnets;
use crate::import::values::colon_hex;
use crate::import::write_new;
use flex_id::FlexId;
use reservations::Reservations;

/// The columns supported by the lease files and tables of Kea 2.2 and later.
const COLUMNS: &str = "address,duid,valid_lifetime,expire,subnet_id,pref_lifetime,lease_type,iaid,prefix_len,fqdn_fwd,\
                       fqdn_rev,hostname,hwaddr,state,user_context,hwtype,hwaddr_source";
/// Kea's triggers update a shared counter for each row, which is slow in a long transaction.
const ROWS_PER_INSERT: usize = 1000;
const EXAMPLES_MAX: usize = 10;
const CONFIGURATION: &str = "kea-dhcp6-with-hosts.conf";

/// Arguments of `leasehold export`.
#[derive(Args, Debug)]
pub struct ExportCommand {
    #[command(subcommand)]
    to: Server,
}

#[derive(Subcommand, Debug)]
enum Server {
    /// Export the leases, host reservations and server DUID in Kea's format.
    ///
    /// Writes kea-leases6.csv, kea-dhcp6-serverid and kea-dhcp6-with-hosts.conf, plus kea-leases6.sql if Kea
    /// uses a lease database.
    Kea {
        /// Kea configuration file to read the subnets and other settings from.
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
    duid: Vec<u8>,
    iaid: u32,
    name: Option<v1::NameState>,
    subnet: u32,
    valid_secs: u32,
    expire_unix: u64,
}

/// The columns `fqdn_fwd`, `fqdn_rev` and `hostname`, with which Kea removes the DNS records when the lease ends.
#[derive(Default)]
struct NameColumns {
    forward: bool,
    reverse: bool,
    name: String,
}

/// The cluster's unexpired leases, as Kea needs them.
#[derive(Default)]
struct ConvertedLeases {
    rows: Vec<Row>,
    /// The addresses and prefixes for which Kea has no subnet.
    unmatched: Vec<String>,
    /// The names of the pools that have leases.
    pools: BTreeSet<String>,
    /// The DUID that has an active lease of each host, by the host's name.
    clients: BTreeMap<String, Vec<u8>>,
}

/// Runs `leasehold export`. Fails on store or file errors, or if some leases or hosts cannot be exported.
pub fn run(command: &ExportCommand) -> Result<(), Failure> {
    let Server::Kea { file, out, store } = &command.to;
    let mut subnets =
        Subnets::read(file).map_err(|why| Failure::new(ExitKind::Configuration, why))?;
    let (network, leases, hosts) = runtime()?.block_on(fetch(&store.access()?.sticky()))?;

    let links: BTreeMap<&str, _> = network
        .links
        .iter()
        .map(|link| (&*link.name, subnets.ids_for_link(link)))
        .collect();
    let ConvertedLeases {
        rows,
        unmatched,
        pools,
        clients,
    } = convert_leases(leases, &network, &subnets, &links);

    // Kea has only one server DUID, so use that of the relationship with the most pools in use.
    let busiest = network
        .relationships
        .iter()
        .rev()
        .max_by_key(|relationship| {
            relationship
                .pools
                .iter()
                .filter(|pool| pools.contains(*pool))
                .count()
        });
    let keeps_duid = busiest
        .is_none_or(|relationship| set_server_id(&mut subnets.server, &relationship.server_duid));

    let mut reservations = Reservations::new(&subnets, &links);
    let omitted = hosts
        .iter()
        .filter(|host| !reservations.add(host, clients.get(&host.name)))
        .count();
    let (configuration, warnings) = reservations.finish();

    let mut files = vec![
        ("kea-leases6.csv", csv(&rows)),
        (CONFIGURATION, configuration),
    ];
    files.extend(
        busiest.map(|relationship| ("kea-dhcp6-serverid", colon_hex(&relationship.server_duid))),
    );
    files.extend(
        subnets
            .database
            .map(|dialect| ("kea-leases6.sql", sql(&rows, dialect))),
    );

    // The configuration may contain passwords, so its copy is no more readable than the original.
    write(
        out,
        &files,
        file.metadata()
            .map_or(0o600, |original| original.permissions().mode() & 0o666),
    )?;

    for (warning, items) in warnings {
        let more = Some(items.len().saturating_sub(EXAMPLES_MAX)).filter(|more| *more > 0);
        let more = more
            .map(|more| format!(" and {more} more"))
            .unwrap_or_default();
        let examples: Vec<String> = items.into_iter().take(EXAMPLES_MAX).collect();
        output::eprint(format_args!(
            "warning: {}{more}: {warning}",
            examples.join(", ")
        ));
    }
    if !keeps_duid {
        output::eprint(
            "warning: Kea does not support this server DUID type; clients will reach Kea when they rebind",
        );
    }
    if network.relationships.len() != 1 {
        output::eprint(
            "warning: there are several relationships, but Kea can use only one server DUID; clients of the \
             other relationships will reach Kea when they rebind",
        );
    }

    let names: Vec<&str> = files.iter().map(|(name, _)| *name).collect();
    output::print(format_args!(
        "Wrote {} leases and {} hosts to {}: {}",
        rows.len(),
        hosts.len() - omitted,
        out.display(),
        names.join(", ")
    ))?;

    if unmatched.is_empty() {
        let why = format!("{omitted} hosts were not exported; add them to {CONFIGURATION}");
        return if omitted == 0 {
            Ok(())
        } else {
            Err(Failure::new(ExitKind::Configuration, why))
        };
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

/// Makes a row for each lease that has not expired. `links` has the subnet IDs of each link.
fn convert_leases(
    leases: Vec<v1::LeaseInfo>,
    network: &v1::Network,
    subnets: &Subnets,
    links: &BTreeMap<&str, BTreeSet<u32>>,
) -> ConvertedLeases {
    let now_unix = jiff::Timestamp::now().as_second().cast_unsigned();
    let flex_id = FlexId::of(&subnets.server);

    let mut converted = ConvertedLeases::default();
    for info in leases {
        let Some(lease) = info
            .lease
            .as_ref()
            .and_then(|lease| Lease::try_from(lease).ok())
        else {
            continue;
        };
        let Some((valid_secs, left_secs)) = lifetime(&lease, &info, network) else {
            continue;
        };

        // A prefix reserved in Kea's host database belongs to a subnet on the host's link.
        let link_subnet = || {
            if info.fixed {
                links.get(&*info.link_name)?.first().copied()
            } else {
                None
            }
        };
        let subnet = match lease.binding.kind {
            IaKind::Na => subnets.id_for_address(lease.prefix),
            IaKind::Pd => subnets.id_for_delegated(lease.prefix).or_else(link_subnet),
        };

        if !info.host.is_empty() && lease.state == LeaseState::Active {
            converted
                .clients
                .insert(info.host, lease.binding.duid.as_bytes().to_vec());
        }
        converted.pools.insert(info.pool_name);

        let Some(subnet) = subnet else {
            converted.unmatched.push(lease.prefix.to_string());
            continue;
        };
        let (duid, iaid) = flex_id.client_of(&lease);
        converted.rows.push(Row {
            lease,
            duid,
            iaid,
            name: info.lease.and_then(|lease| lease.name),
            subnet,
            valid_secs,
            expire_unix: now_unix + left_secs,
        });
    }
    converted
}

async fn fetch(
    access: &StoreAccess,
) -> Result<(v1::Network, Vec<v1::LeaseInfo>, Vec<v1::Host>), Failure> {
    let network = access
        .call(async |mut store| store.show_network(v1::ShowNetworkRequest::default()).await)
        .await?;

    let frontends = access
        .call(async |mut store| {
            store
                .list_frontends(v1::ListFrontendsRequest::default())
                .await
        })
        .await?;
    for frontend in frontends
        .frontends
        .iter()
        .filter(|f| f.current && f.epoch > 0 && !f.closed)
    {
        let problem = if frontend.live {
            "is still serving clients; stop it and export again to a different directory"
        } else {
            "did not shut down cleanly; its most recent leases may be missing"
        };
        output::eprint(format_args!("warning: {} {problem}", frontend.name));
    }

    let mut all = Vec::new();
    hosts::for_each(access, v1::ListHostsRequest::default(), |info| {
        // Omit hosts from lookups. As reservations, they would keep Kea from asking the outside system.
        all.extend(info.host.filter(|host| host.answer.is_none()));
        true
    })
    .await?;

    Ok((
        network,
        access.leases(&v1::ListLeasesRequest::default()).await?,
        all,
    ))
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
            let pool = network
                .pools
                .iter()
                .find(|pool| pool.name == info.pool_name);
            let quarantine = pool.map_or(86_400, |pool| pool.decline_quarantine_secs);
            lease
                .valid_until
                .max(lease.state_since + std::time::Duration::from_secs(quarantine.into()))
        }
        _ => return None,
    };
    if ends == ClusterTime::NEVER {
        return Some((u32::MAX, u32::MAX.into()));
    }

    let left = ends
        .as_millis()
        .checked_sub(info.cluster_time_ms)?
        .div_ceil(1000);
    if left == 0 {
        return None;
    }

    // The lifetime must cover the time that is left, and stay below `u32::MAX`, which means
    // infinite.
    let valid = u64::from(lease.valid.finite_secs().unwrap_or(0)).max(left);
    Some((
        u32::try_from(valid).unwrap_or(u32::MAX).min(u32::MAX - 1),
        left,
    ))
}

/// Returns whether Kea supports the DUID. The DUID file is not enough, because Kea replaces a stored DUID that differs
/// from `server-id`, whose default type is LLT.
fn set_server_id(server: &mut Value, duid: &[u8]) -> bool {
    let (mut id, rest) = match *duid {
        [0, 1, a, b, c, d, e, f, ref rest @ ..] => {
            let htype = u16::from_be_bytes([a, b]);
            let time = u32::from_be_bytes([c, d, e, f]);
            (json!({ "type": "LLT", "htype": htype, "time": time }), rest)
        }
        [0, 2, a, b, c, d, ref rest @ ..] => (
            json!({ "type": "EN", "enterprise-id": u32::from_be_bytes([a, b, c, d]) }),
            rest,
        ),
        [0, 3, a, b, ref rest @ ..] => (
            json!({ "type": "LL", "htype": u16::from_be_bytes([a, b]) }),
            rest,
        ),
        _ => return false,
    };

    id["identifier"] = hex(rest).into();
    id["persist"] = (server["server-id"]["persist"] != false).into();
    server
        .as_object_mut()
        .map(|server| server.insert("server-id".to_owned(), id))
        .is_some()
}

impl Row {
    fn is_declined(&self) -> bool {
        self.lease.state == LeaseState::Abandoned
    }

    fn duid(&self) -> &[u8] {
        if self.is_declined() {
            &[0; 3]
        } else {
            &self.duid
        }
    }

    fn name(&self) -> NameColumns {
        let Some(name) = self
            .name
            .as_ref()
            .filter(|name| !name.is_cleared() && !self.is_declined())
        else {
            return NameColumns::default();
        };

        let is_forward = name.flags & u32::from(FLAG_S) != 0;
        // Delegated prefixes have no records.
        let is_skipped =
            name.flags & u32::from(FLAG_N) != 0 || self.lease.binding.kind == IaKind::Pd;
        // The remaining characters need no quoting in CSV or SQL.
        let text = name.fqdn.replace(
            |c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c),
            "-",
        );

        NameColumns {
            forward: is_forward && !is_skipped,
            reverse: !is_skipped,
            name: if is_skipped { text } else { text + "." },
        }
    }

    /// The columns from `subnet_id` to `prefix_len`.
    fn numbers(&self) -> String {
        let Lease {
            prefix,
            binding,
            preferred,
            ..
        } = &self.lease;
        let kind = if binding.kind == IaKind::Pd { 2 } else { 0 };
        format!(
            "{},{},{kind},{},{}",
            self.subnet,
            preferred.to_wire().min(self.valid_secs),
            self.iaid,
            prefix.len_bits()
        )
    }
}

fn csv(rows: &[Row]) -> String {
    let mut text = format!("{COLUMNS}\n");
    for row in rows {
        let address = row.lease.prefix.ip();
        let duid = colon_hex(row.duid());
        let state = u8::from(row.is_declined());
        let NameColumns {
            forward,
            reverse,
            name,
        } = row.name();

        // Writing into a String cannot fail.
        let _ = writeln!(
            text,
            "{address},{duid},{},{},{},{},{},{name},,{state},,,",
            row.valid_secs,
            row.expire_unix,
            row.numbers(),
            u8::from(forward),
            u8::from(reverse)
        );
    }
    text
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

    for chunk in rows.chunks(ROWS_PER_INSERT) {
        let _ = writeln!(
            text,
            "INSERT INTO lease6 ({columns}) VALUES\n{};",
            chunk
                .iter()
                .map(|row| sql_values(row, dialect))
                .collect::<Vec<_>>()
                .join(",\n")
        );
    }
    text
}

/// One row of an `INSERT` statement.
fn sql_values(row: &Row, dialect: Dialect) -> String {
    let address = row.lease.prefix.ip();
    let duid = hex(row.duid());
    let valid = row.valid_secs;
    let state = u8::from(row.is_declined());
    let mut numbers = row.numbers();
    let NameColumns {
        forward,
        reverse,
        name,
    } = row.name();

    // For an infinite lease, `expire` holds the time of assignment.
    let expire = if valid == u32::MAX {
        row.expire_unix - u64::from(valid)
    } else {
        row.expire_unix
    };

    if dialect == Dialect::MySql {
        let address = format!("IF(@binary,INET6_ATON('{address}'),'{address}')");
        return format!(
            "({address},x'{duid}',{valid},FROM_UNIXTIME({expire}),{numbers},{forward},{reverse},'{name}',NULL,NULL,NULL,{state})"
        );
    }

    // If the `iaid` column is a signed 32-bit integer, a large IAID must be written as a negative number.
    let iaid = row.lease.binding.iaid.0;
    if iaid.cast_signed() < 0
        && let Some((before, after)) = numbers.rsplit_once(&format!(",{iaid},"))
    {
        numbers = format!(
            "{before},CASE WHEN :'signed' THEN {} ELSE {iaid} END,{after}",
            iaid.cast_signed()
        );
    }
    format!(
        "('{address}',decode('{duid}','hex'),{valid},to_timestamp({expire}),{numbers},{forward},{reverse},'{name}','',0,0,{state})"
    )
}

fn write(dir: &Path, files: &[(&str, String)], configuration_mode: u32) -> Result<(), Failure> {
    let write_error = |path: &Path, why: String| {
        Failure::other(format!("cannot write {}: {why}", path.display()))
    };

    if let Some(existing) = files
        .iter()
        .map(|(name, _)| dir.join(name))
        .find(|path| path.exists())
    {
        return Err(write_error(
            &existing,
            "the file already exists; specify a different directory".to_owned(),
        ));
    }

    std::fs::create_dir_all(dir).map_err(|error| write_error(dir, error.to_string()))?;
    for (name, text) in files {
        let mode = if *name == CONFIGURATION {
            configuration_mode
        } else {
            0o666
        };
        write_new(&dir.join(name), text, mode)?;
    }
    Ok(())
}
