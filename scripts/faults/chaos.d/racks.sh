# shellcheck shell=bash
# Steps for a cluster in three racks that balances itself. Sourced by scripts/faults/chaos, never run.
#
# In none of them does the operator move a replica.
#
# Replicas also move during the other steps, because the planner runs every 2 s.
# - lose_rack: health must report the rack, and none of its nodes may be replaced. A topic that is
#   created meanwhile must spread over the racks once the nodes return.
# - replace_node: a dead node must be replaced, and a new node must get replicas.
# - drain: a drained node must lead nothing, keep its replicas while it is stopped, and lead again
#   after `--undo`.

rack_operations=(lose_rack replace_node drain)
racks=(a b c)
# Shorter than pause_leader, and longer than a restart.
replace_after_s=20

rack_of() { echo "${racks[(${node_ids[$1]:-$1} - 1) % ${#racks[@]}]}"; }

nodes_in() {
    local node
    for node in "${nodes[@]}"; do [ "$(rack_of "$node")" != "$1" ] || echo "$node"; done
}

# Shortens the brokers' waits.
configure_balancing() {
    [ -n "$has_racks" ] || return 0
    export HIGHWATER__CLUSTER__REPLACE_AFTER_MS=${replace_after_s}000 HIGHWATER__CLUSTER__BALANCE_CHECK_MS=2000
}

# Whether the jq expression $1 is true for the output of the broker-cli command after it.
reports() { try_admin "${@:2}" -o json && jq --exit-status "$1" <<<"$output" >/dev/null; }

# Whether the jq expression $2 is true for node $1.
member_has() { reports "any(.id == $1 and $2)" cluster members; }

await_replicas_on() { eventually "node $1 gets replicas" member_has "$1" '.replicas > 0'; }

expect_kept() { member_has "$1" '.replicas > 0' || die "round $round: node $1 must not be replaced: $output"; }

# Waits until nothing moves or is planned, and the cluster can lose any rack.
await_balance() {
    local rack
    # Unlike `wait_healthy`, this outlasts a problem that needs an operator.
    eventually 'the cluster is healthy' try_admin cluster health
    eventually 'the cluster is balanced' reports \
        '.mode == "on" and .moving + .planned == 0 and all(.obstacles[]; contains("within the last hour"))' cluster balance
    for rack in "${racks[@]}"; do
        eventually "rack $rack can be stopped" try_admin cluster health --without-rack "$rack"
    done
}

# The native client's progress is judged afterwards, by its longest pause.
expect_progress() { [ -z "$combined" ] || workload expect_progress; }

asks_operator() { ! try_admin cluster health && [[ $output == *"$1"* ]]; }

lose_rack() {
    local node rack lost
    pick node
    rack=$(rack_of "$node")
    mapfile -t lost < <(nodes_in "$rack")
    await_balance
    say "  kill -9 of rack $rack (nodes ${lost[*]}), for longer than cluster.replace_after_ms"
    for node in "${lost[@]}"; do signal KILL "$node"; done
    for node in "${lost[@]}"; do stop_node "$node" KILL; done
    eventually "health reports the loss of rack $rack" asks_operator "all of rack '$rack' is down"
    # Its replicas share racks, until balancing separates them.
    admin topic create outage --partitions "$partitions" --replication-factor "$replicas"
    expect_progress
    eventually 'nothing moves' reports '.totals == []' cluster balance
    for node in "${lost[@]}"; do expect_kept "$node"; done
    for node in "${lost[@]}"; do start_node "$node"; done
    await_balance
    admin topic delete outage
}

replace_node() {
    local node remaining
    pick node
    await_balance
    say "  kill -9 of node $node, which stays dead"
    stop_node "$node" KILL
    erase_disk "$node"
    eventually "node $node is replaced" member_has "$node" '.state == "replaced"'
    expect_progress
    mapfile -t remaining < <(others "$node")
    set_nodes "${remaining[@]}"
    while [ "$(rack_of "$next_node")" != "$(rack_of "$node")" ]; do next_node=$((next_node + 1)); done
    join_node "$next_node"
    await_replicas_on "${nodes[-1]}"
    await_balance
}

drain() {
    local node ends_at
    pick node
    await_balance
    say "  node $node is drained, and stopped for longer than cluster.replace_after_ms"
    admin cluster drain "$node"
    eventually "node $node leads nothing" member_has "$node" '.leaders == 0'
    stop_node "$node" TERM
    ends_at=$((SECONDS + replace_after_s + 5))
    expect_progress
    while [ "$SECONDS" -lt "$ends_at" ]; do sleep 0.5; done
    expect_kept "$node"
    start_node "$node"
    eventually 'the cluster is healthy' try_admin cluster health
    admin cluster drain "$node" --undo
    eventually "node $node leads again" member_has "$node" '.leaders > 0'
}
