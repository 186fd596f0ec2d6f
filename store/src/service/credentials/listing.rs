//! Lists who has access. The store knows a certificate once it has signed or seen it.

use data_encoding::HEXLOWER;
use leasehold_proto::v1;
use leasehold_proto_grpc::tls::{is_revoked, revoked_serials};
use tonic::Status;

use super::rotation::survives_rotation;
use super::{CredentialsService, Owner, unix_secs};

impl CredentialsService {
    pub(super) fn list_credentials(&self) -> Result<Vec<v1::CredentialInfo>, Status> {
        self.memory.update();
        let mut all = self.list_certificates()?;

        let proxies = self.memory.row().proxies.clone();
        let now = unix_secs();
        for row in self.admin.replica.lock().machine.tokens() {
            let Some(token) = row.info.clone() else {
                continue;
            };
            let kind = match token.api {
                _ if token.expires_unix_secs <= now => continue,
                false if token.uses_left == 0 => continue,
                false => "join-token",
                true if !row.parent.is_empty() => "session",
                true if proxies.contains(&token.name) => "proxy-token",
                true => "api-token",
            };

            let owner = match token.name.is_empty() {
                true => token.created_by.clone(),
                false => token.name.clone(),
            };
            all.push(v1::CredentialInfo {
                owner,
                kind: kind.to_owned(),
                role: token.role,
                name: token.name,
                id: token.id,
                expires_unix_secs: token.expires_unix_secs,
                renews: false,
                created_by: token.created_by,
                survives_rotation: token.api,
            });
        }

        all.sort_by_cached_key(|info| (info.owner.clone(), info.kind.clone(), info.id.clone()));
        Ok(all)
    }

    fn list_certificates(&self) -> Result<Vec<v1::CredentialInfo>, Status> {
        let Some(material) = self.security.material() else {
            return Ok(Vec::new());
        };
        let listed = revoked_serials(&self.cluster_files()?.crl);
        let revoked = self.memory.revoked_before();
        let row = self.memory.row().clone();

        // The previous release recorded only that they had joined.
        let unseen = row.holders.iter().filter(|holder| {
            let mut seen = row.certificates.iter();
            !holder.key_hash.is_empty() && seen.all(|seen| seen.key_hash != holder.key_hash)
        });
        let unseen = unseen.map(|holder| v1::CertificateRow {
            role: holder.role.clone(),
            name: holder.name.clone(),
            key_hash: holder.key_hash.clone(),
            origin_unix_secs: holder.since_unix_secs,
            renews: true,
            ..Default::default()
        });

        let mut all = Vec::new();
        for certificate in row.certificates.iter().cloned().chain(unseen) {
            let identity = self.identity(&certificate.role, &certificate.name)?;
            let renews = certificate.renews;
            let survives_rotation = survives_rotation(&row, &identity, &certificate);
            let is_accepted = survives_rotation || material.trusted().contains(&certificate.ca);
            if !is_accepted
                || (1..unix_secs()).contains(&certificate.expires_unix_secs)
                || listed.contains(&certificate.origin_serial)
                || is_revoked(&revoked, &identity, renews, certificate.origin_unix_secs)
            {
                continue;
            }

            all.push(v1::CredentialInfo {
                owner: Owner::of_certificate(&identity, renews).name().to_owned(),
                kind: "certificate".to_owned(),
                role: certificate.role,
                name: certificate.name,
                id: HEXLOWER.encode(certificate.key_hash.get(..5).unwrap_or_default()),
                expires_unix_secs: certificate.expires_unix_secs,
                renews,
                created_by: String::new(),
                survives_rotation,
            });
        }
        Ok(all)
    }
}
