//! Clients that are generated from the OpenAPI document work without changes, and a linter accepts the document.

use std::process::Command;
use std::time::Duration;

use leasehold_tests::cluster::TIMEOUT;
use leasehold_tests::netns::wait_until;

use super::model::solicit;
use super::site::Site;
use crate::site::obtain_leases;

#[test]
#[ignore = "suite: interop"]
fn generated_clients_list_leases_add_a_host_and_follow_a_watch() {
    let mut site = Site::start_with(1, |_| {});
    let api = site.client("operator");
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(
        dir.path().join("openapi.json"),
        api.get("/v1/openapi.json").body,
    )
    .unwrap();
    let generated = Command::new("../scripts/test/clients/generate.sh")
        .arg(dir.path())
        .output()
        .unwrap();
    assert!(
        generated.status.success(),
        "{}",
        String::from_utf8_lossy(&[generated.stdout, generated.stderr].concat())
    );
    let listed = obtain_leases(&mut site.cluster, 3, 1).held[0].prefix.ip();

    for (program, example) in [
        ("venv/bin/python", "http_client.py"),
        ("node", "http-client.ts"),
    ] {
        let output = dir.path().join("output");
        let mut client = Command::new("timeout")
            .args(["60", program, example, &api.url()])
            .current_dir(dir.path())
            .env("LEASEHOLD_TOKEN", api.token.as_ref().unwrap())
            .envs(["SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS"].map(|name| (name, site.ca())))
            .env("no_proxy", "*")
            .stdout(std::fs::File::create(&output).unwrap())
            .spawn()
            .unwrap();
        let has_ended = || {
            solicit(&site, "2001:db8:1::1");
            std::thread::sleep(Duration::from_millis(200));
            Ok(client.try_wait()?)
        };
        assert!(wait_until(example, TIMEOUT, has_ended).unwrap().success());
        let output = std::fs::read_to_string(output).unwrap();
        println!("{example}:\n{output}");
        for expected in [
            &format!("listed {listed} active"),
            "host changed: true",
            "active 52:54:00:00:00:07",
        ] {
            assert!(output.contains(expected), "{expected}");
        }
        assert_eq!(
            api.get("/v1/hosts/camera").expect(200)["macs"][0],
            "52:54:00:00:00:21"
        );
        api.delete("/v1/hosts/camera").expect(200);
    }
}
