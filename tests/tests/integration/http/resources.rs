//! Hosts, leases and search over HTTP, through a follower.

use std::time::Duration;

use leasehold_tests::cluster::{NETWORK, TIMEOUT, servers};
use leasehold_tests::dhcp::{Level, Message, Relay, kind};
use leasehold_tests::netns::wait_until;
use serde_json::{Value, json};

use super::site::{Client, Site};

const FORMULA: &str = "=cmd|' /C calc'!A0;@SUM(1,\"2\")";
use crate::site::{admin, check_contains};

#[test]
fn hosts_and_leases() {
    let site = Site::start();
    let api = site.client("admin");
    let in_file = (1..=3).map(|n| format!("[[host]]\nname = 'z{n}'\nduid = '00090{n}'\n"));
    let network = format!("{NETWORK}\n{}", in_file.collect::<String>());
    api.send("PUT", "/v1/network", "application/toml", network)
        .expect(200);
    a_host_can_be_put_as_it_was_read(&api);
    one_of_concurrent_conditional_writes_wins(&api);
    files_are_previewed_imported_and_exported(&site, &api);
    leases_are_listed_and_exported(&site, &api);
    a_lease_becomes_a_reservation(&site, &api);
    leases_are_ended(&site, &api);
    the_audit_log_says_what_changed(&api);
    a_link_can_be_described(&site, &api);
}

/// One field of every item of a list, with each page from a different node.
fn column(site: &Site, api: &Client, path: &str, key: &str) -> Vec<String> {
    let mut values = Vec::new();
    let mut next = path.to_owned();
    for turn in 0..20 {
        let page = api
            .on(site, &format!("store-{}", turn % 3 + 1))
            .get(&next)
            .expect(200);
        values.extend(
            page["items"]
                .as_array()
                .unwrap()
                .iter()
                .map(|item| item[key].as_str().unwrap().to_owned()),
        );
        let Some(cursor) = page["next_cursor"].as_str() else {
            return values;
        };
        next = format!("{path}&cursor={cursor}");
    }
    panic!("{path} has no last page");
}

/// Gets an address and a prefix for a client whose MAC address ends in `number`, and returns their paths.
fn lease(site: &Site, api: &Client, number: u8) -> [String; 2] {
    let solicit =
        Message::new(kind::SOLICIT, number.into()).option(1, [0, 3, 0, 1, 2, 0, 0, 0, 0, number]);
    let solicit = solicit
        .option(8, [0, 0])
        .option(14, [])
        .option(39, b"\0\x07=1+1;@a")
        .na(1, &[])
        .pd(1, &[]);
    let level = Level::on("2001:db8:1::1")
        .option(18, FORMULA)
        .option(38, "\r\n=1");
    let relay = Relay::on_loopback(&servers(&site.cluster)[..1]).unwrap();
    let leased = || {
        relay.forward(&level, &solicit)?;
        std::thread::sleep(Duration::from_millis(20));
        let found = column(
            site,
            api,
            &format!("/v1/leases?state=active&mac=0200.0000.00{number:02x}"),
            "address",
        );
        Ok(<[String; 2]>::try_from(found).ok())
    };
    wait_until("two leases", TIMEOUT, leased)
        .unwrap()
        .map(|address| format!("/v1/leases/{}", address.replace('/', "%2F")))
}

