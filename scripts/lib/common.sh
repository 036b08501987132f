# shellcheck shell=bash
# What the scripts share: building the binaries, and three brokers on loopback. Sourced, never run.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
profile=${PROFILE:-release}
nodes=(1 2 3)
declare -A waiter=()
# What goes before the commands of a client, and by node before that of the broker: to run them somewhere else, as in a network of their own.
client=(env)
declare -A place=()
# The seeds of nodes that join a running cluster.
declare -A seeds_of=()
# The IDs of nodes that run a copy of another node's data directory.
declare -A node_ids=()
# If set, each node cycles through 1, 2 and 8 workers as it restarts, beginning where this number selects.
workers_seed=''
declare -A start_count=()
# More for `cargo build`.
build_flags=()
# Functions to call, with the exit status, before the work folder goes.
at_exit=()
port_claims=()

say() { printf '%s\n' "$*" >&2; }
# Says what is wrong and ends; said once more below the logs that follow, where one looks first.
die() { why=$*; say "error: $why"; exit 1; }

# Exits with 77, which means "not checked": the machine lacks something that cannot be installed,
# such as an operating system or a privilege.
unsupported() { say "skipped: $*"; exit 77; }
# Reports a missing tool or input. CI installs everything, so there this is a failure.
skip() { if [ "${CI:-}" = true ]; then die "$@"; else unsupported "$@"; fi; }

# Runs apt-get if that may install something: in CI. Others are told what to install.
apt() {
    [ "${CI:-}" = true ] && command -v apt-get >/dev/null || return 1
    # Scripts run side by side, and `apt-get update` does not wait for its lock.
    flock "${TMPDIR:-/tmp}/highwater-apt.lock" apt-get -qq -o DPkg::Lock::Timeout=60 "$@" >/dev/null 2>&1
}

# Installs Debian's package $2 unless the command $1 is there.
need() {
    command -v "$1" >/dev/null && return
    { apt update && apt install -y --no-install-recommends "$2"; } || skip "$1 is not there: install the package $2"
}

# Skips unless the command after $2 prints version $2 of program $1, or a later one.
need_version() {
    local found
    found=$("${@:3}" 2>/dev/null | grep -Eo '[0-9]+(\.[0-9]+)*' | head -n 1) || true
    printf '%s\n' "$2" "$found" | sort -VC || skip "install $1 $2 or later (found: ${found:-none})"
}
need_go() { need_version Go 1.27 go version; }
need_node() { need_version Node.js 26 node --version; }
need_python() { need_version Python 3.15 python3 --version; }
need_java() { need_version JDK 25 javac --version; }
need_maven() { need_java; need_version Maven 3.10 mvn --batch-mode --version; }

# Sets `promtool` to the path of that program.
need_promtool() {
    local tools=${CARGO_TARGET_DIR:-$root/target}/tools/prometheus
    promtool=$(command -v promtool || echo "$tools/usr/bin/promtool")
    if ! [ -x "$promtool" ]; then
        # Unpacked, not installed: the package would start a server.
        mkdir -p "$tools"
        { apt update && (cd "$tools" && apt download prometheus && dpkg-deb -x prometheus_*.deb . && rm prometheus_*.deb); } ||
            skip 'promtool is not there: it comes with Prometheus'
    fi
}

# Installs conda-forge's packages into the folder $1, unless it has exactly those. The other arguments
# name them, and may begin with --no-deps.
conda_environment() {
    mkdir -p "$(dirname "$1")"
    {
        # Scripts run side by side.
        flock 9
        [ "$(cat "$1/installed" 2>/dev/null)" != "${*:2}" ] || return 0
        command -v micromamba >/dev/null || skip "install micromamba, which installs: ${*:2}"
        rm -rf "$1"
        micromamba create --quiet --yes --prefix "$1" --override-channels --channel conda-forge "${@:2}" >&2 ||
            skip "cannot install from conda-forge: ${*:2}"
        echo "${*:2}" >"$1/installed"
    } 9>"$1.lock"
}

# Puts grpcurl on the PATH. Compiling it takes minutes, so this is conda-forge's latest build.
need_grpcurl() {
    local tools=${CARGO_TARGET_DIR:-$root/target}/tools/grpcurl
    command -v grpcurl >/dev/null || conda_environment "$tools" --no-deps grpcurl=1.9.3
    PATH=$PATH:$tools/bin
}

