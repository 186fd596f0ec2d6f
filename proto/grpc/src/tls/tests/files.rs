//! Tests for loading certificate files and for the resulting error messages.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::ca::{DAY, TestCa};
use crate::identity::Role;
use crate::tls::expiry::{ca_warning, certificate_warning};
use crate::tls::{Material, MutualTls, Security, TlsError};

#[test]
fn valid_files_provide_identity_and_expiry() {
    let mut ca = TestCa::new();
    let files = ca
        .issue_until("berlin", Role::Frontend, "fe-a", 4_000_000_000)
        .files;
    let material = Material::load(&files).unwrap();
    assert_eq!(
        material.identity().to_string(),
        "leasehold://berlin/frontend/fe-a"
    );
    assert_eq!(material.not_after_unix_secs(), 4_000_000_000);
    assert_eq!(
        Security::open(files).unwrap().identity().unwrap().name(),
        "fe-a"
    );
}

#[test]
fn expired_certificate_still_loads() {
    let mut ca = TestCa::new();
    let files = ca
        .issue_until("berlin", Role::Store, "s", 1_000_000_000)
        .files;
    assert_eq!(
        Material::load(&files).unwrap().not_after_unix_secs(),
        1_000_000_000
    );
}

#[test]
fn expiry_warning_starts_early_and_suggests_renewal() {
    let mut ca = TestCa::new();
    let until = 1_000_000_000;
    let files = ca.issue_until("berlin", Role::Store, "s", until).files;
    let material = Material::load(&files).unwrap();
    let warning =
        |days_left: i64| certificate_warning(&material, until - days_left * DAY).map(|w| w.text);
    // The certificate is valid for 60 days, so the warnings begin in the last 20.
    assert_eq!(warning(21), None);
    assert!(
        warning(20)
            .unwrap()
            .contains("expires in 20 days: renew it")
    );
    assert!(warning(1).unwrap().contains("expires in 24 hours"));
    assert!(
        warning(-1)
            .unwrap()
            .contains("has expired: existing connections stay open")
    );
    let warning = |days_left: i64| {
        ca_warning(
            &material,
            material.ca_not_after_unix_secs() - days_left * DAY,
        )
    };
    assert_eq!(warning(90), None);
    assert_eq!(
        warning(89).unwrap().text,
        "the CA certificate expires in 89 days"
    );
}

#[test]
fn a_key_that_everyone_can_read_is_refused() {
    let mut ca = TestCa::new();
    let files = ca.issue("berlin", Role::Store, "s").files;
    fs::set_permissions(&files.key, fs::Permissions::from_mode(0o644)).unwrap();
    let error = Material::load(&files).unwrap_err();
    assert!(
        matches!(error, TlsError::KeyExposed { mode: 0o644, .. }),
        "{error}"
    );
    assert!(
        error.to_string().contains("chmod 600") && error.to_string().contains("-s.key"),
        "{error}"
    );
}

#[test]
fn a_key_of_another_certificate_is_refused() {
    let mut ca = TestCa::new();
    let mut files = ca.issue("berlin", Role::Store, "s").files;
    files.key = ca.issue("berlin", Role::Store, "t").files.key;
    assert!(matches!(
        Material::load(&files),
        Err(TlsError::KeyMismatch { .. })
    ));
}

#[test]
fn certificate_from_another_ca_is_refused() {
    let mut files = TestCa::new().issue("berlin", Role::Store, "gone").files;
    let mut ours = TestCa::new();
    let mut theirs = TestCa::new();
    assert!(matches!(Material::load(&files), Err(TlsError::Read { .. })));
    files = ours.issue("berlin", Role::Store, "s").files;
    files.ca = theirs.issue("berlin", Role::Store, "s").files.ca;
    let error = Material::load(&files).unwrap_err();
    assert!(matches!(error, TlsError::Chain { .. }), "{error}");
}

#[test]
fn a_certificate_without_identity_is_refused() {
    let mut ca = TestCa::new();
    let mut files = ca.issue("berlin", Role::Store, "s").files;
    files.cert = files.ca.clone();
    let error = Material::load(&files).unwrap_err();
    assert!(
        error.to_string().contains("no leasehold:// identity"),
        "{error}"
    );
}

