//! Checks that protocol code reaches data only through service methods that take a principal and
//! authorize it.
//!
//! The compiler prevents handlers from using items that are private to `service/`. These tests
//! verify that the node, the groups and the permission checks stay private, and inspect every
//! method that a handler calls.

use std::collections::BTreeSet;

use crate::architecture::{File, assert_no_problems, before_tests, code, files, is_test_file};

/// The methods that make authorization decisions. Only `service/` may call them.
const CHECKS: &[&str] = &[
    "authorize",
    "authorize_admin",
    "authorize_batch",
    "authorize_operation",
    "is_allowed",
    "may_list",
    "may_see",
];

/// The fields of `Service` that handlers may use: none of them holds topics, groups or users.
const OPEN_FIELDS: &[&str] = &["clock", "config", "metrics", "read_limits", "tasks", "traces"];

/// The methods that handlers may call without a permission check, and why.
const UNCHECKED: &[(&str, &[&str])] = &[
    (
        "authentication, which produces the principal",
        &[
            "begin_scram",
            "finish_scram",
            "authenticate_connection",
            "authenticate_request",
            "authenticate_session",
            "authenticate_token",
            "authenticate_user",
            "audit_failed_login",
            "audit_tolerated_login",
            "accepts_secrets",
            "offers_sessions",
            "log_in",
            "log_out",
        ],
    ),
    (
        "they only reject or end a request",
        &[
            "check_access_is_current",
            "check_authenticated",
            "must_authenticate",
            "access_revoked",
            "take_connection_slot",
        ],
    ),
    ("it only records the caller", &["list_connection"]),
    (
        "metadata that every client needs to connect",
        &[
            "auth_state",
            "broker_info",
            "cluster_id",
            "features",
            "node_id",
            "node_view",
            "watch_stopping",
        ],
    ),
    (
        "they continue an operation that is already authorized",
        &["deregister_responder", "renew_lease_forever", "wait_for_append"],
    ),
    (
        "`VisibleCluster` keeps the principal and filters each read",
        &["cluster_summary", "current_cluster", "visible_cluster"],
    ),
    ("it runs the handler's own code", &["run_blocking"]),
    (
        "they return an ID or a memory budget, not data",
        &["allocate_producer_id", "forwarded_in_flight"],
    ),
];

/// A function in `service/`, parsed from source that rustfmt has formatted.
struct Function {
    path: String,
    name: String,
    /// Whether this is a method of `Service` that code outside `service/` can call.
    is_exposed: bool,
    takes_principal: bool,
    body: String,
}

fn functions(file: &File) -> Vec<Function> {
    let (mut found, mut in_service) = (Vec::new(), false);
    let mut lines = before_tests(&file.text).map(|(_, line)| code(line));
    while let Some(line) = lines.next() {
        if line.starts_with("impl") || line == "}" {
            in_service = line.ends_with(" Service {");
        }
        let Some((modifiers, rest)) = line.split_once("fn ") else { continue };
        let is_modifier = |word: &str| {
            // The second word of `pub(in crate::service)` is a path.
            word.starts_with("pub")
                || word.starts_with("crate::")
                || ["async", "const"].contains(&word)
        };
        if !modifiers.split_whitespace().all(is_modifier) || line.ends_with(';') {
            continue;
        }
        let end = format!("{}}}", &line[..line.len() - line.trim_start().len()]);
        let text: Vec<&str> =
            [rest].into_iter().chain(lines.by_ref().take_while(|it| *it != end)).collect();
        let text = text.join("\n");
        let (signature, body) = text.split_once("{\n").unwrap_or((&text, ""));
        let parameters = signature.split(") ->").next().unwrap_or_default();
        found.push(Function {
            path: file.path.clone(),
            name: rest.split(['(', '<']).next().unwrap_or_default().to_owned(),
            is_exposed: in_service
                && parameters.contains("self")
                && modifiers.split_whitespace().any(|word| ["pub", "pub(crate)"].contains(&word)),
            takes_principal: parameters.contains("Principal"),
            body: body.to_owned(),
        });
    }
    found
}

fn calls(code: &str, name: &str) -> bool {
    code.match_indices(name).any(|(at, _)| {
        let is_identifier = |it: char| it.is_alphanumeric() || it == '_';
        !code[..at].ends_with(is_identifier) && code[at + name.len()..].starts_with('(')
    })
}

