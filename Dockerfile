# Highwater's image: broker, broker-cli and bench on Debian slim. `docker compose up` builds it.
#
# Both base images are build arguments, so that you can use a mirror. Without a registry,
# scripts/offline-image builds the same image from locally built binaries.
ARG BUILDER_IMAGE=rust:1.95.0-bookworm
ARG RUNTIME_IMAGE=debian:bookworm-slim

FROM ${BUILDER_IMAGE} AS builder
# Use the image's toolchain. Otherwise rustup downloads the development components in rust-toolchain.toml.
ENV RUSTUP_TOOLCHAIN=1.95.0
WORKDIR /src
COPY . .
# The commit that --version reports. By default Git reads it from the copied references, which it
# accepts only beside an objects directory.
ARG HIGHWATER_COMMIT
RUN mkdir -p .git/objects .git/refs \
    && cargo build --release --locked --bin broker --bin broker-cli --bin bench \
    && install -d /out/usr/local/bin /out/var/lib/highwater \
    && install -s target/release/broker target/release/broker-cli target/release/bench /out/usr/local/bin/

FROM ${RUNTIME_IMAGE}
COPY --from=builder /out/usr/local/bin/ /usr/local/bin/
COPY --from=builder --chown=10001:10001 /out/var/lib/highwater /var/lib/highwater
# Debian slim has no CA certificates, which broker-cli needs for https:// addresses.
COPY --from=builder /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt

# Settings of the image; scripts/offline-image reads every line from here on.
USER 10001:10001
WORKDIR /var/lib/highwater
ENV HIGHWATER__NODE__DATA_DIR=/var/lib/highwater
# Listen on all of the container's interfaces; only explicitly published ports are exposed on the host.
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
