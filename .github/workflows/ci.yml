# Runs the standard stages of .ci/run as parallel jobs, and govulncheck.
# The weekly run and a manual run add the long stages. A version tag adds the release.
name: CI

on:
  push:
    branches: [main]
    tags: ["v[0-9]*"]
  pull_request:
  schedule:
    - cron: "17 5 * * 1" # vulnerabilities are also published while the code does not change
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  standard:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        # A job runs as root if a stage needs root or installs packages.
        include:
          - { name: test, stages: gofmt test, root: false }
          - { name: lint, stages: vet lint, root: false }
          - { name: govulncheck, stages: vulncheck, root: false }
          - { name: manifests, stages: manifests, root: false } # the runner has kubectl
          - { name: interop-limits-short, stages: interop-limits-short, root: false } # the runner has a Docker Engine
          - { name: drill, stages: drill-smoke-processes drill-selftest-short, root: false }
          - { name: test-system, stages: test-system, root: true }
          - { name: playbook-check, stages: playbook-check, root: true }
          - { name: generate-check, stages: generate-check, root: true }
          - { name: race-daemons, stages: race-daemons, root: true }
          - { name: interop, stages: interop, root: true }
          - { name: browser, stages: browser, root: true }
    uses: ./.github/workflows/stages.yml
    with:
      stages: ${{ matrix.stages }}
      root: ${{ matrix.root }}

  long:
    name: ${{ matrix.stage }}
    if: ${{ github.event_name == 'schedule' || github.event_name == 'workflow_dispatch' }}
    strategy:
      fail-fast: false
      matrix:
        stage:
          - test-stressed
          - test-new-seeds
          - build-darwin
          - race-rest
          - fuzz-short
          - simulate-seeds
          - simulate-defects
          - interop-long
          - interop-limits
          - interop-production
          - interop-situations
          - interop-playbook-lifecycle
          - interop-playbook-adoption
          - interop-playbook-drills
          - interop-race
          - drill-smoke-auto
          - drill-unprivileged
          - drill-copies
          - drill-selftest
          - deploy-test-images
          - deploy-test-packages
    uses: ./.github/workflows/stages.yml
    with:
      stages: ${{ matrix.stage }}
      root: true

  release:
    if: ${{ github.event_name == 'push' && github.ref_type == 'tag' }}
    needs: standard
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the version
        run: |
          version=$(sed -n 's/^const Version = ".*+raft\.\(.*\)"$/\1/p' internal/version/version.go)
          if [ "$GITHUB_REF_NAME" != "v$version" ]; then
            echo "the tag is $GITHUB_REF_NAME, but internal/version requires v$version" >&2
            exit 1
          fi
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false # released files must not depend on what other jobs have cached
      - run: make package
      - name: Attach the files to the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          # The release exists if it was created on GitHub's website, or if this job is repeated.
          if gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1; then
            gh release upload "$GITHUB_REF_NAME" --clobber dist/*
          else
            gh release create "$GITHUB_REF_NAME" --verify-tag --title "nsqraft ${GITHUB_REF_NAME#v}" \
              --notes "See the [changelog]($GITHUB_SERVER_URL/$GH_REPO/blob/$GITHUB_REF_NAME/CHANGELOG.md)." dist/*
          fi