/// Returns the names of the functions that pass a principal to a check, directly or indirectly.
fn checking(functions: &[Function]) -> BTreeSet<&str> {
    let mut names: BTreeSet<&str> = CHECKS.iter().copied().collect();
    loop {
        let next = functions.iter().find(|it| {
            it.takes_principal
                && !names.contains(&*it.name)
                && names.iter().any(|name| calls(&it.body, name))
        });
        match next {
            Some(function) => names.insert(&function.name),
            None => return names,
        };
    }
}

/// Returns whether the file implements a client protocol. `rpc/peers/` is excluded: it serves other
/// nodes, which the internal listener authenticates.
fn is_protocol(path: &str) -> bool {
    let within = |directory: &str| path.starts_with(&format!("broker/server/src/{directory}/"));
    (within("rpc") || within("kafka") || within("web")) && !within("rpc/peers")
}

fn exposed_fields(file: &File) -> impl Iterator<Item = &str> {
    let lines = file.text.lines().skip_while(|line| !line.ends_with("struct Service {"));
    lines.skip(1).take_while(|line| *line != "}").filter_map(|line| {
        let field = line.trim().strip_prefix("pub(crate) ").or(line.trim().strip_prefix("pub "))?;
        field.split(':').next()
    })
}

fn violations(sources: &[File], unchecked: &[&str]) -> Vec<String> {
    let sources = || sources.iter().filter(|file| !is_test_file(&file.path));
    let service = || sources().filter(|file| file.path.starts_with("broker/server/src/service/"));
    let handlers: Vec<&str> = sources()
        .filter(|file| is_protocol(&file.path))
        .flat_map(|file| before_tests(&file.text).map(|(_, line)| code(line)))
        .collect();
    let handlers = handlers.join("\n");
    let functions: Vec<Function> = service().flat_map(functions).collect();
    let checking = checking(&functions);

    let fields = service().flat_map(exposed_fields).filter(|field| !OPEN_FIELDS.contains(field));
    let mut problems: Vec<String> =
        fields.map(|field| format!("Service::{field} must be private to service/")).collect();
    if handlers.contains("Principal::authenticated") {
        problems.push("only service/ authenticates: a handler must not create a principal".into());
    }
    let mut unused: BTreeSet<&str> = unchecked.iter().copied().collect();
    for Function { path, name, .. } in functions.iter().filter(|it| it.is_exposed) {
        let is_called = [format!(".{name}("), format!("Service::{name}")]
            .iter()
            .any(|it| handlers.contains(it));
        if CHECKS.contains(&name.as_str()) {
            problems.push(format!("{path}: {name} must be private to service/"));
        } else if is_called && !checking.contains(name.as_str()) {
            unused.remove(name.as_str());
            if !unchecked.contains(&name.as_str()) {
                problems.push(format!("{path}: a handler calls {name}, which checks no principal"));
            }
        }
    }
    problems.extend(unused.iter().map(|name| format!("{name} no longer needs to be in UNCHECKED")));
    problems
}

#[test]
fn handlers_reach_data_only_with_a_checked_principal() {
    let unchecked: Vec<&str> = UNCHECKED.iter().flat_map(|(_, names)| *names).copied().collect();
    assert_no_problems(violations(&files(&[".rs"]), &unchecked));
}

#[test]
fn each_authorization_bypass_is_reported() {
    let problems = |service: &str, handler: &str| {
        let file = |path: &str, text: &str| File { path: path.into(), text: text.into() };
        let sources = [
            file("broker/server/src/service/a.rs", service),
            file("broker/server/src/kafka/a.rs", handler),
        ];
        violations(&sources, &[]).len()
    };
    let method = |name: &str, parameter: &str, body: &str| {
        format!(
            "impl Service {{\n    pub(crate) fn {name}(&self, {parameter}) {{\n        {body}\n    }}\n}}\n"
        )
    };
    let (principal, call) = ("principal: &Principal", "service.read(&caller)");
    let checked = method("read", principal, "self.authorize(principal)");
    assert_eq!(problems(&checked, call), 0);
    assert_eq!(
        problems(
            &(checked.clone() + &method("page", principal, "self.read(principal)")),
            "service.page(&caller)"
        ),
        0
    );

    assert_eq!(problems(&method("read", "topic: &str", "self.node.read(topic)"), call), 1);
    assert_eq!(problems(&method("read", principal, "self.node.read() // authorize(it)"), call), 1);
    assert_eq!(problems(&method("authorize", principal, ""), ""), 1);
    assert_eq!(problems("pub(crate) struct Service {\n    pub(crate) node: Node,\n}\n", ""), 1);
    assert_eq!(
        problems(
            &checked,
            "service.read(&Principal::authenticated(name, AuthMethod::AdminSocket))"
        ),
        1
    );
}
