name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  NIGHTLY: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && '1' || '' }}

jobs:
  # Each group of parts gets one job.  At night, each part is its own group.
  plan:
    runs-on: ubuntu-latest
    outputs:
      groups: ${{ steps.list.outputs.groups }}
    steps:
      - uses: actions/checkout@v4
      - id: list
        run: |
          .ci/run --groups >"$RUNNER_TEMP/groups"
          echo "groups=$(jq --raw-input --null-input --compact-output '[inputs]' "$RUNNER_TEMP/groups")" >>"$GITHUB_OUTPUT"

  check:
    needs: plan
    strategy:
      fail-fast: false
      matrix:
        group: ${{ fromJSON(needs.plan.outputs.groups) }}
    name: ${{ matrix.group }}
    runs-on: ubuntu-latest
    timeout-minutes: ${{ (github.event_name == 'schedule' || github.event_name == 'workflow_dispatch') && 180 || 40 }}
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0 # a test upgrades a cluster of an earlier release
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo apt-get update && sudo apt-get install --yes --no-install-recommends postgresql redis-server pgbouncer musl-tools golang-go
      - if: env.NIGHTLY
        run: >-
          sudo apt-get install --yes --no-install-recommends
          mariadb-server zookeeper mosquitto nginx-light memcached haproxy nodejs etcd-server nats-server rabbitmq-server iproute2 qemu-user
      - run: .ci/run ${{ matrix.group }}

  platforms:
    strategy:
      fail-fast: false
      matrix:
        include:
          # Many of the other tests expect the names and the behaviour of Linux.
          - runner: macos-latest
            tests: tests/sim/test_sim_*.py tests/sim/faults tests/sim/net tests/test_civictrust_invariants.py
          - runner: ubuntu-24.04-arm
            tests: >-
              tests/sim/test_*.py tests/sim/{disk,engines,faults,interpose,kernel,net,recovery,threaded,trio_engine}
              tests/sim/processes/test_process_trees.py tests/testing tests/pytest_plugin
    name: ${{ matrix.runner }}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version-file: .python-version
      - run: pip install -e '.[test,sqlite,statehouse,shardex]' trustme
      - name: Find, shrink and confirm the failure of the README
        run: |
          pytest examples/test_register_invariants.py --killpoint-seed=1 | tee "$RUNNER_TEMP/report" || true
          grep 'confirmed in a fresh process' "$RUNNER_TEMP/report"
      - run: killpoint determinism civictrust --seeds 20
      - run: pytest -n 2 -m '(medium and not nightly) or not slow' ${{ matrix.tests }}
