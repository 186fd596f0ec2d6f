//! Computed options.

use leasehold_tests::cluster::{NETWORK, lay_out};
use leasehold_tests::dhcp::kind::SOLICIT;
use leasehold_tests::dhcp::option;

use super::router::{Router, apply};
use crate::site::{add_metrics, admin_json, check_contains, http_get, until};

const OPTIONS: &str = r#"
boot_file_url = { expression = "'http://boot/' + hexstring(mac, '')" }
vendor_options.9 = { 1 = "fixed", 2 = { expression = "relay6[-1].option[18].hex" } }
raw.65000 = { expression = "option[15].hex" }

[[class]]
name = "quiet"
test = "option[15].hex == 'quiet'"
options.unset = ["boot_file_url"]

[[class]]
name = "own-dns"
test = "option[65001].exists"
options.dns_servers = { expression = "option[65001].hex" }
"#;

#[test]
fn options_are_computed_in_every_scope_and_omitted_if_empty_or_invalid() {
    let (mut cluster, _dir) = lay_out(1, &["fe-a"]);
    let metrics = add_metrics(&cluster, "fe-a");
    cluster.start_all().unwrap();
    cluster.leader().unwrap();

    let network = NETWORK.replacen("[[link]]", &format!("{OPTIONS}\n[[link]]"), 1);
    apply(&cluster, &network).unwrap();
    let host = [
        "--duid",
        "00030001020000000009",
        "--options",
        "boot_file_url.expression = \"'own:' + 'x'\"",
    ];
    admin_json(&cluster, &[&["hosts", "add", "own"], &host[..]].concat());
    Router::new(9).repeat(&mut cluster, SOLICIT, |router| {
        router.option(59) == Some(b"own:x")
    });

    let mut ask = |number, line, extra_options| {
        let mut router = Router::new(number);
        router.line = line;
        router.extra_options = extra_options;
        router.repeat(&mut cluster, SOLICIT, |_| true);
        [59, 17, 65000, 23].map(|code| {
            router
                .option(code)
                .map(|data| data.escape_ascii().to_string())
        })
    };
    let text = |text: &str| Some(text.to_owned());
    let vendor = r"\x00\x00\x00\t\x00\x01\x00\x05fixed";

    let [url, vendor_options, raw, dns] = ask(1, None, Vec::new());
    assert_eq!(
        [url, vendor_options, raw],
        [text("http://boot/020000000001"), text(vendor), None]
    );
    let [url, vendor_options, raw, _] = ask(2, Some("p7"), option(15, "quiet"));
    assert_eq!(
        [url, vendor_options, raw],
        [
            None,
            text(&format!(r"{vendor}\x00\x02\x00\x02p7")),
            text("quiet")
        ]
    );
    let own = ask(3, None, option(65001, "::1, ::2"))[3].clone().unwrap();
    assert!(
        Some(&own) != dns.as_ref() && own.ends_with(r"\x00\x02") && own.len() == 32 * 4,
        "{own}"
    );
    assert_eq!(ask(4, None, option(65001, "no address"))[3], None);

    until(&mut cluster, "the count", |_| {
        let page = http_get(metrics, "/metrics").1;
        let line = page
            .lines()
            .find(|line| line.starts_with("leasehold_frontend_invalid_options"));
        if line.is_some_and(|line| !line.ends_with(" 0")) {
            Ok(())
        } else {
            Err(page)
        }
    });
    check_contains(
        apply(&cluster, &network.replace("hexstring(mac", "hexstring(mca")).unwrap_err(),
        "mca",
    )
    .unwrap();
}
