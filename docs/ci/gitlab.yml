# Include this file, and set these variables in a job that extends `.tribunal`. Its image needs `curl`.
#
#   TRIBUNAL_RELEASES  The URL under which you host the files from .ci/release.
#   TRIBUNAL_ARGS      The arguments of the command. Begin with your test file, unless that is `tribunal.yaml` or
#                      `tribunal.yml` in the working directory.
#
# The system under test inherits the job's variables, so every variable that this file sets begins with TRIBUNAL_.
.tribunal:
  variables:
    TRIBUNAL_VERSION: 0.3.0
    # One of `run`, `explore` and `compare`.
    TRIBUNAL_COMMAND: run
  script:
    - |
      rm -f .tribunal-search
      if [ -z "${TRIBUNAL_RELEASES:-}" ] && [ -n "${RELEASES:-}" ]; then
        echo "error: in this job's variables, change 'RELEASES:' to 'TRIBUNAL_RELEASES:', 'ARGS:' to 'TRIBUNAL_ARGS:' and 'VERSION:' to 'TRIBUNAL_VERSION:'"
        exit 254
      elif [ -z "${TRIBUNAL_RELEASES:-}" ]; then
        echo "error: add 'TRIBUNAL_RELEASES: URL' to this job's variables"
        exit 254
      elif [ -z "${TRIBUNAL_ARGS+set}" ] && [ -n "${ARGS:-}" ]; then
        echo "error: in this job's variables, change 'ARGS:' to 'TRIBUNAL_ARGS:'. If ARGS is not meant for Tribunal, add 'TRIBUNAL_ARGS: \"\"'"
        exit 254
      fi
    - case "${TRIBUNAL_COMMAND:=run}" in run|explore|compare) ;; *) echo "TRIBUNAL_COMMAND must be run, explore or compare"; exit 254;; esac
    - TRIBUNAL_PROGRAM=tribunal-$(uname -m)-linux
    - curl -fsSLO "$TRIBUNAL_RELEASES/v$TRIBUNAL_VERSION/$TRIBUNAL_PROGRAM"
    - curl -fsSLO "$TRIBUNAL_RELEASES/v$TRIBUNAL_VERSION/$TRIBUNAL_PROGRAM.sha256"
    - sha256sum -c "$TRIBUNAL_PROGRAM.sha256"
    - chmod +x "$TRIBUNAL_PROGRAM"
    # xargs splits at spaces and honours quotes, but executes and expands nothing.
    - printf '%s\n' "${TRIBUNAL_ARGS:-}" | xargs printf '%s\n' "$TRIBUNAL_COMMAND" > tribunal-args
    - set --
    - while IFS= read -r TRIBUNAL_WORD; do set -- "$@" "$TRIBUNAL_WORD"; done < tribunal-args
    # A cache key cannot contain a path, so each test file has a directory in the cache.
    - TRIBUNAL_CAMPAIGN=.tribunal-campaign/$(sed -n '2{/^-/!p;}' tribunal-args | sha256sum | cut -c 1-32)
    - rm tribunal-args
    # A job that only replays the committed findings neither continues a campaign nor replaces it.
    - |
      case " $* " in
      *" --continue"* | *" --pods"* | *" --phases"[\ =]"findings "*) ;;
      " explore "*)
        echo "$TRIBUNAL_CAMPAIGN" > .tribunal-search
        if [ ! -f "$TRIBUNAL_CAMPAIGN/explore.json" ]; then
          echo "There is no earlier campaign to continue."
        elif { "./$TRIBUNAL_PROGRAM" "$@" --continue "$TRIBUNAL_CAMPAIGN" --dry-run 2>&1 || true; } | grep '^error: cannot continue'; then
          echo "warning: The cached campaign does not fit this test, so a new one starts. The artifact has the old one in store/not-continued."
          mkdir -p store/not-continued
          mv "$TRIBUNAL_CAMPAIGN" "store/not-continued/$$"
        else
          set -- "$@" --continue "$TRIBUNAL_CAMPAIGN"
        fi
        ;;
      esac
    - ./"$TRIBUNAL_PROGRAM" "$@"
  after_script:
    - |
      [ ! -d store/latest/new-findings ] || cp -a store/latest/new-findings/. tribunal-new-findings
      if [ -f .tribunal-search ] && [ -f store/latest/explore.json ]; then
        read -r TRIBUNAL_CAMPAIGN < .tribunal-search
        rm -rf "$TRIBUNAL_CAMPAIGN"
        mkdir -p "$TRIBUNAL_CAMPAIGN"
        cp -a store/latest/explore.json store/latest/findings "$TRIBUNAL_CAMPAIGN"
      fi
      # The nodes' files may have names that not every machine can unpack.
      for TRIBUNAL_IMAGE in store/*/*/findings/*-image; do
        [ ! -d "$TRIBUNAL_IMAGE" ] || tar -c -f "$TRIBUNAL_IMAGE.tar" -C "${TRIBUNAL_IMAGE%/*}" "${TRIBUNAL_IMAGE##*/}"
      done
  # The next run of this job on this branch continues the campaign of `explore`. Set `cache: []` to start anew every time.
  cache:
    key: tribunal-$CI_JOB_NAME_SLUG-$CI_COMMIT_REF_SLUG
    paths: [.tribunal-campaign]
    when: always
  artifacts:
    when: always
    paths: [store, tribunal-new-findings]
    exclude:
      - store/latest
      - store/*/*/data/**/*
      - store/*/*/findings/*-image/data/**/*
      - store/*/*/runs/latest
      - store/*/*/runs/*/*/data/**/*
    reports:
      junit: store/junit.xml
