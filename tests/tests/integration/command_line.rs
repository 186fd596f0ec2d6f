//! Interactive use of the CLI: contexts, output formats, filters, prompts, completion, `--watch` and `top`.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use leasehold_load::Run;
use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{
    KillOnDrop, binary, configure, lay_out, renewal_plan, start_serving,
};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::site::{admin_json, check_contains, obtain_leases, until};
use crate::terminal::Terminal;

/// A command with `home` as both its home and working directory.
fn command_in(home: &Path, program: &Path) -> Command {
    let mut command = Command::new(program);
    command
        .current_dir(home)
        .env("HOME", home)
        .env_remove("XDG_CONFIG_HOME")
        .env_remove("LEASEHOLD_CONTEXT");
    command.stdin(Stdio::null());
    command
}

fn leasehold(home: &Path, line: &str) -> Command {
    let mut command = command_in(home, &binary());
    command.args(line.split(' '));
    command
}

/// Asserts the exit code, and returns stdout followed by stderr.
fn expect_exit(code: i32, command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{command:?}: {text}");
    text
}

fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "`{expected}` is not in:\n{text}");
}

/// Starts a cluster as the current context `site-a`, and adds an unreachable context `site-b`.
fn two_contexts() -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, dir) = lay_out(1, &["fe-a", "fe-b"]);
    cluster.start_all().unwrap();
    configure(&mut cluster);
    // No test listens on this address.
    let unused_address = std::net::TcpListener::bind("127.0.0.3:0")
        .unwrap()
        .local_addr()
        .unwrap();
    for line in [
        "context add site-a -c admin.toml",
        &format!("context add site-b --insecure-loopback --store {unused_address}"),
        "context use site-a",
    ] {
        expect_exit(0, &mut leasehold(dir.path(), line));
    }
    (cluster, dir)
}

#[test]
#[ignore = "suite: system"]
fn commands_use_the_context_and_overrides_prompt_first() {
    let (mut cluster, dir) = two_contexts();
    let home = dir.path();
    let run = |code, line: &str| expect_exit(code, &mut leasehold(home, line));
    let in_b = |code, line: &str| {
        expect_exit(
            code,
            leasehold(home, line).env("LEASEHOLD_CONTEXT", "site-b"),
        )
    };
    assert_contains(
        &expect_exit(0, leasehold(home, "pools").current_dir("/")),
        "prefixes",
    );
    assert_contains(&run(0, "context list"), " *  site-a ");
    assert_contains(
        &run(0, "context show site-b --output yaml"),
        "in_use: false",
    );
    run(4, "--context site-b pools");
    in_b(4, "pools");
    in_b(0, "pools --context site-a");
    in_b(0, "-c admin.toml pools");
    assert_contains(
        &run(2, "-c admin.toml pools --context site-b"),
        "specify only one",
    );
    assert_contains(
        &run(2, "context use site-c"),
        "available contexts: site-a, site-b",
    );
    assert_contains(&run(2, "context add site-a -c admin.toml"), "already");
    assert_contains(&run(2, "context remove ../admin"), "invalid context name");
    run(3, "context add site-c -c network.toml");
    assert!(
        !expect_exit(
            0,
            leasehold(home, "context list").env("XDG_CONFIG_HOME", home)
        )
        .contains("site-a")
    );

    obtain_leases(&mut cluster, 3, 7);
    let address = admin_json(&cluster, &["leases"])[0]["address"]
        .as_str()
        .unwrap()
        .to_owned();
    let free = format!("lease free {address}");
    assert_contains(
        &run(2, &free),
        &format!("Using context site-a, this command will free {address}"),
    );
    for (answer, code) in [("\n", 1), ("y\n", 0)] {
        assert_eq!(
            admin_json(&cluster, &["lease", &address])["state"],
            "active"
        );
        let mut terminal = Terminal::run(&mut leasehold(home, &free), 200, 40);
        assert_contains(
            &terminal.wait_for_text("Have you made sure? [y/N]"),
            "Using context site-a, this command will",
        );
        terminal.press(answer);
        assert_eq!(
            terminal.wait_exit().code(),
            Some(code),
            "{}",
            terminal.text()
        );
    }
    assert_ne!(
        admin_json(&cluster, &["lease", &address])["state"],
        "active"
    );
    assert_contains(&run(0, "frontend undrain fe-a"), "Using context site-a.");

    assert_contains(&run(0, "context remove site-a"), "No context is in use.");
    run(1, "context show");
    run(0, "-c admin.toml pools");
}

