//! Behaviour without a reachable cluster.

use crate::{cli, stderr, stdout, unused_address};

#[test]
fn invalid_command_line_exits_with_2() {
    let dir = tempfile::tempdir().unwrap();
    for wrong in [
        &["topic", "creat"][..],
        &["topic", "create"],
        &["topic", "create", "t", "--partitions", "0"],
        &["topic", "create", "t", "-c", "novalue"],
        &["topic", "alter", "t"],
        &["-o", "xml", "topic", "list"],
        &["consume", "t", "-o", "begin"],
        &["topic", "trim", "t", "--partition", "0", "--to", "yesterday", "--yes"],
        &["--timeout", "5", "topic", "list"],
    ] {
        let output = cli(dir.path(), wrong);
        assert_eq!(output.status.code(), Some(2), "{wrong:?}: {}", stderr(&output));
        assert_eq!(stdout(&output), "", "{wrong:?}");
    }
}

#[test]
fn unreachable_broker_exits_with_5_and_a_hint() {
    let dir = tempfile::tempdir().unwrap();
    let server = unused_address();
    let output = cli(dir.path(), &["--server", &server, "--timeout", "300ms", "topic", "list"]);
    assert_eq!(output.status.code(), Some(5), "{}", stderr(&output));
    assert!(stderr(&output).starts_with("error: "), "{}", stderr(&output));
    assert!(stderr(&output).contains(&server), "{}", stderr(&output));
    assert!(stderr(&output).contains("  hint: "), "{}", stderr(&output));
    assert_eq!(stdout(&output), "");
}

#[test]
fn stopped_node_is_not_ready() {
    let dir = tempfile::tempdir().unwrap();
    let output = cli(dir.path(), &["cluster", "health", "--readyz", &unused_address()]);
    assert_eq!(output.status.code(), Some(10), "{}", stderr(&output));
}

#[test]
fn deletion_requires_yes_without_a_terminal() {
    let dir = tempfile::tempdir().unwrap();
    for destructive in [
        &["topic", "delete", "t"][..],
        &["topic", "trim", "t", "-p", "0", "--to", "end"],
        &["group", "delete", "g"],
    ] {
        let output = cli(dir.path(), destructive);
        assert_eq!(output.status.code(), Some(2), "{destructive:?}");
        assert!(stderr(&output).contains("--yes"), "{destructive:?}: {}", stderr(&output));
    }
}

#[test]
fn version_and_completion_need_no_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let version = cli(dir.path(), &["version"]);
    assert_eq!(stdout(&version), format!("broker-cli {}\n", env!("HIGHWATER_BUILD")));
    assert_eq!(stdout(&cli(dir.path(), &["--version"])), stdout(&version));
    let json = cli(dir.path(), &["version", "-o", "json"]);
    assert_eq!(
        stdout(&json).split_whitespace().collect::<String>(),
        format!(
            r#"{{"version":"{}","commit":"{}"}}"#,
            env!("CARGO_PKG_VERSION"),
            env!("HIGHWATER_COMMIT")
        )
    );
    for shell in ["bash", "zsh", "fish"] {
        let script = cli(dir.path(), &["completion", shell]);
        assert!(stdout(&script).contains("transfer-leader"), "{shell}");
    }
}

/// Returns the bash completions for a partial command line.
fn completions(dir: &std::path::Path, command_line: &str) -> String {
    let script = dir.join("completion.bash");
    std::fs::write(&script, stdout(&cli(dir, &["completion", "bash"]))).expect("a script");
    let driver = r#"source "$0"; COMP_WORDS=($1); COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
        $(complete -p broker-cli | grep -o '_broker[^ ]*') broker-cli "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
        echo "${COMPREPLY[*]}""#;
    let mut bash = std::process::Command::new("bash");
    let output =
        bash.arg("-c").arg(driver).arg(&script).arg(command_line).output().expect("bash starts");
    stdout(&output).trim().to_owned()
}

#[test]
fn bash_completes_nested_subcommands_and_flags() {
    let dir = tempfile::tempdir().unwrap();
    for (command_line, expected) in [
        ("broker-cli top", "topic"),
        ("broker-cli topic des", "describe"),
        ("broker-cli cluster add-n", "add-node"),
        ("broker-cli cluster add-node --tim", "--timeout"),
    ] {
        assert_eq!(completions(dir.path(), command_line), expected, "{command_line}");
    }
}

