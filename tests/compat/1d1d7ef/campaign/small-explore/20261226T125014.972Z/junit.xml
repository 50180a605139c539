<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="tribunal" tests="24" skipped="23" failures="1" errors="0">
    <testsuite name="explore small" tests="24" skipped="23" errors="0" failures="1" time="26.000">
        <testcase name="finding 1: Stale read" classname="small">
            <failure message="Stale read on key 3 at n1 (also involving n2), 5.0 s into the run, with no fault active">linearizable: not-linearizable with the workload register on 3 nodes: no faults.
First seen after 0:05, and in 1 run of the search. Its test file reproduced it in 4 of 5 runs.

findings/1-not-linearizable.yaml:
# Stale read (linearizable: not-linearizable). Reproduced in 4 of 5 runs.
name: small-1
workload: {name: register}
system: {name: paxos-kv, bug: follower-reads}
cluster: {on: sim, nodes: 3}
load: {clients: 3, rate: 20.0, time-limit: 5s}
nemesis: none
seed: 10012
</failure>
        </testcase>
        <testcase name="kill, pause, restart, stop, power-failure, torn-write, slow, loss, duplicate, reorder, corrupt, clock-bump, clock-strobe, clock-drift, slow-disk, disk-full, disk-error, bit-flip, truncate, wipe, cpu-limit, memory-limit, remove-member, promote, twin" classname="small">
            <skipped message="not among --faults"/>
        </testcase>
        <testcase name="workload set" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="workload append" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="workload watch" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="workload bank" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="workload queue" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="workload counter" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="workload lock" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="workload unique-ids" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="workload long-fork" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="probe: isolate the leader" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="probe: isolate the leader beyond failover" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="probe: drop responses to clients" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="probe: isolate a follower under heavy writes" classname="small">
            <skipped message="it has not had its turn"/>
        </testcase>
        <testcase name="swarm: restart during a partition" classname="small">
            <skipped message="it needs several nodes, a leader or faults that this test lacks"/>
        </testcase>
        <testcase name="swarm: heal towards a deposed leader" classname="small">
            <skipped message="it needs several nodes, a leader or faults that this test lacks"/>
        </testcase>
        <testcase name="swarm: second crash during recovery" classname="small">
            <skipped message="it needs several nodes, a leader or faults that this test lacks"/>
        </testcase>
        <testcase name="swarm: restart of the only witness of an election" classname="small">
            <skipped message="it needs several nodes, a leader or faults that this test lacks"/>
        </testcase>
        <testcase name="swarm: failover to a lagging replica" classname="small">
            <skipped message="it needs several nodes, a leader or faults that this test lacks"/>
        </testcase>
        <testcase name="swarm: crashes in quick succession" classname="small">
            <skipped message="it needs several nodes, a leader or faults that this test lacks"/>
        </testcase>
        <testcase name="swarm: flapping links and a pause" classname="small">
            <skipped message="it needs several nodes, a leader or faults that this test lacks"/>
        </testcase>
        <testcase name="swarm: crash at a leader change" classname="small">
            <skipped message="it needs several nodes, a leader or faults that this test lacks"/>
        </testcase>
        <testcase name="swarm: another fault during a partition" classname="small">
            <skipped message="it needs several nodes, a leader or faults that this test lacks"/>
        </testcase>
    </testsuite>
</testsuites>