#[test]
#[ignore = "suite: system"]
fn lists_are_filtered_in_every_format_and_fit_the_terminal() {
    let (mut cluster, dir) = two_contexts();
    let run = |code, line: &str| expect_exit(code, &mut leasehold(dir.path(), line));
    obtain_leases(&mut cluster, 3, 7);
    run(
        0,
        "hosts add printer --duid 00030001525400123456 --address 2001:db8:1::7",
    );
    run(
        0,
        "hosts add scanner --duid 00030001525400123457 --link lan",
    );
    for (list, condition, kept, excluded) in [
        ("pools", "name~ADDR", "addresses", "prefixes"),
        ("frontends", "name!=fe-a", "fe-b", "fe-a"),
        ("ranges", "pool=prefixes", "prefixes", "addresses"),
        ("events", "subject=pair", "pair", "store-1"),
        ("leases", "state!=active", "", "2001:db8:"),
        ("hosts", "name=printer", "printer", "scanner"),
        ("hosts --limit 1", "name=scanner", "scanner", "printer"),
        ("nodes", "reachable=yes", "store-1", "store-2"),
    ] {
        for format in ["table", "json", "yaml"] {
            let text = run(0, &format!("{list} --filter {condition} --output {format}"));
            assert!(
                text.contains(kept) && !text.contains(excluded),
                "{list} {condition}:\n{text}"
            );
        }
    }
    let last = admin_json(&cluster, &["leases"])[2]["address"]
        .as_str()
        .unwrap()
        .to_owned();
    assert_contains(
        &run(0, &format!("leases --limit 1 --filter address={last}")),
        &last,
    );
    let error = run(2, "pools --filter label=x");
    assert!(
        error.contains("unknown field `label`") && error.contains(" name, relationship, "),
        "{error}"
    );
    for option in ["--filter name=x", "--watch"] {
        assert_contains(
            &run(2, &format!("frontend drain fe-a {option}")),
            "remove the option",
        );
    }
    assert_eq!(admin_json(&cluster, &["frontends"])[0]["draining"], false);

    assert_contains(
        &run(0, "network show --output yaml"),
        "version: 1\nserver_duids:\n  pair: ",
    );
    assert_contains(&run(0, "status --output yaml"), "\nleader: store-1\n");
    assert_contains(
        &run(0, "routes --once --output yaml"),
        "---\nevent: reset\n---\n",
    );
    assert_contains(
        &run(0, "frontend-status --socket fe-a.sock --output yaml"),
        "\npools:\n- ",
    );
    let server = cluster.layout().frontends()[0].1;
    let load = format!(
        "load --relay --link-address 2001:db8:1::1 --server {server} --clients 1 --duration 1s"
    );
    let report = leasehold(dir.path(), &format!("{load} --output yaml"))
        .output()
        .unwrap()
        .stdout;
    assert_contains(&String::from_utf8(report).unwrap(), "passed: ");

    let piped = run(0, "frontends --wide");
    assert!(
        piped.lines().count() == 3 && piped.lines().all(|line| line.len() > 80),
        "{piped}"
    );
    let narrow = Terminal::run(&mut leasehold(dir.path(), "frontends --wide"), 60, 24);
    let screen = narrow.expect("two complete rows", |text| {
        text.matches(" acked index: ").count() == 2
    });
    let is_laid_out =
        |line: &str| line.is_empty() || line.starts_with(" f") || line.starts_with("     ");
    assert!(
        screen.lines().all(is_laid_out),
        "the terminal broke a line:\n{screen}"
    );

    cluster.signal("store-1", Signal::SIGSTOP).unwrap();
    let mut waiting = Terminal::run(&mut leasehold(dir.path(), "pools"), 200, 24);
    waiting.wait_for_text("waiting for the store");
    cluster.signal("store-1", Signal::SIGCONT).unwrap();
    waiting.wait_exit();
    waiting.expect("an end of the progress", |text| {
        !text.contains("waiting for the store")
    });
}

#[test]
fn bash_completes_cluster_objects_and_files() {
    let (mut cluster, dir) = two_contexts();
    let home = dir.path();
    fs::copy(home.join("admin.toml"), home.join("my site.toml")).unwrap();
    fs::write(
        home.join("script"),
        expect_exit(0, &mut leasehold(home, "completions bash")),
    )
    .unwrap();
    let path = format!(
        "{}:{}",
        binary().parent().unwrap().display(),
        std::env::var("PATH").unwrap()
    );
    let mut bash = command_in(home, Path::new("setsid"));
    bash.args(["--ctty", "bash", "--norc", "-i"])
        .env("PATH", path)
        .env("INPUTRC", "/dev/null");
    let terminal = Terminal::run(&mut bash, 200, 10);
    terminal.press("PS1='> '; source ./script; echo $((6 * 7)) loaded\n");
    terminal.wait_for_text("42 loaded");
    let completes = |typed: &str, completion: &str| {
        // On a busy machine the store may exceed the completion timeout.
        let is_done = (0..15).any(|attempt| {
            terminal.press(&format!("leasehold {typed}\t<{attempt}"));
            let screen = terminal.wait_for_text(&format!("<{attempt}"));
            terminal.press("\x15");
            terminal.expect("an empty line", |text| !text.contains('<'));
            screen.contains(&format!("> leasehold {typed}{completion}<"))
        });
        assert!(is_done, "`{typed}` does not get `{completion}`");
    };
    completes("stat", "us ");
    completes("ranges --pool pre", "fixes ");
    completes("leases --pool=add", "resses ");
    completes("leases --duid 00:03:00:01 --link ", "lan ");
    completes("frontend drain f", "e-");
    completes("network apply x --only 'p", "air' ");
    completes("context use s", "ite-");
    completes("network apply my", r"\ site.toml ");
    completes("top --config=my", r"\ site.toml ");
    completes("--context site-b ranges --pool pre", "");
    completes("--context \"$(touch ran)\" ranges --pool pre", "");
    assert!(!home.join("ran").exists());
    expect_exit(0, &mut leasehold(home, "context use site-b"));
    completes(r"-c ~/my\ site.toml ranges --pool pre", "fixes ");
    completes("--context=site-a ranges --pool pre", "fixes ");

    // Completion gives up on a hung store sooner than a normal command.
    cluster.signal("store-1", Signal::SIGSTOP).unwrap();
    let line = "leasehold -c admin.toml ranges --pool ";
    let started = std::time::Instant::now();
    assert_eq!(
        expect_exit(
            0,
            leasehold(home, "completions bash --").args([line, line, ""])
        ),
        "words\n"
    );
    assert!(started.elapsed() < leasehold_client::CALL_TIMEOUT);
}

