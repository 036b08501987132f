# Highwater's images, on Debian slim. `docker compose up` builds them with PROFILE=quick.
#
#   docker build .                  broker, broker-cli, bench and dev-certs
#   docker build --target shop .    the services of examples/shop
#
# Both base images are build arguments, so that you can use a mirror. Without a registry,
# scripts/offline-image builds the same images from locally built binaries.
#
# Use no BuildKit syntax here: Compose 1.29 may use the classic builder (ADR 73).
ARG BUILDER_IMAGE=rust:1.100.1-trixie
ARG RUNTIME_IMAGE=debian:trixie-slim

# The workspace with an empty file for each Cargo target, which stays the same when sources change.
# broker/raft is kept whole, because the raft crate compiles against it.
FROM ${BUILDER_IMAGE} AS skeleton
WORKDIR /src
COPY . .
RUN set -e; \
    for package in $(find . -name Cargo.toml -printf '%h\n'); do \
        install -D -m 644 "$package/Cargo.toml" "../skeleton/$package/Cargo.toml"; \
        for target in build src/lib src/main 'src/bin/*' 'benches/*' 'examples/*' 'tests/*' 'tests/*/main'; do \
            for file in "$package"/$target.rs; do \
                [ -f "$file" ] || continue; \
                mkdir -p "../skeleton/${file%/*}"; \
                echo '#![allow(warnings)] fn main() {}' >"../skeleton/$file"; \
            done; \
        done; \
    done; \
    cp -r --parents Cargo.lock broker/raft ../skeleton; \
    [ ! -d .cargo ] || cp -r .cargo ../skeleton

FROM ${BUILDER_IMAGE} AS builder
# Use the image's toolchain. Otherwise rustup downloads the development components in rust-toolchain.toml.
ENV RUSTUP_TOOLCHAIN=1.100.1
ENV CARGO_INCREMENTAL=0
# The Cargo profile, and the number of compiler processes. Fewer processes need less memory.
ARG PROFILE=release
ARG JOBS=default
# Every build selects the same packages. Otherwise Cargo could enable other features of the
# dependencies, and compile them again.
ENV BUILD="cargo build --locked --profile ${PROFILE} --jobs ${JOBS} \
    -p highwater-broker -p highwater-cli -p highwater-bench -p highwater-examples -p highwater-shop"
ENV OUTPUT=/src/target/${PROFILE}
WORKDIR /src

# The dependencies.
COPY --from=skeleton /skeleton/ ./
RUN $BUILD --bin broker --bin broker-cli --bin bench --bin dev-certs

COPY . .
# The commit that --version reports. By default Git reads it from the copied references, which it
# accepts only beside an objects directory.
ARG HIGHWATER_COMMIT
# COPY keeps modification times, so without `touch` Cargo would consider the empty targets up to date.
RUN mkdir -p .git/objects .git/refs \
    && find . -path ./target -prune -o -path ./broker/raft -prune -o -name '*.rs' -exec touch {} + \
    && $BUILD --bin broker --bin broker-cli --bin bench --bin dev-certs \
    && install -d /out/usr/local/bin /out/var/lib/highwater \
    && cd "$OUTPUT" \
    && install -s broker broker-cli bench dev-certs /out/usr/local/bin/

FROM ${RUNTIME_IMAGE} AS broker
COPY --from=builder /out/usr/local/bin/ /usr/local/bin/
COPY --from=builder --chown=10001:10001 /out/var/lib/highwater /var/lib/highwater
# Debian slim has no CA certificates, which S3, mirror sources and https:// addresses need.
COPY --from=builder /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt

# Settings of the broker image; scripts/offline-image reads them up to the next empty line.
USER 10001:10001
WORKDIR /var/lib/highwater
ENV HIGHWATER__NODE__DATA_DIR=/var/lib/highwater
# Listen on all of the container's interfaces. The node is then ready only with authorization, or
# with HIGHWATER__AUTH__ANONYMOUS=accepted.
ENV HIGHWATER__LISTEN__CLIENT=0.0.0.0:7420
ENV HIGHWATER__LISTEN__ADVERTISE=localhost:7420
ENV HIGHWATER__LISTEN__HTTP=0.0.0.0:7422
ENV HIGHWATER__KAFKA__LISTEN=0.0.0.0:9092
ENV HIGHWATER__KAFKA__ADVERTISE=localhost:9092
# Without authentication the console is read-only, unless HIGHWATER__WEB__ALLOW_CHANGES is true.
ENV HIGHWATER__WEB__LISTEN=0.0.0.0:7424
ENV HIGHWATER__WEB__ADVERTISE=localhost:7424
ENV HIGHWATER__SCHEMAS__LISTEN=0.0.0.0:8081
EXPOSE 7420 7421 7422 7423 7424 8081 9092 9093
VOLUME ["/var/lib/highwater"]
ENTRYPOINT ["broker"]

# After `broker`, because the classic builder runs every stage that precedes its target.
FROM builder AS shop-builder
RUN $BUILD --bin 'shop-*' \
    && install -d /out/shop /out/var/lib/shop \
    && cd "$OUTPUT" \
    && install -s shop-orders shop-payments shop-inventory shop-notifications shop-check /out/shop/

FROM ${RUNTIME_IMAGE} AS shop
COPY --from=shop-builder /out/shop/ /usr/local/bin/
COPY --from=shop-builder --chown=10001:10001 /out/var/lib/shop /var/lib/shop
COPY --from=shop-builder /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt

# Settings of the shop image; scripts/offline-image reads them up to the next empty line.
USER 10001:10001
WORKDIR /var/lib/shop
ENV SHOP_DATA=/var/lib/shop
ENV SHOP_LISTEN=0.0.0.0:8080
EXPOSE 8080
VOLUME ["/var/lib/shop"]
CMD ["shop-orders"]

# The default target.
FROM broker
