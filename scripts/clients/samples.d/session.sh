# shellcheck shell=bash
# The start of every session that run.py generates. It makes the working directory look like a built
# checkout, and defines the ways to run the function `sample`. ROOT is the checkout, and MANUAL
# the tree that has the page. BIN holds the binaries, CLIENTS and KAFKA_JARS the installed clients,
# and SESSION the expected and actual output.
set -emo pipefail
ip link set lo up
# A JVM would print JAVA_TOOL_OPTIONS.
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY JAVA_TOOL_OPTIONS
export HIGHWATER_CLI_CONFIG=$PWD/cli.toml GOPROXY=off
export PATH=$ROOT/scripts/clients/samples.d/bin:$CLIENTS/bin:$CLIENTS/python/bin:$PATH
# As in a terminal, curl shows no progress meter, and Python prints each line at once.
export CURL_HOME=$SESSION PYTHONUNBUFFERED=1
echo no-progress-meter >"$CURL_HOME/.curlrc"
mkdir target
ln -s "$BIN" target/quick
ln -s "$MANUAL"/{examples,proto} "$ROOT/scripts" "$CLIENTS/node/node_modules" .

output_timeout_s=90

start_empty_broker() {
    broker >"$SESSION/broker.log" 2>&1 &
    disown # It is in another terminal, so it is not among the reader's jobs.
    broker-cli cluster health --wait --timeout 2m >"$SESSION/health.log" 2>&1
}

begin_sample() {
    echo "$1" >"$SESSION/current"
    sample_expected=$SESSION/$1.json sample_log=$SESSION/$1.log
    sample_deadline=$((SECONDS + output_timeout_s))
}

output_matches() { "$CLIENTS/python/bin/python" -IS "$ROOT/scripts/clients/samples.d/output.py" "$sample_expected" "$sample_log"; }
is_overdue() { [ "$SECONDS" -ge "$sample_deadline" ]; }

# Sets `sample_status`. The sample is not in an `||` list, because Bash would ignore -e there.
try_sample() {
    set +e
    (set -e; sample) >"$sample_log" 2>&1
    sample_status=$?
    set -e
}

run_once() { sample >>"$sample_log" 2>&1; }

run_fails() {
    try_sample
    [ "$sample_status" -ne 0 ] || { echo 'the sample succeeded, but is marked as failing' >>"$sample_log"; return 1; }
}

run_eventually() {
    try_sample
    until { [ "$sample_status" -eq 0 ] && output_matches; } || is_overdue; do
        sleep 0.3
        try_sample
    done
    return "$sample_status"
}

# Whether a process of the last background sample is left.
is_running() { kill -0 -- "-$!" 2>/dev/null; }

# Returns once the sample has printed the output that the page shows, and leaves it running.
run_background() {
    : >"$sample_log"
    sample >>"$sample_log" 2>&1 &
    disown
    until output_matches || is_overdue || ! is_running; do sleep 0.3; done
}

run_interrupt() {
    run_background
    is_running || { echo 'the sample exited before it was interrupted' >>"$sample_log"; return 1; }
    # SIGINT would be ignored if this check itself runs as a background job.
    kill -TERM -- "-$!"
    while is_running; do sleep 0.1; done
}
