# shellcheck shell=bash
# Waits for the example shop to finish its work. Sourced after lib.sh, never run.
#
# Uses: bin.

# Returns the dead letters of the payment service at brokers $1, and adds them to `redriven`.
redrive_charges() {
    local count
    count=$("$bin/broker-cli" --server "$1" --timeout 20s queue redrive charges -o json 2>/dev/null |
        sed -n 's/.*"reopened": \([0-9]*\).*/\1/p') || true
    redriven=$((redriven + ${count:-0}))
}

# Succeeds if the payment service's queue at brokers $1 has no unfinished message.
are_charges_done() {
    local state
    state=$("$bin/broker-cli" --server "$1" --timeout 20s queue list --topic orders -o json 2>/dev/null) || return 1
    [ "$(grep -cE '"(ready|in_flight|delayed|dead_lettering|stuck)": 0,' <<<"$state")" = 5 ]
}

# Waits until all $3 orders of the shop at $2 are decided and every event at brokers $1 is handled.
# Meanwhile redrives the charges that have failed, as an operator would.
wait_shop_done() {
    local brokers=$1 redriven=0 before waiting deadline
    "$bin/shop-check" wait --shop "$2" --orders "$3" &
    waiting=$!
    while kill -0 "$waiting" 2>/dev/null; do
        redrive_charges "$brokers"
        sleep 0.5
    done
    wait "$waiting" || die "some orders were not decided"
    deadline=$((SECONDS + 120))
    while :; do
        wait_groups_done "$brokers" orders inventory notifications
        before=$redriven
        if are_charges_done "$brokers"; then
            redrive_charges "$brokers"
            [ "$redriven" -gt "$before" ] || break
        fi
        [ "$SECONDS" -lt "$deadline" ] || die "the queue 'charges' is not done"
        sleep 0.2
    done
    say "$redriven dead letters were redriven"
}
