name: gate
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          # The test of upgrades builds the last release from the history.
          fetch-depth: 0
      - uses: ./.github/actions/level
        with:
          command: .ci/run
