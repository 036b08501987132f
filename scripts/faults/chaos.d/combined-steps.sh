# shellcheck shell=bash
# The operations that the combined workload mixes with the faults. Sourced by scripts/faults/chaos, never run.
#
# To add one, write a function and list it here. It starts on a healthy cluster under load, and
# leaves one that can become healthy again.
#
# What the less obvious steps require:
# - upgrade: the cluster is upgraded, rolled back, upgraded again and finalized. The balancing mode
#   must not change.
# - restore: only what was acknowledged after the backup started may be missing, and only queues'
#   events and schedules may repeat.
# - change_filter: a queue gets three filters in turn. Its events wait until the next quiet point,
#   so they also meet the round's other steps.
# - erase: by the next quiet point, no file of a node may contain the deleted events, and a queue
#   must report those that it has lost.
# - fill_disk: health and an alert must name the node, and all clients must make progress.
# - clock_behind, clock_ahead, start_ahead: health and an alert must name the node, and an open
#   transaction must survive.

operations=(back_up restore fail_over grow shrink change_settings change_permissions evolve_schema
    add_partitions kill_workers fill_disk clock_behind clock_ahead start_ahead store_down store_hangs
    read_errors no_permission switch_over migrate roll_back_source copy_cluster copy_starts_first
    recover_tiered change_filter reset_connections follow_remedies unstable_network erase)

