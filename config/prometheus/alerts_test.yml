# `promtool test rules alerts_test.yml`
rule_files:
  - alerts.yml

evaluation_interval: 30s

tests:
  - name: partition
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
              summary: "Members of rumord disagree about who is alive"
              description: >-
                The alive counts have differed for two minutes, currently by 1. The cluster is
                partitioned, or a member is not receiving gossip.
              runbook: >-
                Compare `rumord members` on both sides. `rumord reachability` and `rumord doctor`
                show the unreachable pairs and the cause. A partition heals automatically once the
                network is repaired.
      - eval_time: 5m
        alertname: RumordMemberDead
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "2 members of rumord are dead"
              description: >-
                A dead member stays listed for 24 hours, unless it returns or is forgotten.
              runbook: >-
                Run `rumord members --status dead`, then `rumord explain NAME` for the evidence.
                Restart the member, or run `rumord forget NAME` if it was decommissioned. Announce
                planned downtime with `rumord maintenance on --for 10m`.

  - name: brief disagreement does not alert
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

  - name: isolated member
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
      - eval_time: 1m
        alertname: RumordAlone
      - eval_time: 10m
        alertname: RumordNotScraped
      - eval_time: 10m
        alertname: RumordAlone
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, instance: a}
            exp_annotations:
              summary: "a sees no other live member"
              description: >-
                Other members of rumord are running, but this one has not joined or has lost contact
                with all of them.
              runbook: >-
                Run `rumord doctor` on the host. It checks the join addresses, clock, member name and keys.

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
              summary: "No rumord agent is being scraped"
              description: "The other rumord alerts cannot fire without metrics."
              runbook: >-
                Check the Prometheus targets. Agents serve /metrics on the --http address, which is
                loopback by default.

  - name: a false death alerts for an hour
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
              summary: "A member of rumord was wrongly declared dead"
              description: >-
                Within the last hour a member returned without having restarted, so it was paused or
                partitioned.
              runbook: >-
                `rumord info` shows the member and the duration. `rumord explain NAME` on the node
                that declared it dead shows the evidence. Check the member for pauses longer than
                pause_tolerance (VM migration, swapping, CPU starvation), and whether
                RumordHostStarved or RumordUnreachable fired at the same time.

  - name: CPU starvation, full disk and clock skew
    interval: 1m
    input_series:
      - series: 'rumord_local_health{job="rumord", instance="a"}'
        values: 5x20
      - series: 'rumord_local_health{job="rumord", instance="b"}'
        values: 5 0x20
      - series: 'rumord_reload_failing{job="rumord", instance="a"}'
        values: 1x20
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
              summary: "a is starved of CPU"
              description: >-
                Its timers have been late for five minutes (local health score 5; 0 is best, 8 is
                worst). It detects failures more slowly and may be suspected itself.
              runbook: >-
                Check the host's load, the service's cgroup limits and VM steal time.
                rumord_timer_lateness_seconds shows the delay.
      - eval_time: 2m
        alertname: RumordStoreFailing
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, instance: a}
            exp_annotations:
              summary: "a cannot write to its data directory"
              description: "Membership continues in memory, but new user events are refused."
              runbook: >-
                `rumord doctor` shows the error. Free space or repair the disk; writing resumes
                automatically.
      - eval_time: 10m
        alertname: RumordReloadFailed
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a}
            exp_annotations:
              summary: "a could not reload its configuration"
              description: "It runs with earlier settings, and its next start may fail."
              runbook: >-
                `rumord doctor` shows the error. Correct the file and run `rumord reload`.
      - eval_time: 12m
        alertname: RumordClockWrong
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a}
            exp_annotations:
              summary: "The clock of a differs from the cluster's by 1h 0m 0s"
              description: >-
                Failure detection is unaffected, but the member may be unable to join after a
                restart.
              runbook: "Synchronise the clock (chrony, systemd-timesyncd) before the next restart."
      - eval_time: 12m
        alertname: RumordUnreachable
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, transport: stream}
            exp_annotations:
              summary: "2 member pairs in rumord are unreachable by stream"
              description: >-
                The members are alive and others can reach them. Check firewalls, routes and the MTU
                (datagram is UDP, stream is TCP).
              runbook: >-
                Run `rumord reachability` on any member to see the pairs and the likely cause.
      - eval_time: 8m
        alertname: RumordCallsParked
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a}
            exp_annotations:
              summary: "a has 3 parked handler or webhook deliveries"
              description: "The deliveries are still stored but will not be retried automatically."
              runbook: >-
                `rumord outbox list` shows them with their last error. Fix the receiver, then run
                `rumord outbox redrive ID`.
      - eval_time: 15m
        alertname: RumordRejecting
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a, reason: limit}
            exp_annotations:
              summary: "a rejects 20 messages per second (limit)"
              description: >-
                The senders have a different key, cluster name or protocol version, or are not
                rumord agents.
              runbook: >-
                `rumord info` lists the senders and reasons. Correct their configuration or block
                them from the gossip port.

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

  - name: a lost quorum alerts on voters only, and an election does not
    interval: 1m
    input_series:
      - {series: 'rumord_lock_voter{job="rumord", instance="a"}', values: 1x6}
      - {series: 'rumord_lock_quorum{job="rumord", instance="a"}', values: 1 0 1 1 0 0 0}
      - {series: 'rumord_lock_voter{job="rumord", instance="b"}', values: 0x6}
      - {series: 'rumord_lock_quorum{job="rumord", instance="b"}', values: 0x6}
    alert_rule_test:
      - eval_time: 1m
        alertname: RumordLockQuorumLost
      - eval_time: 6m
        alertname: RumordLockQuorumLost
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, instance: a}
            exp_annotations:
              summary: Voter a is not part of a lock quorum
              description: Without a majority of the voters, no lock is granted or renewed.
              runbook: Run `rumord voters`, then start, reconnect or replace the missing voters.

  - name: voters without a group alert, and a prompt init does not
    interval: 1m
    input_series:
      - {series: 'rumord_lock_group_missing{job="rumord", instance="a"}', values: 1 1 0 1x6}
    alert_rule_test:
      - eval_time: 6m
        alertname: RumordLockGroupMissing
      - eval_time: 9m
        alertname: RumordLockGroupMissing
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, instance: a}
            exp_annotations:
              summary: Voter a finds no lock group
              description: The voters have lost their data, or the group was never formed.
              runbook: Run `rumord voters`, which names the command that forms or replaces the group.

  # The fetches of a stay stalled, and the delivery of b recovers in time.
  - interval: 1m
    input_series:
      - {series: 'rumord_event_stalls{job="rumord", instance="a", transfer="fetch"}', values: 1x5}
      - {series: 'rumord_event_stalls{job="rumord", instance="b", transfer="delivery"}', values: 1 0x4}
    alert_rule_test:
      - eval_time: 3m
        alertname: RumordEventsStalled
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a, transfer: fetch}
            exp_annotations:
              summary: a has a stalled fetch of events
              description: Later events of the same origin wait, and may be lost in the end.
              runbook: "`rumord doctor` on the member names the peers and tests the paths to them."

  - interval: 30s
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="partition"}', values: 0 1 0 0 1x30}
    alert_rule_test:
      - eval_time: 90s
        alertname: RumordPartitioned
      - eval_time: 14m
        alertname: RumordPartitioned
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord}
            exp_annotations:
              summary: "Members of rumord have lost contact with each other"
              description: "The cluster may be partitioned, and those members may still be running."
              runbook: "`rumord doctor` names them. Check the network before you forget any of them."

  - interval: 30s
    input_series:
      - {series: 'rumord_service_down{job="rumord", instance="a", service="db"}', values: 0 1 0 0 1x30}
    alert_rule_test:
      - eval_time: 90s
        alertname: RumordServiceDown
      - eval_time: 14m
        alertname: RumordServiceDown
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, service: db}
            exp_annotations:
              summary: "Service db has no healthy instance"
              description: "An alert without a name stands for the services beyond the first 20."
              runbook: "Run `rumord doctor` and `rumord history --service NAME`. If the service is gone for good, run `rumord service retire NAME`."

  - interval: 30s
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="service-degraded"}', values: 0 1 0 0 1x30}
    alert_rule_test:
      - eval_time: 90s
        alertname: RumordServiceDegraded
      - eval_time: 14m
        alertname: RumordServiceDegraded
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "Services of rumord have failing instances"
              description: "Other instances still receive their traffic."
              runbook: "`rumord service summary` names the services and their failing checks."

  - interval: 30s
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="member-unhealthy"}', values: 0 1 0 0 1x30}
    alert_rule_test:
      - eval_time: 90s
        alertname: RumordMemberUnhealthy
      - eval_time: 14m
        alertname: RumordMemberUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "A member of rumord has a failing node check"
              description: "Its instances, if it has any, receive no traffic."
              runbook: "`rumord doctor` names the member and the check."

  - interval: 30s
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="member-crashing"}', values: 0 1 0 0 1x30}
    alert_rule_test:
      - eval_time: 90s
        alertname: RumordMemberUnstable
      - eval_time: 14m
        alertname: RumordMemberUnstable
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, kind: member-crashing}
            exp_annotations:
              summary: "A member of rumord is unstable (member-crashing)"
              description: "It has paused or crashed at least three times in 30 minutes."
              runbook: "`rumord doctor` names it, and `rumord history --member NAME` shows when."

  - interval: 30s
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="udp-sends-failing"}', values: 0 1 0 0 1x30}
    alert_rule_test:
      - eval_time: 90s
        alertname: RumordHostImpaired
      - eval_time: 14m
        alertname: RumordHostImpaired
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a, kind: udp-sends-failing}
            exp_annotations:
              summary: "The host of a impairs its agent (udp-sends-failing)"
              description: "Other members may suspect it or declare it dead."
              runbook: "`rumord doctor` on the host shows the error and what to check."

  - interval: 30s
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="packet-loss"}', values: 0 1 0 0 1x30}
      - {series: 'rumord_problems{job="rumord", instance="b", kind="packet-loss"}', values: 0 1 0 0 1x30}
      - {series: 'rumord_problems{job="rumord", instance="c", kind="packet-loss"}', values: 0x34}
    alert_rule_test:
      - eval_time: 90s
        alertname: RumordPacketLoss
      - eval_time: 14m
        alertname: RumordHostImpaired
      - eval_time: 14m
        alertname: RumordPacketLoss
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "Members of rumord lose packets"
              description: "2 of them lose probes to most of their peers. The cause is a host, or a link that several share."
              runbook: "Query `rumord_problems{kind='packet-loss'} > 0` for the hosts, and run `rumord doctor` there."

  - interval: 30s
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="loopback-address"}', values: 0 1 0 0 1x30}
      - {series: 'rumord_problems{job="rumord", instance="b", kind="loopback-address"}', values: 0 1 0 0 1x30}
      - {series: 'rumord_problems{job="rumord", instance="c", kind="loopback-address"}', values: 0x34}
    alert_rule_test:
      - eval_time: 90s
        alertname: RumordLoopbackAddress
      - eval_time: 14m
        alertname: RumordHostImpaired
      - eval_time: 14m
        alertname: RumordLoopbackAddress
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "A member of rumord advertises a loopback address"
              description: "Other hosts cannot reach it or its services."
              runbook: "`rumord doctor` names the member and the setting to change."

  - interval: 30s
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="certificate-expiring"}', values: 0 1 0 0 1x4}
    alert_rule_test:
      - eval_time: 90s
        alertname: RumordCertificateExpiring
      - eval_time: 14m
        alertname: RumordCertificateExpiring
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a}
            exp_annotations:
              summary: "An HTTP certificate of a is about to expire, or has expired"
              description: "Clients, including Prometheus, cannot connect after the expiry."
              runbook: "`rumord config check` names the file. Renew it and reload the agent."

  - name: a dead ephemeral member raises no alert
    interval: 1m
    input_series:
      - {series: 'rumord_members{job="rumord", instance="a", status="dead"}', values: 1x5}
      - {series: 'rumord_problems{job="rumord", instance="a", kind="member-dead"}', values: 0x5}
    alert_rule_test:
      - eval_time: 4m
        alertname: RumordMemberDead

  - name: equal halves of ephemeral members
    interval: 1m
    input_series:
      - {series: 'rumord_build_info{job="rumord", instance="a"}', values: 1x9}
      - {series: 'rumord_build_info{job="rumord", instance="b"}', values: 1x9}
      - {series: 'rumord_build_info{job="rumord", instance="c"}', values: 1x9}
      - {series: 'rumord_build_info{job="rumord", instance="d"}', values: 1x9}
      - {series: 'rumord_members{job="rumord", instance="a", status="alive"}', values: 4x4 2x4}
    alert_rule_test:
      - eval_time: 6m
        alertname: RumordAgentsExcluded
      - eval_time: 8m
        alertname: RumordAgentsExcluded
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord}
            exp_annotations:
              summary: "2 running agents of rumord are not alive members"
              description: "They are partitioned, evicted or refused, or have not joined."
              runbook: "Run `rumord doctor` on a host that `rumord members --status alive` omits."

  - name: a service that only a minority misses is not down
    interval: 1m
    input_series:
      - {series: 'rumord_service_down{job="rumord", instance="a", service=""}', values: 0x9}
      - {series: 'rumord_service_down{job="rumord", instance="b", service=""}', values: 0x9}
      - {series: 'rumord_service_down{job="rumord", instance="c", service=""}', values: 0x9}
      - {series: 'rumord_service_down{job="rumord", instance="a", service="db"}', values: 1x9}
      - {series: 'rumord_service_down{job="rumord", instance="b", service="db"}', values: _x5 1x4}
    alert_rule_test:
      - eval_time: 4m
        alertname: RumordServiceDown
      - eval_time: 8m
        alertname: RumordServiceDown
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, service: db}
            exp_annotations:
              summary: "Service db has no healthy instance"
              description: "An alert without a name stands for the services beyond the first 20."
              runbook: "Run `rumord doctor` and `rumord history --service NAME`. If the service is gone for good, run `rumord service retire NAME`."

  - interval: 30s
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="restart-overdue"}', values: 0 1 0 0 1x10}
    alert_rule_test:
      - eval_time: 90s
        alertname: RumordRestartOverdue
      - eval_time: 5m
        alertname: RumordRestartOverdue
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "A member of rumord has not returned from a restart"
              description: "A rollout has failed, or the cluster was scaled down. The alert ends ten minutes after the restart."
              runbook: "`rumord doctor` names the member. Check its log, unless it was removed on purpose."

  - name: a blocked start
    interval: 1m
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="start-blocked"}', values: 1x20}
    alert_rule_test:
      - eval_time: 14m
        alertname: RumordStartBlocked
      - eval_time: 16m
        alertname: RumordStartBlocked
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "1 agents of rumord would not start again"
              description: "They are running, but their settings, keys or certificates would stop the next start."
              runbook: "`rumord doctor` on a host with the problem start-blocked shows the cause."

  - name: a stale key file
    interval: 1m
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="key-file-stale"}', values: 1x20}
    alert_rule_test:
      - eval_time: 14m
        alertname: RumordKeyFileStale
      - eval_time: 16m
        alertname: RumordKeyFileStale
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "The key files of 1 agents of rumord are out of date"
              description: "The agents use their saved keyrings, and may be unable to rejoin without them."
              runbook: "`rumord doctor` on a host with the problem key-file-stale names the edit or command that resolves it."

  - name: a discarded database
    interval: 1m
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="data-discarded"}', values: 0x3 1x5}
    alert_rule_test:
      - eval_time: 3m
        alertname: RumordDataDiscarded
      - eval_time: 6m
        alertname: RumordDataDiscarded
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord, instance: a}
            exp_annotations:
              summary: "a has discarded a damaged file"
              description: "It may have lost stored events and pending deliveries, or its persistent services and tags."
              runbook: "`rumord doctor` says what was lost. Check the disk, and remove the damaged file to end this alert."

  - name: a failing join command
    interval: 1m
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="join-command-failing"}', values: 1x20}
    alert_rule_test:
      - eval_time: 14m
        alertname: RumordJoinCommandFailing
      - eval_time: 16m
        alertname: RumordJoinCommandFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "join_command fails on 1 agents of rumord"
              description: "New hosts may be unable to join."
              runbook: "The agent's log shows the command's error. Correct it and run `rumord reload`."

  - name: a flapping service
    interval: 1m
    input_series:
      - {series: 'rumord_service_flaps_total{job="rumord", instance="a"}', values: 0x5 1x20}
    alert_rule_test:
      - eval_time: 5m
        alertname: RumordServiceFlapping
      - eval_time: 7m
        alertname: RumordServiceFlapping
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "A service of rumord is flapping"
              description: "One of its instances has failed at least three times in 30 minutes."
              runbook: "`rumord doctor` names it, and `rumord history --service NAME` shows when and why."

  - name: voters are absent only when none reports for itself
    interval: 1m
    input_series:
      - {series: 'rumord_lock_voters_absent{job="rumord", instance="a"}', values: 1x20}
      - {series: 'rumord_lock_voter{job="rumord", instance="b"}', values: 1x5 stale}
    alert_rule_test:
      - eval_time: 5m
        alertname: RumordLockVotersAbsent
      - eval_time: 9m
        alertname: RumordLockVotersAbsent
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord}
            exp_annotations:
              summary: "No lock voter of rumord is running"
              description: "No lock is granted or renewed."
              runbook: "Start the voters. `rumord voters` names them."

  - name: a target is down, and then its member is alive
    interval: 1m
    input_series:
      - {series: 'up{job="rumord", instance="b"}', values: 0x20}
      - {series: 'up{job="other", instance="c"}', values: 0x20}
      - {series: 'rumord_build_info{job="rumord", instance="a"}', values: 1x20}
      - {series: 'rumord_members{job="rumord", instance="a", status="alive"}', values: 1x9 2x10}
    alert_rule_test:
      - eval_time: 9m
        alertname: RumordScrapeFailing
      - eval_time: 16m
        alertname: RumordScrapeFailing
        exp_alerts:
          - exp_labels: {severity: warning, job: rumord}
            exp_annotations:
              summary: "A running agent of rumord cannot be scraped"
              description: "The alerts about that agent cannot fire."
              runbook: "The targets page of Prometheus shows the error. Check the token, certificate and firewall."

  - name: a service that is down on both sides of a partition
    interval: 1m
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="a", kind="partition"}', values: 1x20}
      - {series: 'rumord_service_down{job="rumord", instance="a", service="db"}', values: 1x20}
      - {series: 'rumord_service_healthy_instances{job="rumord", instance="b", name="db"}', values: 1x5 0x10}
    alert_rule_test:
      - eval_time: 5m
        alertname: RumordServiceDown
      - eval_time: 9m
        alertname: RumordServiceDown
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, service: db}
            exp_annotations:
              summary: "Service db has no healthy instance"
              description: "An alert without a name stands for the services beyond the first 20."
              runbook: "Run `rumord doctor` and `rumord history --service NAME`. If the service is gone for good, run `rumord service retire NAME`."

  - name: an unreachable address
    interval: 1m
    input_series:
      - {series: 'rumord_problems{job="rumord", instance="b", kind="address-unreachable"}', values: 0x3 1x9}
    alert_rule_test:
      - eval_time: 4m
        alertname: RumordAddressUnreachable
      - eval_time: 6m
        alertname: RumordAddressUnreachable
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, instance: b}
            exp_annotations:
              summary: "Members cannot reach b at its advertised address"
              description: "They keep declaring it dead, although it is running."
              runbook: "`rumord doctor` on the host shows the address. Correct `advertise` or the firewall."

  - name: one agent is enough for a service that has disappeared
    interval: 1m
    input_series:
      - {series: 'rumord_service_down{job="rumord", instance="a", service=""}', values: 0x9}
      - {series: 'rumord_service_down{job="rumord", instance="b", service=""}', values: 0x9}
      - {series: 'rumord_service_down{job="rumord", instance="c", service=""}', values: 0x9}
      - {series: 'rumord_service_down{job="rumord", instance="a", service="db"}', values: 1x9}
      - {series: 'rumord_service_lost{job="rumord", instance="a", name="db"}', values: _x5 1x4}
    alert_rule_test:
      - eval_time: 4m
        alertname: RumordServiceDown
      - eval_time: 8m
        alertname: RumordServiceDown
        exp_alerts:
          - exp_labels: {severity: critical, job: rumord, service: db}
            exp_annotations:
              summary: "Service db has no healthy instance"
              description: "An alert without a name stands for the services beyond the first 20."
              runbook: "Run `rumord doctor` and `rumord history --service NAME`. If the service is gone for good, run `rumord service retire NAME`."
