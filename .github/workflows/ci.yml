# docs/internals/testing.md describes these runs. Check a change of this file with actionlint.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch: # It runs what the night does.

permissions:
  contents: read

concurrency:
  group: ${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  NIGHTLY: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 150
    # The tests take their packages and the guests' kernel from Debian. They need root for namespaces, control groups
    # and loop devices, whose nodes appear in the host's /dev.
    container:
      image: debian:12
      options: --privileged --init --volume /dev:/dev
    steps:
      - &tools
        name: Install git and make
        run: |
          apt-get update
          apt-get install -y --no-install-recommends ca-certificates git make xz-utils zstd
          git config --system --add safe.directory "$GITHUB_WORKSPACE"
      - &checkout
        uses: actions/checkout@v7
        with:
          fetch-depth: 0 # The upgrade tests build earlier releases, and a build takes its version from the tags.
          persist-credentials: false
      - &go
        uses: actions/setup-go@v7
        with:
          go-version: "1.27"
          check-latest: true
          cache-dependency-path: "**/go.sum"
      - if: env.NIGHTLY == 'false'
        run: make test
      - if: env.NIGHTLY == 'true'
        run: make test-all
      - name: Keep the logs
        if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: out/**/*.log
          if-no-files-found: ignore

  govulncheck:
    if: github.event_name == 'schedule' || github.event_name == 'workflow_dispatch'
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - *checkout
      - *go
      - run: go install golang.org/x/vuln/cmd/govulncheck@v1.11.0
      - name: Check each module
        run: |
          status=0
          for module in $(git ls-files '*go.mod'); do
            govulncheck -C "$(dirname "$module")" ./... || status=1
          done
          exit "$status"

  release:
    if: github.event_name == 'push' && github.ref_type == 'tag'
    needs: test
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container: debian:12 # The image takes its programs for file systems and backups from this system's package sources.
    steps:
      - *tools
      - *checkout
      - *go
      - run: make packages image VERSION="${GITHUB_REF_NAME#v}"
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: out/packages
          if-no-files-found: error
      - uses: actions/upload-artifact@v7
        with:
          name: image
          path: out/image
          if-no-files-found: error
