# shellcheck shell=bash
# `scripts/faults/chaos --nodes 12`: the pauses and the copy rate while a cluster grows, loses a rack and
# replaces a node. Sourced by scripts/faults/chaos, never run.
#
# The rate comes from the switch's counters. It therefore includes the client's traffic and all
# overhead, and does not depend on the broker's own accounting.

pause_s_max=2
move_mib_per_s=8
# Each sender may exceed the limit by one message of 1 MiB, which this window keeps below a tenth.
rate_window_s=10 rate_tolerance=1.1
# Enough for each new node to copy for three windows.
ballast_mib=1024
load_s=330
sampler=''

stop_sampler() { [ -z "$sampler" ] || kill "$sampler"; sampler=''; }
at_exit+=(stop_sampler)

plan_measurement() {
    [ -z "$minutes$rounds$faults$only$steps$clients" ] || die '--nodes 12 takes only --seed, --rate and --bin'
    is_measurement=1 clients=native count=9 partitions=12
    : "${rate:=600}"
    export HIGHWATER__CLUSTER__MOVE_BYTES_PER_SECOND=$((move_mib_per_s << 20))
}

# Prints each second, for each node and direction: the time, a name, and the bytes so far.
sample_traffic() {
    while sleep 1; do
        in_net sw awk -F '[: ]+' '
            FILENAME ~ /uptime/ { now = $1 }
            sub(/^ *to-/, "") && $1 != "client" { print now, "from node " $1, $2; print now, "to node " $1, $10 }
        ' OFS='\t' /proc/uptime /proc/net/dev
    done
}

# Prints the highest MiB per second in any window of the samples in file $1, and its name.
highest_rate() {
    awk -F '\t' -v window="$rate_window_s" '
        { n = ++count[$2]; time[$2, n] = $1; bytes[$2, n] = $3 }
        n > window {
            rate = ($3 - bytes[$2, n - window]) / ($1 - time[$2, n - window]) / 1048576
            if (rate > highest) { highest = rate; name = $2 }
        }
        END { printf "%.2f %s\n", highest, name }' "$1"
}

is_at_most() { awk "BEGIN { exit !($1 <= $2) }"; }

grow_every_rack() {
    for _ in "${racks[@]}"; do join_node "$next_node"; done
    await_replicas_on "${nodes[-1]}"
    await_balance
}

measure_balancing() {
    local round=1 week=$file file=$work/flights.csv copies step pause_s highest where
    RANDOM=$((seed % 32768))
    set_founders "${nodes[@]}"
    output=$("${client[@]}" "$bin/bench" produce --servers "$(servers)" --topic ballast --create --partitions 48 \
        --record-bytes 65536 --records $((ballast_mib * 16)) 2>&1) || die "cannot publish the ballast: $output"
    await_balance
    zcat "$week" >"$file"
    for ((copies = rate * load_s / rows; copies > 0; copies--)); do zcat "$week" | tail -n +2; done >>"$file"
    say "9 nodes with $ballast_mib MiB in 3 replicas, and $rate events per second for $load_s s (seed $seed)"
    begin_load
    sample_traffic >"$work/traffic" &
    sampler=$!
    for step in grow_every_rack lose_rack replace_node; do inject "$step"; done
    stop_sampler
    kill -0 "$load" 2>/dev/null || die "the steps took longer than the load's $load_s s"
    end_native_load
    [ "$complaints" -eq 0 ] || die 'an event was refused, or a reader sent away'

    pause_s=$(awk '/^longest pause/ { print $3 }' "$work/run-$round.out")
    read -r highest where < <(highest_rate "$work/traffic")
    say "chaos: $count nodes; nothing acknowledged was lost"
    say "  longest pause of a partition: $pause_s s (at most $pause_s_max)"
    say "  highest rate in $rate_window_s s: $highest MiB/s $where (limit $move_mib_per_s)"
    is_at_most "$pause_s" "$pause_s_max" || die "a partition paused for $pause_s s"
    is_at_most "$highest" "$move_mib_per_s * $rate_tolerance" || die "moves exceeded their limit: $highest MiB/s $where"
}
