//! The `broker` binary: reads the configuration, runs one broker, and maps the outcome to an exit
//! code.
//!
//! Exit codes: 0 for a requested shutdown, 1 for a runtime failure, 2 for an invalid configuration.

mod logging;

use std::ffi::c_long;
use std::io::Write;
use std::net::SocketAddr;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches};
use highwater_broker::config::{BuildInfo, Command, CommandLine, Config, ConfigCommand};
use highwater_broker::{Broker, StartError, certificate_warnings, open_files, service_manager};
use highwater_wire::escape;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Each incoming batch is a large, short-lived allocation. The C library's allocator returns such
/// blocks to the kernel, which zeroes them again for the next batch (ADR 15).
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long freed memory stays resident. Batches vary in size, so mimalloc's default of a second
/// would double a loaded node's memory.
const PURGE_DELAY_MS: c_long = 100;
/// How often an idle node returns freed memory to the system.
const PURGE_INTERVAL: Duration = Duration::from_secs(1);

/// A runtime failure of the machine or the data.
const EXIT_FAULT: u8 = 1;
/// An invalid configuration.
const EXIT_CONFIG: u8 = 2;

/// How often a node reports to the service manager what it is waiting for.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// The time that a shutdown may need beyond `node.shutdown_ms_max`, to sync and close connections.
const EXIT_TIME_MAX: Duration = Duration::from_secs(30);

fn main() -> ExitCode {
    // First, because mimalloc does not synchronize its options.
    if std::env::var_os("MIMALLOC_PURGE_DELAY").is_none() {
        mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, PURGE_DELAY_MS);
    }
    let command_line = parse_command_line();
    // Skipping such a variable would select the default, such as another data directory.
    if let Some((name, _)) = std::env::vars_os().find(|(name, value)| {
        name.as_encoded_bytes().starts_with(b"HIGHWATER_") && value.to_str().is_none()
    }) {
        let message = format!("the value of {} is not valid UTF-8", name.display());
        return exit_with_error(EXIT_CONFIG, &message);
    }
    let mut config = match load_config(&command_line) {
        Ok(config) => config,
        Err(why) => return exit_with_error(EXIT_CONFIG, &why),
    };
    config.build = BuildInfo { commit: env!("HIGHWATER_COMMIT"), is_optimized: cfg!(optimized) };
    match command_line.invocation.command {
        Some(Command::Config { command: ConfigCommand::Check }) => {
            check(&config, command_line.cluster)
        }
        _ if command_line.cluster => {
            exit_with_error(EXIT_CONFIG, "--cluster applies only to 'broker config check'")
        }
        Some(Command::Config { command: ConfigCommand::Print }) => print(&config),
        None => run(config),
    }
}

fn load_config(command_line: &CommandLine) -> Result<Config, String> {
    let environment = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
    Config::from_command_line(command_line, environment).map_err(|error| error.to_string())
}

/// Like `CommandLine::parse`, with the commit in `--version`.
fn parse_command_line() -> CommandLine {
    let matches = CommandLine::command().version(env!("HIGHWATER_BUILD")).get_matches();
    CommandLine::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
}

fn exit_with_error(code: u8, why: &str) -> ExitCode {
    // Not `eprintln!`, which panics if the log is on a full disk.
    let _ = writeln!(std::io::stderr(), "broker: {}", escape::lines(why));
    ExitCode::from(code)
}

fn check(config: &Config, against_cluster: bool) -> ExitCode {
    for warning in config.warnings().into_iter().chain(certificate_warnings(config)) {
        eprintln!("warning: {warning}");
    }
    if let Err(error) = Broker::check_files(config) {
        return exit_with_error(EXIT_CONFIG, &error.to_string());
    }
    if against_cluster && let Err(error) = check_cluster(config) {
        return exit_with_error(EXIT_CONFIG, &error.to_string());
    }
    println!("the configuration is valid");
    ExitCode::SUCCESS
}

fn check_cluster(config: &Config) -> Result<(), StartError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    for warning in runtime.block_on(Broker::check_cluster(config))? {
        eprintln!("warning: {}", escape::lines(&warning));
    }
    Ok(())
}

/// Prints every key as TOML, with its meaning, origin and accepted values in comments.
fn print(config: &Config) -> ExitCode {
    let mut text = String::new();
    let mut section = String::new();
    for line in config.lines() {
        let (group, key) = line.key.rsplit_once('.').unwrap_or(("", &line.key));
        if group != section {
            text.push_str(&format!("{}[{group}]\n", if section.is_empty() { "" } else { "\n" }));
            group.clone_into(&mut section);
        }
        text.push_str(&format!("# {}\n", line.description()));
        let (value, origin, values) = (line.value, line.origin, line.values);
        text.push_str(&format!("{key} = {value:?}  # {origin}; accepts {values}\n"));
    }
    match std::io::stdout().write_all(text.as_bytes()) {
        // A reader such as `head` may close the pipe early.
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            exit_with_error(EXIT_FAULT, &format!("cannot print: {error}"))
        }
        _ => ExitCode::SUCCESS,
    }
}

fn run(config: Config) -> ExitCode {
    logging::start(&config);
    if !config.build.is_optimized {
        tracing::warn!(
            "this build is not optimized, and is several times slower than a release; to measure or deploy, build with --release, or set HIGHWATER_BUILD_PROFILE=release for Compose"
        );
    }
    open_files::raise_limit();
    if let Err(error) = highwater_storage::exit_on_read_fault() {
        tracing::warn!(%error, "a failed read of a log will terminate this process without an error message");
    }
    // One more than the number of cores, because one thread may be waiting for the disk.
    let cores = std::thread::available_parallelism().map_or(2, usize::from);
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = match runtime.worker_threads(cores.max(2) + 1).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            return exit_with_error(EXIT_FAULT, &format!("cannot start the runtime: {error}"));
        }
    };
    let code = runtime.block_on(serve(config));
    // A blocked task, such as an fsync on a dead disk, must not prevent the exit.
    runtime.shutdown_background();
    code
}

