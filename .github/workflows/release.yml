name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: write
jobs:
  release:
    # The tests take longer than a hosted job may, and the figures need a quiet machine.
    runs-on: [self-hosted, linux]
    timeout-minutes: 1440
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/level
        with:
          command: .ci/release
      - env:
          GH_TOKEN: ${{ github.token }}
        run: find dist docs/benchmarks/report.md -maxdepth 1 -type f -exec gh release create --draft "$GITHUB_REF_NAME" {} +
