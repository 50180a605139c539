# What a plain .ci/run does, with the stages in parallel, and a test on macOS.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true

jobs:
  stage:
    strategy:
      fail-fast: false
      matrix:
        stage:
          - lint
          - unit
          - campaigns
          - bugs
          - matrix
          - agents
          - containers
          - networks
          - processes
          - systems
          - search
          - databases
          - applications
          - operations
          - images
          - findings
          - protocols
          - servers
          - detection
          - manual
          - kubernetes
          - leftovers
          - hang
    uses: ./.github/workflows/stage.yml
    with:
      stage: ${{ matrix.stage }}

  macos:
    # A release calls it separately, so that Linux does not wait for it.
    if: github.ref_type != 'tag'
    uses: ./.github/workflows/macos.yml
