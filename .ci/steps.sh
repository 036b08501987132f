# shellcheck shell=bash
# The steps of .ci/run, which sources this file. Step NAME is the function step_NAME. It stops at
# its first error, and exit code 77 means that it was skipped, wholly or in part.

export CARGO_TERM_COLOR=never INSTA_UPDATE=no
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
# Maven exits before the optimising compiler pays off.
export MAVEN_OPTS=${MAVEN_OPTS:--XX:TieredStopAtLevel=1}
# The scripts run the tests' own build, in which assertions are on.
export PROFILE=${PROFILE:-debug}
if [ -z "${HIGHWATER_TEST_DATA:-}" ] && [ -d ../shared/data ]; then
    export HIGHWATER_TEST_DATA=$PWD/../shared/data
fi

quick_tier=(fmt lists scripts clippy lints unit)
# What follows the builds in the default and the full tier.
checks=(
    rebuilds test cluster portable machine upgrade
    samples libraries objectstorage storeddata packages compatibility archive compose console http
    flights powerloss defaults chaos combined kafka composeflights
    scripts typescript deny advisories patch clippy doc instructions
)
default_tier=(tools fmt lists build "${checks[@]}")
# What other steps of the full tier need, so every part of it begins with these.
prerequisites=(tools build release)
full_tier=(
    "${prerequisites[@]}" fmt lists "${checks[@]}"
    slow damage filesystems backups copies switches
    kafkacopy kafkadiff scenarios1 scenarios2 schemasuites stores kafkasuites
    shop httpclients quotas kubernetes ecosystem exactlyonce migrations avro
    cross generated fuzzbuild cargoinstall crates asan tutorialbuild tutorial
)

# Brokers under test mostly wait, so some steps run in lanes, beside the others. Each lane runs its
# steps in order. A tier waits for such a step where it lists it; `+STEP` makes a lane wait for one.
lanes=(
    # The steps up to `packages` install tools that the fault runs share.
    '+build +release samples libraries objectstorage storeddata packages console http compatibility'
    # The combined workload needs two processors. Beside other steps, its nodes report `node_starved`.
    '+cluster +packages chaos +kafka +compatibility combined'
    '+cluster +packages flights powerloss defaults kafka'
    # It takes less time than the build. In an idle lane it would starve, and then run alone.
    '+tools clippy'
    '+kafka kafkacopy kafkadiff scenarios1 scenarios2'
    '+kafka schemasuites stores kafkasuites'
)
# These lanes run at the lowest priority, so none of their steps may have a deadline.
idle_lanes=(
    '+tools scripts typescript deny advisories patch +build +release instructions cross tutorialbuild asan'
    '+clippy doc'
)

# With CI_BASE, a step listed here runs only if a changed path starts with one of its prefixes, or
# with a common one.
common_paths='.ci/ scripts/ Cargo. rust-toolchain.toml'
broker_paths='broker/ platform/ storage/ proto/ transport/'
web_paths='broker/web/src/web broker/service/src/service'
tutorial_paths='docs/tutorial/ client/ broker/Cargo.toml broker/src/ broker/raft/ broker/core/src/replica/'
declare -A paths=(
    [deny]='deny.toml'
    [advisories]='deny.toml'
    [asan]='platform/ storage/'
    [instructions]='proto/wire/src/batch storage/src/log broker/core/src/replica/ broker/raft/'
    [flights]="$broker_paths client/"
    [powerloss]='platform/ storage/ broker/raft/ broker/core/'
    [chaos]='platform/ storage/ broker/raft/ broker/core/ broker/features/ broker/kafka/src/kafka broker/service/src/service'
    [combined]="$broker_paths client/ cli/ deploy/prometheus/"
    [libraries]="$broker_paths client/ cli/ docs/guides/ examples/shop/"
    [defaults]="$broker_paths client/ cli/"
    [kafka]=$broker_paths
    [http]="$web_paths deploy/nginx/"
    [typescript]="$web_paths proto/protos/highwater/pubsub/ client/typescript/ examples/shop/shipping/"
    [console]=$web_paths
    [packages]='cli/ deploy/ docs/ broker/service/src/config broker/src/http broker/core/src/metrics'
    [portable]="$broker_paths cli/"
    [upgrade]="$broker_paths client/ cli/"
    [storeddata]="$broker_paths client/ cli/"
    [objectstorage]="$broker_paths client/ cli/"
    [patch]='docs/tutorial/ broker/raft/'
    [tutorialbuild]=$tutorial_paths
    [tutorial]=$tutorial_paths
    [compose]='Dockerfile .dockerignore docker-compose .env README.md broker/ client/ cli/'
    [composeflights]='Dockerfile docker-compose.yml .env broker/service/src/config'
)

