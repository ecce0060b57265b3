# Runs stages of .ci/run on one machine, for a job of ci.yml.
name: Stages

on:
  workflow_call:
    inputs:
      stages:
        description: The arguments of .ci/run
        type: string
        required: true
      root:
        description: Whether the stages run as root
        type: boolean
        required: true

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 60 # above the longest limit in .ci/run, so that the log of a stage that hangs is kept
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
      - uses: actions/cache@v5
        with:
          path: |
            ~/go/pkg/mod
            ~/.cache/go-build
            ~/.cache/golangci-lint
          key: go-${{ inputs.stages }}-${{ hashFiles('**/go.sum') }}
      - name: Build BusyBox, which requires Debian
        if: ${{ contains(inputs.stages, 'deploy-test') }}
        run: |
          # The stages use bin/test/busybox if it exists.
          docker run --rm --volume "$PWD:/src" --workdir /src debian:bookworm sh -ec '
            apt-get update -qq
            apt-get install -qq -y --no-install-recommends build-essential musl-tools
            deploy/docker/busybox.sh bin/test/busybox'
      - if: ${{ !inputs.root }}
        run: .ci/run ${{ inputs.stages }}
      - if: ${{ inputs.root }}
        run: |
          # Later steps read the caches and the artefacts without root.
          trap 'sudo chown -R "$USER" ~/go ~/.cache . || true' EXIT
          sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run ${{ inputs.stages }}
      - if: ${{ failure() }}
        uses: actions/upload-artifact@v6
        with:
          name: artefacts-${{ inputs.stages }}
          path: artefacts/
          retention-days: 14
