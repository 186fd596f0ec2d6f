//! This node's copy of the credentials, in a file beside its certificate.
//!
//! It outlives the data directory. The node enforces the revocations in it even while it is empty, and adds what it
//! knows to a cluster that was restored from older data (`leasehold_store_core::credentials`).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;
use std::{fs, io};

use leasehold_proto::v1::{CertificateRow, CredentialsRow, RevokedTokenRow};
use leasehold_proto_grpc::files;
use leasehold_proto_grpc::identity::Identity;
use leasehold_proto_grpc::tls::{
    CertificateDer, RevokedBefore, Security, certificate_info, certificates_in, root_subject,
};
use leasehold_proto_grpc::token::sha256;
use leasehold_store_core::credentials::{is_api_token, merge, revoke_tokens};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use prost::Message;

use crate::clock::unix_secs;
use crate::config::StoreConfig;
use crate::replica::SharedReplica;

/// Beyond this many, certificates are parsed again.
const SEEN_MAX: usize = 10_000;

pub(crate) struct Memory {
    cluster: String,
    security: Security,
    replica: SharedReplica,
    file: Option<PathBuf>,
    /// Never held while waiting for the replica.
    state: Mutex<State>,
    /// The serial numbers of the callers' certificates. Every request checks this, including Raft's.
    seen: Mutex<BTreeSet<Arc<str>>>,
    /// What the file contains. Locked while it is written.
    saved: Mutex<CredentialsRow>,
}

#[derive(Default)]
struct State {
    /// Has no join tokens or sessions.
    row: CredentialsRow,
    /// The machine's row, if it has been merged with `row` and lacks nothing.
    merged_with: Option<CredentialsRow>,
}

impl Memory {
    pub(crate) fn open(
        config: &StoreConfig,
        security: &Security,
        replica: &SharedReplica,
    ) -> Arc<Self> {
        let file = security
            .files()
            .map(|files| files.cert.with_extension("credentials"));
        let saved = file.as_deref().map(read).unwrap_or_default();

        let memory = Self {
            cluster: config.cluster.clone(),
            security: security.clone(),
            replica: Arc::clone(replica),
            file,
            state: Mutex::default(),
            seen: Mutex::default(),
            saved: Mutex::new(saved.clone()),
        };
        memory.add(&saved);
        memory.add(&CredentialsRow {
            proxies: config.proxy_token_name.iter().cloned().collect(),
            ..Default::default()
        });
        memory.update();
        Arc::new(memory)
    }

