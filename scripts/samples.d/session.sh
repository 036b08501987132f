# shellcheck shell=bash
# The start of every session that run.py generates. It makes the working directory look like a built
# checkout, and defines the functions that sample comments call. ROOT is the checkout, BIN holds the
# binaries, and CLIENTS the installed clients.
set -emo pipefail
ip link set lo up
unset http_proxy https_proxy HTTP_PROXY HTTPS_PROXY
export HIGHWATER_CLI_CONFIG=$PWD/cli.toml PATH=$ROOT/scripts/samples.d/bin:$CLIENTS/bin:$PATH GOPROXY=off
mkdir target
ln -s "$BIN" target/quick
ln -s "$ROOT"/{examples,scripts} "$CLIENTS/node/node_modules" .

# Records that the sample at location $1 is running, and gives it a log file.
begin_sample() {
    sample_log=$PWD/${1//[\/:]/-}.log
    printf '%s\n' "$1" "$sample_log" >current
}

# Waits up to 30 s for the current sample to print the text $1.
expect_output() {
    local deadline=$((SECONDS + 30))
    until grep -qF -- "$1" "$sample_log"; do
        [ "$SECONDS" -lt "$deadline" ] || { echo "expected output: $1" >>"$sample_log"; return 1; }
        sleep 0.1
    done
}

# Waits for the text $1, and then stops the newest background job, as a reader would with Ctrl-C.
interrupt_after() {
    expect_output "$1"
    kill -- "-$(jobs -p %%)"
    wait %% || true
}

# Stops every background job, including the README's broker, and waits for their processes to exit.
stop_background() {
    local group
    for group in $(jobs -p); do
        kill -- "-$group" 2>/dev/null || true
        wait "$group" || true
        while kill -0 -- "-$group" 2>/dev/null; do sleep 0.1; done
    done
}

# Starts node $1 of a cluster at 127.0.0.1$1, which run.py substitutes for the host `node-$1`.
start_node() {
    local host=127.0.0.1$1
    broker --data-dir "data-$1" --listen "$host:7420" --internal-listen "$host:7421" \
        --http-listen "$host:7422" --kafka-listen off --web-listen off --schema-listen off \
        --seeds 127.0.0.11:7421,127.0.0.12:7421,127.0.0.13:7421 >>"node$1.log" 2>&1 &
    node_pids[$1]=$!
}

# Replaces the README's broker with three nodes that have the same topic and event.
start_cluster() {
    stop_background
    for node in 1 2 3; do start_node "$node"; done
    export HIGHWATER_SERVERS=127.0.0.13:7420
    broker-cli cluster health --wait --timeout 2m
    broker-cli topic create orders
    echo '{"order": 1}' | broker-cli produce orders
}

# Leaves node 3 with the only copy of `orders`, while the metadata group keeps its majority. The
# cluster has nodes 1, 2 and 3 at this point.
lose_majority() {
    broker-cli cluster move orders -p 0 --to 3,1
    broker-cli cluster health --wait --timeout 2m
    kill -9 "${node_pids[1]}"
    until broker-cli topic describe orders -o json | jq -e '.partitions[0].leader == null'; do
        sleep 0.2
    done
}

# Starts the single-node cluster $1 at host $2, with a profile, and with the source $3 at host $4.
start_site() {
    broker --data-dir "data-$1" --listen "$2:7420" --internal-listen "$2:7421" --http-listen "$2:7422" \
        --kafka-listen "$2:9092" --schema-listen "$2:8081" --web-listen off --set mirrors.sync_interval_ms=200 \
        --set "mirrors.sources.$3.servers=$4:9092" --set "mirrors.sources.$3.schemas_url=http://$4:8081" >>"$1.log" 2>&1 &
    broker-cli profile create "$1" "$2:7420"
    broker-cli --profile "$1" cluster health --wait --timeout 2m
}

# Replaces the README's broker with `primary`, which has the same topic and event, and an empty
# `standby`, which becomes the default.
start_sites() {
    stop_background
    start_site primary 127.0.0.11 standby 127.0.0.12
    start_site standby 127.0.0.12 primary 127.0.0.11
    broker-cli profile use standby
    broker-cli --profile primary topic create orders
    echo '{"order": 1}' | broker-cli --profile primary produce orders
}

wait_for_mirror() {
    until broker-cli mirror describe primary -o json | jq -e '.state == "mirroring" and .lag == 0'; do
        sleep 0.2
    done
}