async fn serve(config: Config) -> ExitCode {
    let mut signals = match Signals::new() {
        Ok(signals) => signals,
        Err(error) => {
            return exit_with_error(EXIT_FAULT, &format!("cannot wait for signals: {error}"));
        }
    };
    // Nothing is acknowledged during startup, so it can be interrupted at any point.
    let started = tokio::select! {
        started = Broker::start(config.clone()) => started,
        name = signals.next() => {
            tracing::info!("{name}: stopping before startup finished");
            return ExitCode::SUCCESS;
        }
    };
    let broker = match started {
        Ok(broker) => Arc::new(broker),
        Err(error @ StartError::Config { .. }) => {
            return exit_with_error(EXIT_CONFIG, &error.to_string());
        }
        Err(error) => return exit_with_error(EXIT_FAULT, &error.to_string()),
    };
    // Startup allocations are small and dense, but later ones are mostly batches. With huge pages,
    // the kernel would zero 2 MiB, mostly unused, on the first touch of each
    // (docs/adr/0015-bodies-without-copies.md).
    highwater_platform::platform().disable_huge_pages();
    service_manager::started();
    let (watched, command_line) = (Arc::clone(&broker), parse_command_line());
    // It may never return, if a source of the configuration is a named pipe.
    tokio::task::spawn_blocking(move || watched.watch_config(move || load_config(&command_line)));
    let announce_ready = async {
        tokio::select! {
            () = broker.wait_ready() => {}
            () = report_startup_status(&broker) => {}
        }
        let ready = ready_line(&broker, &config);
        tracing::info!("{ready}");
        if let Some(url) = console_url(&broker, &config) {
            tracing::info!("open the console at {url}");
        }
        service_manager::status(&ready);
        std::future::pending::<()>().await;
    };
    tokio::select! {
        () = announce_ready => {}
        () = purge_freed_memory() => {}
        why = broker.wait_fatal() => {
            tracing::error!("stopping immediately: {why}");
            let code = if broker.node().is_misconfigured() { EXIT_CONFIG } else { EXIT_FAULT };
            return exit_with_error(code, &why);
        }
        name = signals.next() => tracing::info!("{name}: stopping"),
    }
    if config.node_shutdown_delay_ms > 0 {
        let delay = Duration::from_millis(config.node_shutdown_delay_ms);
        let shutdown = Duration::from_millis(config.node.shutdown_ms_max) + EXIT_TIME_MAX;
        service_manager::delaying_stop(delay + shutdown);
        tokio::select! {
            () = broker.announce_stop() => {}
            why = broker.wait_fatal() => return exit_with_error(EXIT_FAULT, &why),
            name = signals.next() => tracing::info!("{name}: ending the shutdown delay early"),
        }
    }
    service_manager::stopping();
    tokio::select! {
        () = broker.stop() => {
            tracing::info!("stopped");
            ExitCode::SUCCESS
        }
        why = broker.wait_fatal() => exit_with_error(EXIT_FAULT, &why),
        name = signals.next() => exit_with_error(EXIT_FAULT, &format!("second signal ({name}): exiting without finishing the graceful shutdown")),
    }
}

/// Describes the node and its main addresses.
fn ready_line(broker: &Broker, config: &Config) -> String {
    let describe = |bound: SocketAddr, advertised: Option<&str>| match advertised {
        Some(advertised) => format!("{bound} (advertised as {advertised})"),
        None => bound.to_string(),
    };
    let mut parts = vec![
        format!("ready: node {}", broker.node().id()),
        format!("cluster {}", broker.node().shared_view().cluster_id),
        format!(
            "clients on {}",
            describe(broker.client_addr(), config.listen.advertise.as_deref())
        ),
    ];
    if let Some(bound) = broker.kafka_addr() {
        parts.push(format!("Kafka on {}", describe(bound, config.kafka.advertise.as_deref())));
    }
    if let Some(bound) = broker.schema_registry_addr() {
        parts.push(format!("schema registry on {bound}"));
    }
    parts.push(format!("health and metrics on {}", broker.http_addr()));
    parts.extend(console_url(broker, config).map(|url| format!("console on {url}")));
    parts.join(", ")
}

/// Returns the URL of the console and the HTTP API, if this node serves them.
fn console_url(broker: &Broker, config: &Config) -> Option<String> {
    let bound = broker.web_addr()?;
    let scheme = if config.tls.cert_file.is_some() { "https" } else { "http" };
    let address = config.web.advertise.clone().unwrap_or_else(|| bound.to_string());
    Some(format!("{scheme}://{address}"))
}

/// Reports to the service manager what the node is waiting for, until dropped.
async fn report_startup_status(broker: &Broker) {
    loop {
        if let Some(waiting) = broker.node().ready_state().first_waiting() {
            service_manager::status(waiting);
        }
        tokio::time::sleep(STATUS_INTERVAL).await;
    }
}

/// Returns freed memory to the system, until dropped. mimalloc does so only while threads allocate,
/// so a node would keep the memory of its last burst.
async fn purge_freed_memory() {
    loop {
        tokio::time::sleep(PURGE_INTERVAL).await;
        mimalloc::collect(false);
    }
}

/// The signals that ask the process to stop.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn new() -> std::io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        Ok(Self { terminate, interrupt: signal(SignalKind::interrupt())? })
    }

    /// Waits for the next signal and returns its name.
    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
        }
    }
}
