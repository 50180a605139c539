#!/bin/sh
# member.sh remove|add|gone NAME PEER_URL DATA ENDPOINTS CA CERT KEY
# Changes etcd's members with etcdctl, through the other nodes. Each action can be repeated.
set -eu
action=$1 name=$2 url=$3 data=$4
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS="$5" ETCDCTL_CACERT="$6" ETCDCTL_CERT="$7" ETCDCTL_KEY="$8"

ctl() { etcdctl --dial-timeout=2s --command-timeout=2s "$@"; }
# Sets `members` and `id`. A member's list is current after a linearizable read from it.
look() {
    until for via in $(echo "$ETCDCTL_ENDPOINTS" | tr , ' '); do
        members=$(ETCDCTL_ENDPOINTS=$via && ctl get - >/dev/null && ctl member list) && break
    done; do sleep 0.1; done
    id=$(echo "$members" | grep -F ", $url," | cut -d, -f1)
}

look
case $action in
gone) [ -z "$id" ] ;;
remove)
    while [ -n "$id" ]; do ctl member remove "$id" || sleep 0.1; look; done
    # The node exits when it learns of its removal, which releases this lock.
    flock "$data/etcd/member/snap/db" true
    ;;
add)
    [ -z "$id" ] || exit 0
    while [ -z "$id" ]; do ctl member add "$name" --peer-urls="$url" >/dev/null || sleep 0.1; look; done
    # The tester starts the node again. It must join as a new member, without its old data.
    rm -rf "$data/etcd"
    cluster=$(echo "$members" | awk -F ', ' -v new="$name" '{ print ($3 ? $3 : new) "=" $4 }' | paste -sd,)
    echo "--initial-cluster-state=existing --initial-cluster=$cluster" >"$data/join"
    ;;
esac