# The default tier checks each feature once. The others add seeds, clients and releases.
is_brief() { [ "$tier" = default ]; }

have() { command -v "$1" >/dev/null 2>&1; }

# Runs the scripts named, on the binaries of the build step. A skip does not stop the others.
run_scripts() {
    local script status skipped=()
    for script in "$@"; do
        status=0
        NO_BUILD=1 "scripts/$script" || status=$?
        case $status in
        0) ;;
        77) skipped+=("$script") ;;
        *) return "$status" ;;
        esac
    done
    [ ${#skipped[@]} -eq 0 ] || unsupported "all or part of: ${skipped[*]}"
}

# A C compiler is the one thing that cargo cannot bring.
step_tools() {
    if ! have cc && [ "${CI:-}" = true ] && have apt-get; then
        apt-get update -qq && apt-get install -y -qq gcc libc6-dev
    fi
    [ -d "${HIGHWATER_TEST_DATA:-.}" ] || { echo "HIGHWATER_TEST_DATA is not a directory: $HIGHWATER_TEST_DATA"; return 1; }
    have cc || { echo 'a C compiler is missing: install gcc'; return 1; }
    cargo --version
    rustc --version
    cargo fmt --version
    cargo clippy --version
    cargo fetch --locked
}

step_fmt() { cargo fmt --all --check; }

# Lists that would otherwise go stale unnoticed: the path filters, the index of scripts, and the
# requirements of ignored tests.
step_lists() {
    local script need
    {
        stale_lists
        while read -r script; do
            grep -qF "](${script#scripts/})" scripts/README.md || echo "scripts/README.md has no link to $script"
        done < <(repository_files scripts ':!scripts/*.d/*' ':!*.md')
        while read -r need; do
            [ -n "${probes[$need]:-}" ] || grep -qF "run_ignored '$need'" .ci/steps.sh ||
                echo "no step runs the tests that need $need"
        done < <(git grep -h '#\[ignore = "needs ' -- '*.rs' | sed 's/.*"needs \(.*\)".*/\1/' | sort -u)
    } >"$work/stale"
    ! grep . "$work/stale"
}

# Makes Cargo run Clippy as `cargo clippy` does, so that rustdoc can reuse the crates that it has
# checked. A target directory of their own keeps both from holding the tests' lock. They read no
# object files, so `true` stands in for the compiler of C dependencies.
use_clippy() {
    export CARGO_TARGET_DIR=$CARGO_TARGET_DIR/check CC=true CXX=true AR=true
    export RUSTC_WORKSPACE_WRAPPER=clippy-driver CARGO_BUILD_WARNINGS=deny
    features=highwater-dev-features-broker/all
    # The drivers for other brokers add many crates, so the default tier checks them only after a change.
    if ! is_brief || ! git diff --quiet "${CI_BASE:-HEAD~}" -- bench Cargo.lock; then features+=,highwater-bench/compare; fi
}

step_clippy() {
    use_clippy
    cargo check --workspace --all-targets --features "$features" --locked --quiet
}

# Installs .ci/requirements.txt into `venv`.
need_linters() {
    venv=$CARGO_TARGET_DIR/lint
    [ "${CI:-}" = true ] || [ -d "$venv" ] || skip 'the linters are not installed: run CI=true .ci/run scripts once'
    (source scripts/lib/common.sh && python_environment "$venv" .ci/requirements.txt)
}

# Python that predates the type check. All other Python, except tests, must pass `mypy --strict`.
untyped_python='^scripts/(packaging/chart|kafka/(clients|diff|suites|secured))\.d/('
untyped_python+='check|aiokafka_client|librdkafka_client|administration|diff|differences|groups|scripts|wire|service|billing)\.py$'
# The step `libraries` type-checks what imports the Python library.
library_python='^(client/python|examples/shop)/'
python_tests='/test_[^/]*\.py$|^scripts/kafka-copy\.d/check(_mirror)?\.py$'

# Lints every script, found by its extension or its first line, and runs the scripts' unit tests.
# Shell libraries are given variables by the scripts that read them.
step_scripts() {
    local file folder shell=() python=()
    local -A typed=()
    need_linters
    while read -r file; do
        [ -f "$file" ] || continue
        case $file:$(head -n 1 "$file" | tr -d '\0') in
        *.py:* | *:'#!'*python*) python+=("$file") ;;
        *.sh:* | *:'#!'*sh | *:'# shellcheck shell'*) shell+=("$file") ;;
        esac
    done < <(repository_files . ':!storage/benches/sync_cost.py')
    "$venv/bin/shellcheck" --external-sources --source-path SCRIPTDIR --severity warning --exclude SC1007,SC2034,SC2154 "${shell[@]}"
    "$venv/bin/ruff" check --quiet --no-cache "${python[@]}"
    for file in "${python[@]}"; do
        [[ $file =~ $untyped_python|$library_python|$python_tests ]] || typed[$(dirname "$file")]+=$file$'\n'
    done
    # One run for each folder, because modules of different scripts may have the same name. A
    # script finds its modules in the folder NAME.d beside it.
    for folder in "${!typed[@]}"; do
        mapfile -t python < <(printf %s "${typed[$folder]}")
        MYPYPATH=$(IFS=:; echo "${python[*]/%/.d}") \
            "$venv/bin/mypy" --config-file .ci/mypy.ini --strict --scripts-are-modules --cache-dir "$venv/mypy-cache" "${python[@]}"
    done
    # The tests of the console, the HTTP API, the schema registry and the Python library need a cluster.
    for folder in $(repository_files '*/test_*.py' ':!scripts/http/' ':!scripts/kafka/schema-suites.d' ':!client/python' | sed 's|/[^/]*$||' | sort -u); do
        "$venv/bin/python" -B -m unittest discover --quiet --start-directory "$folder" 2>&1 | tee "$work/unittest"
        grep -q '^Ran [1-9]' "$work/unittest" || { echo "no test ran in $folder"; return 1; }
    done
}

