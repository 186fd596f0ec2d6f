//! Changes and queries of tokens and certificate holders.

use super::Machine;
use crate::credentials;
use crate::machine::outcome::{CredentialRefusal, Outcome};
use crate::machine::tables::RowKey;
use leasehold_proto::v1::{ChangeCredentials, CredentialsRow, HolderRow, TokenInfo, TokenRow};
use std::collections::BTreeSet;

impl Machine {
    pub(super) fn change_credentials(&mut self, command: &ChangeCredentials) -> Outcome {
        if self.cluster.identity.is_none() {
            return Outcome::NotBootstrapped;
        }

        self.cluster.touch(RowKey::Credentials);
        Outcome::Credentials(self.credentials.apply(command, self.cluster.format))
    }

    /// A store that has lost data may have lost the copy of the credentials with it, as in a reverted machine.
    pub(super) fn revoke_tokens(&mut self) {
        if self.merges_credentials() && !self.tokens().is_empty() {
            credentials::revoke_tokens(&mut self.credentials.0);
            self.cluster.touch(RowKey::Credentials);
        }
        self.drop_tokens();
    }

    /// A restored token may have been used or revoked since. Store nodes add the ones that they know to be valid.
    pub(super) fn drop_tokens(&mut self) {
        if !std::mem::take(&mut self.credentials.0.tokens).is_empty() {
            self.cluster.touch(RowKey::Credentials);
        }
    }

    /// Whether every store node understands `Change::Merge` and the newer fields of tokens. Until then, entries must
    /// have neither.
    #[must_use]
    pub fn merges_credentials(&self) -> bool {
        self.cluster.format.merges_credentials()
    }

    #[must_use]
    pub fn credentials(&self) -> &CredentialsRow {
        &self.credentials.0
    }

    /// All tokens and console sessions, including some that have expired.
    #[must_use]
    pub fn tokens(&self) -> &[TokenRow] {
        &self.credentials.0.tokens
    }

    /// The API token or console session with this hash, unless it has expired.
    #[must_use]
    pub fn api_token(&self, hash: &[u8], unix_secs: i64) -> Option<&TokenRow> {
        let is_valid = |info: &TokenInfo| info.api && unix_secs < info.expires_unix_secs;
        self.tokens()
            .iter()
            .find(|row| row.hash == hash && row.info.as_ref().is_some_and(is_valid))
    }

    /// The nodes and users that have joined or were revoked.
    #[must_use]
    pub fn holders(&self) -> &[HolderRow] {
        &self.credentials.0.holders
    }

    /// The node or user that joined under this name, unless it was revoked or removed from the store.
    #[must_use]
    pub fn joined(&self, role: &str, name: &str) -> Option<&HolderRow> {
        self.credentials
            .holder(role, name)
            .filter(|holder| !holder.key_hash.is_empty())
    }

    /// The frontends in the relationships and under `[auto]`.
    #[must_use]
    pub fn configured_frontends(&self) -> BTreeSet<String> {
        let relationships = self
            .cluster
            .network
            .iter()
            .flat_map(|network| &network.relationships);
        let partners = relationships.flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary));

        let auto = self
            .cluster
            .written
            .iter()
            .flat_map(|written| &written.auto)
            .flat_map(|auto| &auto.frontends);

        partners
            .map(|name| name.as_str().to_owned())
            .chain(auto.cloned())
            .collect()
    }

    /// Returns the token that `new` presents and, for a retry, the record of its first attempt.
    ///
    /// # Errors
    /// If the token is unknown, expired, used up or for another role.
    pub fn check_token(
        &self,
        new: &HolderRow,
        unix_secs: i64,
    ) -> Result<(&TokenInfo, Option<&HolderRow>), CredentialRefusal> {
        self.credentials.check(new, unix_secs)
    }
}
