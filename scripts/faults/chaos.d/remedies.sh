# shellcheck shell=bash
# Steps in which only the remedies that health names end a fault. Sourced by scripts/faults/chaos, never run.

# Prints the machine that runs the node with ID $1.
machine_of() {
    local node
    for node in "${nodes[@]}"; do [ "${node_ids[$node]:-$node}" != "$1" ] || echo "$node"; done
}

# Takes the step of a remedy whose JSON is $1. Fails if that is impossible.
take_remedy_step() {
    local node arguments
    node=$(machine_of "$(jq -r .node <<<"$1")")
    case $(jq -r .action <<<"$1") in
    run)
        mapfile -t arguments < <(jq -r '.arguments[]' <<<"$1")
        admin "${arguments[@]}"
        ;;
    start_node) ! runs "$node" && start_node "$node" ;;
    repair_network) unblock "$node" 2>/dev/null || true ;;
    *) return 1 ;;
    esac
}

# Applies the first possible remedy of each problem, and succeeds once there is no problem.
apply_remedies() {
    local finding remedy step
    output=$(cli --server "$(servers)" cluster health -o json 2>/dev/null) && return
    while read -r finding; do
        while read -r remedy; do
            while read -r step; do
                take_remedy_step "$step" </dev/null || continue 2
            done < <(jq -c '.[]' <<<"$remedy")
            say "    remedy for $(jq -r .kind <<<"$finding"): $remedy"
            break
        done < <(jq -c '.remedies[]' <<<"$finding")
    done < <(jq -c '.findings[] | select(.severity == "problem" and .remedies != [])' <<<"$output")
    return 1
}

has_finding() { ! try_admin cluster health -o json && [[ $output == *"$1"* ]]; }

# Waits until health reports $1, and then lets its remedies end that.
expect_remedied() {
    eventually "health reports $1" has_finding "$1"
    eventually "the remedies for $1 make the cluster healthy" apply_remedies
    come_back
}

follow_remedies() {
    local node other
    pick node
    other=$(others "$node" | tail -n 1)
    say "  node $node stops, then loses its link to node $other, then its disk"
    stop_node "$node" KILL
    expect_remedied node_down
    block "$node" saddr "$other"
    expect_remedied link_broken
    stop_node "$node" KILL
    erase_disk "$node"
    start_node "$node"
    expect_remedied 'empty data directory'
}

# Node $1 receives nothing from the others for 1.2 s in every 4 s, until `unblock` ends that.
interrupt_regularly() {
    local node hosts=''
    for node in $(others "$1"); do hosts+="$(host "$node"),"; done
    block "$1" saddr
    while in_net "$1" nft add rule inet chaos input ip saddr "{ $hosts }" drop; do
        sleep 1.2
        in_net "$1" nft flush chain inet chaos input || break
        sleep 2.8
    done 2>/dev/null &
}

unstable_network() {
    local node
    say "  the network between the nodes fails for longer than an election timeout, every 4 s"
    for node in "${nodes[@]}"; do interrupt_regularly "$node"; done
    expect_remedied leadership_unstable
    # A node that leads nothing disturbs no client, so no remedy need have named it.
    for node in "${nodes[@]}"; do unblock "$node" 2>/dev/null || true; done
}
