#!/bin/sh
# Starts a worker again when it exits, as several do without their store: supervise.sh COMMAND...
trap 'wait; exit' TERM
while :; do
  "$@" &
  wait
  sleep 0.5
done
