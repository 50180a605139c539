name: Tribunal
description: Tests a distributed system under faults, and fails the job unless the verdict is valid
inputs:
  version:
    description: The release, such as 0.3.0
    required: true
  command:
    description: One of `run`, `explore` and `compare`
    default: run
  args:
    description: >-
      Arguments of that command, beginning with your test file, such as `tribunal.yaml`; quotes group words, as in a shell.
      Without a test, the bundled cluster is tested, and the summary warns of a `tribunal.yaml` that was not used
    default: ""
  artifact:
    description: The name under which the directory `store` is kept; each job of a matrix needs its own
    default: tribunal-${{ github.job }}-${{ strategy.job-index }}
  cache:
    description: >-
      With `explore`, the name under which the campaign is cached, so that the next run continues it. Each test needs its own.
      Leave it empty to start anew every time
    default: ${{ github.job }}-${{ strategy.job-index }}
  releases:
    description: The base URL of release downloads
    default: https://github.com/${{ github.action_repository }}/releases/download
  token:
    description: A token that may read the contents of the repository in `releases`, if that is private
    default: ""
runs:
  using: composite
  steps:
    - if: inputs.command == 'explore' && inputs.cache != ''
      uses: actions/cache/restore@v5
      with:
        path: .tribunal-campaign
        key: tribunal-${{ inputs.cache }}-run-${{ github.run_id }}-${{ github.run_attempt }}
        restore-keys: tribunal-${{ inputs.cache }}-run-
    - id: run
      shell: bash
      env:
        VERSION: ${{ inputs.version }}
        TRIBUNAL_COMMAND: ${{ inputs.command }}
        ARGS: ${{ inputs.args }}
        RELEASES: ${{ inputs.releases }}
        RELEASES_TOKEN: ${{ inputs.token }}
      run: |
        case "$RELEASES" in *//releases/*) echo "::error::set the input 'releases'"; exit 254;; esac
        case "${TRIBUNAL_COMMAND:=run}" in run|explore|compare) ;; *) echo "::error::'command' must be run, explore or compare"; exit 254;; esac
        # No program inherits the token, least of all the system under test.
        token=${RELEASES_TOKEN:-}; export -n token; unset RELEASES_TOKEN
        if [ -z "$token" ]; then
          download() {
            curl -fsSLO "$RELEASES/v$VERSION/$1" ||
              { echo "::error::cannot download $1; a private repository needs the input 'token'"; exit 254; }
          }
        else
          repository=${RELEASES#"$GITHUB_SERVER_URL/"} repository=${repository%/releases/download}
          if [[ $RELEASES != "$GITHUB_SERVER_URL/$repository/releases/download" || ! $repository =~ ^[[:alnum:]_.-]+/[[:alnum:]_.-]+$ ]]; then
            echo "::error::with 'token', 'releases' must be $GITHUB_SERVER_URL/OWNER/NAME/releases/download"; exit 254
          fi
          # Only the API serves the files of a private release. curl reads the header from its input, which
          # keeps it out of the process list, and does not pass it on when it is redirected to another host.
          api() {
            printf 'Authorization: Bearer %s\n' "$token" |
              curl -fsSL -H @- -H "Accept: application/$1" "$GITHUB_API_URL/repos/$repository/releases/$2"
          }
          download() {
            id=$(api vnd.github+json "tags/v$VERSION" | jq -e --arg name "$1" '.assets[] | select(.name == $name).id') &&
              api octet-stream "assets/$id" > "$1" ||
              { echo "::error::cannot download $1; check 'version', and that 'token' may read $repository"; exit 254; }
          }
        fi
        program=tribunal-$(uname -m)-linux
        download "$program"
        download "$program.sha256"
        sha256sum --check "$program.sha256"
        chmod +x "$program"
        # xargs splits at spaces and honours quotes, but executes and expands nothing.
        printf '%s\n' "$ARGS" | xargs printf '%s\n' "$TRIBUNAL_COMMAND" > tribunal-args
        set --; while IFS= read -r arg; do set -- "$@" "$arg"; done < tribunal-args; rm tribunal-args
        # The first night has no campaign to continue.
        case " $* " in *" --continue"* | *" --pods"*) ;; " explore "*) [ ! -f .tribunal-campaign/explore.json ] || set -- "$@" --continue .tribunal-campaign;; esac
        # A cancelled job signals only this process.
        exec "./$program" "$@"
    - if: always()
      uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.artifact }}
        path: |
          store
          !store/latest
          !store/*/*/data
          !store/*/*/runs/latest
          !store/*/*/runs/*/*/data
    - id: keep
      if: always() && inputs.command == 'explore'
      shell: bash
      run: |
        if [ -f store/latest/explore.json ]; then
          rm -rf .tribunal-campaign; mkdir .tribunal-campaign
          cp -a store/latest/explore.json store/latest/findings .tribunal-campaign
          [ ! -d store/latest/new-findings ] || cp -a store/latest/new-findings/. tribunal-new-findings
        fi
    - if: always() && inputs.command == 'explore' && inputs.cache != ''
      uses: actions/cache/save@v5
      with:
        path: .tribunal-campaign
        key: tribunal-${{ inputs.cache }}-run-${{ github.run_id }}-${{ github.run_attempt }}
    - if: always() && inputs.command == 'explore'
      uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.artifact }}-new-findings
        path: tribunal-new-findings
        if-no-files-found: ignore