# eslint on all JavaScript and TypeScript, buf lint on the publish/subscribe API, and tsc on the
# programs that use generated clients.
step_typescript() { scripts/http/clients --lint; }

# The documentation has no warning.
step_doc() {
    use_clippy
    cargo doc --workspace --no-deps --features "$features" --locked --quiet
}

# The quick tier's parts of the test step: the repository's own lints, and the unit tests.
step_lints() { cargo test --locked --quiet --package highwater-conventions --test it; }
step_unit() { cargo test --workspace --locked --quiet --no-fail-fast --lib --bins -- --skip simulation::; }

# Fewer than .cargo/config.toml sets on two processors, because other steps run beside the tests.
test_threads=${RUST_TEST_THREADS:-$((2 * $(getconf _NPROCESSORS_ONLN)))}

# One build for the tests and the scripts. Without --tests, the dependencies would get other
# features than in `cargo test`, and everything would be compiled twice.
step_build() { cargo build --workspace --locked --quiet --bins --tests --examples; }

# The programs of the end-to-end steps, if PROFILE is not `debug`.
step_release() {
    [ "$PROFILE" != debug ] || { echo 'set PROFILE=release for this step'; return 1; }
    # With the real commit, each commit would compile the CLI again.
    HIGHWATER_COMMIT=dev cargo build --workspace --locked --quiet --bins --profile "$PROFILE" --features highwater-broker/instructions
}

# After the build, no test command in CONTRIBUTING.md compiles anything.
step_rebuilds() {
    local package
    for package in $(sed -n 's/.*cargo test -p \([a-z-]*\).*/\1/p' CONTRIBUTING.md | sort -u); do
        cargo test --locked --package "$package" --no-run 2>"$work/rebuilt"
        if grep Compiling "$work/rebuilt"; then
            echo "'cargo test -p $package' selects other features than the workspace: add them to tests/dev-features/Cargo.toml"
            return 1
        fi
    done
}

# Runs one of the README's commands. The simulators start at another seed than by default.
readme_tests() {
    export HIGHWATER_SIMULATION_FIRST=1000
    is_brief || export HIGHWATER_SIMULATION_SEEDS=${SIMULATION_SEEDS:-30} \
        HIGHWATER_ACCESS_SEEDS=0..2 HIGHWATER_BACKUP_SEEDS=0..3 HIGHWATER_LOG_CASES=4000
    RUST_TEST_THREADS=$test_threads cargo --locked "$1"
}
step_test() { readme_tests test-quick; }
step_cluster() { readme_tests test-cluster; }

# Large-scale tests, and those that wait for a long timeout.
step_slow() { RUST_TEST_THREADS=$test_threads run_ignored 'more time'; }