fn a_host_can_be_put_as_it_was_read(api: &Client) {
    let host = json!({
        "link": "lan", "macs": ["52:54:00:00:00:01", "52:54:00:00:00:02"], "iaid": 0, "interface_id": FORMULA,
        "remote_id": "9:0x00ff", "addresses": ["2001:db8:1::9", "::53"], "prefixes": ["2001:db8:e00::/56"],
        "valid_lifetime": "infinite", "options": { "dns_servers": ["2001:db8::53"] },
    });
    assert_eq!(
        api.put("/v1/hosts/printer", &host).expect(200)["changed"],
        true
    );
    let read = api.get("/v1/hosts/printer").expect(200);
    for (key, value) in host.as_object().unwrap().iter() {
        assert_eq!(read[key], *value, "{key}");
    }
    assert_eq!(
        api.put("/v1/hosts/printer", &read).expect(200)["changed"],
        false
    );
    for (body, status, reason) in [
        (json!({ "adresses": [] }), 400, "adresses"),
        (json!({ "mac": "52:54" }), 400, "mac: "),
        (json!({ "duid": "000909", "link": "wan" }), 400, "wan"),
        (
            json!({ "duid": "000909", "options": { "dns_server": [] } }),
            400,
            "dns_server",
        ),
        (
            json!({ "duid": "000909", "addresses": ["2001:db8:1::9"] }),
            409,
            "printer",
        ),
        (
            json!({ "duid": "000909", "valid_lifetime": 3600 }),
            400,
            "valid_lifetime: ",
        ),
        (read, 400, "differs from the path"),
    ] {
        let problem = api.put("/v1/hosts/other", &body).expect(status);
        assert!(
            problem["detail"].as_str().unwrap().contains(reason),
            "{problem}"
        );
    }
    api.send(
        "POST",
        "/v1/hosts",
        "multipart/form-data",
        "name,duid\nother,000909\n",
    )
    .expect(400);
    api.get("/v1/leases?link=").expect(400);
    api.get("/v1/history?address=2001:db8:1::/129").expect(400);
    api.delete("/v1/hosts/other").expect(404);
    api.delete("/v1/hosts/z1").expect(409);
}

fn one_of_concurrent_conditional_writes_wins(api: &Client) {
    let path = "/v1/hosts/shared";
    let race = |api: &Client, first: u32| {
        let mut statuses = std::thread::scope(|scope| {
            let put = |n| {
                scope.spawn(move || {
                    api.put(path, &json!({ "duid": format!("0009{}", first + n) }))
                        .status
                })
            };
            [0, 1, 2, 3].map(put).map(|thread| thread.join().unwrap())
        });
        statuses.sort_unstable();
        assert_eq!(statuses, [200, 412, 412, 412]);
    };
    let after_reading = || api.header("If-Match", api.get(path).header("etag").unwrap());
    race(&api.header("If-None-Match", "*"), 10);
    let outdated = after_reading();
    race(&outdated, 20);
    outdated.delete(path).expect(412);
    after_reading().delete(path).expect(200);
    api.header("If-Match", "*")
        .put(path, &json!({ "duid": "000910" }))
        .expect(412);
}

fn files_are_previewed_imported_and_exported(site: &Site, api: &Client) {
    let import =
        |query: &str, file: &str| api.send("POST", &format!("/v1/hosts{query}"), "text/csv", file);
    assert_eq!(
        column(site, api, "/v1/hosts?limit=1", "name"),
        ["z1", "z2", "z3", "printer"]
    );
    let names = Vec::from_iter((1000..2100).map(|n| format!("h{n}")));
    let rows: String = names
        .iter()
        .map(|name| format!("{name};0009{}\r\n", &name[1..]))
        .collect();
    let file = format!("\u{feff}Name;DUID\r\nbad;xyz\r\n{rows}");
    import("", &file.replace("\r\n", "")).expect(400);
    import("", &file.repeat(100)).expect(413);
    assert!(
        import("", &"{}".repeat(20_000)).expect(400)["detail"]
            .to_string()
            .contains("too short")
    );
    let preview = import("?dry_run=true", &file).expect(200);
    assert_eq!(
        (
            &preview["changes"][0]["name"],
            &preview["refused"][0]["line"]
        ),
        (&json!("h1000"), &json!(2))
    );
    api.get("/v1/hosts/h1000").expect(404);
    assert_eq!(import("", &file).expect(422)["report"]["added"], 1100);
    assert_eq!(
        column(site, api, "/v1/hosts?limit=500", "name")[3..1103],
        names
    );
    assert_eq!(
        column(site, api, "/v1/hosts?address=2001:db8:1::/64", "name"),
        ["printer"]
    );
    for export in ["/v1/hosts.csv", "/v1/hosts?limit=2000"] {
        assert_eq!(
            import("", &api.get(export).text()).expect(200)["unchanged"],
            1101,
            "{export}"
        );
    }

    let exported = |query: &str| {
        let file = api.get(&format!("/v1/hosts.csv?{query}")).text();
        let rows = file.lines().skip(1);
        Vec::from_iter(rows.map(|row| row.split(',').next().unwrap().to_owned()))
    };
    assert_eq!(exported("address=2001:db8:1::/64"), ["printer"]);
    assert_eq!(exported("source=file"), ["z1", "z2", "z3"]);
}

