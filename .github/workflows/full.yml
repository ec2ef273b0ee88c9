name: full
on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  full:
    runs-on: ubuntu-24.04
    # A hosted job ends after six hours, so several share the steps.
    strategy:
      fail-fast: false
      matrix:
        steps:
          - formatted linters clippy advisories tests tests_as_root fuzzing
          - seeds
          - volumes
          - clients clients_in_cluster production
          - kafka_tests kubernetes
          - conformance
          - soak silence slowness
    steps:
      - uses: actions/checkout@v7
        with:
          # The test of upgrades builds the last release from the history.
          fetch-depth: 0
      - uses: ./.github/actions/level
        with:
          command: .ci/full ${{ matrix.steps }}
