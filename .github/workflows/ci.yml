name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1"  # weekly, to notice a new release of a dependency that breaks Killpoint

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-python@v5
        with:
          python-version: |
            3.14
            3.13
            3.12
            3.11
      - run: sudo apt-get update && sudo apt-get install --no-install-recommends postgresql redis-server pgbouncer
      - run: NIGHTLY=1 .ci/run