    pub(crate) fn row(&self) -> MappedMutexGuard<'_, CredentialsRow> {
        MutexGuard::map(self.state.lock(), |state| &mut state.row)
    }

    fn add(&self, other: &CredentialsRow) {
        let mut state = self.state.lock();
        merge(&mut state.row, other, unix_secs());
        state.merged_with = None;
    }

    /// Records the certificate of a caller, which the TLS handshake has verified.
    pub(crate) fn add_caller(&self, serial: &str, chain: &[CertificateDer<'_>]) {
        let mut seen = self.seen.lock();
        if seen.contains(serial) {
            return;
        }
        if seen.len() >= SEEN_MAX {
            seen.clear();
        }
        seen.insert(serial.into());
        drop(seen);

        self.add_certificates([chain], false);
    }

    /// Records a chain in PEM that this node has signed.
    pub(crate) fn add_signed(&self, pem: &str, is_authentic: bool) {
        self.add_certificates([&certificates_in(pem)[..]], is_authentic);
    }

    pub(crate) fn add_certificates<'c>(
        &self,
        chains: impl IntoIterator<Item = &'c [CertificateDer<'c>]>,
        is_authentic: bool,
    ) {
        let rows = chains.into_iter().filter_map(|chain| {
            let info = certificate_info(chain.first()?).ok()?;
            Some(CertificateRow {
                role: info.identity.role().to_string(),
                name: info.identity.name().to_owned(),
                key_hash: sha256(&info.public_key).to_vec(),
                origin_serial: info.origin.serial,
                origin_unix_secs: info.origin.unix_secs,
                expires_unix_secs: info.not_after_unix_secs,
                renews: info.renews,
                ca: root_subject(chain)?,
                is_authentic,
            })
        });
        self.add(&CredentialsRow {
            certificates: rows.collect(),
            ..Default::default()
        });
    }

    /// Ends a session on this node now, and on the others once there is a leader.
    pub(crate) fn end_session(&self, id: &str, expires_unix_secs: i64) {
        let session = RevokedTokenRow {
            id: id.to_owned(),
            expires_unix_secs,
        };
        self.add(&CredentialsRow {
            revoked_tokens: vec![session],
            ..Default::default()
        });
    }

    pub(crate) fn revoke_tokens(&self) {
        let mut state = self.state.lock();
        revoke_tokens(&mut state.row);
        state.merged_with = None;
    }

    pub(crate) fn is_token_revoked(&self, id: &str) -> bool {
        self.row().revoked_tokens.iter().any(|token| token.id == id)
    }

    pub(crate) fn revoked_before(&self) -> RevokedBefore {
        self.revoked_in(&self.row())
    }

    fn revoked_in(&self, row: &CredentialsRow) -> RevokedBefore {
        let revoked = row.holders.iter().filter_map(|holder| {
            let role = holder.role.parse().ok()?;
            let identity = Identity::new(self.cluster.as_str(), role, holder.name.as_str()).ok()?;
            let before = holder.revoked_before_unix_secs;
            (before > 0).then_some((identity, before))
        });
        revoked.collect()
    }

    /// Learns from the state machine, and enforces the revocations of both. Returns whether the cluster lacks something
    /// that it can take.
    pub(crate) fn update(&self) -> bool {
        let replica = self.replica.lock();
        let mut state = self.state.lock();
        let machine = &replica.machine;
        if state.merged_with.as_ref() == Some(machine.credentials()) {
            return false;
        }
        let own = machine.credentials().clone();
        let can_merge = machine.cluster().is_some() && machine.merges_credentials();
        drop(replica);

        let mut merged = own.clone();
        if !can_merge {
            // Such a cluster leaves no trace of a token that it revokes.
            merged.tokens.clear();
        }
        merge(&mut merged, &state.row, unix_secs());
        let has_news = can_merge && merged != own;

        merged.tokens.retain(is_api_token);
        state.row = merged;
        state.merged_with = (can_merge && !has_news).then_some(own);

        // Still under the lock, so that a concurrent update cannot install an older list.
        if let Security::Mutual(tls) = &self.security {
            tls.set_revoked(self.revoked_in(&state.row));
        }
        has_news
    }

    /// Writes the file if it is outdated.
    pub(crate) async fn save(self: &Arc<Self>) -> io::Result<()> {
        // The file tells `recover` that this node knows of a cluster's revocations.
        let is_empty = self.replica.lock().machine.cluster().is_none();
        if is_empty && self.saved_unix_ms().is_none() {
            return Ok(());
        }

        let memory = Arc::clone(self);
        let is_saved = self
            .saved
            .try_lock()
            .is_some_and(|saved| *saved == *self.row());
        if is_saved || self.file.is_none() {
            return Ok(());
        }
        tokio::task::spawn_blocking(move || memory.write()).await?
    }

    fn write(&self) -> io::Result<()> {
        let mut saved = self.saved.lock();
        let row = self.row().clone();
        if let Some(file) = &self.file {
            files::replace(file, row.encode_to_vec()).map_err(|error| {
                io::Error::new(
                    error.kind(),
                    format!("{}: {}", file.display(), error.kind()),
                )
            })?;
        }
        *saved = row;
        Ok(())
    }

    /// When the file was last written, if it exists.
    pub(crate) fn saved_unix_ms(&self) -> Option<u64> {
        let modified = fs::metadata(self.file.as_ref()?).ok()?.modified().ok()?;
        let since_epoch = modified.duration_since(UNIX_EPOCH).ok()?;
        since_epoch.as_millis().try_into().ok()
    }
}

fn read(file: &Path) -> CredentialsRow {
    let row = fs::read(file).and_then(|bytes| Ok(CredentialsRow::decode(&bytes[..])?));
    row.unwrap_or_else(|error| {
        if error.kind() != io::ErrorKind::NotFound {
            // Log reference: The node's copy of the revocations and tokens is damaged or not readable. The node writes
            // it again from the cluster's data. After a restore, check `leasehold access`.
            tracing::warn!(event = "credentials_unreadable", file = %file.display(), %error, "cannot read the saved credentials");
        }
        CredentialsRow::default()
    })
}