# Creates or updates the virtual environment $1 with the requirements in file $2.
python_environment() {
    if cmp -s "$2" "$1/requirements.txt"; then return; fi
    need_python
    # Giving an environment its own pip takes seconds.
    python3 -m venv --clear --without-pip "$1"
    python3 -m pip --python "$1/bin/python" install --quiet --disable-pip-version-check -r "$2" ||
        skip "cannot install $2"
    cp "$2" "$1/requirements.txt"
}

# Copies the dependencies of the Maven project file $2 into $1/lib, unless they are up to date.
maven_dependencies() (
    mkdir -p "$1"
    # Scripts run side by side.
    exec 9>"$1/lock"
    flock 9
    if cmp -s "$2" "$1/installed.xml"; then need_java; return; fi
    need_maven
    rm -rf "${1:?}/lib"
    mvn --quiet --batch-mode --file "$2" dependency:copy-dependencies -DoutputDirectory="$(realpath "$1")/lib" >&2 ||
        skip "cannot install the dependencies of $2"
    cp "$2" "$1/installed.xml"
)

# Installs Kafka's Java client into `kafka_java`, which all scripts share.
kafka_java=${CARGO_TARGET_DIR:-$root/target}/kafka-clients/java
need_kafka_java() { maven_dependencies "$kafka_java" "$root/scripts/kafka/clients.d/java/pom.xml"; }

# Installs the npm packages of .ci/package.json, and sets `node_tools` to their folder.
node_environment() {
    node_tools=${CARGO_TARGET_DIR:-$root/target}/node
    if cmp -s "$root/.ci/package-lock.json" "$node_tools/installed.json"; then return; fi
    need_node
    mkdir -p "$node_tools"
    cp "$root"/.ci/package{,-lock}.json "$node_tools"
    (cd "$node_tools" && npm ci --silent --ignore-scripts --no-audit --no-fund) || skip 'cannot install .ci/package.json'
    cp "$root/.ci/package-lock.json" "$node_tools/installed.json"
}

# Builds the binaries named and sets `bin` to their folder. NO_BUILD=1 takes those that are there.
build() {
    local target flags=(${build_flags[@]+"${build_flags[@]}"}) name
    target=${CARGO_TARGET_DIR:-$root/target}
    bin=$target/$profile
    if [ -n "${NO_BUILD:-}" ]; then
        for name in "$@"; do [ -x "$bin/$name" ] || die "$bin/$name does not exist"; done
        return
    fi
    for name in "$@"; do flags+=(--bin "$name"); done
    # With all libraries and the tests' features, a debug build shares everything with `cargo test`.
    if [ "$profile" = debug ]; then flags+=(--lib --features highwater-dev-features-broker/all); else flags+=(--profile "$profile"); fi
    say "building $* ($profile) ..."
    (cd "$root" && cargo build --workspace --quiet "${flags[@]}") || die "the build failed"
}

# Whether somebody listens on port $1 of this machine.
taken() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# Sets `base_port`: the first client port. Each node takes six ports, and the next node's begin ten
# higher. The range lies between the ports of the Rust tests and the ephemeral ports.
choose_ports() {
    local tries node part claim
    base_port=${BASE_PORT:-}
    [ -z "$base_port" ] || return 0
    for ((tries = 0; tries < 50; tries++)); do
        base_port=$((22000 + RANDOM % 100 * 100))
        for node in "${nodes[@]}"; do
            for part in 0 1 2 3 4 5; do
                if taken $(($(client_port "$node") + part)); then continue 3; fi
            done
        done
        # Another script's ports are free while its nodes are stopped, so each script claims its
        # range with a link to its own process.
        claim=${TMPDIR:-/tmp}/highwater-ports-$base_port
        [ ! -L "$claim" ] || kill -0 "$(readlink "$claim")" 2>/dev/null || rm -f "$claim" 2>/dev/null || continue
        ln -s $$ "$claim" 2>/dev/null || continue
        port_claims+=("$claim")
        return 0
    done
    die "no free ports found; set BASE_PORT"
}

client_port() { echo $((base_port + 10 * ($1 - 1))); }
host() { echo 127.0.0.1; }

# The addresses of all nodes, by the port $1 above a node's first, with commas.
addresses() {
    local node list=()
    for node in "${nodes[@]}"; do list+=("$(host "$node"):$(($(client_port "$node") + $1))"); done
    (IFS=,; echo "${list[*]}")
}
servers() { addresses 0; }

