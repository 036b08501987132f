# shellcheck shell=bash
# Steps of the combined workload that switch a mirror. Sourced by combined-load.sh, never run.
#
# combined/mirrors.py runs `verify`, `promote` and `failover`, and checks what they report.
#
# - fail_over: the cluster is lost under load. Everything acknowledged before the recovery point
#   must be at its offset on the standby, except pending schedules. Only orders after the copied
#   offsets may be billed again, and none may be skipped.
# - switch_over: the standby is promoted after the clients have stopped. Its logs and waiting dead
#   letters must equal the cluster's.
# - migrate: the cluster mirrors a single node. One topic's name is taken, one is promoted and then
#   receives more events at the source, and one is failed over without its last events.
# - roll_back_source: that node returns to a snapshot. No copy may mix the two histories, health and
#   an alert must report the mirror, and only an unchanged topic may be promoted.

# --- a standby takes over from the cluster

# Runs a command with the standby in the place of the cluster.
on_standby() {
    local nodes=("${standby[@]}") count=${#standby[@]}
    HIGHWATER_API_KEY_FILE=$work/clients/standby.key "$@"
}

# Waits until the standby has everything that is committed now.
await_recovery_point() {
    local now_ms deadline=$((SECONDS + deadline_s))
    now_ms=$(date +%s%3N)
    until on_standby try_admin mirror describe primary -o json &&
        [[ $output =~ \"recovery_point_ms\":\ *([0-9]+) ]] && [ "${BASH_REMATCH[1]}" -gt "$now_ms" ]; do
        [ "$SECONDS" -lt "$deadline" ] || die "round $round: the recovery point does not advance: $output"
        sleep 0.5
    done
}

# A standby copies the cluster, and takes over through the function $1. The clients continue there.
move_to_standby() {
    local node key standby=() source=HIGHWATER__MIRRORS__SOURCES__PRIMARY_
    # The two sites take turns, with node IDs from 1 and from 51.
    for node in "${founders[@]}"; do standby+=($(((node + 50) % 100))); done
    say "  nodes ${standby[*]} become a standby, and a node of each site is killed during the copy"
    key=$(cat "$HIGHWATER_API_KEY_FILE")
    local -x "${source}_SERVERS=$(addresses 3)" \
        "${source}_SASL_MECHANISM=PLAIN" "${source}"_{,SCHEMAS_}USER=operator "${source}"_{,SCHEMAS_}PASSWORD="$key" \
        "${source}_SCHEMAS_URL=http://$(addresses 5 | cut -d, -f1)"
    for node in "${standby[@]}"; do add_machine "$node"; done
    on_standby bootstrap_cluster
    on_standby about_nodes operate add_standby
    on_standby admin mirror create primary --topics '*'
    on_standby kill_one
    kill_one
    await_recovery_point
    wait_healthy "${deadline_s}s"
    on_standby wait_healthy "${deadline_s}s"
    output=$(run_admin export 2>&1 >"$work/export.toml") || die "round $round: broker-cli export: $output"
    on_standby admin apply "$work/export.toml"
    workload expect_progress
    "$1"
    mv "$work/clients/standby.key" "$HIGHWATER_API_KEY_FILE"
    set_founders "${standby[@]}"
    admin mirror delete primary
    # A backup belongs to one cluster.
    rm -rf "$work/backup"
    wait_healthy "${deadline_s}s"
    workload switched
}

lose_primary() {
    local node
    say "  the cluster is lost under load, and the standby fails over"
    workload expect waiting_noted
    await_recovery_point
    # The links fail one by one, so that partitions end at different times and transactions are torn.
    for node in "${standby[@]}"; do
        block "$node" saddr "${nodes[@]}"
        sleep 0.7
    done
    workload backup_finished
    workload stop
    workload expect source_recorded
    lose_cluster
    for node in "${standby[@]}"; do unblock "$node"; done
    workload expect failed_over
}

promote_standby() {
    say "  the clients stop, and the standby is promoted"
    workload drain
    workload operate cancel_ticks
    admin schedule cancel --topic accounts
    workload backup_finished
    workload expect source_recorded
    workload expect verified
    workload expect promoted
    lose_cluster
}

fail_over() { move_to_standby lose_primary; }
switch_over() { move_to_standby promote_standby; }

# --- the cluster mirrors another

# The source is a single node, because that repeats its leader epochs after a rollback.
legacy_node=201 legacy_password=legacy-password

# Configures that source for the brokers.
configure_mirrors() {
    local source=HIGHWATER__MIRRORS__SOURCES__LEGACY_
    export HIGHWATER__MIRRORS__SYNC_INTERVAL_MS=1000 "${source}_SERVERS=$(on_legacy addresses 3)" \
        "${source}_SASL_MECHANISM=PLAIN" "${source}_USER=mirror" "${source}_PASSWORD=$legacy_password"
}

# Runs a command with the source in the place of the cluster.
on_legacy() {
    local nodes=("$legacy_node")
    HIGHWATER_API_KEY_FILE=$work/clients/legacy.key HIGHWATER__TOPICS__DEFAULT_REPLICATION_FACTOR=1 "$@"
}

# Starts the source, publishes the batches TOPIC=COUNT there, and mirrors it.
mirror_legacy() {
    add_machine "$legacy_node"
    on_legacy bootstrap_cluster
    echo "$legacy_password" >"$work/legacy.password"
    on_legacy admin user add mirror --new-password-file "$work/legacy.password" --may 'admin cluster'
    on_legacy about_nodes operate add_legacy
    workload operate publish_legacy "$@"
    admin mirror create legacy --topics 'legacy.*'
}

start_legacy() {
    on_legacy start_all
    on_legacy wait_healthy "${deadline_s}s"
}

lose_legacy() {
    on_legacy check_nodes
    stop_node "$legacy_node" KILL
    erase_disk "$legacy_node"
}

# Deletes the mirror and the topics named.
delete_copies() {
    local topic
    admin mirror delete legacy
    for topic in "$@"; do admin topic delete "$topic"; done
}

migrate() {
    say "  the cluster mirrors three topics, of which one cannot be copied"
    mirror_legacy legacy.{moved,lost}=20
    admin topic create legacy.taken
    workload operate publish_legacy legacy.taken=20
    output=$(echo later | on_legacy run_admin produce legacy.lost --delay 10d 2>&1) ||
        die "round $round: cannot create a schedule: $output"
    workload expect source_recorded
    workload expect verified legacy.taken
    workload expect promotion_refused legacy.taken 'legacy.*'
    say "  one is promoted, and a forgotten producer writes to it at the source"
    workload expect promoted legacy.moved
    workload operate publish_legacy legacy.moved=3
    workload expect verified legacy.{moved,taken}
    workload expect promotion_refused legacy.moved
    say "  the source is lost with events that were not copied, and all nodes are killed before the failover"
    block "$legacy_node" daddr "${nodes[@]}"
    workload operate publish_legacy legacy.lost=5
    lose_legacy
    unblock "$legacy_node"
    kill_all
    wait_healthy "${deadline_s}s"
    workload expect failed_over
    delete_copies legacy.{moved,lost,taken}
}

# After the rollback, the source's topics become longer than their copies, as long, or shorter.
roll_back_source() {
    local topic data=$work/node$legacy_node rolled_back=(legacy.{longer,equal,shorter})
    say "  the cluster mirrors a source that is rolled back to a cold snapshot"
    mirror_legacy legacy.{longer,equal,shorter,untouched}=5
    stop_node "$legacy_node" TERM
    cp -a "$data" "$work/snapshot"
    start_legacy
    workload operate publish_legacy "${rolled_back[@]/%/=4}"
    workload expect verified
    workload operate remember_history
    block "$legacy_node" daddr "${nodes[@]}"
    lose_legacy
    cp -a "$work/snapshot/." "$data"
    rm -r "$work/snapshot"
    start_legacy
    workload operate publish_legacy legacy.longer=7 legacy.equal=4 legacy.shorter=2
    # A new leader knows only what is in its log.
    if ((RANDOM % 2)); then kill_one; fi
    unblock "$legacy_node"
    workload expect verified "${rolled_back[@]}"
    about_nodes expect_finding mirror_degraded HighwaterMirrorDegraded
    for topic in "${rolled_back[@]}"; do workload expect promotion_refused "$topic"; done
    workload expect promoted legacy.untouched
    workload expect failed_over
    lose_legacy
    delete_copies "${rolled_back[@]}" legacy.untouched
}
