# shellcheck shell=bash
# Steps of the combined workload in which the object store meets a copy of the cluster, or is a
# partition's only copy. Sourced by combined-load.sh, never run.
#
# - copy_cluster: a copy of all data directories starts as staging, with the same bucket. Staging
#   must report that it does not own the prefix, and production's `remote check` must pass.
# - copy_starts_first: staging uploads while production is down. Production must report that, still
#   serve every order, and upload again after `remote take-over`.
# - recover_tiered: a tiered topic loses its only replicas. `cluster recover` must continue after
#   the uploaded events, and print the true end offsets.

# Runs a command with staging in the place of the cluster. Its client runs behind staging's
# firewall, because the copied metadata has production's addresses at first.
on_staging() {
    local nodes=("${staging[@]}") client=(ip netns exec "$net-${staging[0]}")
    "$@"
}

# Kills all nodes, and copies the data directory of node N to machine N+100. Sets `staging`.
copy_data_directories() {
    local node copy
    workload expect_uploads
    workload stop
    crash_all
    for node in "${nodes[@]}"; do
        copy=$((node + 100))
        staging+=("$copy")
        node_ids[$copy]=$node
        add_machine "$copy"
        cp -a "$work/node$node/." "$work/node$copy"
        block "$copy" saddr "${nodes[@]}"
        block "$copy" daddr "${nodes[@]}"
    done
}

# Starts the copy, deletes a tiered topic there, and publishes to another.
use_staging() {
    start_all
    wait_healthy "${deadline_s}s"
    admin topic delete shipments
    admin topic alter orders --unset schema.validation
    output=$(seq 100 | sed 's/.*/&:staging/' | run_admin produce orders --key-separator : 2>&1) ||
        die "round $round: cannot publish to staging: $output"
}

remove_staging() {
    local node
    check_nodes
    for node in "${nodes[@]}"; do
        stop_node "$node" KILL
        erase_disk "$node"
        unblock "$node"
    done
}

expect_not_owner() { about_nodes expect_finding remote_not_owned HighwaterRemoteNotOwned; }

# Reads may come from the nodes' caches, but this check reads the store.
check_store() { admin remote check; }

copy_cluster() {
    local staging=()
    say "  a copy of the data directories starts beside production"
    copy_data_directories
    start_all
    wait_healthy "${deadline_s}s"
    workload start
    workload expect_uploads
    HIGHWATER__REMOTE__DELETE_AFTER_MS=1000 on_staging use_staging
    on_staging expect_not_owner
    # Gives staging as long to upload and delete as production needs.
    workload expect_uploads
    on_staging remove_staging
    check_store
}

# The copy cannot be told from a restart, so it owns the prefix until the operator takes it back.
copy_starts_first() {
    local staging=()
    say "  a copy of the data directories starts while production is down"
    copy_data_directories
    on_staging use_staging
    on_staging about_nodes expect_stored orders
    start_all
    wait_healthy "${deadline_s}s"
    expect_not_owner
    workload operate read_orders
    workload start
    say "  remote take-over"
    admin remote take-over
    on_staging expect_not_owner
    workload expect_uploads
    on_staging remove_staging
    check_store
}

recover_tiered() {
    local node partition
    pick node
    say "  node $node loses its disk, with the only replicas of a tiered topic"
    workload operate open_vault
    admin cluster health --without "$node" --wait
    for ((partition = 0; partition < partitions; partition++)); do
        admin cluster move vault -p "$partition" --to "$node"
    done
    workload expect vault_only_on "$node"
    workload operate fill_vault
    workload expect vault_stored
    wait_healthy "${deadline_s}s"
    # These events may be lost.
    workload operate fill_vault
    replace_disk "$node"
    workload expect vault_recovered
    workload operate fill_vault
    admin topic alter vault --replication-factor "$replicas"
}