fn leases_are_listed_and_exported(site: &Site, api: &Client) {
    let [[first, _], ..] = [1, 2, 3].map(|number| lease(site, api, number));
    let all = column(site, api, "/v1/leases?link=lan", "address");
    assert_eq!(all.len(), 6);
    assert_eq!(column(site, api, "/v1/leases?limit=2", "address"), all);
    assert_eq!(
        column(site, api, "/v1/leases?pool=prefixes&limit=1", "address"),
        all[3..]
    );
    assert_eq!(api.get(&first).expect(200)["interface_id"], FORMULA);
    assert_eq!(
        api.get("/v1/search?q=02-00-00-00-00-01").expect(200)["leases"][1]["matched_by"],
        "mac"
    );
    api.get("/v1/leases.csv?link=wan").expect(404);
    let file = api.get("/v1/leases.csv?pool=addresses").text();
    assert_eq!(file.lines().count(), 4);
    assert!(
        file.contains("'=cmd|") && file.contains("0x0d0a3d31"),
        "{file}"
    );
    let is_formula = |cell: &str| {
        cell.trim_start_matches('"')
            .starts_with(['=', '+', '-', '@'])
    };
    assert!(!file.split([',', ';', '\n']).any(is_formula), "{file}");
}

fn a_lease_becomes_a_reservation(site: &Site, api: &Client) {
    let reserve =
        |path: &str, query: &str| api.post(&format!("{path}/reservation{query}"), &json!({}));
    let [address, prefix] = lease(site, api, 1);
    let thief =
        json!({ "duid": "000977", "addresses": [api.get(&address).expect(200)["address"]] });
    let refusal = api.put("/v1/hosts/thief", &thief).expect(409);
    let names_parameter = |key: &str| refusal[key].to_string().contains("allow_lease_loss");
    assert_eq!(refusal["code"], "lease_loss");
    assert!(
        names_parameter("hint") && !names_parameter("detail"),
        "{refusal}"
    );

    reserve(&address, "?name=printer").expect(409);
    reserve(&address, "?duid=000977").expect(409);
    assert_eq!(reserve(&address, "").expect(200)["changed"], true);
    assert_eq!(reserve(&address, "").expect(200)["changed"], false);
    let both = reserve(&prefix, "").expect(200);
    assert_eq!(both["host"]["addresses"], thief["addresses"]);
    assert_eq!(
        both["host"]["prefixes"][0],
        api.get(&prefix).expect(200)["address"]
    );
    let is_fixed = || {
        assert_eq!(lease(site, api, 1), [address.as_str(), &prefix]);
        Ok((api.get(&address).expect(200)["host"] == both["host"]["name"]).then_some(()))
    };
    wait_until("the fixed lease", TIMEOUT, is_fixed).unwrap();

    // The reservation names the client's DUID.
    assert_eq!(
        column(site, api, "/v1/hosts?mac=02:00:00:00:00:01", "name"),
        [both["host"]["name"].as_str().unwrap()]
    );

    let status = api.get("/v1/status").expect(200);
    let counts = status["leases"].as_array().unwrap();
    let in_pools = counts
        .iter()
        .find(|count| count["state"] == "active")
        .unwrap();
    assert_eq!(
        in_pools["count"].as_u64().unwrap() + status["fixed_leases"].as_u64().unwrap(),
        api.get("/v1/leases?state=active&count=true").expect(200)["total"]
    );

    // The client keeps the settings of the reservation that it already matches.
    let [address, _] = lease(site, api, 2);
    api.put(
        "/v1/hosts/known",
        &json!({ "mac": "02:00:00:00:00:02", "link": "lan", "hostname": "known" }),
    )
    .expect(200);
    assert_eq!(
        reserve(&address, "").expect(200)["host"]["hostname"],
        "known"
    );
    api.put(
        "/v1/hosts/port",
        &json!({ "interface_id": FORMULA, "link": "lan" }),
    )
    .expect(200);
    reserve(&lease(site, api, 4)[0], "").expect(409);
}

