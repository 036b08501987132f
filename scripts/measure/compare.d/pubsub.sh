# shellcheck shell=bash
# The --pubsub mode of scripts/measure/compare.

# A turn's topic is deleted after it. Until then, three replicas of it grow at full speed.
pubsub_mib_per_second=600

remove_pubsub_data() { rm -rf "$work"/nats-*/; }

# Generates the stubs, and builds the Go driver as $1/driver.
build_pubsub_driver() {
    need_go
    need protoc protobuf-compiler
    rm -rf "$1"
    mkdir -p "$1"
    cp "$root/scripts/measure/compare.d/pubsub/"* "$1"
    (
        cd "$1" && GOBIN=$1/bin go install tool &&
            PATH=$1/bin:$PATH protoc -I "$root/proto/protos" --go_out=paths=source_relative:. --go-grpc_out=paths=source_relative:. highwater/pubsub/v1/pubsub.proto &&
            go build -o driver .
    ) || die 'cannot build the Go driver'
}

compare_pubsub() {
    local sides=go,rust,nats,nats-window install='' seconds=30 options=() name driver=${CARGO_TARGET_DIR:-$root/target}/compare/pubsub
    bin=''
    while [ $# -gt 0 ]; do
        case $1 in
        --sides) sides=${2:?--sides needs a list}; shift 2 ;;
        --seconds) seconds=${2:?--seconds needs a number}; shift 2 ;;
        --bin) bin=$(realpath "${2:?--bin needs a folder}"); shift 2 ;;
        --install) install=1; shift ;;
        -h | --help) usage; exit 0 ;;
        *) options+=("$1"); shift ;;
        esac
    done
    [[ $sides, =~ ^((go|go-idempotent|rust|nats|nats-window),)+$ ]] || die "invalid --sides '$sides'; see --help"
    [[ $seconds =~ ^[1-9][0-9]*$ ]] || die "--seconds needs a positive number, not '$seconds'"

    need_space "${TMPDIR:-/tmp}" $((seconds * pubsub_mib_per_second)) "set TMPDIR to a folder with more room, or lower --seconds"
    [ -n "$bin" ] || build broker broker-cli bench
    for name in broker broker-cli bench; do [ -x "$bin/$name" ] || die "$bin/$name does not exist"; done
    build_pubsub_driver "$(realpath -m "$driver")"
    all_nodes=(1 2 3) nodes=(1 2 3)
    make_work_folder compare
    at_exit+=(stop_started remove_pubsub_data)
    if is_wanted nats || is_wanted nats-window; then
        need_nats
        start_nats nats 3 2m
    fi
    start_all
    wait_healthy
    options+=(--server "highwater=$(servers)@$(cat "$work"/node{1,2,3}.pid | paste -sd,)")
    "$driver/driver" --bin "$bin" --sides "$sides" --seconds "$seconds" "${options[@]}"
}
