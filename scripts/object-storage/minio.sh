# shellcheck shell=bash
# A MinIO server on loopback, with the bucket `events`. Source it after common.sh.
# MINIO names the binary. Otherwise micromamba installs conda-forge's build in the target directory.

minio_pid=''
at_exit+=(stop_minio)

# Sets `minio` to the path of the server.
need_minio() {
    local prefix=${CARGO_TARGET_DIR:-$root/target}/minio
    need curl curl
    minio=${MINIO:-$prefix/bin/minio}
    # conda-forge's latest build.
    [ -n "${MINIO:-}" ] || conda_environment "$prefix" minio-server=2025.01.20
    [ -x "$minio" ] || die "MINIO is not a program: $minio"
}

# Sends a signed request for $1, a path or query below the bucket. Other arguments go to curl.
s3() {
    curl --silent --fail --noproxy '*' --max-time 60 ${AWS_CA_BUNDLE:+--cacert "$AWS_CA_BUNDLE"} \
        --aws-sigv4 aws:amz:us-east-1:s3 --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" \
        --header 'x-amz-content-sha256: UNSIGNED-PAYLOAD' "${@:2}" "$AWS_ENDPOINT_URL/events$1"
}

# Starts or restarts the server on its data in $work, and points broker-cli at it. `minio_address`
# overrides its address. It uses TLS if $work/minio-certs has public.crt, private.key and CAs/ca.pem.
start_minio() {
    local address=${minio_address:-127.0.0.1:$((base_port + 6))} deadline
    need_minio
    # The user's own settings must not send anything to a real bucket.
    unset "${!AWS_@}"
    export AWS_ACCESS_KEY_ID=highwater AWS_SECRET_ACCESS_KEY=highwater-test AWS_ENDPOINT_URL=http://$address
    if [ -f "$work/minio-certs/public.crt" ]; then
        export AWS_ENDPOINT_URL=https://$address AWS_CA_BUNDLE=$work/minio-certs/CAs/ca.pem
    fi
    if [ -z "${minio_address:-}" ] && taken "${address##*:}"; then die "$address is in use; set BASE_PORT"; fi
    env -i HOME="$work" MINIO_ROOT_USER="$AWS_ACCESS_KEY_ID" MINIO_ROOT_PASSWORD="$AWS_SECRET_ACCESS_KEY" \
        MINIO_BROWSER=off MINIO_UPDATE=off "$minio" server "$work/minio" --address "$address" \
        --certs-dir "$work/minio-certs" --quiet >>"$work/minio.log" 2>&1 </dev/null &
    minio_pid=$! deadline=$((SECONDS + 60))
    until s3 '' --head >/dev/null || s3 '' --request PUT; do
        kill -0 "$minio_pid" && [ "$SECONDS" -lt "$deadline" ] || die 'MinIO did not start: see minio.log'
        sleep 0.2
    done
}

stop_minio() {
    [ -n "$minio_pid" ] || return 0
    { kill -9 "$minio_pid" && wait "$minio_pid"; } 2>/dev/null || true
    minio_pid=''
}

# Makes s3://events/tiers the store of the brokers that start from now on.
use_minio_for_tiering() {
    export HIGHWATER__REMOTE__URL=s3://events/tiers HIGHWATER__REMOTE__ENDPOINT=$AWS_ENDPOINT_URL \
        HIGHWATER__REMOTE__CREDENTIALS=keys HIGHWATER__REMOTE__ACCESS_KEY_ID=$AWS_ACCESS_KEY_ID \
        HIGHWATER__REMOTE__SECRET_ACCESS_KEY=$AWS_SECRET_ACCESS_KEY
    [ -z "${AWS_CA_BUNDLE:-}" ] || export HIGHWATER__REMOTE__CA_FILE=$AWS_CA_BUNDLE
}
