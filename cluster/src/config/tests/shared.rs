//! Tests of what a node reports of its file.

use std::path::Path;

use leasehold_config::parser::Source;
use leasehold_proto::v1::SharedSettings;

use crate::config::StoreFile;

const NODE: &str = "insecure_loopback = true
store = { name = 's', cluster = 'c', data = 'data', listen = '[::1]:1', node = [{ name = 's', address = '[::1]:1' }] }";

fn settings(path: &str, tables: &str) -> SharedSettings {
    let path = Path::new(path);
    let file = StoreFile::from_source(&Source::new(path, &format!("{NODE}\n{tables}"))).unwrap();
    file.shared_settings(path).unwrap()
}

fn compared(path: &str, tables: &str) -> Vec<(String, String)> {
    let tables = settings(path, tables).tables.into_iter();
    let settings = tables.flat_map(|table| table.settings);
    settings.map(|it| (it.key, it.compared)).collect()
}

#[test]
fn paths_spelling_order_and_defaults_make_no_difference() {
    let one = "history = { keep = '2d', file = 'log', hash_key = 'key' }
        backup = { folder = 'backups' }
        dns = { keys = 'dns.keys' }
        hook = [{ name = 'h', program = ['script', '-v'], write = ['out'], links = ['a', 'b'] }]";
    let other = "history = { keep = '48h', folder = '/srv/history' }
        backup = { folder = '/srv/backups', every = '60m', copies = 24 }
        dns = { keys = '/srv/keys' }
        hook = [{ name = 'h', program = ['/srv/hook', '-v'], write = ['/srv/out'], links = ['b', 'a'] }]";
    assert_eq!(
        compared("store.toml", one),
        compared("/etc/leasehold/store.toml", other)
    );
}

#[test]
fn inline_secrets_are_compared_but_never_reported() {
    for table in [
        "[[hook]]\nurl = 'https://example.net/hush'\nsecret_file = 's'",
        "[[hook]]\nprogram = ['script', '--password', 'hush']",
        "[[lookup]]\nurl = 'https://example.net?token=hush'\nsecret_file = 's'",
        "[[lookup]]\nradius = ['::1']\nattributes.user-password = 'hush'\nsecret_file = 's'",
        "[[lookup]]\nradius = ['::1']\nattributes.2 = 'hush'\nsecret_file = 's'",
        "[[hook]]\nradius = ['::1']\nattributes.'26.9.1' = 'hush'\nsecret_file = 's'",
    ] {
        let table = format!("{table}\nname = 'n'");
        let reported = format!("{:?}", settings("store.toml", &table));
        assert!(!reported.contains("hush"), "{reported}");
        assert!(reported.contains("is_incomplete: true"), "{reported}");

        assert_ne!(
            compared("store.toml", &table),
            compared("store.toml", &table.replace("hush", "other"))
        );
    }
}
