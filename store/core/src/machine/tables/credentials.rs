//! Tokens, and the nodes and users that have joined or were revoked. They change rarely, so they share one row.

use crate::credentials::{self, HOLDERS_MAX, TOKENS_MAX};
use crate::machine::format::Format;
use crate::machine::outcome::CredentialRefusal as Refusal;
use leasehold_proto::v1::change_credentials::Change;
use leasehold_proto::v1::{ChangeCredentials, CredentialsRow, HolderRow, TokenInfo, TokenRow};

/// Beyond these limits, a new console session replaces the oldest.
const SESSIONS_MAX: usize = 1000;
const SESSIONS_PER_TOKEN: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct Credentials(pub(crate) CredentialsRow);

impl Credentials {
    pub(crate) fn to_row(&self) -> Option<&CredentialsRow> {
        (self.0 != CredentialsRow::default()).then_some(&self.0)
    }

    pub(crate) fn holder(&self, role: &str, name: &str) -> Option<&HolderRow> {
        self.0
            .holders
            .iter()
            .find(|holder| holder.role == role && holder.name == name)
    }

    pub(crate) fn apply(
        &mut self,
        command: &ChangeCredentials,
        format: Format,
    ) -> Result<(), Refusal> {
        let now = command.unix_secs;
        match &command.change {
            Some(Change::CreateToken(token)) => self.create_token(token, now),
            Some(Change::RevokeToken(id)) => {
                let token = self.0.tokens.remove(self.position(id)?);
                if format.merges_credentials() && credentials::is_api_token(&token) {
                    self.0
                        .revoked_tokens
                        .extend(credentials::revocation_of(&token));
                }
                self.0.tokens.retain(|row| row.parent != *id);
                Ok(())
            }
            Some(Change::Join(holder)) => self.join(holder, now),
            Some(Change::Revoke(holder)) => self.put(holder, now, true),
            Some(Change::Leave(holder)) => {
                self.update(holder, |old| old.key_hash.clear());
                Ok(())
            }
            Some(Change::Merge(remembered)) => {
                credentials::merge(&mut self.0, remembered, now);
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn position(&self, id: &str) -> Result<usize, Refusal> {
        let has_id = |row: &TokenRow| row.info.as_ref().is_some_and(|info| info.id == id);
        self.0
            .tokens
            .iter()
            .position(has_id)
            .ok_or(Refusal::UnknownToken)
    }

    fn create_token(&mut self, token: &TokenRow, now: i64) -> Result<(), Refusal> {
        self.0.tokens.retain(|row| {
            row.info
                .as_ref()
                .is_some_and(|info| now < info.expires_unix_secs)
        });

        let is_session = |row: &TokenRow| !row.parent.is_empty();
        if is_session(token) {
            // The parent may have been revoked since the session was proposed.
            self.position(&token.parent)?;
            self.make_room(SESSIONS_PER_TOKEN, |row| row.parent == token.parent);
            self.make_room(SESSIONS_MAX, is_session);
        } else if self.0.tokens.iter().filter(|row| !is_session(row)).count() >= TOKENS_MAX {
            return Err(Refusal::TooManyTokens);
        }

        self.0.tokens.push(token.clone());
        Ok(())
    }

    /// Removes the oldest of the rows that `counts` selects, if there are at least `limit`.
    fn make_room(&mut self, limit: usize, counts: impl Fn(&TokenRow) -> bool) {
        if self.0.tokens.iter().filter(|row| counts(row)).count() >= limit
            && let Some(oldest) = self.0.tokens.iter().position(counts)
        {
            self.0.tokens.remove(oldest);
        }
    }

    /// Checks that a join token is usable. Also returns the holder, if this key has already joined with it.
    pub(crate) fn check(
        &self,
        new: &HolderRow,
        now: i64,
    ) -> Result<(&TokenInfo, Option<&HolderRow>), Refusal> {
        let token = self.0.tokens.iter().find(|row| row.hash == new.token_hash);
        let token = token
            .and_then(|row| row.info.as_ref())
            .filter(|info| !info.api)
            .ok_or(Refusal::UnknownToken)?;
        let earlier = self
            .0
            .holders
            .iter()
            .find(|old| old.token_hash == new.token_hash && old.key_hash == new.key_hash);

        if now >= token.expires_unix_secs {
            Err(Refusal::Expired)
        } else if token.role != new.role {
            Err(Refusal::WrongRole(token.role.clone()))
        } else if token.uses_left == 0 && earlier.is_none() {
            Err(Refusal::Used)
        } else {
            Ok((token, earlier))
        }
    }

    fn join(&mut self, new: &HolderRow, now: i64) -> Result<(), Refusal> {
        let (token, earlier) = self.check(new, now)?;
        let bound_name = earlier.map_or(&token.name, |earlier| &earlier.name);
        let is_bound = !bound_name.is_empty();
        if is_bound && *bound_name != new.name {
            return Err(Refusal::WrongName(bound_name.clone()));
        }

        if earlier.is_some() {
            // A retry may correct the address.
            self.update(new, |old| old.address.clone_from(&new.address));
            return Ok(());
        }

        // Only a token that was created for this name may replace its holder.
        if !is_bound && self.holder(&new.role, &new.name).is_some() {
            return Err(Refusal::NameTaken(new.name.clone()));
        }

        self.put(new, now, is_bound)?;
        for row in &mut self.0.tokens {
            if row.hash == new.token_hash
                && let Some(token) = &mut row.info
            {
                token.uses_left = token.uses_left.saturating_sub(1);
            }
        }
        Ok(())
    }

    fn update(&mut self, holder: &HolderRow, change: impl Fn(&mut HolderRow)) {
        for old in &mut self.0.holders {
            if old.role == holder.role && old.name == holder.name {
                change(old);
            }
        }
    }

    /// Adds or replaces a holder. With `revokes_earlier`, what was issued under its name before is revoked.
    fn put(&mut self, new: &HolderRow, now: i64, revokes_earlier: bool) -> Result<(), Refusal> {
        // Later than every origin of this name, even if the previous leader's clock was ahead.
        let since = self
            .holder(&new.role, &new.name)
            .map_or(now, |old| now.max(old.since_unix_secs))
            .saturating_add(1);

        self.0
            .holders
            .retain(|old| old.role != new.role || old.name != new.name);
        if self.0.holders.len() >= HOLDERS_MAX {
            return Err(Refusal::TooManyHolders);
        }

        let revoked_before_unix_secs = if revokes_earlier { since } else { 0 };
        self.0.holders.push(HolderRow {
            since_unix_secs: since,
            revoked_before_unix_secs,
            ..new.clone()
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn create(table: &mut Credentials, id: &str, parent: &str) -> Result<(), Refusal> {
        let info = TokenInfo {
            id: id.into(),
            expires_unix_secs: 9,
            api: true,
            ..Default::default()
        };
        table.create_token(
            &TokenRow {
                hash: id.into(),
                info: Some(info),
                parent: parent.into(),
            },
            0,
        )
    }

    #[test]
    fn sessions_are_bounded_and_never_displace_tokens() {
        let mut table = Credentials::default();
        assert_eq!(
            create(&mut table, "orphan", "0"),
            Err(Refusal::UnknownToken)
        );
        for token in 0..TOKENS_MAX {
            create(&mut table, &token.to_string(), "").unwrap();
        }
        assert_eq!(create(&mut table, "extra", ""), Err(Refusal::TooManyTokens));
        for token in 0..40 {
            for session in 0..=SESSIONS_PER_TOKEN {
                create(
                    &mut table,
                    &format!("{token}/{session}"),
                    &token.to_string(),
                )
                .unwrap();
            }
        }
        assert_eq!(table.0.tokens.len(), TOKENS_MAX + SESSIONS_MAX);
        assert_eq!(
            ["0", "0/1", "39/0", "39/1"].map(|id| table.position(id).is_ok()),
            [true, false, false, true]
        );
    }

    #[test]
    fn an_api_token_cannot_join() {
        let mut table = Credentials::default();
        create(&mut table, "a", "").unwrap();
        let holder = HolderRow {
            token_hash: "a".into(),
            ..Default::default()
        };
        assert_eq!(table.join(&holder, 0), Err(Refusal::UnknownToken));
    }
}
