# The stages that are too long for every change, or whose result changes with time.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stage:
    strategy:
      fail-fast: false
      matrix:
        stage: [nightly, netem, violations, plans, scorecard, simulation, fuzz, deny, packages, semver, cross, install]
    uses: ./.github/workflows/stage.yml
    with:
      stage: ${{ matrix.stage }}
      minutes: 350
