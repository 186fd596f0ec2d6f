//! Tests the files that `leasehold init` writes. `tests/manual` checks with real processes that the site works.

use std::os::unix::fs::PermissionsExt;

use clap::Parser;
use leasehold_proto_grpc::tls::{certificate_info, certificates_in};

use super::prompts;
use super::*;
use crate::config::AnyConfig;

#[derive(Debug, Parser)]
struct Cli {
    #[command(flatten)]
    init: InitCommand,
}

fn init(dir: &Path, line: &str) -> Result<(), Failure> {
    let args = ["init", "--dir", dir.to_str().unwrap()]
        .into_iter()
        .chain(line.split(' '));
    run(Cli::try_parse_from(args).map_err(Failure::usage)?.init)
}

#[test]
fn each_machine_gets_files_without_a_warning_and_only_its_own_keys() {
    let dir = tempfile::tempdir().unwrap();
    let line = "--prefix 2001:db8:1::7/64 --interface eth0 --relay-interface eth1 --delegate 2001:db8:f000::/36 \
                --dns 2001:db8::53 --store a.example,b.example,2001:db8::3 --frontend a.example,d.example,e.example";
    init(dir.path(), line).unwrap();
    let files = [
        "admin",
        "network",
        "machines/a.example/store",
        "machines/a.example/frontend",
        "machines/2001:db8::3/store",
    ];
    for file in files {
        let checked = AnyConfig::check(&dir.path().join(format!("{file}.toml"))).unwrap();
        let warnings = leasehold_config::lines(&checked.warnings);
        assert!(
            warnings
                .lines()
                .all(|line| line.contains("matches no interface")),
            "{file}: {warnings}"
        );
    }
    assert_eq!(
        fs::read_dir(dir.path().join("machines/d.example"))
            .unwrap()
            .count(),
        4,
        "a file and a directory each for the frontend and the viewer"
    );
    let mode = |path: &str| {
        fs::metadata(dir.path().join(path))
            .unwrap()
            .permissions()
            .mode()
            & 0o777
    };
    assert_eq!(
        [mode("authority"), mode("machines"), mode("admin/key.pem")],
        [0o700, 0o700, 0o600]
    );
    assert!(
        init(dir.path(), line)
            .unwrap_err()
            .message
            .contains("will not be overwritten")
    );
}

#[test]
fn copied_files_schedule_backups_and_can_have_a_signer() {
    let dir = tempfile::tempdir().unwrap();
    init(
        dir.path(),
        "--prefix 2001:db8::/64 --store a --frontend b --online-ca",
    )
    .unwrap();

    let machine = dir.path().join("machines/a");
    let store = crate::config::StoreFile::load(&machine.join("store.toml")).unwrap();
    assert!(store.process.backup.is_some());
    assert!(machine.join("store/signer.pem").exists());
}

#[test]
fn invalid_settings_leave_no_files() {
    let dir = tempfile::tempdir().unwrap();
    for (line, expected) in [
        (
            "--prefix 2001:db8::/64 --delegate 2001:db8::/32",
            "network.toml would have errors",
        ),
        (
            "--prefix 2001:db8::/64 --interface a/b",
            "not a valid interface name",
        ),
        ("--prefix 2001:db8::/64 --cluster My\"Site", "cluster name"),
        (
            "--prefix 2001:db8::/64 --store a,b --frontend a",
            "specify three or five",
        ),
        (
            "--prefix 2001:db8::/64 --store a,b,A --frontend a",
            "lists a twice",
        ),
        (
            "--prefix 2001:db8::/64 --store .. --frontend a",
            "invalid host",
        ),
        ("--prefix 2001:db8::/64 --store-name a,b", "1 in all"),
        (
            "--prefix 2001:db8::/64 --store a --frontend a,b --frontend-name x,x",
            "a different name",
        ),
        ("--network missing.toml", "missing.toml: cannot read"),
        ("--prefix 10.0.0.0/8", "not an IPv6 prefix"),
    ] {
        let message = init(dir.path(), line).unwrap_err().message;
        assert!(message.contains(expected), "{line}: {message}");
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0, "{line}");
    }
}

#[test]
fn a_site_can_have_its_own_network_file_and_names() {
    let dir = tempfile::tempdir().unwrap();
    let network = dir.path().join("network.toml");
    let text = "frontends = ['east', 'west']\n[[link]]\nname = 'office'\nprefixes = ['2001:db8::/64']\n\
                pool = [{ addresses = '2001:db8::/64' }]\n";
    fs::write(&network, text).unwrap();

    let line = format!(
        "--network {} --interface eth0 --store-name db",
        network.display()
    );
    let message = init(dir.path(), &line).unwrap_err().message;
    assert!(
        message.ends_with("one that it has: east, west"),
        "{message}"
    );

    init(dir.path(), &format!("{line} --frontend-name west")).unwrap();
    assert_eq!(fs::read_to_string(&network).unwrap(), text);
    let frontend = fs::read_to_string(dir.path().join("frontend.toml")).unwrap();
    assert!(frontend.contains("name = \"west\"") && frontend.contains("link = \"office\""));

    // Replacing the machine must revoke its admin profile.
    let pem = fs::read_to_string(dir.path().join("admin/cert.pem")).unwrap();
    let admin = certificate_info(&certificates_in(&pem)[0]).unwrap();
    assert_eq!(admin.identity.machine(admin.renews).unwrap().name(), "db");
}

#[test]
fn prompts_again_after_invalid_input() {
    let mut command = InitCommand::default();
    let mut transcript = Vec::new();
    let answers = "a b\na, b, c\n\n2001:db8::/64\neth7\n\n2001:db8::\n2001:db8::/64\n2001:db8:f::/60\n\n2001:db8::53\n";
    prompts::prompt(&mut command, &mut transcript, &mut answers.as_bytes()).unwrap();

    let site = Site::from_command(&command).unwrap();
    assert_eq!(
        (site.stores.len(), site.frontends.len(), command.dns.len()),
        (3, 2, 1)
    );
    assert_eq!(
        (site.interface.as_deref(), site.relay_interface),
        (Some("eth7"), None)
    );

    let transcript = String::from_utf8(transcript).unwrap();
    for expected in [
        "/64` is not an interface name",
        "`2001:db8::` is not an IPv6 prefix",
        "/60 is too small to contain a /56",
    ] {
        assert!(transcript.contains(expected), "{transcript}");
    }
    assert!(
        prompts::prompt(
            &mut InitCommand::default(),
            &mut Vec::new(),
            &mut &b"\n"[..]
        )
        .is_err()
    );
}

#[test]
fn a_site_in_its_own_directory_keeps_backups_and_the_journal_there() {
    let dir = tempfile::tempdir().unwrap();
    init(dir.path(), "--prefix 2001:db8::/64").unwrap();

    let store = crate::config::StoreFile::load(&dir.path().join("store.toml")).unwrap();
    let backup = store.process.backup.unwrap();
    assert!(backup.history && backup.dir.starts_with(dir.path()));

    let frontend = crate::config::FrontendFile::load(&dir.path().join("frontend.toml")).unwrap();
    assert!(frontend.data.unwrap().starts_with(dir.path()));
}

// Covers R11.
#[test]
fn each_run_is_a_new_installation() {
    let [first, second] = [(); 2].map(|()| {
        let dir = tempfile::tempdir().unwrap();
        init(dir.path(), "--prefix 2001:db8:1::/64").unwrap();

        let file = crate::config::FrontendFile::load(&dir.path().join("frontend.toml"));
        file.unwrap().installation.unwrap()
    });
    assert_ne!(first, second);
}
