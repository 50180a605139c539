# Include this file, and set the variables in a job that extends `.tribunal`.
.tribunal:
  variables:
    VERSION: 0.2.0
    # One of `run`, `explore` and `compare`.
    TRIBUNAL_COMMAND: run
    # Begin with your test file, such as `tribunal.yaml`. Without a test, the bundled cluster is tested, and the log and
    # the test report warn of a `tribunal.yaml` that was not used.
    ARGS: ""
    # The URL under which you host the files from .ci/release.
    RELEASES: ""
  script:
    - case "${TRIBUNAL_COMMAND:=run}" in run|explore|compare) ;; *) echo "TRIBUNAL_COMMAND must be run, explore or compare"; exit 254;; esac
    - curl -fsSLO "$RELEASES/v$VERSION/tribunal-x86_64-linux"
    - curl -fsSLO "$RELEASES/v$VERSION/tribunal-x86_64-linux.sha256"
    - sha256sum --check tribunal-x86_64-linux.sha256
    - chmod +x tribunal-x86_64-linux
    # xargs splits at spaces and honours quotes, but executes and expands nothing.
    - printf '%s\n' "$ARGS" | xargs printf '%s\n' "$TRIBUNAL_COMMAND" > tribunal-args
    - set --; while IFS= read -r arg; do set -- "$@" "$arg"; done < tribunal-args; rm tribunal-args
    - ./tribunal-x86_64-linux "$@"
  artifacts:
    when: always
    paths: [store]
    exclude: [store/latest, "store/*/*/data/**/*", "store/*/*/runs/latest", "store/*/*/runs/*/*/data/**/*"]
    reports:
      junit: store/junit.xml
