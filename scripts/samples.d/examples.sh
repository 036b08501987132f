# shellcheck shell=bash
# Builds and checks examples/pubsub. Sourced by scripts/samples.

example_lines_max=60

# Writes what the examples of the checkout $1 derive from pubsub.proto.
write_stubs() {
    PATH=$clients/bin:$PATH go -C "$1/examples/pubsub/go" generate
    cp "$1/proto/protos/highwater/pubsub/v1/pubsub.proto" "$1/examples/pubsub/java/src/main/proto"
}

# Builds a copy of the examples with the commands of the guides.
build_examples() {
    rm -rf "$clients/pubsub"
    cp -r "$root/examples/pubsub" "$clients"
    go -C "$clients/pubsub/go" build -buildvcs=false -o bin/ ./... || die 'the Go examples do not build'
    mvn --quiet --batch-mode --file "$clients/pubsub/java/pom.xml" package || die 'the Java examples do not build'
}

check_example_sources() {
    local examples=$root/examples/pubsub fresh=$work/fresh program lines
    for program in "$examples"/go/{publisher,subscriber} "$examples"/java/src/main/java/example/*; do
        lines=$(find "$program" -type f -exec cat {} + | wc -l)
        [ "$lines" -le $example_lines_max ] || die "$program has $lines lines, more than $example_lines_max"
    done
    [ -z "$("$(go env GOROOT)/bin/gofmt" -l "$examples/go")" ] || die 'run gofmt -w examples/pubsub/go'

    mkdir -p "$fresh/examples"
    cp -r "$examples" "$fresh/examples"
    ln -s "$root/proto" "$fresh"
    write_stubs "$fresh"
    # The stubs name the version of protoc, which differs between machines.
    diff -ru -I '^//.*protoc  *v[0-9]' "$examples" "$fresh/examples/pubsub" ||
        die 'pubsub.proto has changed: run scripts/samples --update-stubs'
}

check_examples() {
    check_example_sources
    start_all
    wait_healthy
    HIGHWATER_SERVERS=$(servers) PATH=$bin:$PATH "$clients/python/bin/python" -B \
        "$root/scripts/samples.d/failover.py" "$clients/pubsub" "$work" || die 'an example failed'
    echo 'passed    examples/pubsub'
}
