# Undoes a rollout. It is a script so that a watchdog can run it after the tester has been killed, and it can be
# repeated from any point. The arguments are the kubectl command; restore.rs sets the variables.
#
# The workload keeps the run's record until the end, so `tribunal clean` finds whatever is left undone.
set -u

get() { path=$1; shift; "$@" get "$RESOURCE" "$NAME" --output="jsonpath=$path"; }
patch() { change=$1; shift; "$@" patch "$RESOURCE" "$NAME" --type=json --patch="$change"; }
patch_revision() { which=$1 change=$2; shift 2; "$@" patch "$REVISIONS" "$which" --type=merge --patch="$change" </dev/null; }

# await_equal PATH PATH KUBECTL...: waits until two numbers of the workload are equal. A missing one is 0.
await_equal() {
  both="0{$1} 0{$2}"
  shift 2
  while :; do
    numbers=$(get "$both" "$@") || exit
    [ "${numbers% *}" -ne "${numbers#* }" ] || return 0
    sleep 0.5
  done
}
await_controller() { await_equal .metadata.generation .status.observedGeneration "$@"; }

# Prints NAME|NUMBER|IMAGE|RECORD for each revision of the workload.
revisions() {
  all=$("$@" get "$REVISIONS" --output="jsonpath={range .items[*]}{.metadata.ownerReferences[0].uid}|{.metadata.name}|{$NUMBER_PATH}|{$REVISION_PREFIX$IMAGE_PATH}|{$RECORD_PATH}{\"\\n\"}{end}") || return
  printf '%s\n' "$all" | sed -n "s/^$WORKLOAD_UID|//p"
}
is_of_run() { case $1 in *"\"run\":\"$RUN\""*) ;; *) false ;; esac; }
existed() { case " $NAMES " in *" $1 "*) ;; *) false ;; esac; }

restore_image() {
  if ! patch "$UNDO" "$@"; then
    # An image that someone else has set is left alone.
    now=$(get "{$IMAGE_PATH}" "$@") && [ "$now" != "$TO" ] || exit 1
  fi
  [ "$RESOURCE" = statefulsets.apps ] || return 0
  # A StatefulSet never replaces a pod that is not ready, even after its template has been reverted. A webhook
  # may have given the pod another image than the template's, so it is also known by its revision.
  await_controller "$@"
  tested=$(revisions "$@" | while IFS='|' read -r name number image _; do
    [ "$number|$image" != "$NEXT|$TO" ] || echo "$name"
  done)
  pods=$("$@" get pods --output="jsonpath={range .items[*]}{.metadata.name}|{.metadata.ownerReferences[0].uid}|{.spec.containers[?(@.name==\"$CONTAINER\")].image}|{.metadata.labels.controller-revision-hash}|{.status.conditions[?(@.type==\"Ready\")].status}{\"\\n\"}{end}") || exit
  printf '%s\n' "$pods" | while IFS='|' read -r pod owner image revision ready; do
    if [ "$owner" = "$WORKLOAD_UID" ] && [ "$ready" != True ] && { [ "$image" = "$TO" ] || [ "$revision" = "${tested:--}" ]; }; then
      "$@" delete pod "$pod" --wait=false --ignore-not-found </dev/null || exit
    fi
  done || exit
}

# Gives the second highest number back to the revision that had it. This need not wait for any pod.
restore_order() {
  await_controller "$@"
  list=$(revisions "$@") || exit
  newest=$(printf '%s\n' "$list" | cut -d '|' -f 2 | sort -n | tail -n 1)
  printf '%s\n' "$list" | while IFS='|' read -r name number image record; do
    change=
    if [ "$FROM" = "$TO" ]; then
      # The revision from before a restart is the current one but for an annotation.
      [ "$name|$number|$newest" != "${NAMES##* }|$((NEXT - 1))|$NEXT" ] || change=$MAKE_OLDEST
    elif [ "$number|$image" = "$NEXT|$TO" ] && [ "$newest" != "$NEXT" ]; then
      if existed "$name"; then
        change=$(printf '%s\n' "$REUSABLE" | awk -v name="$name" '$1 == name { print substr($0, length(name) + 2) }')
      elif is_of_run "$record"; then
        change=$MAKE_OLDEST
      fi
    fi
    [ -z "$change" ] || patch_revision "$name" "$change" "$@" || exit
  done || exit
}

# Deletes the revision that the rollout has created, once no pod needs it.
delete_revision() {
  await_controller "$@"
  await_equal .status.replicas .status.updatedReplicas "$@"
  list=$(revisions "$@") || exit
  printf '%s\n' "$list" | while IFS='|' read -r name number image record; do
    if [ "$number|$image" = "0|$TO" ] && is_of_run "$record" && ! existed "$name"; then
      "$@" delete "$REVISIONS" "$name" --wait=false --ignore-not-found </dev/null || exit
    fi
  done || exit
}

remove_records() {
  limit=$(get '{.spec.revisionHistoryLimit}' "$@") || exit
  if [ "$limit" = "$RAISED_LIMIT" ]; then patch "$FORGET_AND_LOWER" "$@"; else patch "$FORGET" "$@"; fi || exit
  # The controller copies the record to the current revision for as long as it sees it.
  await_controller "$@"
  list=$(revisions "$@") || exit
  printf '%s\n' "$list" | while IFS='|' read -r name _ _ record; do
    ! is_of_run "$record" || patch_revision "$name" "$REMOVE_RECORD" "$@" || exit
  done
}

record=$(get "{$RECORD_PATH}" "$@") || exit
[ "$record" = "$RECORD" ] || exit 0
[ "$FROM" = "$TO" ] || restore_image "$@"
# The record of an earlier release has no history.
[ -z "$NAMES" ] || restore_order "$@"
[ "$EXTENT" = all ] || exit 0
[ -z "$NAMES" ] || [ "$FROM" = "$TO" ] || delete_revision "$@"
remove_records "$@"
