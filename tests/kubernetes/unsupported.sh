#!/bin/sh
# Prints why cluster.sh cannot work on this machine whatever is installed, or nothing if it can.
if [ ! -e /sys/fs/cgroup/memory/tasks ]; then
  echo "the test cluster needs cgroup v1, and this machine has cgroup v2 or none"
elif [ "$(uname -m)" != x86_64 ]; then
  echo "the test cluster needs x86-64, and this machine is $(uname -m)"
fi
