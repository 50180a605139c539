# For a tag vVERSION, publishes the files that action.yml downloads, and the Python wheels.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/ci.yml

  release:
    needs: ci
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: .ci/release dist
      - name: Run the default test with the binary
        run: |
          cd "dist/$GITHUB_REF_NAME" || { echo "::error::the tag is not the version in Cargo.toml"; exit 1; }
          ./tribunal-x86_64-linux run --store "$RUNNER_TEMP/store"
      - name: Test the wheel
        env:
          TRIBUNAL_REQUIRE_HOSTS: 1
        run: sudo --preserve-env=TRIBUNAL_REQUIRE_HOSTS .ci/wheel test "dist/$GITHUB_REF_NAME"/*.whl
      # The job `ci` has built and tested it.
      - uses: actions/download-artifact@v8
        with:
          name: wheel-macos
          path: dist/${{ github.ref_name }}
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          cd "dist/$GITHUB_REF_NAME"
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --notes "See CHANGELOG.md." \
            tribunal-x86_64-linux tribunal-x86_64-linux.sha256 ./*.whl
