//! Tests of `leasehold certs` and of loading its output. Handshakes are tested in `proto/grpc`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use clap::Parser;
use leasehold_client::health::{Code, Snapshot, assess};
use leasehold_proto_grpc::process::{CertificateHealth, unix_ms};
use leasehold_proto_grpc::signer::{SIGNER_FILE, Signer};
use leasehold_proto_grpc::tls::{
    ConnectionLimits, ExpectedServer, Material, Security, certificate_info, connector, endpoint,
    listen, server,
};
use tempfile::TempDir;

use super::crl::Revocations;
use super::*;

#[derive(Debug, Parser)]
struct Command {
    #[command(flatten)]
    certs: CertsCommand,
}

fn command(arguments: &[&str]) -> Result<(), Failure> {
    let parsed = Command::try_parse_from([&["certs"], arguments].concat());
    run(parsed.map_err(Failure::usage)?.certs)
}

fn ca() -> (TempDir, CertificateAuthority) {
    let dir = tempfile::tempdir().unwrap();
    let ca = CertificateAuthority::create(dir.path(), "berlin").unwrap();
    (dir, ca)
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[test]
fn every_role_gets_a_certificate_that_loads() {
    let (dir, ca) = ca();
    assert_eq!(ca.cluster(), "berlin");
    assert_eq!(mode(&ca.key_file()), 0o600);
    for role in Role::ALL {
        let issued = ca
            .issue(role, "n-1", Validity::days(30).unwrap(), dir.path())
            .unwrap();
        let material = Material::load(&issued.files).unwrap();
        assert_eq!(
            material.identity().to_string(),
            format!("leasehold://berlin/{role}/n-1")
        );
        assert_eq!(
            material.not_after_unix_secs() - material.not_before_unix_secs(),
            31 * 86_400
        );
        assert_eq!(mode(&issued.files.key), 0o600);
    }
}

#[test]
fn new_keys_use_the_fast_curve() {
    let (dir, ca) = ca();
    let days = Validity::days(1).unwrap();
    let issued = ca.issue(Role::Admin, "ann", days, dir.path()).unwrap();

    for file in [ca.key_file(), issued.files.key] {
        let key = rcgen::KeyPair::from_pem(&fs::read_to_string(file).unwrap()).unwrap();
        assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
    }
}

#[test]
fn nothing_is_overwritten() {
    let (dir, ca) = ca();
    let days = Validity::days(1).unwrap();
    let first = ca.issue(Role::Store, "a", days, dir.path()).unwrap();
    let before = fs::read(&first.files.cert).unwrap();
    let again = ca.issue(Role::Store, "a", days, dir.path());
    assert!(matches!(again, Err(CertsError::Exists { .. })), "{again:?}");
    assert_eq!(fs::read(&first.files.cert).unwrap(), before);

    // With only the certificate present, the failed command must not leave a key behind.
    fs::remove_file(&first.files.key).unwrap();
    assert!(ca.issue(Role::Store, "a", days, dir.path()).is_err());
    assert!(!first.files.key.exists());

    let recreated = CertificateAuthority::create(dir.path(), "berlin");
    assert!(matches!(recreated, Err(CertsError::Exists { .. })));
    assert!(CertificateAuthority::open(dir.path()).is_ok());
}

#[test]
fn revocations_accumulate_and_persist() {
    let (dir, ca) = ca();
    let days = Validity::days(1).unwrap();
    let mut lengths = vec![fs::metadata(ca.crl_file()).unwrap().len()];
    let mut serials = Vec::new();
    for name in ["a", "b", "c"] {
        let issued = ca.issue(Role::Frontend, name, days, dir.path()).unwrap();
        let who = CertificateAuthority::open(dir.path())
            .unwrap()
            .revoke(&issued.files.cert)
            .unwrap();
        assert_eq!(who, issued.identity);
        let again = ca.revoke(&issued.files.cert);
        assert!(
            matches!(again, Err(CertsError::AlreadyRevoked { .. })),
            "{again:?}"
        );
        lengths.push(fs::metadata(ca.crl_file()).unwrap().len());
        let (_, pem) =
            x509_parser::pem::parse_x509_pem(&fs::read(&issued.files.cert).unwrap()).unwrap();
        serials.push(pem.parse_x509().unwrap().raw_serial().to_vec());
    }
    assert!(lengths.is_sorted_by(|a, b| a < b), "{lengths:?}");
    let list = Revocations::parse(&fs::read_to_string(ca.crl_file()).unwrap()).unwrap();
    assert!(serials.iter().all(|serial| list.contains(serial)));
    // Nodes can load the list.
    let issued = ca.issue(Role::Store, "d", days, dir.path()).unwrap();
    assert!(Material::load(&issued.files).is_ok());
}

#[test]
fn an_expired_certificate_can_be_made_for_tests_and_revoked() {
    let (dir, ca) = ca();
    let past = Validity {
        not_before_unix_secs: 1_000_000_000,
        not_after_unix_secs: 1_000_086_400,
    };
    let issued = ca.issue(Role::Admin, "old", past, dir.path()).unwrap();
    assert!(inspect(&issued.files.cert).unwrap().contains("EXPIRED"));
    assert!(ca.revoke(&issued.files.cert).is_ok());
}

#[test]
fn only_its_own_certificates_are_revoked() {
    let (_ours_dir, ours) = ca();
    let (theirs_dir, theirs) = ca();
    let foreign = theirs
        .issue(
            Role::Store,
            "a",
            Validity::days(1).unwrap(),
            theirs_dir.path(),
        )
        .unwrap();
    let refused = ours.revoke(&foreign.files.cert);
    assert!(
        matches!(refused, Err(CertsError::ForeignCa { .. })),
        "{refused:?}"
    );
}

#[test]
fn bad_input_is_refused_with_a_remedy() {
    let (dir, ca) = ca();
    let empty = tempfile::tempdir().unwrap();
    let days = Validity::days(1).unwrap();
    assert!(
        ca.issue(Role::Store, "Not Strict", days, dir.path())
            .is_err()
    );
    assert!(CertificateAuthority::create(empty.path(), "Not Strict").is_err());
    assert!(matches!(Validity::days(0), Err(CertsError::Days { .. })));
    assert!(matches!(Validity::days(7301), Err(CertsError::Days { .. })));
    let nothing = CertificateAuthority::open(empty.path()).unwrap_err();
    assert!(
        nothing.to_string().contains("leasehold certs init"),
        "{nothing}"
    );

    fs::set_permissions(ca.key_file(), fs::Permissions::from_mode(0o644)).unwrap();
    let exposed = CertificateAuthority::open(dir.path()).unwrap_err();
    assert!(exposed.to_string().contains("chmod 600"), "{exposed}");

    let other = tempfile::tempdir().unwrap();
    let other = CertificateAuthority::create(other.path(), "berlin")
        .map(|_| other)
        .unwrap();
    fs::copy(other.path().join("ca.key"), ca.key_file()).unwrap();
    fs::set_permissions(ca.key_file(), fs::Permissions::from_mode(0o600)).unwrap();
    let mismatch = CertificateAuthority::open(dir.path()).unwrap_err();
    assert!(
        mismatch.to_string().contains("does not match ca.pem"),
        "{mismatch}"
    );
}

#[test]
fn cli_inits_issues_shows_and_revokes() {
    let dir = tempfile::tempdir().unwrap();
    let ca = dir.path().join("ca");
    let out = dir.path().join("out");
    let ca_text = ca.to_str().unwrap();
    let out_text = out.to_str().unwrap();

    command(&["init", "--dir", ca_text, "--cluster", "berlin"]).unwrap();
    command(&[
        "issue", "--dir", ca_text, "--role", "store", "--name", "s1", "--out", out_text,
    ])
    .unwrap();

    let cert = out.join("store-s1.pem");
    let shown = inspect(&cert).unwrap();
    // Days are rounded down, and the clock may have reached the next second.
    let has_a_year = shown.contains("365 days left") || shown.contains("364 days left");
    assert!(
        shown.contains("leasehold://berlin/store/s1") && has_a_year,
        "{shown}"
    );
    assert!(
        inspect(&ca.join("ca.pem"))
            .unwrap()
            .contains("certificate authority")
    );
    command(&["show", cert.to_str().unwrap()]).unwrap();

    command(&["revoke", "--dir", ca_text, cert.to_str().unwrap()]).unwrap();
    assert!(command(&["revoke", "--dir", ca_text, cert.to_str().unwrap()]).is_err());

    // Two certificates for one user, whose files are lost.
    for days in ["10", "20"] {
        command(&[
            "issue", "--dir", ca_text, "--role", "admin", "--name", "bob", "--days", days, "--out",
            out_text,
        ])
        .unwrap();
        fs::remove_file(out.join("admin-bob.pem")).unwrap();
        fs::remove_file(out.join("admin-bob.key")).unwrap();
    }
    let by_name =
        |role: &str| command(&["revoke", "--dir", ca_text, "--role", role, "--name", "bob"]);
    assert!(
        by_name("viewer")
            .unwrap_err()
            .to_string()
            .contains("no valid certificate for leasehold://berlin/viewer/bob")
    );
    by_name("admin").unwrap();
    assert!(by_name("admin").is_err(), "all are already revoked");
    assert!(command(&["revoke", "--dir", ca_text, "--role", "admin"]).is_err());

    let list = inspect(&ca.join("crl.pem")).unwrap();
    assert_eq!(list.matches("revoked     serial").count(), 3, "{list}");
    let serial = shown
        .lines()
        .find_map(|line| line.strip_prefix("serial      "))
        .unwrap();
    assert!(
        list.starts_with("revocation list number 4\nsigned by   O=berlin"),
        "{list}"
    );
    assert!(
        list.contains(&format!("revoked     serial {serial}, ")),
        "{list}"
    );

    fs::write(&cert, &fs::read(&cert).unwrap()[..200]).unwrap();
    assert!(
        inspect(&cert)
            .unwrap_err()
            .to_string()
            .ends_with("the file is truncated; copy it again")
    );

    assert!(command(&["issue", "--dir", ca_text, "--role", "king", "--name", "s1"]).is_err());
}

#[test]
fn the_printed_configuration_is_toml_that_reads_back() {
    let (dir, ca) = ca();
    let issued = ca
        .issue(Role::Viewer, "v", Validity::days(1).unwrap(), dir.path())
        .unwrap();
    let text = tls_table(&issued.files).unwrap();
    let table: toml::Table = text.parse().unwrap();
    let files: TlsFiles = table["tls"].clone().try_into().unwrap();
    assert_eq!(files, issued.files);
}

// Covers FO-301.
#[tokio::test]
async fn issued_certificates_connect_until_they_are_revoked() {
    let (dir, ca) = ca();
    let days = Validity::days(1).unwrap();
    let store = ca.issue(Role::Store, "s1", days, dir.path()).unwrap();
    let frontend = ca.issue(Role::Frontend, "fe-a", days, dir.path()).unwrap();
    let listener = tokio::net::TcpListener::bind("[::1]:0").await.unwrap();
    let incoming = listen(
        listener,
        &Security::open(store.files).unwrap(),
        ConnectionLimits::default(),
    )
    .unwrap();
    let address = incoming.local_address().to_string();
    let routes = tonic::service::Routes::default();
    tokio::spawn(server().add_routes(routes).serve_with_incoming(incoming));

    let security = Security::open(frontend.files.clone()).unwrap();
    let connect = || {
        let connector = connector(&security, ExpectedServer::store("berlin", "s1"));
        let endpoint = endpoint(&address).unwrap();
        async move { endpoint.connect_with_connector(connector).await }
    };
    connect().await.unwrap();
    ca.revoke(&frontend.files.cert).unwrap();
    let refused = connect().await.unwrap_err();
    assert!(
        format!("{refused:?}").contains("our certificate has been revoked"),
        "{refused:?}"
    );
}

#[test]
fn a_renewed_certificate_keeps_its_key_and_is_revoked_with_the_old_one() {
    let (dir, ca) = ca();
    let expired = Validity {
        not_before_unix_secs: 1_000_000_000,
        not_after_unix_secs: 1_000_000_100,
    };
    let files = ca
        .issue(Role::Frontend, "fe-a", expired, dir.path())
        .unwrap()
        .files;
    let old = dir.path().join("old.pem");
    fs::copy(&files.cert, &old).unwrap();
    fs::set_permissions(&files.cert, fs::Permissions::from_mode(0o640)).unwrap();
    let renew = |file: &Path| {
        command(&[
            "renew",
            "--dir",
            dir.path().to_str().unwrap(),
            file.to_str().unwrap(),
        ])
    };
    renew(&files.cert).unwrap();
    let renewed = Material::load(&files).unwrap();
    assert_eq!(
        renewed.not_after_unix_secs() - renewed.not_before_unix_secs(),
        366 * 86_400
    );
    assert_eq!(
        (
            renewed.identity().name(),
            renewed.rejection_reason(),
            mode(&files.cert)
        ),
        ("fe-a", None, 0o640)
    );

    let (_other_dir, other) = self::ca();
    assert!(matches!(
        other.renew(&files.cert, &[], expired),
        Err(CertsError::ForeignCa { .. })
    ));
    assert!(renew(&ca.ca_file()).is_err());
    ca.revoke(&old).unwrap();
    let second = ca
        .issue(Role::Store, "s", Validity::days(9).unwrap(), dir.path())
        .unwrap()
        .files;
    renew(&second.cert).unwrap();
    assert_eq!(ca.revoke_all(Role::Store, "s").unwrap().1.len(), 2);
    assert!(Material::load(&files).unwrap().rejection_reason().is_some());
    assert!(
        renew(&files.cert)
            .unwrap_err()
            .message
            .contains("is revoked")
    );
}

#[test]
fn the_revocation_list_covers_renewals_by_the_signer() {
    let (dir, ca) = ca();
    let text = ca.signer().unwrap();
    assert_eq!(
        (ca.signer().unwrap(), mode(&dir.path().join(SIGNER_FILE))),
        (text.clone(), 0o600)
    );
    for (name, revoked) in [("fe-a", 0), ("fe-b", 1)] {
        let first = ca
            .issue(Role::Frontend, name, Validity::days(1).unwrap(), dir.path())
            .unwrap()
            .files;
        let material = Material::load(&first).unwrap();
        let old = certificate_info(&material.certificates()[0]).unwrap();
        let signer = Signer::parse(&text, material.cas()).unwrap();
        let [second, third] = ["second", "third"].map(|label| {
            let cert = dir.path().join(label);
            let chain = signer.sign(
                &old.identity,
                &[],
                &old.public_key,
                &old.origin,
                validity::now_unix_secs(),
                60,
            );
            fs::write(&cert, chain.unwrap()).unwrap();
            TlsFiles {
                cert,
                ..first.clone()
            }
        });
        let all = [first, second, third];
        let rejected = || {
            all.each_ref()
                .map(|files| Material::load(files).unwrap().rejection_reason().is_some())
        };
        assert_eq!(rejected(), [false; 3]);
        ca.revoke(&all[revoked].cert).unwrap();
        assert_eq!(rejected(), [true; 3]);
    }
}

#[test]
fn a_short_lived_certificate_is_healthy_until_its_renewal_is_overdue() {
    let (dir, ca) = ca();
    for (name, hours_left, codes) in [
        ("new", 12, &[][..]),
        ("due", 5, &[]),
        ("late", 3, &[Code::RenewalFailing]),
    ] {
        // Valid for twelve hours, and backdated by a day.
        let until = (unix_ms() / 1000).cast_signed() + hours_left * 3600;
        let validity = Validity {
            not_before_unix_secs: until - 36 * 3600,
            not_after_unix_secs: until,
        };
        let files = ca
            .issue_renewing(Role::Viewer, name, validity, dir.path())
            .unwrap()
            .files;
        let security = Security::open(files).unwrap();
        let findings = assess(&Snapshot {
            profile: security.warnings(),
            ..Snapshot::default()
        });
        // An empty snapshot has no leader.
        let found = findings
            .iter()
            .map(|finding| finding.code)
            .filter(|code| *code != Code::NoLeader);
        assert_eq!(found.collect::<Vec<_>>(), codes, "{name}");
        assert_eq!(
            CertificateHealth::of(&security).unwrap().renews,
            codes.is_empty()
        );
    }
}
