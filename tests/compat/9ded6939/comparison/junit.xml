<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="tribunal" tests="1" skipped="0" failures="1" errors="0">
    <testsuite name="compare paxos-kv" tests="1" skipped="0" errors="0" failures="1">
        <testcase name="performance" classname="paxos-kv">
            <failure message="A regression beyond the margin is shown: read p50 +417 %, read mean +462 %."/>
            <system-out>  base: protocol=multi-paxos; tribunal (paxos-kv 0.2.0)
  new:  protocol=basic-paxos; tribunal (paxos-kv 0.2.0)
  runs: 5 pairs from seed 1; each run lasts 2s at a fixed rate of 20 ops/s with
        10 clients, without faults, including a warm-up of 200ms

  figure             verdict       base   new   change       interval  margin
  cas p50, ms        inconclusive  4.26  6.59    +55 %    -26 to +124     +10
  cas p99, ms        inconclusive  6.19  22.7   +267 %              -     +50
  cas mean, ms       inconclusive  4.04  7.18    +78 %    -44 to +217     +50
  cas errors, %      inconclusive  0.00  0.00    +0 pt    +0 to +5.71      +1
  read p50, ms       slower        1.30  6.72   +417 %   +191 to +589     +10
  read p99, ms       inconclusive  2.71  31.6  +1065 %              -     +50
  read mean, ms      slower        1.33  7.48   +462 %   +202 to +669     +50
  read errors, %     inconclusive  0.00  0.00    +0 pt    +0 to +5.06      +1
  write p50, ms      inconclusive  4.14  6.66    +61 %    -24 to +135     +10
  write p99, ms      inconclusive  6.75  14.6   +116 %              -     +50
  write mean, ms     inconclusive  4.08  6.78    +66 %    -20 to +141     +50
  write errors, %    inconclusive  0.00  0.00    +0 pt    +0 to +5.33      +1
  throughput, ops/s  ok            22.3  21.9   -1.9 %  -8.1 to +11.9     -10

  warning: This is an unoptimised debug build: the tester and the bundled
  cluster are several times slower than they can be. Measure with
  `cargo run --release` or an installed binary.

  warning: The nodes&apos; CPU time could not be measured, so it is not compared.

  warning: 1 of 5 base runs did not pass. The base run with seed 1 ended as
  UNKNOWN: guards: no two operations of different clients ever
  overlapped: nothing was tested concurrently

MISSED paxos-kv
  A regression beyond the margin is shown: read p50 +417 %, read mean +462 %.
</system-out>
        </testcase>
    </testsuite>
</testsuites>
