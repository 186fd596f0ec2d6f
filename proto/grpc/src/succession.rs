//! Links a CA to the ones that it has replaced, so that a profile that was not used during a rotation can follow.
//!
//! When a store node gets a signer from a new CA, its old signer signs that CA's key. This *endorsement* is kept at the
//! end of `signer.pem`, together with the old CA's certificates and revocation lists. No TLS handshake accepts them.

use rustls::pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

fn parse<'d>(der: &'d CertificateDer<'_>) -> Option<X509Certificate<'d>> {
    X509Certificate::from_der(der).ok().map(|(_, found)| found)
}

/// Whether a series of CA certificates in `links` leads from one of `anchors` to the key that signed `certificate`.
/// Ignores names and dates.
#[must_use]
pub fn is_endorsed(
    certificate: &CertificateDer<'_>,
    anchors: &[CertificateDer<'_>],
    links: &[CertificateDer<'_>],
) -> bool {
    let Some(certificate) = parse(certificate) else {
        return false;
    };
    let mut trusted: Vec<_> = anchors.iter().filter_map(parse).collect();
    // Every user has a certificate from the signer, but none may endorse a CA.
    let mut unverified: Vec<_> = links.iter().filter_map(parse).collect();
    unverified.retain(|link| link.is_ca());

    while let Some(issuer) = trusted.pop() {
        let has_signed =
            |other: &X509Certificate<'_>| other.verify_signature(Some(issuer.public_key())).is_ok();
        if has_signed(&certificate) {
            return true;
        }
        trusted.extend(unverified.extract_if(.., |link| has_signed(link)));
    }
    false
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};

    use super::*;
    use crate::signer::new_key;

    fn sign(key: &KeyPair, by: &KeyPair, is_ca: bool) -> CertificateDer<'static> {
        let mut params = CertificateParams::default();
        if is_ca {
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        }
        let issuer = Issuer::new(CertificateParams::default(), by);
        params.signed_by(key, &issuer).unwrap().der().clone()
    }

    #[test]
    fn only_a_ca_can_be_endorsed() {
        let [old, signer, new, user] = [(); 4].map(|()| new_key().unwrap());
        let anchors = [sign(&old, &old, true)];
        let links = [
            sign(&new, &signer, true),
            sign(&user, &signer, false),
            sign(&signer, &old, true),
        ];

        assert!(is_endorsed(&sign(&new, &new, true), &anchors, &links));
        assert!(!is_endorsed(&sign(&new, &new, true), &anchors, &links[..2]));
        assert!(!is_endorsed(&sign(&user, &user, true), &anchors, &links));
    }
}
