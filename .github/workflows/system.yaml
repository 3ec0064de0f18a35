name: system
on:
  pull_request:
  push:
    branches: [main]
permissions:
  contents: read
concurrency:
  group: system-${{ github.ref }}
  cancel-in-progress: true
jobs:
  system:
    # A pull request from a fork gets no variables, and must not run as root on our runners.
    if: vars.TEST_RUNNER && !github.event.pull_request.head.repo.fork
    runs-on: ${{ vars.TEST_RUNNER }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@08c6903cd8c0fde910a37f88322edcfb5dd907a8 # v5.0.0
        with:
          persist-credentials: false
          fetch-depth: 0 # The tests run the released commits.
      - run: sudo make test-root
