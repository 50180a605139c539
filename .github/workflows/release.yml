# A tag vVERSION makes a GitHub release with the binaries, wheels and images. Each upload to a registry is skipped until
# its repository variable is set; docs/development/contributing.md lists them.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  notes:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Take this version's section from the changelog
        run: |
          version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)
          [ "$GITHUB_REF_NAME" = "v$version" ] || { echo "::error::Cargo.toml has the version $version"; exit 1; }
          awk -v heading="## $version" '/^## /{inside = $0 == heading; next} inside' CHANGELOG.md |
            sed "s|](\([^):]*\))|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/\1)|g" >notes.md
          grep -q . notes.md || { echo "::error::CHANGELOG.md has no section for $version"; exit 1; }
      - uses: actions/upload-artifact@v7
        with:
          name: notes
          path: notes.md

  ci:
    needs: notes
    uses: ./.github/workflows/ci.yml

  api:
    needs: notes
    uses: ./.github/workflows/stage.yml
    with:
      stage: semver

  linux:
    needs: notes
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - run: .ci/release dist
      - name: Test the binary, the image and the wheel
        run: |
          cd "dist/$GITHUB_REF_NAME"
          "./tribunal-$(uname -m)-linux" run --store "$RUNNER_TEMP/store"
          docker load --input "tribunal-$(uname -m)-image.tar.gz"
          docker run --rm "tribunal:${GITHUB_REF_NAME#v}" sim register --seeds 1
          sudo TRIBUNAL_REQUIRE_HOSTS=1 "$GITHUB_WORKSPACE/.ci/wheel" test ./*.whl
      - uses: actions/upload-artifact@v7
        with:
          name: release-linux-${{ runner.arch }}
          path: dist
          if-no-files-found: error

  release:
    needs: [notes, ci, api, linux]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: notes
      - uses: actions/download-artifact@v8
        with:
          pattern: release-linux-*
          merge-multiple: true
      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          cd "$GITHUB_REF_NAME"
          gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --verify-tag --notes-file ../notes.md \
            tribunal-{x86_64,aarch64}-{linux,linux.sha256,image.tar.gz} ./*.whl

  pypi:
    needs: release
    if: vars.PUBLISH_TO_PYPI == 'true'
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: release-linux-*
          merge-multiple: true
      - run: mkdir dist && mv "$GITHUB_REF_NAME"/*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1

  crates:
    needs: release
    if: vars.PUBLISH_TO_CRATES_IO == 'true'
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install
      # The packages are built first, so that no build script sees the token.
      - run: cargo package --workspace --locked
      - env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
        run: .ci/publish

  image:
    needs: release
    if: vars.IMAGE_REPOSITORY != ''
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: release-linux-*
          merge-multiple: true
      - name: Push one image for both processors
        env:
          REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
          REGISTRY_USER: ${{ secrets.IMAGE_REGISTRY_USER }}
          REGISTRY_TOKEN: ${{ secrets.IMAGE_REGISTRY_TOKEN }}
        run: |
          registry=${REPOSITORY%%/*} version=${GITHUB_REF_NAME#v}
          # Docker takes any other name for one on Docker Hub.
          [[ $REPOSITORY = */* && $registry = *[.:]* ]] || { echo "::error::IMAGE_REPOSITORY must begin with a host"; exit 1; }
          docker login "$registry" --username "$REGISTRY_USER" --password-stdin <<<"$REGISTRY_TOKEN"
          for processor in x86_64 aarch64; do
            docker load --input "$GITHUB_REF_NAME/tribunal-$processor-image.tar.gz"
            docker tag "tribunal:$version" "$REPOSITORY:$version-$processor"
            docker push "$REPOSITORY:$version-$processor"
          done
          docker manifest create "$REPOSITORY:$version" "$REPOSITORY:$version"-{x86_64,aarch64}
          docker manifest push "$REPOSITORY:$version"

  # No job above waits for those below, so a failure on macOS leaves a complete release for Linux.
  macos:
    needs: notes
    uses: ./.github/workflows/macos.yml

  release-macos:
    needs: [release, macos]
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release-macos
      - name: Attach
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          cd "$GITHUB_REF_NAME"
          gh release upload "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" tribunal-aarch64-macos{,.sha256} ./*.whl

  pypi-macos:
    needs: [pypi, release-macos]
    if: vars.PUBLISH_TO_PYPI == 'true'
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release-macos
      - run: mkdir dist && mv "$GITHUB_REF_NAME"/*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1
