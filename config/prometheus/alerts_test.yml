# `promtool test rules alerts_test.yml`
rule_files:
  - alerts.yml

evaluation_interval: 30s

tests:
  - name: two sides of a cut
    interval: 30s
    input_series:
      - series: 'rumord_members{job="rumord", instance="a", status="alive"}'
        values: 5x4 3x20
      - series: 'rumord_members{job="rumord", instance="b", status="alive"}'
        values: 5x4 2x20
      - series: 'rumord_members{job="rumord", instance="a", status="dead"}'
        values: 0x4 2x20
    alert_rule_test:
      - eval_time: 3m
        alertname: RumordViewsDiffer
      - eval_time: 3m
        alertname: RumordMemberDead
      - eval_time: 5m
        alertname: RumordViewsDiffer
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord}
            exp_annotations:
              summary: Members of rumord see different clusters
              description: >-
                For two minutes some member has called 1 more members alive than another. The cluster is
                cut apart, or one member cannot hear the news.
              runbook: >-
                Run `rumord members` on both sides, then `rumord reachability` and `rumord doctor`: they
                name the pairs that do not reach each other, and the cause. A cluster that was cut heals
                by itself once the network does.
      - eval_time: 5m
        alertname: RumordMemberDead
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: 2 members of rumord are dead
              description: Who is dead is listed for 24 hours, until it returns or is forgotten.
              runbook: >-
                Run `rumord members --status dead`, and `rumord explain NAME` for the evidence. Start the
                member again; if it is gone for good, run `rumord forget NAME`. Announce what is planned
                with `rumord maintenance on --for 10m`, and it is no death.

  - name: a short disagreement is none of it
    interval: 30s
    input_series:
      - series: 'rumord_members{job="rumord", instance="a", status="alive"}'
        values: 5x4 4x20
      - series: 'rumord_members{job="rumord", instance="b", status="alive"}'
        values: 5x5 4x20
    alert_rule_test:
      - eval_time: 3m
        alertname: RumordViewsDiffer
      - eval_time: 10m
        alertname: RumordViewsDiffer

  - name: a member that is alone, and the others
    interval: 1m
    input_series:
      - series: 'rumord_members{job="rumord", instance="a", status="alive"}'
        values: 1x20
      - series: 'rumord_members{job="rumord", instance="b", status="alive"}'
        values: 4x20
      - series: 'rumord_build_info{job="rumord", instance="a", version="0.1.0"}'
        values: 1x20
      - series: 'rumord_build_info{job="rumord", instance="b", version="0.1.0"}'
        values: 1x20
      - series: 'rumord_members{job="single", instance="c", status="alive"}'
        values: 1x20
      - series: 'rumord_build_info{job="single", instance="c", version="0.1.0"}'
        values: 1x20
    alert_rule_test:
      - eval_time: 4m
        alertname: RumordAlone
      - eval_time: 10m
        alertname: RumordNotScraped
      - eval_time: 10m
        alertname: RumordAlone
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, instance: a}
            exp_annotations:
              summary: a sees no other live member
              description: Other members of rumord are scraped, and it has joined none, or lost all.
              runbook: >-
                `curl -s '127.0.0.1:7481/readyz?verbose'` on the host says why: addresses to join, the
                clock, the name, keys. `rumord doctor` tries each.

  - name: nothing is scraped any more
    interval: 1m
    input_series:
      - series: 'rumord_build_info{job="rumord", instance="a", version="0.1.0"}'
        values: 1x2 stale
    alert_rule_test:
      - eval_time: 5m
        alertname: RumordNotScraped
      - eval_time: 15m
        alertname: RumordNotScraped
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: No member of any cluster is scraped
              description: Every other alert of this group is blind.
              runbook: >-
                Look at the targets in Prometheus. The agents serve /metrics where --http says, which is
                loopback unless told otherwise.

  - name: a false death is told for an hour
    interval: 1m
    input_series:
      - series: 'rumord_false_deaths_total{job="rumord", instance="a"}'
        values: 0x10 1x120
    alert_rule_test:
      - eval_time: 9m
        alertname: RumordFalseDeath
      - eval_time: 100m
        alertname: RumordFalseDeath
      - eval_time: 30m
        alertname: RumordFalseDeath
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: A member of rumord was declared dead and was not
              description: It came back in the same life within the last hour, so it was slow or cut off.
              runbook: >-
                `rumord info` names the member and how long it was taken for dead; `rumord explain NAME` on
                the node that decided shows the evidence. Look for pauses of more than pause_tolerance
                (virtual machines that were moved, swapping, no processor time) on the accused, and for
                RumordHostStarved and RumordUnreachable at the same time.

  - name: a host without time, a disk without room, a clock that is off
    interval: 1m
    input_series:
      - series: 'rumord_local_health{job="rumord", instance="a"}'
        values: 5x20
      - series: 'rumord_local_health{job="rumord", instance="b"}'
        values: 5 0x20
      - series: 'rumord_store_failing{job="rumord", instance="a"}'
        values: 1x20
      - series: 'rumord_clock_skew_seconds{job="rumord", instance="a"}'
        values: -3600x20
      - series: 'rumord_unreachable_pairs{job="rumord", instance="a", transport="stream"}'
        values: 2x20
      - series: 'rumord_queue_length{job="rumord", instance="a", queue="parked-calls"}'
        values: 3x20
      - series: 'rumord_rejected_total{job="rumord", instance="a", reason="limit"}'
        values: 0+1200x20
    alert_rule_test:
      - eval_time: 10m
        alertname: RumordHostStarved
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a}
            exp_annotations:
              summary: a gets too little processor time
              description: >-
                Its own timers have been late for five minutes (health 5 of 8). It takes longer to accuse
                others, and others may accuse it.
              runbook: >-
                Look at the load of the host, at the limits of the service's control group, and at steal
                time where it is a virtual machine. rumord_timer_lateness_seconds says how late.
      - eval_time: 2m
        alertname: RumordStoreFailing
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, instance: a}
            exp_annotations:
              summary: a cannot write its data directory
              description: It serves from memory; events that clients send are refused meanwhile.
              runbook: "`/readyz?verbose` says what the system said. Free space or mend the disk; it goes on by itself."
      - eval_time: 12m
        alertname: RumordClockWrong
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a}
            exp_annotations:
              summary: The clock of a differs from the others' by 1h 0m 0s
              description: Nobody is judged by it while it runs, but its next start may be refused.
              runbook: Set the clock (chrony, systemd-timesyncd) before the next restart.
      - eval_time: 12m
        alertname: RumordUnreachable
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, transport: stream}
            exp_annotations:
              summary: 2 pairs of members of rumord do not reach each other by stream
              description: They live, and others reach them. A firewall, a route or an MTU is in the way.
              runbook: "`rumord reachability` on any member names the pairs and the likely cause."
      - eval_time: 8m
        alertname: RumordCallsParked
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a}
            exp_annotations:
              summary: a has given up 3 calls of handlers or webhooks
              description: Every attempt has failed; nothing is lost yet.
              runbook: >-
                `rumord outbox list` shows what was not told, and the last error. Mend the handler, then run
                `rumord outbox redrive ID`.
      - eval_time: 15m
        alertname: RumordRejecting
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a, reason: limit}
            exp_annotations:
              summary: a rejects 20 messages a second (limit)
              description: >-
                Members with another key or cluster name, an older version, or strangers that reach the
                port.
              runbook: >-
                `rumord info` names the addresses whose messages are not taken, and why. Give them the
                right keys, or keep them away from the port.

  # a loses events before its first scrape, b loses none, and c loses some after two hours.
  - interval: 1m
    input_series:
      - {series: 'rumord_events_lost_total{job="rumord", instance="a"}', values: 86x130}
      - {series: 'rumord_events_lost_total{job="rumord", instance="b"}', values: 0x130}
      - {series: 'rumord_events_lost_total{job="rumord", instance="c"}', values: 0x120 5x10}
      - {series: 'process_start_time_seconds{job="rumord", instance="a"}', values: 0x130}
      - {series: 'process_start_time_seconds{job="rumord", instance="b"}', values: 0x130}
    alert_rule_test:
      - eval_time: 2m
        alertname: RumordEventsLost
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a}
            exp_annotations:
              summary: a has lost at-least-once events
              description: The events expired, or no reachable member had them.
              runbook: &events-lost >-
                `GET /v1/events?kind=gap` on the member lists the ranges. Resynchronise its consumers, and
                raise `event_retention` or `event_retention_size` if members stay away this long.
      - eval_time: 125m
        alertname: RumordEventsLost
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: c}
            exp_annotations:
              summary: c has lost at-least-once events
              description: The events expired, or no reachable member had them.
              runbook: *events-lost