# Tests on the platform implementation that macOS uses.
step_portable() {
    [ "$tier" != full ] || set -- --all
    RUST_TEST_THREADS=$test_threads scripts/platforms/portable-tests "$@"
}

# A type check for macOS and ARM Linux.
step_cross() { scripts/platforms/cross-check; }

# Runs the tests marked #[ignore = "needs NEED"] for each NEED given, and fails unless all of them ran.
run_ignored() {
    local need found names=()
    for need in "$@"; do
        mapfile -t found < <(git grep -h -A 1 -F "#[ignore = \"needs $need\"]" -- '*.rs' | sed -n 's/.*fn \([a-z0-9_]*\)(.*/\1/p')
        [ ${#found[@]} -gt 0 ] || { echo "no test needs $need"; return 1; }
        names+=("${found[@]}")
    done
    run_tests "${names[@]}"
}

# Runs the ignored tests named, and fails unless all of them ran.
run_tests() {
    local log=$work/ignored
    cargo test --workspace --locked --tests --no-fail-fast -- --ignored "$@" | tee "$log"
    [ "$(awk '/^test result: ok/ { n += $4 } END { print n + 0 }' "$log")" -eq $# ] || { echo "expected $# tests to run"; return 1; }
}

can_mount() { mkdir -p "$work/mount" && mount "$@" "$work/mount" && umount "$work/mount"; }
can_mount_loop() { truncate -s 16M "$work/image" && mkfs.ext4 -q -F "$work/image" && can_mount -o loop "$work/image"; }
can_mount_xfs() { truncate -s 320M "$work/xfs" && mkfs.xfs -q -f "$work/xfs" && can_mount -o loop "$work/xfs"; }
# Outside CI, the probe reports a missing package.
need_xfs() { ! can_mount_loop >/dev/null 2>&1 || (source scripts/lib/common.sh && need mkfs.xfs xfsprogs) || [ $? -eq 77 ]; }
can_mount_overlay() { mkdir -p "$work"/{upper,lower} && can_mount -t overlay -o "lowerdir=$work/upper:$work/lower" overlay; }
has_shm() { [ "$(stat -f -c %T /dev/shm)" = tmpfs ]; }
# The test takes the source address of the default route.
has_address() { awk '$2 == "00000000" { found = 1 } END { exit !found }' /proc/net/route; }

declare -A probes=(
    ['permission to mount a tmpfs']='can_mount -t tmpfs tmpfs'
    ['permission to mount a loop device']=can_mount_loop
    ['permission to mount overlayfs']=can_mount_overlay
    ['xfsprogs and permission to mount XFS']=can_mount_xfs
    ['a tmpfs at /dev/shm']=has_shm
    ['a non-loopback address']=has_address
)

# The tests that need something from the machine. Runs those that it can, and reports the others.
step_machine() {
    local need available=() missing=
    need_xfs
    for need in "${!probes[@]}"; do
        if ${probes[$need]} >/dev/null 2>&1; then available+=("$need"); else missing+="; $need"; fi
    done
    # Other steps create mount namespaces. Those would copy the tests' mounts, and keep them alive.
    if unshare --mount true 2>/dev/null; then cargo() { unshare --mount cargo "$@"; }; fi
    [ ${#available[@]} -eq 0 ] || RUST_TEST_THREADS=$test_threads run_ignored "${available[@]}"
    [ -z "$missing" ] || unsupported "some tests did not run. They need: ${missing#; }"
}

# Prints the releases to check: all of them, or the oldest and the newest.
releases() { if is_brief; then scripts/compatibility/releases --list | sed -n '1p; $p'; else scripts/compatibility/releases --list; fi; }

# A rolling upgrade from 0.6.0, and a migration from each earlier release. Skipped if their binaries are not available.
step_upgrade() {
    local commits
    mapfile -t commits < <(releases)
    HIGHWATER_RELEASES=$(scripts/compatibility/releases "${commits[@]}")
    export HIGHWATER_RELEASES RUST_TEST_THREADS=$test_threads
    if is_brief; then run_tests "${commits[@]/#/upgrade_from_}" exposed_cluster_stops_upgrading; else run_ignored 'the released binaries'; fi
}

# The mapping's unsafe code under AddressSanitizer: readers that hold slices while segments retire, are cut and written over.
step_asan() {
    [ "$(uname -sm)" = 'Linux x86_64' ] || unsupported "rustc's sanitizer runtime is asked for on Linux and x86_64 only"
    scripts/faults/asan mapping real readers recycle
}

step_deny() {
    need_linters
    "$venv/bin/cargo-deny" check licenses bans sources
}

step_advisories() {
    need_linters
    if "$venv/bin/cargo-deny" check advisories >"$work/advisories" 2>&1; then return; fi
    if grep -q 'failed to fetch advisory database' "$work/advisories"; then unsupported 'cannot fetch the advisory database'; fi
    cat "$work/advisories"
    return 1
}

# Prints the path of the full year of flights, or of the repository's week if there is none or in
# the default tier.
flights_file() {
    local file=$PWD/examples/data/flights-week1.csv.gz
    is_brief || [ ! -f "${HIGHWATER_TEST_DATA:-}/flights.csv.gz" ] || file=$HIGHWATER_TEST_DATA/flights.csv.gz
    echo "${FLIGHTS_FILE:-$file}"
}

# The hot paths' instructions beside their record in docs/performance.
step_instructions() { NO_BUILD=1 scripts/measure/instructions; }

# The data directories and the backup that the releases wrote.
step_storeddata() {
    local commits
    mapfile -t commits < <(releases)
    NO_BUILD=1 scripts/compatibility/stored-data "${commits[@]}"
}

# Tiered storage and backups against MinIO.
step_objectstorage() { NO_BUILD=1 scripts/object-storage/check; }

# The same check against SeaweedFS, and mocks of other stores.
step_stores() {
    local store
    for store in seaweedfs object-lock ceph r2; do NO_BUILD=1 scripts/object-storage/check "$store"; done
}

# The Rust tutorial as a project outside this workspace, with and without its raft patch.
step_patch() { scripts/clients/tutorial --resolve-only; }
step_tutorialbuild() { NO_BUILD=1 scripts/clients/tutorial --build-only; }
step_tutorial() { NO_BUILD=1 scripts/clients/tutorial; }

# Real events through three real processes: a leader killed midway, all restarted, all killed.
step_flights() { NO_BUILD=1 scripts/faults/flights-check --file "$(flights_file)"; }

# Three real processes that lose power at random moments, then a slow disk and a failing one.
step_powerloss() {
    [ "$(uname -s)" = Linux ] || unsupported "seccomp filters are Linux's"
    local rounds=3
    ! is_brief || rounds=1
    NO_BUILD=1 scripts/faults/power-loss --rounds "$rounds"
}

# Every kind of file, damaged in every way.
step_damage() { run_scripts faults/damage; }

# The storage tests and a short chaos run on other file systems than that of the temporary directory.
step_filesystems() {
    need_xfs
    can_mount -t tmpfs tmpfs && can_mount_xfs && can_mount_overlay || unsupported 'this needs permission to mount, and xfsprogs'
    local dir=$work/mount options status=0
    mkdir -p "$work/overlay"/{lower,upper,work}
    truncate -s 8G "$work/xfs" && mkfs.xfs -q -f "$work/xfs"
    for options in '-t tmpfs tmpfs' "-o loop $work/xfs" \
        "-t overlay -o lowerdir=$work/overlay/lower,upperdir=$work/overlay/upper,workdir=$work/overlay/work overlay"; do
        # shellcheck disable=SC2086
        mount $options "$dir"
        TMPDIR=$dir cargo test --locked --quiet --package highwater-storage --tests &&
            TMPDIR=$dir NO_BUILD=1 scripts/faults/chaos --rounds 1 --faults 2 --clients native || status=$?
        umount --lazy "$dir"
        [ "$status" -eq 0 ] || return "$status"
    done
}

# Three real processes in networks of their own: killed, stopped, cut off and half cut off, under load.
# The script installs what it needs, and exits with 77 where it cannot.
step_chaos() {
    local rounds=3 clients=()
    ! is_brief || rounds=1 clients=(--clients 'native,librdkafka')
    NO_BUILD=1 scripts/faults/chaos --rounds "${CHAOS_ROUNDS:-$rounds}" --faults 2 "${clients[@]}"
}

# All features at once, checked against a ledger after each of the rounds $1.
run_combined() { NO_BUILD=1 scripts/faults/chaos --clients combined --seed 1 --steps "$1"; }
step_combined() {
    local rounds=evolve_schema+add_partitions+change_permissions+erase+read_errors+no_permission
    # No other workload has queues, so they meet the faults here.
    is_brief || rounds+=,transfer_leaders+kill_leader+cut_leader+pause_one
    run_combined "$rounds"
}
step_backups() { run_combined change_filter+restore,clock_ahead,follow_remedies+unstable_network; }
step_copies() { run_combined reset_connections+recover_tiered+migrate+roll_back_source,copy_cluster+copy_starts_first; }
step_switches() { run_combined change_filter+switch_over,change_filter+fail_over; }

# The Python and TypeScript libraries: lints, types, packages and scenarios.
step_libraries() { run_scripts clients/libraries; }

# Other projects' clients of Kafka, from their own registries: a leader and a member of each group are killed under them.
step_kafka() {
    if is_brief; then
        run_scripts kafka/secured
        NO_BUILD=1 scripts/kafka/clients librdkafka java
    else
        run_scripts kafka/clients kafka/secured
    fi
}

# The HTTP API beside its own description.
step_http() {
    ! is_brief || export EXAMPLES=5
    NO_BUILD=1 scripts/http/check
}

# The console's tasks and pages in a real browser.
step_console() {
    ! is_brief || set -- -k test_login. -k test_events. -k test_queues.
    NO_BUILD=1 scripts/http/console-pages "$@"
}

# The samples in the README and the manual.
step_samples() { NO_BUILD=1 scripts/clients/samples; }

# The last release's samples and libraries work with this version.
step_compatibility() {
    ! is_brief || set -- --brief
    NO_BUILD=1 scripts/compatibility/check "$@"
}

# What operators install: alert rules and dashboards, packages, the Helm chart.
step_packages() { run_scripts packaging/monitoring packaging/packages packaging/chart; }

# The Helm chart and the Kubernetes guide against a real control plane.
step_kubernetes() { run_scripts packaging/kubernetes; }

# The quick start outside the checkout: from the release archive, after `cargo install`, and from
# the output of `cargo package`.
step_archive() {
    NO_BUILD=1 scripts/dist/build
    scripts/dist/check archive
}
step_cargoinstall() { CARGO_TARGET_DIR=$CARGO_TARGET_DIR/install PROFILE=quick scripts/dist/check cargo; }
step_crates() { scripts/dist/check crates; }

# Three processes with the Compose files' environment, and what a user does next. Needs no Docker.
step_compose() { NO_BUILD=1 scripts/packaging/compose-check; }

need_docker() {
    have docker || unsupported 'docker is not installed'
    docker info >/dev/null 2>&1 || unsupported 'the docker daemon does not answer'
    docker compose version >/dev/null 2>&1 || have docker-compose || unsupported 'docker compose is not installed'
}

# The same events through the cluster of docker-compose.yml, with an image made without a registry.
step_composeflights() {
    need_docker
    NO_BUILD=1 scripts/faults/flights-check --compose --file "$(flights_file)"
}

# The committed protobuf code is what the generator writes.
step_generated() { cargo run --quiet --locked --manifest-path proto/generate/Cargo.toml -- --check; }

# The fuzz targets are outside the workspace, so no other step compiles them.
step_fuzzbuild() { cargo check --quiet --manifest-path tests/fuzz/Cargo.toml; }

step_defaults() {
    local seed
    for seed in 1 $(is_brief || seq 2 8); do NO_BUILD=1 scripts/faults/defaults --seed "$seed"; done
}
step_shop() { run_scripts faults/shop; }
step_quotas() { run_scripts measure/quotas; }
step_httpclients() { run_scripts http/clients; }

# Comparisons with other projects, and their own test suites.
step_kafkadiff() { NO_BUILD=1 scripts/kafka/diff; }
step_scenarios1() { NO_BUILD=1 scripts/kafka/diff scenarios --seeds 0..2; }
step_scenarios2() { NO_BUILD=1 scripts/kafka/diff scenarios --seeds 2..4; }
step_kafkasuites() { run_scripts kafka/suites; }
step_kafkacopy() {
    run_scripts kafka/copy-check
    NO_BUILD=1 scripts/kafka/copy-check --mirror
}
step_ecosystem() { NO_BUILD=1 scripts/kafka/ecosystem streams connect mirror transactions-tool; }
step_exactlyonce() { NO_BUILD=1 scripts/kafka/ecosystem streams-eos connect-eos flink flink-pooling; }
step_migrations() { NO_BUILD=1 scripts/kafka/ecosystem streams-migration flink-migration; }
step_schemasuites() { run_scripts kafka/schema-suites; }
step_avro() { run_scripts kafka/avro-oracle; }