#[test]
#[ignore = "suite: system"]
fn top_watches_and_commands_survive_leader_failure() {
    let (mut cluster, dir) = start_serving();
    let home = dir.path();
    let clients = Run::start(renewal_plan(&cluster, 50, Duration::from_secs(300))).unwrap();
    // A frontend's row: name, state, messages, responses, two latencies, unreported leases, reserve.
    let is_busy = |text: &str| {
        text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>()).any(|cells| {
            matches!(cells[..], ["fe-a" | "fe-b", "up", _, answers, wait, _, _, reserve, ..]
                if answers.parse().is_ok_and(|answers: u32| answers > 0) && wait.starts_with('≤') && reserve != "-")
        })
    };
    let mut top = Terminal::run(&mut leasehold(home, "top -c admin.toml"), 100, 30);
    let watch = Terminal::run(
        &mut leasehold(home, "-c admin.toml status --watch=200ms"),
        150,
        40,
    );
    let file = home.join("watched");
    let mut appended = leasehold(home, "-c admin.toml status --output json --watch=200ms");
    let _appended = KillOnDrop(
        appended
            .stdout(fs::File::create(&file).unwrap())
            .stderr(Stdio::null())
            .spawn()
            .unwrap(),
    );
    top.expect("rates, waits and reserve", is_busy);
    top.wait_for_text("pair          NORMAL");
    watch.wait_for_text("every 200ms, profile admin.toml");
    let watched = || fs::read_to_string(&file).unwrap();
    until(&mut cluster, "a first answer", |_| {
        check_contains(watched(), "\n")
    });
    until(&mut cluster, "a frame as text", |_| {
        let frame = expect_exit(0, &mut leasehold(home, "top -c admin.toml"));
        assert!(!frame.contains('\x1b'), "{frame}");
        println!("{frame}");
        if is_busy(&frame) { Ok(()) } else { Err(frame) }
    });

    let old = cluster.leader().unwrap();
    cluster.kill(&old).unwrap();
    assert_contains(
        &expect_exit(
            0,
            &mut leasehold(home, "-c admin.toml frontend undrain fe-b"),
        ),
        "was not draining",
    );
    let new = cluster.leader().unwrap();
    top.expect("the new leader", |text| {
        text.contains(&format!(": leader {new},")) && is_busy(text)
    });
    let screen = watch.expect("the new leader", |text| {
        text.lines()
            .any(|line| line.split_whitespace().eq(["leader", new.as_str()]))
    });
    assert_eq!(
        screen.matches("Press Ctrl-C to stop").count(),
        1,
        "{screen}"
    );
    until(&mut cluster, "the new leader", |_| {
        check_contains(watched(), &format!("\"leader\":\"{new}\""))
    });
    for line in watched()
        .split_inclusive('\n')
        .filter(|line| line.ends_with('\n'))
    {
        assert!(serde_json::from_str::<Value>(line).unwrap()["term"].is_u64());
    }

    cluster.kill("fe-a").unwrap();
    top.expect("the failover", |text| {
        text.contains("fe-a      down") && text.contains("INTERRUPTED")
    });
    top.resize(70, 16);
    top.expect("a smaller frame", |text| {
        text.contains("closed  (1 of") && text.contains("\nevent ")
    });
    top.resize(120, 40);
    top.expect("a larger frame", |text| {
        !text.contains("closed  (") && text.contains("; q to quit")
    });
    let mut second = Terminal::run(&mut leasehold(home, "top -c admin.toml"), 100, 30);
    second.wait_for_text("relationship");
    second.terminate();
    assert!(second.wait_exit().success());
    cluster.kill(&new).unwrap();
    top.wait_for_text("Last updated");
    top.press("q");
    assert!(top.wait_exit().success());
    clients.finish_early();
}