#[test]
fn non_pem_files_are_refused() {
    let mut ca = TestCa::new();
    let good = ca.issue("berlin", Role::Store, "s").files;
    for case in 0..4 {
        let mut files = good.clone();
        let other = ca.path().join("other");
        fs::write(&other, "nothing of use").unwrap();
        fs::set_permissions(&other, fs::Permissions::from_mode(0o600)).unwrap();
        match case {
            0 => files.ca = other,
            1 => files.cert = other,
            2 => files.key = other,
            _ => files.crl = Some(other),
        }
        let error = Material::load(&files).unwrap_err();
        assert!(matches!(error, TlsError::Content { .. }), "{error}");
        assert!(
            error.to_string().contains("/other is not usable"),
            "{error}"
        );
    }
}

#[test]
fn failed_reload_keeps_old_certificates() {
    let mut ca = TestCa::new();
    let files = ca.issue("berlin", Role::Store, "s").files;
    let tls = MutualTls::open(files.clone()).unwrap();
    assert!(!tls.reload().unwrap());
    let before = tls.current().not_after_unix_secs();

    fs::write(&files.cert, "half a file").unwrap();
    assert!(matches!(tls.reload(), Err(TlsError::Content { .. })));
    assert!(!tls.reload().unwrap(), "reported once per change");
    assert_eq!(tls.current().not_after_unix_secs(), before);

    let other = ca.issue("berlin", Role::Store, "t").files;
    fs::copy(&other.cert, &files.cert).unwrap();
    fs::copy(&other.key, &files.key).unwrap();
    assert!(matches!(
        tls.reload(),
        Err(TlsError::IdentityChanged { .. })
    ));

    ca.issue_until("berlin", Role::Store, "s", before + 1);
    assert!(tls.reload().unwrap());
    assert_eq!(tls.current().not_after_unix_secs(), before + 1);
}

#[test]
fn crl_from_another_ca_is_refused_and_old_one_kept() {
    let mut ca = TestCa::new();
    let files = ca.issue("berlin", Role::Store, "s").files;
    let tls = MutualTls::open(files.clone()).unwrap();
    // The other CA has the same name, as a recreated CA might.
    fs::copy(
        TestCa::new().path().join("crl.pem"),
        files.crl.as_ref().unwrap(),
    )
    .unwrap();
    let error = tls.reload().unwrap_err().to_string();
    assert!(
        error.contains("/crl.pem is not usable: it was issued by a CA that is not in "),
        "{error}"
    );
    assert!(Material::load(&files).is_err(), "also refused at startup");
    assert_eq!(tls.current().identity().name(), "s");
}

#[test]
fn bom_and_utf16_are_accepted_and_truncation_is_reported() {
    let mut ca = TestCa::new();
    let files = ca.issue("berlin", Role::Store, "s").files;
    let paths = [
        &files.ca,
        &files.cert,
        &files.key,
        files.crl.as_ref().unwrap(),
    ];
    let good = paths.map(|path| fs::read_to_string(path).unwrap());
    let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| {
        text.encode_utf16().flat_map(unit).collect::<Vec<u8>>()
    };
    for form in 0..3 {
        for (path, text) in paths.iter().zip(&good) {
            let marked = format!("\u{feff}{text}");
            let saved = match form {
                0 => marked.into_bytes(),
                1 => utf16(&marked, u16::to_le_bytes),
                _ => utf16(&marked, u16::to_be_bytes),
            };
            fs::write(path, saved).unwrap();
        }
        assert_eq!(Material::load(&files).unwrap().identity().name(), "s");
    }
    for (path, text) in paths.iter().zip(&good) {
        fs::write(path, utf16(text, u16::to_le_bytes)).unwrap();
        let error = Material::load(&files).unwrap_err().to_string();
        assert!(
            error.contains("UTF-16 without a byte order mark"),
            "{error}"
        );

        fs::write(path, &text[..text.len() / 2]).unwrap();
        let error = Material::load(&files).unwrap_err().to_string();
        assert!(
            error.ends_with("is not usable: the file is truncated; copy it again"),
            "{error}"
        );
        fs::write(path, text).unwrap();
    }
}
