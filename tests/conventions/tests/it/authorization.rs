//! Checks that protocol code reaches data only through service methods that take a principal and
//! authorize it.
//!
//! The compiler prevents handlers from using items that are private to `service/`. These tests
//! verify that the node, the groups and the permission checks stay private, and inspect every
//! method that a handler calls.

use std::collections::{BTreeMap, BTreeSet};

use crate::architecture::{File, assert_no_problems, before_tests, code, files, is_test_file};

const SERVICE: &str = "broker/service/src/service/";
const PROTOCOLS: [&str; 3] = ["rpc", "kafka", "web"];

/// The authorizer's methods that make decisions. Only `service/` may call them.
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
const OPEN_FIELDS: &[&str] =
    &["clock", "config", "decompressor", "metrics", "read_limits", "tasks", "traces"];

/// The methods, by area, that handlers may call without a permission check, and why.
const UNCHECKED: &[(&str, &[&str])] = &[
    (
        "authentication, which produces the principal",
        &[
            "authentication.begin_scram",
            "authentication.finish_scram",
            "authentication.authenticate_connection",
            "authentication.authenticate_request",
            "authentication.authenticate_session",
            "authentication.authenticate_token",
            "authentication.authenticate_user",
            "authentication.identify_forwarded",
            "authentication.identify_request",
            "authorizer.audit_failed_login",
            "authorizer.audit_tolerated_login",
            "authentication.accepts_secrets",
            "authentication.offers_sessions",
            "authentication.log_in",
            "authentication.log_out",
        ],
    ),
    ("it only notes that clients use a listener", &["cluster.record_listener_use"]),
    (
        "they only reject or end a request",
        &[
            "authorizer.check_access_is_current",
            "authorizer.check_authenticated",
            "authentication.admit",
            "authentication.must_authenticate",
            "access.check_new_rule",
            "cluster.check_plain_internal_call",
            "cluster.closed_to_plain_calls",
            "authorizer.access_revoked",
            "authorizer.access_revoked_at",
            "quotas.take_connection_slot",
        ],
    ),
    ("they only delay a request", &["quotas.throttle_publish", "quotas.throttle_request"]),
    ("it only records the caller", &["monitoring.list_connection"]),
    (
        "metadata that every client needs to connect",
        &[
            "authorizer.auth_state",
            "cluster.broker_info",
            "cluster.cluster_id",
            "cluster.features",
            "cluster.node_id",
            "cluster.node_view",
            "cluster.wait_until_cut_off",
            "cluster.watch_stopping",
        ],
    ),
    (
        "they continue an operation that is already authorized",
        &[
            "requests.deregister_responder",
            "requests.renew_lease_forever",
            "produce.submit_unit",
            "produce.wait_for_results",
        ],
    ),
    (
        "`VisibleCluster` keeps the principal and filters each read",
        &["cluster.summary", "cluster.current_cluster", "cluster.visible_cluster"],
    ),
    (
        "they return an ID or a memory budget, not data",
        &["produce.allocate_producer_id", "produce.forwarded_in_flight"],
    ),
];

/// Returns the folder of `service/` that contains the file; empty at the top level.
fn area_of(file: &File) -> &str {
    file.path.trim_start_matches(SERVICE).split_once('/').map_or("", |(area, _)| area)
}

/// Returns the fields of a struct in `file`, as their names with any `pub`, and their types.
fn fields<'a>(file: &'a File, name: &str) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
    let start = format!("struct {name} {{");
    let lines = file.text.lines().skip_while(move |line| !line.ends_with(&start));
    lines.take_while(|line| *line != "}").filter_map(|line| {
        let (field, kind) = code(line).trim().split_once(": ")?;
        Some((field, kind.trim_start_matches("Arc<").trim_end_matches(['>', ','])))
    })
}

/// Returns the area of `Service`, and of each type that it holds under the name of a folder.
fn area_types<'a>(service: &[&'a File]) -> BTreeMap<&'a str, &'a str> {
    let held = service.iter().flat_map(|file| fields(file, "Service"));
    let areas = held.filter(|(name, _)| service.iter().any(|file| area_of(file) == *name));
    areas.map(|(area, kind)| (kind, area)).chain([("Service", "")]).collect()
}

/// A function in `service/`, parsed from source that rustfmt has formatted.
struct Function {
    path: String,
    area: String,
    name: String,
    /// Whether this is a method of `Service` or an area that code outside `service/` can call.
    is_exposed: bool,
    takes_principal: bool,
    body: String,
}

