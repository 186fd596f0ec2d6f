//! Merges two copies of the credentials, so that a restore or a rollback brings no revoked access back.
//!
//! Each store node keeps a copy outside its data directory, and adds it to a cluster that knows less. Copies may be
//! of any age and arrive in any order. A revocation therefore always wins, and nothing is evicted to make room.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::v1::{
    CertificateRow, CredentialsRow, HolderRow, RevokedTokenRow, TokenInfo, TokenRow,
};

pub(crate) const TOKENS_MAX: usize = 1000;
pub(crate) const HOLDERS_MAX: usize = 10_000;
const CERTIFICATES_MAX: usize = 10_000;
const PROXIES_MAX: usize = 100;

/// Whether the row is neither a join token nor a console session. Those are short-lived, so they are not remembered.
#[must_use]
pub fn is_api_token(row: &TokenRow) -> bool {
    row.parent.is_empty() && row.info.as_ref().is_some_and(|info| info.api)
}

/// Whether a token ends with this user. Whoever created it has seen its secret.
#[must_use]
pub fn belongs_to_user(token: &TokenInfo, name: &str) -> bool {
    let is_named = token.name == name && !is_node(&token.role);
    is_named || token.created_by == name || token.delegated_by == name
}

fn is_node(role: &str) -> bool {
    matches!(role, "store" | "frontend")
}

#[must_use]
pub fn revocation_of(row: &TokenRow) -> Option<RevokedTokenRow> {
    row.info.as_ref().map(|info| RevokedTokenRow {
        id: info.id.clone(),
        expires_unix_secs: info.expires_unix_secs,
    })
}

/// Deletes all tokens, such that no other copy can bring them back.
pub fn revoke_tokens(row: &mut CredentialsRow) {
    let tokens = std::mem::take(&mut row.tokens);
    let api_tokens = tokens.iter().filter(|token| is_api_token(token));
    row.revoked_tokens
        .extend(api_tokens.filter_map(revocation_of));
}

/// Adds what `other` knows to `row`, and drops the revocations and certificates that have expired.
pub fn merge(row: &mut CredentialsRow, other: &CredentialsRow, unix_secs: i64) {
    merge_holders(&mut row.holders, &other.holders);
    merge_revocations(&mut row.revoked_tokens, &other.revoked_tokens, unix_secs);
    merge_tokens(row, &other.tokens, unix_secs);
    merge_certificates(&mut row.certificates, &other.certificates, unix_secs);

    for name in &other.proxies {
        if !row.proxies.contains(name) && row.proxies.len() < PROXIES_MAX {
            row.proxies.push(name.clone());
        }
    }
}

/// Each join and revocation of a name has a later time than the one before.
fn merge_holders(holders: &mut Vec<HolderRow>, others: &[HolderRow]) {
    let key = |holder: &HolderRow| (holder.role.clone(), holder.name.clone());
    let positions: BTreeMap<_, _> = holders.iter().map(key).zip(0..).collect();

    for other in others {
        let Some(&position) = positions.get(&key(other)) else {
            if holders.len() < HOLDERS_MAX {
                holders.push(other.clone());
            }
            continue;
        };

        let holder: &mut HolderRow = &mut holders[position];
        let revoked_before = holder
            .revoked_before_unix_secs
            .max(other.revoked_before_unix_secs);
        if holder.since_unix_secs < other.since_unix_secs {
            holder.clone_from(other);
        }
        holder.revoked_before_unix_secs = revoked_before;
    }
}

fn merge_revocations(revoked: &mut Vec<RevokedTokenRow>, others: &[RevokedTokenRow], now: i64) {
    let mut ids: BTreeSet<String> = revoked.iter().map(|token| token.id.clone()).collect();
    let new = others.iter().filter(|token| ids.insert(token.id.clone()));
    revoked.extend(new.cloned());
    revoked.retain(|token| now < token.expires_unix_secs);
}