#[test]
fn common_mistakes_get_specific_errors() {
    let dir = tempfile::tempdir().unwrap();
    let output = cli(dir.path(), &["produce", "orders", "hello"]);
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    assert!(stderr(&output).contains("standard input"), "{}", stderr(&output));
    assert!(stderr(&output).contains("| broker-cli produce orders"), "{}", stderr(&output));
    let output = cli(dir.path(), &["topic", "trim", "t", "-p", "0", "--to", "@1", "--yes"]);
    assert!(stderr(&output).contains("1970"), "{}", stderr(&output));
    let output =
        cli(dir.path(), &["topic", "trim", "t", "-p", "0", "--to", "@2999-01-01", "--yes"]);
    assert_eq!(output.status.code(), Some(2), "{}", stderr(&output));
    assert!(stderr(&output).contains("is in the future"), "{}", stderr(&output));
}

#[test]
fn profiles_are_created_used_listed_and_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let run = |arguments: &[&str]| cli(dir.path(), arguments);
    assert!(run(&["profile", "create", "a", "a:1"]).status.success());
    assert!(run(&["profile", "create", "b", "b:1,b:2"]).status.success());
    assert_eq!(run(&["profile", "create", "b", "b:1"]).status.code(), Some(1));
    assert!(run(&["profile", "use", "b"]).status.success());
    assert_eq!(run(&["profile", "use", "c"]).status.code(), Some(3));
    let listed = stdout(&run(&["profile", "list"]));
    assert_eq!(listed, "NAME  SERVERS  IN USE\na     a:1\nb     b:1,b:2  yes\n");
    assert!(stderr(&run(&["profile", "delete", "b"])).contains("no profile is the default now"));
    assert_eq!(run(&["profile", "delete", "b"]).status.code(), Some(3));
    // After the default profile is deleted, there is no default.
    assert_eq!(stdout(&run(&["profile", "list"])), "NAME  SERVERS  IN USE\na     a:1\n");
}

#[test]
fn profile_that_a_variable_overrides_is_not_reported_as_in_use() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["production", "staging"] {
        let created = cli(dir.path(), &["profile", "create", name, &format!("{name}:1")]);
        assert!(created.status.success());
    }
    for (variable, value) in
        [("HIGHWATER_SERVERS", "production:1"), ("HIGHWATER_PROFILE", "production")]
    {
        let run = |arguments: &[&str]| {
            let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_broker-cli"));
            command.env_clear().env("HIGHWATER_CLI_CONFIG", dir.path().join("cli.toml"));
            command.env(variable, value).args(arguments).output().unwrap()
        };
        let warning = format!(
            "warning: commands go to production:1, because {variable} is set; unset it to use \
             profile staging\n"
        );
        let selected = run(&["profile", "use", "staging"]);
        assert_eq!(stderr(&selected), format!("made profile staging the default\n{warning}"));
        let listed = run(&["profile", "list"]);
        assert!(stdout(&listed).ends_with("staging:1     overridden\n"), "{listed:?}");
        assert_eq!(stderr(&listed), warning);
        let named = run(&["profile", "list", "--profile", "staging"]);
        assert!(stdout(&named).ends_with("staging:1     yes\n"), "{named:?}");
        assert!(run(&["profile", "delete", "production"]).status.success());
        let failure = stderr(&run(&["--timeout", "200ms", "topic", "list"]));
        assert_eq!(failure.contains("HIGHWATER_PROFILE selects it"), value == "production");
        assert!(run(&["profile", "create", "production", "production:1"]).status.success());
    }
}

#[test]
fn default_profile_selects_the_cluster() {
    let dir = tempfile::tempdir().unwrap();
    let server = unused_address();
    assert!(cli(dir.path(), &["profile", "create", "gone", &server]).status.success());
    let output = cli(dir.path(), &["--timeout", "200ms", "cluster", "info"]);
    assert_eq!(output.status.code(), Some(5));
    assert!(stderr(&output).contains(&server), "{}", stderr(&output));
}
