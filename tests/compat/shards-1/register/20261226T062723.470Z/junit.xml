<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="tribunal" tests="4" skipped="0" failures="0" errors="0">
    <testsuite name="register seed 2" tests="4" skipped="0" errors="0" failures="0" time="1.995">
        <properties>
            <property name="seed" value="2"/>
            <property name="system" value="paxos-kv (multi-paxos)"/>
            <property name="folder" value="/tmp/store/register/20261226T062723.470Z"/>
        </properties>
        <testcase name="register seed 2: availability" classname="register"/>
        <testcase name="register seed 2: guards" classname="register"/>
        <testcase name="register seed 2: invariants" classname="register"/>
        <testcase name="register seed 2: linearizable" classname="register"/>
    </testsuite>
</testsuites>
