//! Revokes certificates. Each goes on the list of the authority that signed it, and during a rotation there are two.

use std::path::{Path, PathBuf};

use leasehold_proto::identity::{Identity, Role};
use leasehold_proto::tls::certificate_facts;

use super::authority::{
    CRL_FILE, CertificateAuthority, KEY_FILE, NEXT_KEY_FILE, OLD_KEY_FILE, copies, first_certificate,
    now_unix_secs, with_parsed,
};
use super::bundle::{Bundle, Item};
use super::error::CertsError;
use super::files::lock;
use super::list::Revocations;

/// The authority's copy of a certificate that has not expired, and whose signer is still trusted.
pub(super) struct InForce {
    pub(super) path: PathBuf,
    pub(super) holder: Identity,
    /// The place of its signer in `ca.pem`, where the oldest comes first.
    pub(super) signer: usize,
}

impl CertificateAuthority {
    /// Puts a certificate on the revocation list, and with it all that were renewed for its key. During a rotation, a
    /// certificate of the new authority takes its holder's old ones with it. Returns whose it was.
    ///
    /// # Errors
    /// [`CertsError`]: not ours, revoked already, or a list that cannot be read or replaced.
    pub fn revoke(&self, path: &Path) -> Result<Identity, CertsError> {
        let holder = certificate_facts(&first_certificate(path)?)?.identity;
        // The lock keeps two revocations at the same time from losing an entry.
        let _guard = lock(&self.dir)?;
        let signer = self.signer_of(path)?;
        let mut is_new = signer.put_on_list(path)?;
        // `rotate` has put the new certificate into this file, while its holder may still have the old one.
        let authorities = Bundle::of_authority(&self.dir)?.items;
        let place = authorities.iter().position(|item| item.authority == signer.subject).unwrap_or(0);
        for old in in_force(&self.dir, |copy| *copy == holder)?.iter().filter(|copy| copy.signer < place) {
            is_new |= self.signer_of(&old.path)?.put_on_list(&old.path)?;
        }
        if !is_new {
            return Err(CertsError::AlreadyRevoked { path: path.to_owned(), identity: Box::new(holder) });
        }
        Ok(holder)
    }

    /// Revokes all certificates of a holder that have a copy here and have not expired. Returns the holder and the
    /// copies' files.
    ///
    /// # Errors
    /// [`CertsError::NotIssued`], or as [`Self::revoke`].
    pub fn revoke_all(&self, role: Role, name: &str) -> Result<(Identity, Vec<PathBuf>), CertsError> {
        let holder = Identity::new(self.cluster(), role, name)?;
        let _guard = lock(&self.dir)?;
        let mut theirs = in_force(&self.dir, |copy| *copy == holder)?;
        if theirs.is_empty() {
            return Err(CertsError::NotIssued { dir: self.dir.clone(), identity: Box::new(holder) });
        }
        // The newest authority first, since the key of the old one may be lost.
        theirs.sort_by_key(|copy| std::cmp::Reverse(copy.signer));
        for copy in &theirs {
            self.signer_of(&copy.path)?.put_on_list(&copy.path)?;
        }
        Ok((holder, theirs.into_iter().map(|copy| copy.path).collect()))
    }

    /// The authority of this folder that signed a certificate.
    pub(super) fn signer_of(&self, path: &Path) -> Result<Self, CertsError> {
        let (authorities, dir) = (Bundle::of_authority(&self.dir)?, self.dir.clone());
        let Some(signer) = authorities.signer_of(&first_certificate(path)?) else {
            return Err(CertsError::NotOurs { path: path.to_owned(), dir });
        };
        let mut all = [KEY_FILE, OLD_KEY_FILE, NEXT_KEY_FILE]
            .into_iter()
            .filter_map(|name| Self::with_key(&self.dir, name).ok());
        all.find(|authority| authority.subject == signer.authority)
            .ok_or_else(|| CertsError::NoKey { path: path.to_owned(), dir })
    }

    /// Adds the certificates with the key of this one to our list. Returns whether any was not there yet.
    fn put_on_list(&self, path: &Path) -> Result<bool, CertsError> {
        let unusable = |detail| CertsError::Content { path: self.crl_file(), detail };
        let mut lists = Bundle::lists(&self.crl_file())?;
        let mut items = lists.items.clone();
        let own = items.iter_mut().find(|list| list.authority == self.subject);
        let own = own.ok_or_else(|| {
            unusable(format!(
                "the revocation list of {} is missing; restore the file from a backup",
                self.subject
            ))
        })?;
        let (mut list, mut is_new) = (Revocations::parse(&own.pem).map_err(unusable)?, false);
        for file in of_same_key(&self.dir, path)? {
            is_new |= list.add(&serial(&file)?);
        }
        if is_new {
            *own = Item::list(&list.sign(&self.issuer)?).map_err(unusable)?;
        }
        lists.set(items)
    }
}

/// The copies of the wanted holders that nodes accept: not expired, not revoked, and of an authority in `ca.pem`.
pub(super) fn in_force(
    dir: &Path,
    is_wanted: impl Fn(&Identity) -> bool,
) -> Result<Vec<InForce>, CertsError> {
    let (authorities, lists) = (Bundle::of_authority(dir)?, lists(dir)?);
    let judge = |path: PathBuf| {
        let (copy, serial) = (first_certificate(&path).ok()?, serial(&path).ok()?);
        let facts = certificate_facts(&copy).ok().filter(|facts| is_wanted(&facts.identity))?;
        let has_ended =
            facts.not_after_unix_secs < now_unix_secs() || lists.iter().any(|list| list.contains(&serial));
        let signer = authorities.items.iter().position(|item| !has_ended && item.has_signed(&copy))?;
        Some(InForce { path, holder: facts.identity, signer })
    };
    Ok(copies(dir)?.into_iter().filter_map(judge).collect())
}

/// Whether a certificate is on a list of the authority's folder, or another one with its key.
pub(super) fn is_revoked(dir: &Path, path: &Path) -> Result<bool, CertsError> {
    let lists = lists(dir)?;
    let serials = of_same_key(dir, path)?.iter().map(|file| serial(file)).collect::<Result<Vec<_>, _>>()?;
    Ok(lists.iter().any(|list| serials.iter().any(|serial| list.contains(serial))))
}

fn lists(dir: &Path) -> Result<Vec<Revocations>, CertsError> {
    let Bundle { path, items } = Bundle::lists(&dir.join(CRL_FILE))?;
    let lists: Result<_, _> = items.iter().map(|list| Revocations::parse(&list.pem)).collect();
    lists.map_err(|detail| CertsError::Content { path, detail })
}

/// A certificate's file, and then the authority's copies of all that have its key.
fn of_same_key(dir: &Path, path: &Path) -> Result<Vec<PathBuf>, CertsError> {
    let key = public_key(path)?;
    let copies = copies(dir)?.into_iter().filter(|copy| public_key(copy).is_ok_and(|other| other == key));
    Ok(std::iter::once(path.to_owned()).chain(copies).collect())
}

pub(super) fn public_key(path: &Path) -> Result<Vec<u8>, CertsError> {
    with_parsed(path, &first_certificate(path)?, |parsed| parsed.public_key().raw.to_vec())
}

fn serial(path: &Path) -> Result<Vec<u8>, CertsError> {
    with_parsed(path, &first_certificate(path)?, |parsed| parsed.raw_serial().to_vec())
}
