# shellcheck shell=bash
# Waits for the example shop to finish its work. Sourced after common.sh, never run.
#
# Uses: bin.

# Returns the dead letters of the payment service at brokers $1, and adds them to `redriven`.
redrive_charges() {
    local count
    count=$("$bin/broker-cli" --server "$1" --timeout 20s queue redrive charges -o json 2>/dev/null |
        sed -n 's/.*"reopened": \([0-9]*\).*/\1/p') || true
    redriven=$((redriven + ${count:-0}))
}

# Succeeds if the queue $2 at brokers $1 has no unfinished message.
is_queue_done() {
    local state
    state=$("$bin/broker-cli" --server "$1" --timeout 20s queue list --search "$2" -o json 2>/dev/null) || return 1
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
        if is_queue_done "$brokers" charges; then
            redrive_charges "$brokers"
            [ "$redriven" -gt "$before" ] || break
        fi
        [ "$SECONDS" -lt "$deadline" ] || die "the queue 'charges' is not done"
        sleep 0.2
    done
    say "$redriven dead letters were redriven"
}

# Prints the sorted keys of the events in topic $2 at brokers $1 that have the type $3.
keys_of() {
    "$bin/broker-cli" --server "$1" --timeout 20s consume "$2" --filter "header.ce_type=$3" -f '%k\n' | sort
}

# Waits for the TypeScript and Python services at brokers $1, then checks that they have published
# exactly one event for each confirmed order.
verify_parcels_and_invoices() {
    local queue confirmed deadline=$((SECONDS + 120))
    for queue in shipping invoicing; do
        until is_queue_done "$1" "$queue"; do
            [ "$SECONDS" -lt "$deadline" ] || die "the queue '$queue' is not done"
            sleep 0.2
        done
    done
    confirmed=$(keys_of "$1" orders order.confirmed.v1 | uniq)
    diff - <(keys_of "$1" shipments parcel.shipped.v1) <<<"$confirmed" || die 'the parcels differ from the confirmed orders'
    diff - <(keys_of "$1" invoices invoice.issued.v1) <<<"$confirmed" || die 'the invoices differ from the confirmed orders'
    say "$(wc -l <<<"$confirmed") confirmed orders have one parcel and one invoice each"
}
