# Builds the archives and packages for a tag, and attaches them to a draft release.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-26.04, ubuntu-26.04-arm]
    runs-on: ${{ matrix.runner }}
    # Programs linked on a newer system would need a newer glibc than Debian 12 and RHEL 9 have.
    container: rust:1.100.1-bookworm
    # The profile-guided build compiles everything three times (ADR 120).
    timeout-minutes: 270
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The checkout belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: apt-get update && apt-get install -y --no-install-recommends rpm kcat
      - run: rustup component add llvm-tools && scripts/dist/optimize
      - run: TAG="$GITHUB_REF_NAME" PROFILE=optimized scripts/dist/build
      - run: scripts/dist/check archive
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: target/dist
          if-no-files-found: error

  draft:
    needs: build
    runs-on: ubuntu-26.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          path: builds
      - name: Merge and verify the checksums
        run: |
          mv builds/*/highwater* .
          cat builds/*/SHA256SUMS >SHA256SUMS
          sha256sum --check --strict SHA256SUMS
      - name: Create the draft
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: >
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Highwater ${GITHUB_REF_NAME#v}"
          --notes "CHANGELOG.md lists the changes." highwater* SHA256SUMS
