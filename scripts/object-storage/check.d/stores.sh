# shellcheck shell=bash
# The stores that scripts/object-storage/check runs against. Source it after minio.sh.
# start_store and stop_store use the one named by `store`, which always has the bucket `events`.

store_pid=''
at_exit+=(stop_store)

# Sets `weed` to the path of SeaweedFS. SEAWEEDFS names it; otherwise micromamba installs it.
need_seaweedfs() {
    local prefix=${CARGO_TARGET_DIR:-$root/target}/seaweedfs
    weed=${SEAWEEDFS:-$prefix/bin/weed}
    # conda-forge's latest build.
    [ -n "${SEAWEEDFS:-}" ] || conda_environment "$prefix" seaweedfs=4.18
    [ -x "$weed" ] || die "SEAWEEDFS is not a program: $weed"
}

# By default, SeaweedFS listens on the machine's own address, and on fixed ports.
start_seaweedfs() {
    local port=$((base_port + 50)) deadline=$((SECONDS + 90))
    unset "${!AWS_@}"
    export AWS_ACCESS_KEY_ID=highwater AWS_SECRET_ACCESS_KEY=highwater-test AWS_ENDPOINT_URL=http://127.0.0.1:$port
    mkdir -p "$work/seaweedfs"
    jq --null-input '{identities: [{name: "highwater", actions: ["Admin", "Read", "List", "Write"],
        credentials: [{accessKey: env.AWS_ACCESS_KEY_ID, secretKey: env.AWS_SECRET_ACCESS_KEY}]}]}' >"$work/identities.json"
    # Writes would wait while a new master creates seven volumes, so it creates one at a time.
    env -i --chdir "$work" HOME="$work" WEED_MASTER_VOLUME_GROWTH_COPY_1=1 "$weed" -logtostderr server -dir "$work/seaweedfs" \
        -ip 127.0.0.1 -ip.bind 127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB 256 \
        -s3 -s3.config "$work/identities.json" -s3.iam=false -s3.port.iceberg 0 -volume.max 100 -volume.preStopSeconds 0 \
        -s3.port "$port" -s3.port.grpc $((port + 1)) -s3.localSocket "$work/s3.sock" \
        -master.port $((port + 2)) -master.port.grpc $((port + 3)) \
        -volume.port $((port + 4)) -volume.port.grpc $((port + 5)) \
        -filer.port $((port + 6)) -filer.port.grpc $((port + 7)) -filer.localSocket "$work/filer.sock" \
        >>"$work/seaweedfs.log" 2>&1 </dev/null &
    store_pid=$!
    # The S3 API responds before a volume server has registered, and a first write can succeed while
    # the next still waits.
    until { s3 '' --head >/dev/null || s3 '' --request PUT; } && s3 '/ready-[1-3]' --request PUT --data ready; do
        kill -0 "$store_pid" && [ "$SECONDS" -lt "$deadline" ] || die 'SeaweedFS did not start: see seaweedfs.log'
        sleep 0.2
    done
}

start_mock() {
    local port=$((base_port + 50))
    start_minio
    # Object Lock implies versioning, under which a deletion leaves a marker.
    [ "$store" != object-lock ] || s3 '?versioning=' --request PUT --header 'content-type: application/xml' \
        --data '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>' || die 'cannot enable versioning'
    python3 "$root/scripts/object-storage/check.d/mock_store.py" "$store" "$port" "${AWS_ENDPOINT_URL##*:}" \
        2>>"$work/mock.log" </dev/null &
    store_pid=$!
    export AWS_ENDPOINT_URL=http://127.0.0.1:$port
    eventually taken "$port"
}

need_store() {
    case $store in
    minio) need_minio ;;
    seaweedfs) need_seaweedfs ;;
    object-lock | ceph | r2) need_minio && need_python ;;
    *) die 'usage: check [minio|seaweedfs|object-lock|ceph|r2]' ;;
    esac
}

start_store() {
    case $store in
    minio) start_minio ;;
    seaweedfs) start_seaweedfs ;;
    *) start_mock ;;
    esac
}

stop_store() {
    stop_minio
    [ -n "$store_pid" ] || return 0
    { kill -9 "$store_pid" && wait "$store_pid"; } 2>/dev/null || true
    store_pid=''
    # No flag moves these sockets, which are named after the gRPC ports.
    [ "$store" != seaweedfs ] || rm -f /tmp/seaweedfs-{s3-grpc-$((base_port + 51)),master-grpc-$((base_port + 53))}.sock \
        /tmp/seaweedfs-{volume-grpc-$((base_port + 55)),filer-grpc-$((base_port + 57))}.sock
}
