# One stage of .ci/run on a machine of its own. The other workflows call this.
name: Stage

on:
  workflow_call:
    inputs:
      stage:
        type: string
        required: true
      minutes:
        type: number
        default: 60

permissions:
  contents: read

jobs:
  run:
    name: ${{ inputs.stage }}
    # The Kubernetes tests need cgroup v1, which GitHub's machines lack. Their job is skipped until the
    # repository variable KUBERNETES_RUNNER has the label of such a machine.
    if: inputs.stage != 'kubernetes' || vars.KUBERNETES_RUNNER != ''
    runs-on: ${{ contains(fromJSON('["kubernetes", "nightly"]'), inputs.stage) && vars.KUBERNETES_RUNNER || 'ubuntu-24.04' }}
    timeout-minutes: ${{ inputs.minutes }}
    env:
      STAGE: ${{ inputs.stage }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The stages `semver` and `install` need the history.
          fetch-depth: 0
          persist-credentials: false
      - run: rustup toolchain install
      - if: inputs.stage != 'netem'
        uses: Swatinem/rust-cache@v2
        with:
          shared-key: ${{ inputs.stage == 'lint' && 'lint' || 'tests' }}
          save-if: ${{ inputs.stage == 'lint' || inputs.stage == 'unit' }}
      - name: Run the stage
        run: |
          trap 'sudo chown -R "$(id -u):$(id -g)" . "$HOME/.cargo"' EXIT
          if [ "$STAGE" = netem ]; then
            # Ubuntu has no package of User-Mode Linux, which keeps its memory in an executable tmpfs.
            docker run --rm --privileged --tmpfs /dev/shm:exec --volume "$PWD:$PWD" --workdir "$PWD" rust:bookworm \
              sh -c 'rustup toolchain install && .ci/run netem'
          elif .ci/run --list | grep "^$STAGE .*root)" >/dev/null; then
            # The MySQL of GitHub's image, and its data directory, obstruct the installation of MariaDB.
            if [ "$RUNNER_ENVIRONMENT" = github-hosted ]; then
              sudo DEBIAN_FRONTEND=noninteractive apt-get purge -y -qq '^mysql-(server|client)'
              sudo rm -rf /var/lib/mysql /etc/mysql/mysql.conf.d
            fi
            sudo --preserve-env env "PATH=$PATH" .ci/run --allow-no-kubernetes setup "$STAGE"
          else
            .ci/run "$STAGE"
          fi
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ inputs.stage }}
          if-no-files-found: ignore
          path: |
            checkers/fuzz/artifacts
            target/zoo
            !target/zoo/latest
            !target/zoo/*/*/data
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: ${{ inputs.stage }}-results
          if-no-files-found: ignore
          path: target/scorecard