fn leases_are_ended(site: &Site, api: &Client) {
    let [address, prefix] = lease(site, api, 5);
    let act = |path: &str, action: &str| api.post(&format!("{path}/{action}"), &json!({}));
    act(&address, "end?duid=000977").expect(409);
    let ended = act(&address, "quarantine?for=ever").expect(200);
    assert_eq!(
        (&ended["in_quarantine"], &ended["quarantine_until"]),
        (&json!(true), &Value::Null)
    );
    assert_eq!(ended["awaits_expiry"], false);

    let lifted = act(&address, "unquarantine").expect(200);
    assert!(lifted["quarantine_until"].is_string());
    assert_eq!(lifted["awaits_expiry"], true);
    act(&address, "reservation").expect(409);
    assert_eq!(
        act(&prefix, "free").expect(409)["code"],
        "confirmation_required"
    );
    assert_ne!(
        act(&prefix, "free?confirm=true").expect(200)["state"],
        "active"
    );
}

fn the_audit_log_says_what_changed(api: &Client) {
    let subject = || {
        let mut page = api.get("/v1/audit?last=1").expect(200);
        page["items"][0]["record"]["subject"].take()
    };

    let mut host = json!({ "duid": "000988", "addresses": ["2001:db8:1::88"] });
    api.put("/v1/hosts/till", &host).expect(200);
    assert_eq!(subject(), "till added (2001:db8:1::88)");

    host["hostname"] = "till".into();
    api.put("/v1/hosts/till", &host).expect(200);
    assert_eq!(subject(), "till changed (hostname)");

    api.delete("/v1/hosts/till").expect(200);
    assert_eq!(subject(), "till removed");

    let link = json!({ "prefixes": ["2001:db8:88::/64"] });
    let change = api.put("/v1/links/lab?note=trial", &link).expect(200);
    let version = &change["version"];
    assert_eq!(
        subject(),
        format!("version {version}: link lab added (trial)")
    );

    let source = api.get("/v1/network/source?raw=true").text();
    let path = format!("/v1/network?expected_version={version}");
    api.send(
        "PUT",
        &path,
        "application/toml",
        format!("# Ours\n{source}"),
    )
    .expect(200);
    assert_eq!(subject(), "comments or layout changed");
}

fn a_link_can_be_described(site: &Site, api: &Client) {
    let leases = || column(site, api, "/v1/leases?state=active", "address");
    let before = leases();

    let mut link = api.get("/v1/links/lan").expect(200);
    link["description"] = "é".repeat(201).into();
    let refusal = api.put("/v1/links/lan", &link).expect(400);
    check_contains(refusal["detail"].to_string(), "description: is too long").unwrap();

    link["description"] = "Büro\u{1b}[2J".into();
    assert_eq!(api.put("/v1/links/lan", &link).expect(200)["changed"], true);
    assert_eq!(
        api.get("/v1/links/lan/status").expect(200)["description"],
        link["description"]
    );
    assert_eq!(leases(), before);

    let table = String::from_utf8(admin(&site.cluster, &["links"]).stdout).unwrap();
    assert!(
        table.contains("Büro") && !table.contains('\u{1b}'),
        "{table}"
    );
}
