//! The API behind nginx and HAProxy, and what proxies do to requests.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use leasehold_load::local::free_address;
use leasehold_tests::cluster::{KillOnDrop, wrap_processes};
use leasehold_tests::debian;
use serde_json::json;

use super::site::{Client, Site};
use crate::site::{STORES, until};

const GUIDE: &str = include_str!("../../../../docs/guides/proxies.md");

#[test]
fn conditions_and_downloads_survive_what_proxies_do() {
    let site = Site::start_with(1, |_| {});
    let api = site.client("admin");
    api.put("/v1/hosts/camera", &json!({ "mac": "52:54:00:00:00:21" }))
        .expect(200);

    for (read, write) in [
        ("/v1/hosts/camera", "/v1/hosts/camera"),
        ("/v1/network/source", "/v1/network"),
    ] {
        for form in ["W/TAG", "\"9-9\", TAG", "TAG-gzip"] {
            let response = api.get(read);
            let tag = response.header("etag").unwrap();
            let body = response.expect(200);
            let given = form.replace("TAG", tag).replace("\"-gzip", "-gzip\"");
            let unchanged = api.header("If-None-Match", &given).get(read);
            assert_eq!(
                (
                    unchanged.status,
                    unchanged.header("etag"),
                    unchanged.body.len()
                ),
                (304, Some(tag), 0)
            );

            api.header("If-None-Match", "\"9-9\"").get(read).expect(200);
            api.header("If-None-Match", &given)
                .put(write, &body)
                .expect(412);
            api.header("If-Match", "W/\"9-9\", \"8\"")
                .put(write, &body)
                .expect(412);
            api.header("Content-Range", "bytes 0-9/20")
                .put(write, &body)
                .expect(400);
            api.header("If-Match", &given).put(write, &body).expect(200);
        }
    }

    // The client speaks HTTP/1.0, in which only the length reveals an interrupted download.
    for path in ["/v1/hosts.csv", "/v1/leases.csv", "/v1/backup"] {
        let download = api.get(path);
        assert_eq!(
            (download.status, download.header("content-length")),
            (200, Some(&*download.body.len().to_string()))
        );
    }
}

#[test]
fn downloads_need_no_temporary_directory() {
    let mut site = Site::start_with(1, |_| {});
    let api = site.client("admin");
    site.cluster.kill("store-1").unwrap();
    wrap_processes(&mut site.cluster, "env TMPDIR=/nonexistent");
    site.cluster.start("store-1").unwrap();
    site.cluster.wait_serving(&["fe-a"]).unwrap();

    for path in ["/v1/hosts.csv", "/v1/leases.csv", "/v1/backup"] {
        let download = api.get(path);
        assert_eq!(
            (download.status, download.header("content-length")),
            (200, Some(&*download.body.len().to_string()))
        );
    }
}

/// Starts a proxy in front of the site, with a configuration in which the nodes have the names of the guide.
fn start_proxy(site: &mut Site, api: &Client, program: &str, config: &str) -> (Client, KillOnDrop) {
    let address = free_address().unwrap();
    let dir = site.cluster.layout().dir().to_owned();
    let own = |end| {
        fs::read_to_string(
            site.cluster
                .layout()
                .certificates()
                .join(format!("store-store-1.{end}")),
        )
        .unwrap()
    };
    fs::write(dir.join("dhcp.pem"), own("pem") + &own("key")).unwrap();
    fs::copy(site.ca(), dir.join("leasehold-ca.pem")).unwrap();

    let mut config = config.replace(&format!("/etc/{program}"), dir.to_str().unwrap());
    for listen in ["[::]:443", ":::443"] {
        config = config.replace(listen, &address.to_string());
    }
    for (number, name) in (1..).zip(STORES) {
        config = config.replace(
            &format!("dhcp{number}.example.net:8547"),
            &api.on(site, name).address.to_string(),
        );
    }

    let file = dir.join(format!("{program}.conf"));
    let mut command = debian::program(program).unwrap().command();
    if program == "nginx" {
        let kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let paths = kinds
            .map(|kind| format!("{kind}_temp_path {kind};"))
            .concat();
        config = format!(
            "daemon off; master_process off; pid nginx.pid; events {{}} http {{ access_log off; {paths} {config} }}"
        );
        command.args(["-e", "stderr", "-p"]).arg(&dir).arg("-c");
    } else {
        command.arg("-f");
    }

    fs::write(&file, config).unwrap();
    let process = KillOnDrop(command.arg(file).spawn().unwrap());
    let proxy = Client {
        address,
        ..api.clone()
    };

    until(&mut site.cluster, "the proxy", |_| {
        curl(&proxy, "/v1/status")
            .output()
            .unwrap()
            .status
            .success()
            .then_some(())
            .ok_or(String::new())
    });
    (proxy, process)
}

