# shellcheck shell=bash
# Builds the examples and libraries that the guides use, and checks examples/pubsub.
# Sourced by scripts/clients/samples.

example_lines_max=80

# Writes what the examples of the checkout $1 derive from pubsub.proto.
write_stubs() {
    PATH=$clients/bin:$PATH go -C "$1/examples/pubsub/go" generate
    cp "$1/proto/protos/highwater/pubsub/v1/pubsub.proto" "$1/examples/pubsub/java/src/main/proto"
}

# Builds a copy of the examples with the commands of the guides.
build_examples() {
    rm -rf "$clients/pubsub"
    cp -R "$MANUAL/examples/pubsub" "$clients"
    go -C "$clients/pubsub/go" build -buildvcs=false -o bin/ ./... || die 'the Go examples do not build'
    mvn --quiet --batch-mode --file "$clients/pubsub/java/pom.xml" package || die 'the Java examples do not build'
    "$clients/python/bin/python" -m grpc_tools.protoc -I "$MANUAL/proto/protos/highwater/pubsub/v1" \
        --{python,grpc_python}_out="$clients/pubsub/python" pubsub.proto || die 'cannot generate the Python stubs'
}

# Installs the Python and TypeScript libraries as their guides do, because samples have no network.
install_libraries() {
    local copy=$clients/checkout
    copy_libraries "${LIBRARIES:-$root}" "$copy"
    python3 -m pip --python "$clients/python/bin/python" install --quiet --disable-pip-version-check "$copy/client/python" \
        --requirement "$root/examples/pubsub/python/requirements.txt" \
        --constraint "$root/client/python/requirements-dev.txt" || die 'cannot install the Python library'
    local npm=(npm --loglevel error --no-audit --no-fund)
    (cd "$copy/client/typescript" && "${npm[@]}" ci && "${npm[@]}" pack &&
        cd "$clients/node" && "${npm[@]}" install --no-save "$copy"/client/typescript/*.tgz) >/dev/null ||
        die 'cannot install the TypeScript library'
}

check_example_sources() {
    local examples=$root/examples/pubsub fresh=$work/fresh program lines
    for program in "$examples"/go/{publisher,subscriber} "$examples"/java/src/main/java/example/* "$examples"/python/*.py; do
        lines=$(find "$program" -type f -exec cat {} + | wc -l)
        [ "$lines" -le $example_lines_max ] || die "$program has $lines lines, more than $example_lines_max"
    done
    [ -z "$("$(go env GOROOT)/bin/gofmt" -l "$examples/go")" ] || die 'run gofmt -w examples/pubsub/go'

    mkdir -p "$fresh/examples"
    cp -R "$examples" "$fresh/examples"
    ln -s "$root/proto" "$fresh"
    write_stubs "$fresh"
    # The stubs name the version of protoc, which differs between machines.
    diff -ru -I '^//.*protoc  *v[0-9]' "$examples" "$fresh/examples/pubsub" ||
        die 'pubsub.proto has changed: run scripts/clients/samples --update-stubs'
}

check_examples() {
    check_example_sources
    start_all
    wait_healthy
    HIGHWATER_SERVERS=$(servers) PATH=$bin:$PATH PYTHONPATH=$clients/pubsub/python "$clients/python/bin/python" -B \
        "$root/scripts/clients/samples.d/failover.py" "$clients/pubsub" "$work" || die 'an example failed'
    echo 'passed    examples/pubsub'
}
