# Runs the standard stages of .ci/run as parallel jobs, and govulncheck.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 5 * * 1" # vulnerabilities are also published while the code does not change

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  stages:
    name: ${{ matrix.name }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        # A job runs as root if a stage needs root or installs packages.
        include:
          - { name: test, stages: gofmt test, root: false }
          - { name: lint, stages: vet lint, root: false }
          - { name: govulncheck, stages: vulncheck, root: false }
          - { name: manifests, stages: manifests, root: false } # the runner has kubectl
          - { name: limits, stages: limits, root: false } # the runner has a Docker Engine
          - { name: drill, stages: drill selftest, root: false }
          - { name: privileged, stages: privileged, root: true }
          - { name: ansible-lint, stages: ansible-lint, root: true }
          - { name: generate, stages: generate, root: true }
          - { name: race, stages: race, root: true }
          - { name: interop, stages: interop, root: true }
          - { name: browser, stages: browser, root: true }
    env:
      NSQRAFT_BROWSER: google-chrome # Ubuntu packages Chromium only as a snap
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # the upgrade tests build released versions from the history
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true # govulncheck also checks the standard library
          cache: false # its key is the same for all jobs, which compile different code
      - uses: actions/cache@v4
        with:
          path: |
            ~/go/pkg/mod
            ~/.cache/go-build
            ~/.cache/golangci-lint
          key: go-${{ matrix.name }}-${{ hashFiles('**/go.sum') }}
      - if: ${{ !matrix.root }}
        run: .ci/run ${{ matrix.stages }}
      - if: ${{ matrix.root }}
        run: |
          # Later steps read the caches and the artefacts without root.
          trap 'sudo chown -R "$USER" ~/go ~/.cache . || true' EXIT
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run ${{ matrix.stages }}
      - if: ${{ failure() }}
        uses: actions/upload-artifact@v4
        with:
          name: artefacts-${{ matrix.name }}
          path: artefacts/
          retention-days: 14
