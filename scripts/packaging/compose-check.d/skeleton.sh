#!/usr/bin/env bash
# Runs the Dockerfile's `skeleton` stage in the new directory $1, and checks that the result has the
# workspace's targets, dependencies and features. Otherwise the cached layer would fail or be useless.
set -euo pipefail
root=$(cd "$(dirname "$0")/../../.." && pwd)

mapfile -t context < <(sed -n '/^!\.git/d; s/^!//p' "$root/.dockerignore")
mkdir -p "$1/src"
tar -C "$root" --exclude target --ignore-failed-read --warning no-failed-read -c "${context[@]}" |
    tar -C "$1/src" -x
(cd "$1/src" && sh -c "$(sed -n '/ AS skeleton$/,/^$/p' "$root/Dockerfile" | sed -n '/^RUN /,${s/^RUN //;p}')")

describe() (
    cd "$1"
    description=$(cargo tree --locked --workspace --format '{p} {f}' &&
        cargo metadata --no-deps --format-version 1 | grep -o '"src_path":"[^"]*"' | sort) || exit
    echo "${description//"$(pwd -P)"/}"
)
describe "$root" >"$1/expected"
describe "$1/skeleton" | diff "$1/expected" -