fn curl(client: &Client, path: &str) -> Command {
    let mut command = Command::new("curl");
    command
        .args([
            "-sSNf",
            "--noproxy",
            "*",
            "--compressed",
            "--max-time",
            "60",
            "--cacert",
        ])
        .arg(&client.ca);
    command.args([
        "-H",
        &format!("Authorization: Bearer {}", client.token.as_ref().unwrap()),
        &(client.url() + path),
    ]);
    command
}

fn example(language: &str) -> &'static str {
    GUIDE
        .split("```")
        .find_map(|block| block.strip_prefix(language))
        .unwrap()
}

#[test]
#[ignore = "suite: interop"]
fn the_documented_proxies_pass_edits_watches_and_stale_reads() {
    for program in ["nginx", "haproxy"] {
        let mut site = Site::start();
        let api = site.client("admin");
        let (proxy, _process) = start_proxy(&mut site, &api, program, example(program));
        let [tag, body] = ["etag", "body"].map(|name| site.cluster.layout().dir().join(name));
        let read = curl(&proxy, "/v1/network/source")
            .arg("--etag-save")
            .arg(&tag)
            .output()
            .unwrap();
        fs::write(&body, [read.stdout, vec![b' '; 2 << 20]].concat()).unwrap();
        let condition = format!("If-Match: {}", fs::read_to_string(tag).unwrap().trim());
        let written = curl(&proxy, "/v1/network")
            .args(["-H", &condition, "-T"])
            .arg(body)
            .output()
            .unwrap();
        assert!(written.status.success(), "{program}: {written:?}");
        expect_an_event(&proxy);

        let prefix = curl(&proxy, "/v1/leases/2001:db8:77::%2F56")
            .arg("--no-fail")
            .output()
            .unwrap();
        let problem = String::from_utf8(prefix.stdout).unwrap();
        assert!(
            problem.contains("no record of 2001:db8:77::"),
            "{program}: {problem}"
        );

        for name in &STORES[..2] {
            site.cluster.kill(name).unwrap();
        }
        let last = api.on(&site, STORES[2]);
        until(&mut site.cluster, "the loss of the quorum", |_| {
            (last.get("/healthz").status == 503)
                .then_some(())
                .ok_or(String::new())
        });
        // Long enough for the proxy's health checks to fail.
        for _ in 0..8 {
            std::thread::sleep(std::time::Duration::from_secs(1));
            let stale = curl(&proxy, "/v1/status?stale=true").output().unwrap();
            assert!(stale.status.success(), "{program}: {stale:?}");
        }
    }
}

fn expect_an_event(proxy: &Client) {
    let mut watch = KillOnDrop(
        curl(proxy, "/v1/watch/leases")
            .stdout(Stdio::piped())
            .spawn()
            .unwrap(),
    );
    let mut lines = BufReader::new(watch.0.stdout.as_mut().unwrap())
        .lines()
        .map(Result::unwrap);
    assert!(lines.any(|line| line.starts_with("data:")));
}