fn merge_tokens(row: &mut CredentialsRow, others: &[TokenRow], now: i64) {
    let revoked: BTreeSet<&str> = row.revoked_tokens.iter().map(|token| &*token.id).collect();
    let is_revoked = |token: &TokenRow| {
        let info = token.info.as_ref();
        info.is_some_and(|info| revoked.contains(&*info.id)) || revoked.contains(&*token.parent)
    };
    row.tokens.retain(|token| !is_revoked(token));

    let known: BTreeSet<Vec<u8>> = row.tokens.iter().map(|token| token.hash.clone()).collect();
    let new = others.iter().filter(|token| {
        is_api_token(token)
            && !known.contains(&token.hash)
            && !is_revoked(token)
            && token.info.as_ref().is_some_and(|info| {
                now < info.expires_unix_secs && !has_lost_owner(&row.holders, info)
            })
    });

    let count = row
        .tokens
        .iter()
        .filter(|row| row.parent.is_empty())
        .count();
    row.tokens
        .extend(new.take(TOKENS_MAX.saturating_sub(count)).cloned());
}

/// The cluster may have revoked a user while it did not know of this token.
fn has_lost_owner(holders: &[HolderRow], token: &TokenInfo) -> bool {
    holders.iter().any(|holder| {
        holder.key_hash.is_empty()
            && token.created_unix_secs < holder.revoked_before_unix_secs
            && !is_node(&holder.role)
            && belongs_to_user(token, &holder.name)
    })
}

fn merge_certificates(rows: &mut Vec<CertificateRow>, others: &[CertificateRow], now: i64) {
    let key = |row: &CertificateRow| (row.role.clone(), row.name.clone(), row.key_hash.clone());
    let mut positions: BTreeMap<_, _> = rows.iter().map(key).zip(0..).collect();

    for other in others {
        let Some(&position) = positions.get(&key(other)) else {
            if rows.len() < CERTIFICATES_MAX {
                positions.insert(key(other), rows.len());
                rows.push(other.clone());
            }
            continue;
        };

        let row: &mut CertificateRow = &mut rows[position];
        let is_authentic = row.is_authentic || other.is_authentic;
        if row.expires_unix_secs < other.expires_unix_secs {
            row.clone_from(other);
        }
        row.is_authentic = is_authentic;
    }
    rows.retain(|row| now <= row.expires_unix_secs);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token(id: &str, name: &str, created_by: &str) -> TokenRow {
        let info = TokenInfo {
            id: id.into(),
            role: "admin".into(),
            name: name.into(),
            created_by: created_by.into(),
            created_unix_secs: 10,
            expires_unix_secs: 100,
            api: true,
            ..Default::default()
        };
        TokenRow {
            hash: id.into(),
            info: Some(info),
            parent: String::new(),
        }
    }

    fn holder(name: &str, since_unix_secs: i64, is_revoked: bool) -> HolderRow {
        HolderRow {
            role: "admin".into(),
            name: name.into(),
            key_hash: if is_revoked { vec![] } else { vec![1] },
            since_unix_secs,
            revoked_before_unix_secs: if is_revoked { since_unix_secs } else { 0 },
            ..Default::default()
        }
    }

    fn merged(copies: &[&CredentialsRow], unix_secs: i64) -> CredentialsRow {
        let mut row = CredentialsRow::default();
        for copy in copies {
            merge(&mut row, copy, unix_secs);
        }
        row
    }

    #[test]
    fn a_revocation_wins_in_any_order() {
        let old = CredentialsRow {
            tokens: vec![token("a", "ci", "root"), token("b", "ben", "root")],
            holders: vec![holder("anna", 5, false)],
            ..Default::default()
        };
        let new = CredentialsRow {
            tokens: vec![token("a", "ci", "root"), token("c", "carl", "root")],
            revoked_tokens: revocation_of(&old.tokens[1]).into_iter().collect(),
            holders: vec![holder("anna", 20, true)],
            ..Default::default()
        };

        assert_eq!(merged(&[&old, &new], 50), new);
        assert_eq!(merged(&[&new, &old, &old], 50), new);

        let expired = merged(&[&new, &old], 100);
        assert!(expired.tokens.is_empty() && expired.revoked_tokens.is_empty());
        assert_eq!(expired.holders, new.holders);
    }

    #[test]
    fn a_token_that_the_cluster_never_knew_ends_with_its_owner() {
        let cluster = CredentialsRow {
            holders: vec![holder("anna", 20, true)],
            ..Default::default()
        };
        let late = CredentialsRow {
            tokens: vec![
                token("a", "anna", "root"),
                token("b", "script", "anna"),
                token("c", "ben", "root"),
            ],
            ..Default::default()
        };
        assert_eq!(merged(&[&cluster, &late], 50).tokens, late.tokens[2..]);
    }
}
