//! The `broker` binary's log, as text or JSON on standard error.
//!
//! Messages and fields quote names that clients choose. They are all escaped here, so that none can
//! start a line of its own or send commands to a terminal.

use std::fmt;
use std::io::{self, IsTerminal, Write};

use highwater_broker::config::{Config, LogFormat};
use highwater_wire::escape;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{DefaultFields, Writer};

/// The crates behind `highwater_broker`. Log targets start with their names.
const CRATES: [&str; 6] = [
    "highwater_broker_core",
    "highwater_broker_features",
    "highwater_broker_grpc",
    "highwater_broker_kafka",
    "highwater_broker_service",
    "highwater_broker_web",
];
/// Modules whose submodules may have other paths than in released versions.
const REGROUPED_MODULES: [&str; 3] = ["cluster", "replica", "service"];

/// Sets up logging. `RUST_LOG` takes precedence over `log.level`.
pub(crate) fn start(config: &Config) {
    let overriding = std::env::var(EnvFilter::DEFAULT_ENV).ok().filter(|it| !it.is_empty());
    let parsed = overriding.map(|it| EnvFilter::try_new(expand_directives(&it))).transpose();
    let error = parsed.as_ref().err().map(ToString::to_string);
    let configured = || EnvFilter::new(expand_directives(&config.log.level));
    let filter = parsed.ok().flatten().unwrap_or_else(configured);
    // Module paths help only a reader who is debugging, and wants to narrow the filter.
    let is_verbose = filter.max_level_hint().is_none_or(|level| level > LevelFilter::INFO);
    let is_terminal = io::stderr().is_terminal();
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        // Internal errors are reported with `eprintln!`, which panics if the log is on a full disk.
        .log_internal_errors(false)
        .with_ansi(is_terminal);
    match (config.log.format, is_terminal) {
        (LogFormat::Json, _) | (LogFormat::Auto, false) => {
            builder.with_writer(|| EscapedJson).json().flatten_event(true).init();
        }
        (LogFormat::Pretty, _) | (LogFormat::Auto, true) => {
            builder
                .with_writer(io::stderr)
                .with_target(is_verbose)
                .fmt_fields(EscapedFields)
                .init();
        }
    }
    if let Some(error) = error {
        tracing::warn!(error, "ignoring RUST_LOG, which is not a level or a filter");
    }
}

/// Applies each directive for `highwater_broker::MODULE` to that module in all of [`CRATES`].
fn expand_directives(directives: &str) -> String {
    let relative =
        directives.split(',').filter_map(|it| it.trim().strip_prefix("highwater_broker::"));
    // The last directive for a target wins, so the user's own come last.
    let mut expanded: Vec<String> = relative
        .clone()
        .filter_map(widen_directive)
        .chain(relative.map(str::to_owned))
        .flat_map(|directive| CRATES.map(|name| format!("{name}::{directive}")))
        .collect();
    // A misspelled level is read as a target, and must not silence warnings.
    expanded.extend(["warn", directives].map(str::to_owned));
    expanded.join(",")
}

/// Extends a request for detail from part of a regrouped module to the whole module. A quieter
/// level is not extended, because that would hide unrelated warnings.
fn widen_directive(directive: &str) -> Option<String> {
    let (path, level) = directive.split_once('=').unwrap_or((directive, "trace"));
    let (module, _) = path.split_once("::")?;
    let is_verbose = level.parse::<LevelFilter>().ok()? >= LevelFilter::INFO;
    (is_verbose && REGROUPED_MODULES.contains(&module)).then(|| format!("{module}={level}"))
}

/// Formats the message and the fields of a text line.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'writer>, fields: R) -> fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        out.write_str(&escape::line(&text))
    }
}

/// Writes JSON lines to standard error. JSON itself escapes only the controls below U+0020.
struct EscapedJson;

impl Write for EscapedJson {
    /// The subscriber passes each line in one call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        io::stderr().write_all(escape::lines(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}
