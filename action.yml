name: Tribunal
description: Tests a distributed system under faults, and fails the job unless the verdict is valid
inputs:
  version:
    description: The release, such as 0.2.0
    required: true
  args:
    description: Arguments of `tribunal run`; quotes group words, as in a shell
    default: ""
  artifact:
    description: The name under which the directory `store` is kept; each job of a matrix needs its own
    default: tribunal-${{ github.job }}-${{ strategy.job-index }}
  releases:
    description: The base URL of release downloads
    default: https://github.com/${{ github.action_repository }}/releases/download
runs:
  using: composite
  steps:
    - shell: bash
      env:
        VERSION: ${{ inputs.version }}
        ARGS: ${{ inputs.args }}
        RELEASES: ${{ inputs.releases }}
      run: |
        case "$RELEASES" in *//releases/*) echo "::error::set the input 'releases'"; exit 254;; esac
        curl -fsSLO "$RELEASES/v$VERSION/tribunal-x86_64-linux"
        curl -fsSLO "$RELEASES/v$VERSION/tribunal-x86_64-linux.sha256"
        sha256sum --check tribunal-x86_64-linux.sha256
        chmod +x tribunal-x86_64-linux
        # xargs splits at spaces and honours quotes, but executes and expands nothing.
        printf '%s\n' "$ARGS" | xargs printf '%s\n' run > tribunal-args
        set --; while IFS= read -r arg; do set -- "$@" "$arg"; done < tribunal-args; rm tribunal-args
        # A cancelled job signals only this process.
        exec ./tribunal-x86_64-linux "$@"
    - if: always()
      uses: actions/upload-artifact@v4
      with:
        name: ${{ inputs.artifact }}
        path: |
          store
          !store/latest
          !store/*/*/data
