//! This node's part in replacing the CA: it installs the new files, and moves certificates over to the new CA.
//!
//! The old signer may have been stolen, so a certificate from it proves nothing by itself. Only keys that the store
//! knows from a join or from the CA directory get a new one.

use leasehold_proto::v1;
use leasehold_proto_grpc::identity::{Identity, Role};
use leasehold_proto_grpc::signer::Signer;
use leasehold_proto_grpc::succession::is_endorsed;
use leasehold_proto_grpc::tls::{
    CertificateDer, certificate_info, install_cas, is_revoked, revoked_serials, root_subject,
};
use leasehold_proto_grpc::token::sha256;
use tonic::Status;

use super::{CredentialsService, invalid, save, unix_secs};

pub(super) fn survives_rotation(
    row: &v1::CredentialsRow,
    identity: &Identity,
    certificate: &v1::CertificateRow,
) -> bool {
    // A store machine signs these itself.
    let is_local = identity.role() == Role::Store
        || identity.role() == Role::Admin && identity.node().is_some();
    is_local || certificate.renews && is_authentic(row, identity, &certificate.key_hash)
}

/// Whether a key may get a certificate from a new CA.
fn is_authentic(row: &v1::CredentialsRow, identity: &Identity, key_hash: &[u8]) -> bool {
    let holder_of = |who: &Identity| {
        let mut joined = row.holders.iter().filter(|row| !row.key_hash.is_empty());
        joined.find(|holder| holder.role == who.role().as_str() && holder.name == who.name())
    };
    let keys_of = |who: &Identity| -> Vec<&v1::CertificateRow> {
        let all = row.certificates.iter();
        all.filter(|row| row.role == who.role().as_str() && row.name == who.name())
            .collect()
    };

    let keys = keys_of(identity);
    if holder_of(identity).is_some_and(|holder| holder.key_hash == key_hash)
        || keys
            .iter()
            .any(|key| key.key_hash == key_hash && key.is_authentic)
    {
        return true;
    }

    // A join of the previous release did not record the viewer's key. It is accepted if no other has been seen.
    let is_from_old_join = identity.node().is_some_and(|node| {
        holder_of(&node).is_some() && keys_of(&node).iter().all(|key| !key.is_authentic)
    });
    identity.role() == Role::Viewer
        && is_from_old_join
        && matches!(keys[..], [only] if only.key_hash == key_hash)
}

impl CredentialsService {
    pub(super) async fn install(
        &self,
        request: v1::InstallSignerRequest,
    ) -> Result<v1::InstallSignerAnswer, Status> {
        let tls = self.tls()?;
        let old_signer = self.signer().ok();
        let files = tls.files().clone();
        let v1::InstallSignerRequest {
            signer,
            ca,
            crl,
            issued,
        } = request;

        let issued = Vec::from_iter(issued.into_iter().map(CertificateDer::from));
        self.memory.add_certificates(issued.chunks(1), true);

        tokio::task::spawn_blocking(move || install_cas(&files, &ca, &crl))
            .await
            .map_err(|error| Status::internal(error.to_string()))?
            .map_err(|error| Status::failed_precondition(error.to_string()))?;
        if signer.is_empty() {
            return Ok(v1::InstallSignerAnswer {});
        }

        let material = tls.current();
        let new = Signer::parse(&signer, material.cas())
            .map_err(|why| invalid(format!("invalid signer: {why}")))?;
        let text = match old_signer {
            Some(old) => old
                .hand_over(&new, material.cas(), &self.cluster_files()?.crl)
                .map_err(invalid)?,
            None => signer,
        };

        save(self.signer_file()?, text).await?;
        Ok(v1::InstallSignerAnswer {})
    }

    /// Renews a certificate that missed a rotation. Anyone may ask, since the result is of no use without its key.
    pub(super) fn rejoin(&self, chain: &[Vec<u8>]) -> Result<v1::Joined, Status> {
        let chain = Vec::from_iter(chain.iter().map(|der| CertificateDer::from(&der[..])));
        let signer = self.signer()?;
        let predecessors = signer.predecessors();

        let (leaf, intermediates) = chain.split_first().ok_or_else(|| invalid("empty chain"))?;
        let old = certificate_info(leaf).map_err(invalid)?;
        let is_current = root_subject(&chain).as_ref() == Some(&signer.ca);
        if is_current || !is_endorsed(leaf, &predecessors, intermediates) {
            return Err(invalid(
                "the certificate is not from a CA that was replaced",
            ));
        }

        let cluster_files = self.cluster_files()?;
        let lists = format!("{}{}", signer.text, cluster_files.crl);
        let is_listed = revoked_serials(&lists).contains(&old.origin.serial);
        let revoked = self.memory.revoked_before();
        let why =
            if is_listed || is_revoked(&revoked, &old.identity, old.renews, old.origin.unix_secs) {
                "it was revoked"
            } else if old.not_after_unix_secs < unix_secs() {
                "it has expired"
            } else if !old.renews || !self.is_authentic(&old.identity, &old.public_key) {
                "it does not come from a join"
            } else {
                return Ok(v1::Joined {
                    certificate: self.sign_again(&old)?,
                    cluster_files: Some(cluster_files),
                    endorsements: predecessors.iter().map(|der| der.to_vec()).collect(),
                    ..Default::default()
                });
            };
        Err(Status::permission_denied(format!(
            "the CA was replaced, and the certificate is not carried over because {why}; join again with a new token"
        )))
    }

    pub(super) fn is_authentic(&self, identity: &Identity, key: &[u8]) -> bool {
        is_authentic(&self.memory.row(), identity, &sha256(key))
    }
}
