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
      Arguments of that command, beginning with your test file unless that is `tribunal.yaml` or `tribunal.yml` in the
      working directory. Quotes group words, as in a shell
    default: ""
  artifact:
    description: The name under which the directory `store` is kept; each job of a matrix needs its own
    default: tribunal-${{ github.job }}-${{ strategy.job-index }}
  cache:
    description: >-
      With `explore`, the name under which the campaign is cached, so that the next run continues it. Each workflow and
      each test file has its own cache under that name. Leave it empty to start anew every time
    default: ${{ github.job }}-${{ strategy.job-index }}
  releases:
    description: The base URL of release downloads
    default: https://github.com/${{ github.action_repository }}/releases/download
  token:
    description: A token that may read the contents of the repository in `releases`, if that is private
    default: ""
# The system under test inherits the job's variables, so every variable that these steps set begins with TRIBUNAL_.
runs:
  using: composite
  steps:
    - id: campaign
      if: inputs.command == 'explore'
      shell: sh
      env:
        TRIBUNAL_ARGS: ${{ inputs.args }}
        TRIBUNAL_CACHE: ${{ inputs.cache }}
        TRIBUNAL_WORKFLOW: ${{ github.workflow_ref }}
      run: |
        # An earlier step of this job may have left its own.
        rm -rf .tribunal-campaign tribunal-new-findings
        [ -n "$TRIBUNAL_CACHE" ] || exit 0
        TRIBUNAL_WORDS=$(printf '%s\n' "$TRIBUNAL_ARGS" | xargs printf '%s\n')
        # A job that only replays the committed findings must not depend on an earlier run.
        case " $(printf '%s\n' "$TRIBUNAL_WORDS" | tr '\n' ' ')" in *" --phases"[\ =]"findings "*) exit 0;; esac
        TRIBUNAL_TEST=$(printf '%s\n' "$TRIBUNAL_WORDS" | sed -n '1{/^-/!p;}')
        # A key may not contain a comma, so it has a hash of the names.
        TRIBUNAL_KEY=$(printf '%s\n' "${TRIBUNAL_WORKFLOW%@refs/*}" "$TRIBUNAL_CACHE" "$TRIBUNAL_TEST" | sha256sum | cut -c 1-32)
        echo "key=tribunal-$TRIBUNAL_KEY" >> "$GITHUB_OUTPUT"
    - if: steps.campaign.outputs.key != ''
      uses: actions/cache/restore@v5
      with:
        path: .tribunal-campaign
        key: ${{ steps.campaign.outputs.key }}-${{ github.run_id }}-${{ github.run_attempt }}
        restore-keys: ${{ steps.campaign.outputs.key }}-
    - id: run
      shell: sh
      env:
        TRIBUNAL_VERSION: ${{ inputs.version }}
        TRIBUNAL_COMMAND: ${{ inputs.command }}
        TRIBUNAL_ARGS: ${{ inputs.args }}
        TRIBUNAL_RELEASES: ${{ inputs.releases }}
        TRIBUNAL_RELEASES_TOKEN: ${{ inputs.token }}
      run: |
        refuse() { echo "::error::$1"; exit 254; }
        case "$TRIBUNAL_RELEASES" in *//releases/*) refuse "set the input 'releases'";; esac
        case "${TRIBUNAL_COMMAND:=run}" in run|explore|compare) ;; *) refuse "'command' must be run, explore or compare";; esac
        # Once it has been unset, the token is no longer exported, so no program inherits it.
        set -- "${TRIBUNAL_RELEASES_TOKEN:-}"
        unset TRIBUNAL_RELEASES_TOKEN
        TRIBUNAL_RELEASES_TOKEN=$1
        if [ -z "$TRIBUNAL_RELEASES_TOKEN" ]; then
          download() {
            curl -fsSLO "$TRIBUNAL_RELEASES/v$TRIBUNAL_VERSION/$1" ||
              refuse "cannot download $1; a private repository needs the input 'token'"
          }
        else
          TRIBUNAL_REPOSITORY=$(printf '%s\n' "${TRIBUNAL_RELEASES#"$GITHUB_SERVER_URL/"}" |
            sed -n '1s|^\([[:alnum:]_.-]\{1,\}/[[:alnum:]_.-]\{1,\}\)/releases/download$|\1|p')
          [ "$TRIBUNAL_RELEASES" = "$GITHUB_SERVER_URL/${TRIBUNAL_REPOSITORY:-OWNER/NAME}/releases/download" ] ||
            refuse "with 'token', 'releases' must be $GITHUB_SERVER_URL/OWNER/NAME/releases/download"
          # Only the API serves the files of a private release. curl reads the header from its input, which
          # keeps it out of the process list, and does not pass it on when it is redirected to another host.
          api() {
            printf 'Authorization: Bearer %s\n' "$TRIBUNAL_RELEASES_TOKEN" |
              curl -fsSL -H @- -H "Accept: application/$1" "$GITHUB_API_URL/repos/$TRIBUNAL_REPOSITORY/releases/$2"
          }
          download() {
            TRIBUNAL_ASSET=$(api vnd.github+json "tags/v$TRIBUNAL_VERSION" | jq -e --arg name "$1" '.assets[] | select(.name == $name).id') &&
              api octet-stream "assets/$TRIBUNAL_ASSET" > "$1" ||
              refuse "cannot download $1; check 'version', and that 'token' may read $TRIBUNAL_REPOSITORY"
          }
        fi
        TRIBUNAL_PROGRAM=tribunal-$(uname -m)-linux
        download "$TRIBUNAL_PROGRAM"
        download "$TRIBUNAL_PROGRAM.sha256"
        sha256sum -c "$TRIBUNAL_PROGRAM.sha256"
        chmod +x "$TRIBUNAL_PROGRAM"
        # xargs splits at spaces and honours quotes, but executes and expands nothing.
        printf '%s\n' "$TRIBUNAL_ARGS" | xargs printf '%s\n' "$TRIBUNAL_COMMAND" > tribunal-args
        set --
        while IFS= read -r TRIBUNAL_WORD; do set -- "$@" "$TRIBUNAL_WORD"; done < tribunal-args
        rm tribunal-args
        case " $* " in
        *" --continue"* | *" --pods"* | *" --phases"[\ =]"findings "*) ;;
        " explore "*)
          if [ ! -f .tribunal-campaign/explore.json ]; then
            echo "There is no earlier campaign to continue."
          elif { "./$TRIBUNAL_PROGRAM" "$@" --continue .tribunal-campaign --dry-run 2>&1 || true; } | grep '^error: cannot continue'; then
            echo "::warning::The cached campaign does not fit this test, so a new one starts. The artifact has the old one in not-continued."
            mkdir -p store/not-continued
            mv .tribunal-campaign "store/not-continued/$$"
          else
            set -- "$@" --continue .tribunal-campaign
          fi
          ;;
        esac
        # A cancelled job signals only this process.
        exec "./$TRIBUNAL_PROGRAM" "$@"
    - id: keep
      if: always() && inputs.command == 'explore'
      shell: sh
      run: |
        if [ -f store/latest/explore.json ]; then
          [ ! -d store/latest/new-findings ] || cp -a store/latest/new-findings/. tribunal-new-findings
          rm -rf .tribunal-campaign
          mkdir .tribunal-campaign
          cp -a store/latest/explore.json store/latest/findings .tribunal-campaign
        fi
        # The nodes' files may have any name, and a single name with a colon would abort the upload.
        for TRIBUNAL_IMAGE in store/*/*/findings/*-image; do
          [ ! -d "$TRIBUNAL_IMAGE" ] || tar -c -f "$TRIBUNAL_IMAGE.tar" -C "${TRIBUNAL_IMAGE%/*}" "${TRIBUNAL_IMAGE##*/}"
        done
    - id: store
      if: always()
      uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.artifact }}
        path: |
          store
          !store/latest
          !store/*/*/data
          !store/*/*/findings/*-image/data
          !store/*/*/runs/latest
          !store/*/*/runs/*/*/data
    - id: save
      if: always() && steps.campaign.outputs.key != ''
      uses: actions/cache/save@v5
      with:
        path: .tribunal-campaign
        key: ${{ steps.campaign.outputs.key }}-${{ github.run_id }}-${{ github.run_attempt }}
    - id: new-findings
      if: always() && inputs.command == 'explore'
      uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.artifact }}-new-findings
        path: tribunal-new-findings
        include-hidden-files: true
        if-no-files-found: ignore
