<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="tribunal" tests="4" skipped="0" failures="0" errors="0">
    <testsuite name="register seed 1" tests="4" skipped="0" errors="0" failures="0" time="1.991">
        <properties>
            <property name="seed" value="1"/>
            <property name="system" value="paxos-kv (multi-paxos)"/>
            <property name="folder" value="/tmp/store/register/20261226T062723.151Z"/>
        </properties>
        <testcase name="register seed 1: availability" classname="register"/>
        <testcase name="register seed 1: guards" classname="register"/>
        <testcase name="register seed 1: invariants" classname="register"/>
        <testcase name="register seed 1: linearizable" classname="register"/>
    </testsuite>
</testsuites>
