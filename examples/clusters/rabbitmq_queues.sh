#!/bin/sh
# Runs rabbitmq-queues with one node's cookie and epmd: sh rabbitmq_queues.sh NAME DATA EPMD_PORT ARGUMENT...
node=$1@localhost
export HOME="$2" ERL_EPMD_PORT="$3" ERL_CRASH_DUMP_SECONDS=0
export ERL_FLAGS="-start_epmd false +S 1 +sbwt none +sbwtdcpu none +sbwtdio none"
shift 3
exec rabbitmq-queues --node "$node" "$@"