fn functions(file: &File, types: &BTreeMap<&str, &str>) -> Vec<Function> {
    let (mut found, mut in_service) = (Vec::new(), false);
    let mut lines = before_tests(&file.text).map(|(_, line)| code(line));
    while let Some(line) = lines.next() {
        if line.starts_with("impl") || line == "}" {
            in_service = types.keys().any(|name| line.ends_with(&format!(" {name} {{")));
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
            area: area_of(file).to_owned(),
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

/// Splits `code` before the identifier at its end.
fn split_identifier(code: &str) -> (&str, &str) {
    code.split_at(code.trim_end_matches(|it: char| it.is_alphanumeric() || it == '_').len())
}

/// Returns the area and name of everything in `service/` that `function` calls. `handles` has the
/// area to which each field refers.
fn callees<'a>(
    function: &'a Function,
    handles: &BTreeMap<&str, &'a str>,
) -> Vec<(&'a str, &'a str)> {
    let callee = |(at, _)| {
        let (before, name) = split_identifier(&function.body[..at]);
        match before.strip_suffix('.').map(|it| split_identifier(it.trim_end()).1) {
            None | Some("self" | "service") => Some((&*function.area, name)),
            Some(field) => Some((*handles.get(field)?, name)),
        }
    };
    function.body.match_indices('(').filter_map(callee).collect()
}

/// Returns the functions that pass a principal to a check, directly or indirectly.
fn checking<'a>(
    functions: &'a [Function],
    handles: &BTreeMap<&str, &'a str>,
) -> BTreeSet<(&'a str, &'a str)> {
    let mut found: BTreeSet<_> = CHECKS.iter().map(|name| ("authorizer", *name)).collect();
    loop {
        let known = found.len();
        for function in functions.iter().filter(|it| it.takes_principal) {
            if callees(function, handles).iter().any(|callee| found.contains(callee)) {
                found.insert((&function.area, &function.name));
            }
        }
        if found.len() == known {
            return found;
        }
    }
}

/// Returns the code of a client protocol. `rpc/peers/` is excluded: it serves other nodes, which
/// the internal listener authenticates.
fn handler_code(sources: &[&File], protocol: &str) -> String {
    let directory = format!("/src/{protocol}/");
    let files = sources
        .iter()
        .filter(|it| it.path.contains(&directory) && !it.path.contains("/rpc/peers/"));
    files.flat_map(|file| before_tests(&file.text).map(|(_, line)| code(line))).collect()
}

/// Whether `handlers` may call the method. The receiver is ignored, since it can have any name.
fn is_called(handlers: &str, name: &str, types: &BTreeMap<&str, &str>) -> bool {
    let is_path = |(at, _)| types.contains_key(split_identifier(&handlers[..at]).1);
    handlers.contains(&format!(".{name}("))
        || handlers.match_indices(&format!("::{name}")).any(is_path)
}

fn violations(sources: &[File], unchecked: &[&str]) -> Vec<String> {
    let sources: Vec<&File> = sources.iter().filter(|file| !is_test_file(&file.path)).collect();
    let service: Vec<&File> =
        sources.iter().copied().filter(|file| file.path.starts_with(SERVICE)).collect();
    let types = area_types(&service);
    let functions: Vec<Function> = service.iter().flat_map(|it| functions(it, &types)).collect();
    let handlers = PROTOCOLS.map(|protocol| handler_code(&sources, protocol));
    let mut problems = missing_code(&functions, &handlers, &types);

    let mut handles = BTreeMap::new();
    for owner in types.keys() {
        for (field, kind) in service.iter().flat_map(|file| fields(file, owner)) {
            let exposed = field.strip_prefix("pub(crate) ").or(field.strip_prefix("pub "));
            if let Some(field) = exposed.filter(|field| !OPEN_FIELDS.contains(field)) {
                problems.push(format!("{owner}::{field} must be private to service/"));
            }
            // In an area, `groups` is the feature, and only in `Service` is it the area.
            handles.extend(types.get(kind).filter(|_| *owner != "Service").map(|it| (field, *it)));
        }
    }
    let (checking, handlers) = (checking(&functions, &handles), handlers.concat());
    if handlers.contains("Principal::authenticated") {
        problems.push("only service/ authenticates: a handler must not create a principal".into());
    }
    let mut unused: BTreeSet<&str> = unchecked.iter().copied().collect();
    for Function { path, area, name, .. } in functions.iter().filter(|it| it.is_exposed) {
        let is_accessor = area.is_empty() && types.values().any(|area| area == name);
        if CHECKS.contains(&name.as_str()) {
            problems.push(format!("{path}: {name} must be private to service/"));
        } else if !is_accessor
            && !checking.contains(&(area, name))
            && is_called(&handlers, name, &types)
            && !unused.remove(&*format!("{area}.{name}"))
        {
            problems.push(format!("{path}: a handler calls {name}, which checks no principal"));
        }
    }
    problems.extend(unused.iter().map(|name| format!("{name} no longer needs to be in UNCHECKED")));
    problems
}

/// Reports code that this lint expects and cannot find, so that a move or rename cannot disable it.
fn missing_code(
    functions: &[Function],
    handlers: &[String],
    types: &BTreeMap<&str, &str>,
) -> Vec<String> {
    let mut problems = Vec::new();
    for check in CHECKS {
        if !functions.iter().any(|it| it.area == "authorizer" && it.name == *check) {
            problems.push(format!("the authorizer has no method {check}"));
        }
    }
    let exposed = || functions.iter().filter(|it| it.is_exposed);
    for area in functions.iter().map(|it| &it.area).collect::<BTreeSet<_>>() {
        if !exposed().any(|it| it.area == *area) {
            problems.push(format!("Service holds no type with public methods for {SERVICE}{area}"));
        }
    }
    for (protocol, code) in PROTOCOLS.iter().zip(handlers) {
        if !exposed().any(|it| is_called(code, &it.name, types)) {
            problems.push(format!("found no call from {protocol}/ to service/"));
        }
    }
    problems
}

#[test]
fn handlers_reach_data_only_with_a_checked_principal() {
    let unchecked: Vec<&str> = UNCHECKED.iter().flat_map(|(_, names)| *names).copied().collect();
    assert_no_problems(violations(&files(&[".rs"]), &unchecked));
}

const PRINCIPAL: &str = "principal: &Principal";

fn method(owner: &str, name: &str, parameter: &str, body: &str) -> String {
    format!(
        "impl {owner} {{\n    pub(crate) fn {name}(&self, {parameter}) {{\n        {body}\n    }}\n}}\n"
    )
}

/// Returns a valid service with this code added to its `topics` area and to its handlers.
fn example(topics: &str, handler: &str) -> Vec<File> {
    let service =
        "struct Service {\n    authorizer: Arc<Authorizer>,\n    topics: Arc<Topics>,\n}\n";
    let checks: String = CHECKS.iter().map(|it| method("Authorizer", it, PRINCIPAL, "")).collect();
    let permits = method("Authorizer", "permits", PRINCIPAL, "self.is_allowed(principal)");
    let list = method("Topics", "list", PRINCIPAL, "self.authorizer\n.authorize(principal)");
    let state = "struct Topics {\n    authorizer: Arc<Authorizer>,\n}\n";
    let file = |path: &str, text| File { path: format!("broker/service/src/{path}.rs"), text };
    let mut files = vec![
        file("service/mod", service.to_owned() + &method("Service", "topics", "", "&self.topics")),
        file("service/authorizer/mod", checks.replace("(crate)", "(super)") + &permits),
        file("service/topics/mod", state.to_owned() + &list),
        file("service/topics/added", topics.to_owned()),
    ];
    let handler = format!("service.topics().list(&caller); {handler}");
    files.extend(PROTOCOLS.map(|it| file(&format!("{it}/mod"), handler.clone())));
    files
}

#[test]
fn each_authorization_bypass_is_reported() {
    let problems = |topics: &str, handler| violations(&example(topics, handler), &[]).len();
    let read = |parameter, body| method("Topics", "read", parameter, body);
    let call = "topics.read(&caller)";
    assert_eq!(problems(&read(PRINCIPAL, "self.list(principal)"), call), 0);
    assert_eq!(problems(&read(PRINCIPAL, "self.authorizer.permits(principal)"), call), 0);

    assert_eq!(problems(&read("topic: &str", "self.node.read(topic)"), call), 1);
    assert_eq!(problems(&read("topic: &str", ""), "forward(Topics::read)"), 1);
    assert_eq!(problems(&read(PRINCIPAL, "self.node.read() // self.list(principal)"), call), 1);
    // A checked method elsewhere has the same name.
    assert_eq!(problems(&read(PRINCIPAL, "self.node.list(principal)"), call), 1);
    assert_eq!(problems(&method("Topics", "permits", PRINCIPAL, ""), "topics.permits(it)"), 1);
    assert_eq!(problems(&method("Topics", "authorize", PRINCIPAL, ""), ""), 1);
    assert_eq!(problems("struct Service {\n    pub(crate) node: Node,\n}\n", ""), 1);
    assert_eq!(problems("struct Topics {\n    pub(crate) node: Node,\n}\n", ""), 1);
    assert_eq!(problems("", "Principal::authenticated(name, AuthMethod::AdminSocket)"), 1);
}

#[test]
fn moved_or_renamed_code_fails_the_lint() {
    assert_no_problems(violations(&example("", ""), &[]));
    for name in ["broker", "src/service", "kafka", "struct Service", "impl Topics", "may_see"] {
        let rename = |text: String| text.replace(name, &format!("{name}2"));
        let renamed = |it: File| File { path: rename(it.path), text: rename(it.text) };
        let sources: Vec<File> = example("", "").into_iter().map(renamed).collect();
        assert!(!violations(&sources, &[]).is_empty(), "{name}");
    }
}