# Chooses ports, makes `work`, a folder for data and logs, and removes it and every broker on the way out. A failed run keeps its logs.
make_work_folder() {
    choose_ports
    work=$(mktemp -d "${TMPDIR:-/tmp}/highwater-$1.XXXXXX")
    trap clean_up EXIT
    trap 'exit 130' INT TERM
}

clean_up() {
    local status=$? node hook
    trap - EXIT
    for hook in ${at_exit[@]+"${at_exit[@]}"}; do "$hook" "$status" || true; done
    for node in "${!waiter[@]}"; do
        if runs "$node"; then kill -9 "$(cat "$work/node$node.pid")" 2>/dev/null || true; fi
        wait "${waiter[$node]}" 2>/dev/null || true
    done
    rm -f ${port_claims[@]+"${port_claims[@]}"}
    if [ "$status" -ne 0 ] && [ "$status" -ne 77 ] && [ "$status" -ne 130 ]; then
        for node in "${nodes[@]}"; do
            [ -f "$work/node$node.log" ] || continue
            say "--- last lines of node $node"
            tail -n 15 "$work/node$node.log" >&2
        done
        rm -rf "$work"/node?
        say "failed${why:+: $why}; logs are in $work"
    elif [ -n "${KEEP:-}" ]; then
        say "kept $work"
    else
        rm -rf "$work"
    fi
    exit "$status"
}

# Starts node $1 on its data in $work. The seed list is the same for all, which founds the cluster once.
start_node() {
    local port node=$1 address help optional=() worker_counts=(1 2 8)
    rm -f "$work/node$node.pid"
    port=$(client_port "$node") address=$(host "$node")
    # Some scripts run an older build, which lacks these flags.
    help=$("$bin/broker" --help)
    if [[ $help == *--schema-listen* ]]; then optional+=(--schema-listen "$address:$((port + 5))"); fi
    if [[ -n $workers_seed && $help == *--workers* ]]; then
        start_count[$node]=$((${start_count[$node]:-0} + 1))
        optional+=(--workers "${worker_counts[(workers_seed + node + ${start_count[$node]}) % 3]}")
    fi
    # A shell of its own waits for the broker, so that its end is noted in the log and not announced on the terminal.
    (
        # shellcheck disable=SC2086
        ${place[$node]:-} "$bin/broker" --node-id "${node_ids[$node]:-$node}" --data-dir "$work/node$node" \
            --listen "$address:$port" --internal-listen "$address:$((port + 1))" \
            --http-listen "$address:$((port + 2))" --kafka-listen "$address:$((port + 3))" \
            --web-listen "$address:$((port + 4))" ${optional[@]+"${optional[@]}"} --seeds "${seeds_of[$node]:-$(addresses 1)}" &
        echo $! >"$work/node$node.pid"
        wait $!
    ) >>"$work/node$node.log" 2>&1 </dev/null &
    waiter[$node]=$!
    while [ ! -s "$work/node$node.pid" ]; do sleep 0.01; done
}

start_all() { local node; for node in "${nodes[@]}"; do start_node "$node"; done; }

# Whether node $1 runs.
runs() { [ -n "${waiter[$1]:-}" ] && kill -0 "${waiter[$1]}" 2>/dev/null; }

# Ends node $1 as a power button would (KILL) or in good order (TERM), and waits until it is gone.
stop_node() {
    local node=$1 signal=$2 status=0
    kill "-$signal" "$(cat "$work/node$node.pid")" 2>/dev/null || true
    wait "${waiter[$node]}" || status=$?
    unset "waiter[$node]"
    rm -f "$work/node$node.pid"
    if [ "$signal" = TERM ] && [ "$status" -ne 0 ]; then
        die "node $node answered SIGTERM with exit code $status"
    fi
}

wait_healthy() {
    local report
    report=$("${client[@]}" "$bin/broker-cli" --server "$(servers)" --timeout "${1:-60s}" cluster health --wait) ||
        die "the cluster did not become healthy: $report"
}

# Waits until the consumer groups named after $1, the brokers, have nothing left to read: what follows from the last events is done.
wait_groups_done() {
    local brokers=$1 group deadline=$((SECONDS + 120))
    shift
    for group in "$@"; do
        until "$bin/broker-cli" --server "$brokers" --timeout 20s group lag "$group" -o json 2>/dev/null |
            awk 'BEGIN{RS=","} /"lag":/{sub(/.*"lag":/,""); n++; s+=($0 ~ /null/ ? 1 : $0)} END{exit !(n>0 && s==0)}'; do
            [ "$SECONDS" -lt "$deadline" ] || die "group $group is not done"
            sleep 0.2
        done
    done
}
