# Include this file, and set the variables in a job that extends `.tribunal`.
.tribunal:
  variables:
    VERSION: 0.3.0
    # One of `run`, `explore` and `compare`.
    TRIBUNAL_COMMAND: run
    # Begin with your test file, such as `tribunal.yaml`. Without a test, the bundled cluster is tested, and the log and
    # the test report warn of a `tribunal.yaml` that was not used.
    ARGS: ""
    # The URL under which you host the files from .ci/release.
    RELEASES: ""
  script:
    - case "${TRIBUNAL_COMMAND:=run}" in run|explore|compare) ;; *) echo "TRIBUNAL_COMMAND must be run, explore or compare"; exit 254;; esac
    - program=tribunal-$(uname -m)-linux
    - curl -fsSLO "$RELEASES/v$VERSION/$program"
    - curl -fsSLO "$RELEASES/v$VERSION/$program.sha256"
    - sha256sum --check "$program.sha256"
    - chmod +x "$program"
    # xargs splits at spaces and honours quotes, but executes and expands nothing.
    - printf '%s\n' "$ARGS" | xargs printf '%s\n' "$TRIBUNAL_COMMAND" > tribunal-args
    - set --; while IFS= read -r arg; do set -- "$@" "$arg"; done < tribunal-args; rm tribunal-args
    # The first night has no campaign to continue.
    - |
      case " $* " in *" --continue"* | *" --pods"*) ;; " explore "*) [ ! -f .tribunal-campaign/explore.json ] || set -- "$@" --continue .tribunal-campaign;; esac
    - ./"$program" "$@"
  after_script:
    - |
      if [ -f store/latest/explore.json ]; then
        rm -rf .tribunal-campaign; mkdir .tribunal-campaign
        cp -a store/latest/explore.json store/latest/findings .tribunal-campaign
        [ ! -d store/latest/new-findings ] || cp -a store/latest/new-findings/. tribunal-new-findings
      fi
  # The next run of this job on this branch continues the campaign of `explore`. Set `cache: []` to start anew every time.
  cache:
    key: tribunal-$CI_JOB_NAME_SLUG-$CI_COMMIT_REF_SLUG
    paths: [.tribunal-campaign]
    when: always
  artifacts:
    when: always
    paths: [store, tribunal-new-findings]
    exclude: [store/latest, "store/*/*/data/**/*", "store/*/*/runs/latest", "store/*/*/runs/*/*/data/**/*"]
    reports:
      junit: store/junit.xml