# Sets `choice` to one of the arguments.
choose() { shift $((RANDOM % $#)); choice=$1; }

restart_node() {
    stop_node "$1" TERM
    start_node "$1"
}

# Transfers to node $1 the leadership of the topics after it, wherever it can take it.
lead_on() {
    local topic partition
    for topic in "${@:2}"; do
        for ((partition = 0; partition < partitions; partition++)); do
            cli --server "$(servers)" cluster transfer-leader "$topic" -p "$partition" --to "$1" >/dev/null 2>&1 || true
        done
    done
}

# --- upgrades

# Restarts the nodes one at a time with the broker in folder $1.
roll_to() {
    local node
    for node in "${nodes[@]}"; do
        bin=$1 restart_node "$node"
        wait_healthy "${deadline_s}s"
    done
    workload expect_progress
}

# Sets `level`.
read_feature_level() {
    admin cluster info -o json
    level=$(sed -n 's/.*"feature_level": *\([0-9]*\).*/\1/p' <<<"$output")
}

has_level() { read_feature_level && [ "$level" = "$1" ]; }

upgrade() {
    local level old_level new_level
    new_level=$(sed -n 's/^pub const FEATURE_LEVEL: u32 = \([0-9]*\);/\1/p' "$root/broker/core/src/cluster/membership/bootstrap.rs")
    read_feature_level
    old_level=$level
    say "  upgrade from $previous_release"
    roll_to "$bin"
    read_feature_level
    [ "$level" = "$old_level" ] || die "the feature level rose to $level without 'cluster finalize'"
    say "  rollback to $previous_release"
    roll_to "$previous_bin"
    say "  second upgrade, and cluster finalize"
    roll_to "$bin"
    admin cluster finalize
    eventually "'cluster finalize' sets feature level $new_level" has_level "$new_level"
    eventually 'balancing is reported' try_admin cluster balance -o json
    [[ $output =~ \"mode\":\ *\"on\" ]] || die "the upgrade has changed the balancing mode: $output"
}

# --- backups

back_up() {
    local attempt
    say "  backup"
    # A run reports it if retention or compaction overtook it, or if it could not pause commits.
    for ((attempt = 1; ; attempt++)); do
        workload backup_started
        if try_admin backup create "$work/backup" -o json && [[ $output != *'"whole_transactions": false'* ]]; then break; fi
        [ "$attempt" -lt 10 ] || die "round $round: $attempt backups in a row failed: $output"
        say "    repeating it after: $(grep -E '^(error|warning)' <<<"$output" | tail -n 1)"
        workload operate suspend_retention
    done
    workload backup_finished
    admin backup prune "$work/backup" --keep-last 2
    admin backup verify "$work/backup"
}

lose_cluster() {
    local node
    workload stop
    check_nodes
    for node in "${nodes[@]}"; do
        stop_node "$node" KILL
        erase_disk "$node"
    done
}

# The cluster is lost soon after a backup, and the clients continue on a new one.
restore() {
    pause_seconds 1 3
    back_up
    say "  restore into a new cluster"
    lose_cluster
    set_founders "${founders[@]}"
    bootstrap_cluster
    admin backup restore "$work/backup" --run latest --dry-run
    admin backup restore "$work/backup" --run latest
    rm -rf "$work/restored-backup"
    mv "$work/backup" "$work/restored-backup"
    wait_healthy "${deadline_s}s"
    workload restored
}

# --- membership

await_ready() {
    eventually "node $1 is ready" try_admin cluster health --readyz "$(host "$1"):$(($(client_port "$1") + 2))"
}

# Starts the empty node $1, and waits until it is ready.
join_node() {
    local node=$1
    say "  node $node joins"
    next_node=$((node + 1))
    add_machine "$node"
    set_nodes "${nodes[@]}" "$node"
    start_node "$node"
    await_ready "$node"
}

grow() {
    if [ "$count" -ge $((${#founders[@]} + 2)) ]; then shrink; come_back; fi
    join_node "$next_node"
    wait_healthy "${deadline_s}s"
    if [ -n "$has_racks" ]; then await_replicas_on "${nodes[-1]}"; else admin cluster rebalance --execute; fi
    # While the replicas move.
    kill_one
    [ -z "$has_racks" ] || await_balance
}

# Fails while another node is unfit, for example after the kills of earlier steps.
try_removal() {
    try_admin cluster remove-node "$1" --wait && return
    [[ $output == *'retry once the other nodes are fit'* ]] || die "round $round: node $1 was not removed: $output"
    return 1
}

shrink() {
    local node remaining
    if [ "$count" -le "${#founders[@]}" ]; then grow; come_back; fi
    pick node
    # Every rack keeps two nodes, because its last one would not be replaced.
    while [ -n "$has_racks" ] && [ "$(nodes_in "$(rack_of "$node")" | wc -l)" -le 2 ]; do pick node; done
    say "  node $node is removed"
    mapfile -t remaining < <(others "$node")
    set_nodes "${remaining[@]}"
    eventually "node $node can be removed" try_removal "$node"
    stop_node "$node" KILL
    erase_disk "$node"
}

# --- administration

change_settings() {
    local topic choice
    for topic in orders accounts shipments; do
        choose compression.type={producer,zstd,lz4,none} segment.ms={20s,5m} retention.ms={2d,7d,-1} \
            message.timestamp.type={CreateTime,LogAppendTime} max.message.bytes={256KiB,2MiB}
        say "  topic $topic gets $choice"
        admin topic alter "$topic" -c "$choice"
    done
    choose --lock={3s,10s} --unacked-max={50,10000} --retention={hold,topic}
    say "  queue shipping is paused, and gets $choice"
    admin queue alter shipping --paused true "$choice"
    pause_seconds 1 2
    admin queue alter shipping --paused false
}

change_permissions() {
    local choice permission
    workload operate change_permissions
    choose 'orders publish topic orders' 'billing publish topic shipments' 'billing consume group billing' \
        'shipping consume queue shipping' 'reminders publish topic accounts' 'fees publish transaction fees'
    say "  the partner's access changes, and '$choice' is revoked for a moment"
    read -ra permission <<<"$choice"
    workload excuse_denials
    admin user may-not "${permission[@]}"
    pause_seconds 2 4
    admin user may "${permission[@]}"
}

evolve_schema() {
    say "  orders get a new schema version"
    workload operate evolve_schema
}

erase() {
    say "  a topic, a schedule and part of a batch are deleted"
    workload operate erase
}

# Leaves out the compacted topic, whose keys have to stay in their partitions.
add_partitions() {
    local choice total
    choose orders accounts shipments
    admin topic describe "$choice" -o json
    total=$(($(grep -c '"partition":' <<<"$output") + 1))
    say "  topic $choice grows to $total partitions"
    admin topic alter "$choice" --partitions "$total"
    workload operate add_partitions
}

change_filter() {
    say "  queue returns gets new filters while its jobs wait"
    workload operate change_filter
    workload operate change_filter
    workload operate change_filter
}

kill_workers() {
    say "  kill -9 of the worker processes"
    workload kill_workers
}

reset_connections() {
    local left
    say "  the proxy resets its connections ten times"
    for ((left = 10; left > 0; left--)); do
        workload operate reset_connections
        sleep "0.$((1 + RANDOM % 5))"
    done
}

# --- machines

fill_disk() {
    local node filler writer
    pick node
    say "  the disk of node $node is full"
    # Balancing would move the busy replicas away before a write finds the disk full.
    [ -z "$has_racks" ] || admin cluster balance off
    lead_on "$node" orders clicks tracking
    workload operate expect_full_disk
    filler=$work/node$node/filler
    : >"$filler"
    # Keeps taking the space that retention frees. ext4 keeps what a failed fallocate has allocated.
    while [ -e "$filler" ]; do
        fallocate --length 2G "$filler" 2>/dev/null || true
        sleep 0.2
    done &
    writer=$!
    workload expect_problem "$node" disk HighwaterDiskFull
    [ -z "$has_racks" ] || admin cluster balance on
    workload expect_progress
    kill "$writer"
    wait "$writer" || true
    rm "$filler"
}

# Offsets the clock of node $1 by $2. A node keeps reading its file until its next restart.
set_clock() {
    echo "$2" >"$work/clock.new"
    mv "$work/clock.new" "$work/clock$1"
}

# Restarts a node with its clock off by $1, changes that to $2, and later corrects it.
wrong_clock() {
    local node usual ends_at
    pick node
    say "  the clock of node $node is off by $1 at its start, and then by $2"
    set_clock "$node" "$1"
    usual=${place[$node]}
    place[$node]+=" LD_PRELOAD=$libfaketime FAKETIME_TIMESTAMP_FILE=$work/clock$node"
    place[$node]+=" FAKETIME_CACHE_DURATION=1 FAKETIME_DONT_FAKE_MONOTONIC=1"
    restart_node "$node"
    place[$node]=$usual
    workload expect_progress
    workload operate open_long_transaction
    set_clock "$node" "$2"
    lead_on "$node" clicks __scheduled __transactions orders
    # Longer than the retention of `clicks`.
    ends_at=$((SECONDS + 17))
    workload expect_problem "$node" clock HighwaterClockWrong
    workload expect_progress
    while [ "$SECONDS" -lt "$ends_at" ]; do sleep 0.5; done
    set_clock "$node" +0
    workload expect_progress
    workload operate commit_long_transaction
}

clock_behind() { wrong_clock +0 -2h; }
clock_ahead() { wrong_clock +0 +30d; }
start_ahead() { wrong_clock +30d +30d; }
