# Builds the binary and the wheel for Apple silicon, and tests them as a user would. ci.yml and release.yml call this.
name: macOS

on:
  workflow_call:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  wheel:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - uses: Swatinem/rust-cache@v2
      - uses: actions/setup-python@v7
        with:
          python-version: "3.12"
      - run: .ci/release dist
      - name: Run the default test from the wheel
        run: .ci/wheel test dist/v*/*.whl
      - name: Install the job pipeline
        run: |
          brew install postgresql@17 redis
          echo "$(brew --prefix postgresql@17)/bin" >>"$GITHUB_PATH"
          python3 -m pip install dist/v*/*.whl flask 'celery[redis]' 'psycopg[binary]'
      - name: Find a bug at a message point
        working-directory: examples/jobs
        env:
          PLAN: "{steps: [{at: 1s, for: 200ms, do: {fault: drop-reply, when: {request: POST /charges}}}]}"
          # PostgreSQL needs a locale on macOS.
          LC_ALL: en_US.UTF-8
          # Celery's forked workers must keep out of the system's frameworks, which are not safe after a fork.
          no_proxy: "*"
          PGGSSENCMODE: disable
        run: |
          run=(tribunal run jobs.yaml --nemesis "$PLAN" --rate 8 --time-limit 12s --seed 1 --store "$RUNNER_TEMP/store")
          "${run[@]}"
          code=0
          "${run[@]}" --set bug=blind-retry || code=$?
          test "$code" = 1
          jq --exit-status '.checkers["set-full"].valid == false' "$RUNNER_TEMP/store/latest/results.json"
      - uses: actions/upload-artifact@v7
        with:
          name: release-macos
          path: dist
          if-no-files-found: error
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: macos
          if-no-files-found: ignore
          path: |
            ${{ runner.temp }}/store
            !${{ runner.temp }}/store/latest
            !${{ runner.temp }}/store/*/*/data
