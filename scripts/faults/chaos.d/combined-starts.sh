# shellcheck shell=bash
# Steps of the combined workload in which nodes cannot read their data after a crash. Sourced by
# combined-load.sh, never run.
#
# Each fault hits all nodes, because one node's loss would be repaired from the others.
#
# In read_errors and no_permission, each node must meet each injected error. A normal start must
# then find every event.

burst_events=640

# Kills all nodes while only their append journals hold some acknowledged events. A node moves the
# appends of a few partitions at a time to their segments, so a burst needs many partitions.
crash_after_burst() {
    admin topic create burst --partitions $((64 * ${#founders[@]} / replicas))
    seq "$burst_events" | sed 's/.*/&:&/' | run_admin produce burst --key-separator : >"$work/burst.out" 2>&1 ||
        die "round $round: cannot publish a burst: $(cat "$work/burst.out")"
    crash_all
}

start_and_check_burst() {
    local events
    start_all
    wait_healthy "${deadline_s}s"
    events=$(run_admin consume burst -o start -f '%v\n' 2>"$work/burst.out" | sort -n) ||
        die "round $round: cannot read the burst: $(cat "$work/burst.out")"
    [ "$events" = "$(seq "$burst_events")" ] ||
        die "round $round: the burst has $(grep -c . <<<"$events") events instead of the $burst_events acknowledged ones"
    admin topic delete burst
}

# Starts node $1 through the command after it.
start_through() {
    local usual=${place[$1]}
    place[$1]+=" ${*:2}"
    start_node "$1"
    place[$1]=$usual
}

has_read_its_data() {
    local checks
    checks=$(in_net "$1" curl --silent --noproxy '*' --max-time 5 "http://$(host "$1"):$(($(client_port "$1") + 2))/readyz?verbose") &&
        [[ $checks != *'waiting process'* ]]
}

# Waits until every node has exited or has read its data directory, and kills those that still run.
end_faulty_start() {
    local node deadline=$((SECONDS + deadline_s))
    for node in "${nodes[@]}"; do
        while runs "$node" && ! has_read_its_data "$node"; do
            [ "$SECONDS" -lt "$deadline" ] || die "round $round: node $node neither starts nor exits"
            sleep 0.1
        done
    done
    for node in "${nodes[@]}"; do
        if runs "$node"; then stop_node "$node" KILL; fi
    done
}

# Starts all nodes so that reads of the files named $1 fail with EIO. $2 selects the calls, in the
# syntax of strace: N for the Nth, or N+ for all from the Nth on.
start_with_read_errors() {
    local node files
    say "    a start in which read $2 of $1 fails"
    for node in "${nodes[@]}"; do
        mapfile -t files < <(find "$work/node$node" -name "$1" -printf '--trace-path=%p\n')
        [ "${#files[@]}" -gt 0 ] || die "round $round: node $node has no $1"
        rm -f "$work/node$node.trace"
        # With --daemonize, the process that the script signals is still the broker.
        start_through "$node" strace --daemonize --follow-forks --seccomp-bpf "--output=$work/node$node.trace" \
            --trace=pread64 "--inject=pread64:error=EIO:when=$2" "${files[@]}"
    done
    end_faulty_start
    for node in "${nodes[@]}"; do
        grep -q INJECTED "$work/node$node.trace" || die "round $round: no read of $1 failed on node $node"
    done
}

# Starts all nodes without permission for the paths that match $1, and then restores it.
start_without_permission() {
    local node capabilities=-dac_override,-dac_read_search
    local -A log_lines=()
    say "    a start without permission for $1"
    for node in "${nodes[@]}"; do
        log_lines[$node]=$(wc -l <"$work/node$node.log")
        find "$work/node$node" -path "$work/node$node/$1" -prune -exec chmod u-rwx {} +
        # Without these capabilities, root is subject to the files' modes.
        start_through "$node" setpriv "--bounding-set=$capabilities" "--inh-caps=$capabilities"
    done
    end_faulty_start
    for node in "${nodes[@]}"; do
        find "$work/node$node" -path "$work/node$node/$1" -prune -exec chmod u+rwX {} +
        grep -q 'Permission denied' <(tail -n "+$((log_lines[$node] + 1))" "$work/node$node.log") ||
            die "round $round: node $node did not report the missing permission for $1"
    done
}

# In both steps, the first start is the same for every seed: a start that succeeds replays the
# journal, which then has nothing left to lose.
read_errors() {
    say "  kill -9 of all nodes, which then cannot read their disks"
    crash_after_burst
    start_with_read_errors 'appends-*.journal' 1+
    start_with_read_errors '*.journal' $((1 + RANDOM % 4))
    start_with_read_errors '*.log' $((1 + RANDOM % 64))
    start_and_check_burst
}

no_permission() {
    local choice
    say "  kill -9 of all nodes, which then lack permission for some of their files"
    crash_after_burst
    start_without_permission 'groups/*'
    choose groups identity 'appends-*.journal' 'hard-state-*.journal' 'groups/*/replica' 'groups/*.log'
    start_without_permission "$choice"
    start_and_check_burst
}
