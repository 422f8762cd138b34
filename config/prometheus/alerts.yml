# Prometheus alert rules for rumord. Load them with `rule_files: [alerts.yml]`.
#
# To monitor several clusters, give each its own job, or add a `cluster` label to the targets and to
# every `by (job)` and `on (job)` below.
#
# An alert for a symptom is silent while one for its cause applies. In order, the causes of differing
# views are RumordPartitioned or RumordAddressUnreachable, RumordAlone and RumordAgentsExcluded.
groups:
  - name: rumord
    rules:
      # An isolated agent that is the only one scraped may have lost its only peer instead.
      - record: rumord:partitioned
        expr: max by (job) (rumord_problems{kind="partition"}) > 0 or (max by (job) (rumord_problems{kind="isolated"}) > 0 and (count by (job) (rumord_build_info) > 1 or max by (job) (rumord_members{status="dead"}) > 1))

      - record: rumord:alone
        expr: sum by (job, instance) (rumord_members{status="alive"}) == 1 and on (job) count by (job) (rumord_build_info) > 1

      - record: rumord:agents_excluded
        expr: count by (job) (rumord_build_info) - max by (job) (rumord_members{status="alive"}) > 0

      # A known cause for which running members are listed as dead. Members that failed together are
      # none unless the other side is seen running, because they may stay dead for a day.
      - record: rumord:verdicts_explained
        expr: rumord:partitioned and (rumord:agents_excluded or max by (job) (rumord_problems{kind="isolated"}) > 0) or max by (job) (rumord_problems{kind="address-unreachable"}) > 0

      # Prometheus Operator gives every series its own label `service`, and renames ours to
      # `exported_service`. This restores our label, including the empty one.
      - record: rumord:service_down
        expr: |
          max by (job, instance, service) (
            label_replace(rumord_service_down{exported_service!=""}, "service", "$1", "exported_service", "(.*)")
            or label_replace(
              rumord_service_down{exported_service=""} and on (job, instance, service) rumord_build_info,
              "service", "", "job", ".*"
            )
            or (rumord_service_down{exported_service=""} unless on (job, instance, service) rumord_build_info)
          )

      # At least half of the agents must agree, because the others may be cut off from the service.
      # Every agent has the series with the empty name.
      - record: rumord:service_down_agreed
        expr: |
          max by (job, service) (rumord:service_down) > 0
          unless 2 * count by (job, service) (rumord:service_down > 0)
            < on (job) group_left count by (job) (rumord:service_down{service=""})

      # One agent is enough for a service that has disappeared, because newer ones never saw it.
      - record: rumord:service_lost
        expr: max by (job, service) (label_replace(rumord_service_lost > 0, "service", "$1", "name", "(.*)"))

      # RumordPartitioned covers a service that is healthy on one side of a partition.
      - record: rumord:service_cut_off
        expr: |
          max by (job, service) (label_replace(rumord_service_healthy_instances > 0, "service", "$1", "name", "(.*)"))
          and on (job) rumord:partitioned

      - alert: RumordViewsDiffer
        expr: max by (job) (rumord_members{status="alive"}) - min by (job) (rumord_members{status="alive"}) > 0 unless on (job) (rumord:verdicts_explained or rumord:alone or rumord:agents_excluded)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Members of {{ $labels.job }} disagree about who is alive"
          description: >-
            The alive counts have differed for two minutes, currently by {{ $value }}. The cluster
            is partitioned, or a member is not receiving gossip.
          runbook: >-
            Compare `rumord members` on both sides. `rumord reachability` and `rumord doctor` show
            the unreachable pairs and the cause. A partition heals automatically once the network is
            repaired.

      # Ephemeral members are exempt.
      - alert: RumordMemberDead
        expr: max by (job) (rumord_members{status="dead"} unless on (job, instance) max by (job, instance) (rumord_problems{kind=~"member-dead|isolated"}) == 0) > 0 unless on (job) rumord:verdicts_explained
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} are dead"
          description: "A dead member stays listed for 24 hours, unless it returns or is forgotten."
          runbook: >-
            Run `rumord members --status dead`, then `rumord explain NAME` for the evidence. Restart
            the member, or run `rumord forget NAME` if it was decommissioned. Announce planned
            downtime with `rumord maintenance on --for 10m`.

      # The end of an outage that has had its alert is no further one.
      - alert: RumordFalseDeath
        expr: sum by (job) (increase(rumord_false_deaths_total[1h])) > 0 unless on (job) max_over_time(ALERTS{alertname=~"RumordPartitioned|RumordAddressUnreachable|RumordMemberDead|RumordAlone|RumordAgentsExcluded", alertstate="firing"}[65m])
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A member of {{ $labels.job }} was wrongly declared dead"
          description: >-
            Within the last hour a member returned without having restarted, so it was paused or
            partitioned.
          runbook: >-
            `rumord info` shows the member and the duration. `rumord explain NAME` on the node that
            declared it dead shows the evidence. Check the member for pauses longer than
            pause_tolerance (VM migration, swapping, CPU starvation), and whether RumordHostStarved
            or RumordUnreachable fired at the same time.

      - alert: RumordHostStarved
        expr: rumord_local_health >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is starved of CPU"
          description: >-
            Its timers have been late for five minutes (local health score {{ $value }}; 0 is best,
            8 is worst). It detects failures more slowly and may be suspected itself.
          runbook: >-
            Check the host's load, the service's cgroup limits and VM steal time.
            rumord_timer_lateness_seconds shows the delay.

      - alert: RumordUnreachable
        expr: max by (job, transport) (rumord_unreachable_pairs) > 0 unless on (job) rumord:verdicts_explained
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} member pairs in {{ $labels.job }} are unreachable by {{ $labels.transport }}"
          description: >-
            The members are alive and others can reach them. Check firewalls, routes and the MTU
            (datagram is UDP, stream is TCP).
          runbook: "Run `rumord reachability` on any member to see the pairs and the likely cause."

      - alert: RumordAlone
        expr: rumord:alone unless on (job) rumord:verdicts_explained
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} sees no other live member"
          description: >-
            Other members of {{ $labels.job }} are running, but this one has not joined or has lost
            contact with all of them.
          runbook: >-
            Run `rumord doctor` on the host. It checks the join addresses, clock, member name and keys.

      - alert: RumordNotScraped
        expr: absent(rumord_build_info)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "No rumord agent is being scraped"
          description: "The other rumord alerts cannot fire without metrics."
          runbook: >-
            Check the Prometheus targets. Agents serve /metrics on the --http address, which is
            loopback by default.

      # A member that is dead or has left cannot be scraped either, so this needs a running one that
      # is missing. If some members are no targets, remove the targets of departed ones.
      - alert: RumordScrapeFailing
        expr: max by (job) (rumord_members{status="alive"}) - count by (job) (rumord_build_info) > 0 and on (job) up == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A running agent of {{ $labels.job }} cannot be scraped"
          description: "The alerts about that agent cannot fire."
          runbook: "The targets page of Prometheus shows the error. Check the token, certificate and firewall."

      - alert: RumordRejecting
        expr: sum by (job, instance, reason) (rate(rumord_rejected_total[5m])) > 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanize }} messages per second ({{ $labels.reason }})"
          description: >-
            The senders have a different key, cluster name or protocol version, or are not rumord
            agents.
          runbook: >-
            `rumord info` lists the senders and reasons. Correct their configuration or block them
            from the gossip port.

      - alert: RumordStoreFailing
        expr: rumord_store_failing == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot write to its data directory"
          description: "Membership continues in memory, but new user events are refused."
          runbook: >-
            `rumord doctor` shows the error. Free space or repair the disk; writing resumes
            automatically.

      - alert: RumordReloadFailed
        expr: rumord_reload_failing == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} could not reload its configuration"
          description: "It runs with earlier settings, and its next start may fail."
          runbook: >-
            `rumord doctor` shows the error. Correct the file and run `rumord reload`.

      # The delay leaves time to finish a key rotation.
      - alert: RumordStartBlocked
        expr: count by (job) (rumord_problems{kind="start-blocked"} > 0 unless on (job, instance) rumord_reload_failing == 1)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} agents of {{ $labels.job }} would not start again"
          description: "They are running, but their settings, keys or certificates would stop the next start."
          runbook: "`rumord doctor` on a host with the problem start-blocked shows the cause."

      - alert: RumordKeyFileStale
        expr: count by (job) (rumord_problems{kind="key-file-stale"} > 0 unless on (job, instance) rumord_reload_failing == 1)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The key files of {{ $value }} agents of {{ $labels.job }} are out of date"
          description: "The agents use their saved keyrings, and may be unable to rejoin without them."
          runbook: "`rumord doctor` on a host with the problem key-file-stale names the edit or command that resolves it."

      - alert: RumordDataDiscarded
        expr: max by (job, instance) (rumord_problems{kind="data-discarded"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has discarded a damaged file"
          description: "It may have lost stored events and pending deliveries, or its persistent services and tags."
          runbook: "`rumord doctor` says what was lost. Check the disk, and remove the damaged file to end this alert."

      - alert: RumordJoinCommandFailing
        expr: count by (job) (rumord_problems{kind="join-command-failing"} > 0 unless on (job, instance) rumord:alone)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "join_command fails on {{ $value }} agents of {{ $labels.job }}"
          description: "New hosts may be unable to join."
          runbook: "The agent's log shows the command's error. Correct it and run `rumord reload`."

      # Gaps usually appear right after a start, before the first scrape, so `increase` alone would
      # miss them. The second term covers an agent that started within the window.
      - alert: RumordEventsLost
        expr: increase(rumord_events_lost_total[1h]) > 0 or (rumord_events_lost_total > 0 and time() - process_start_time_seconds < 3600)
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has lost at-least-once events"
          description: The events expired, or no reachable member had them.
          runbook: >-
            `GET /v1/events?kind=gap` on the member lists the ranges. Resynchronise its consumers, and
            raise `event_retention` or `event_retention_size` if members stay away this long.

      - alert: RumordEventsStalled
        expr: rumord_event_stalls > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has a stalled {{ $labels.transfer }} of events"
          description: Later events of the same origin wait, and may be lost in the end.
          runbook: "`rumord doctor` on the member names the peers and tests the paths to them."

      - alert: RumordCallsParked
        expr: max by (job, instance) (rumord_queue_length{queue="parked-calls"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} parked handler or webhook deliveries"
          description: "The deliveries are still stored but will not be retried automatically."
          runbook: >-
            `rumord outbox list` shows them with their last error. Fix the receiver, then run
            `rumord outbox redrive ID`.

      - alert: RumordLockQuorumLost
        expr: rumord_lock_voter == 1 and rumord_lock_quorum == 0 unless on (job) (rumord:partitioned and max by (job) (rumord_lock_quorum) == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Voter {{ $labels.instance }} is not part of a lock quorum"
          description: "Without a majority of the voters, no lock is granted or renewed."
          runbook: "Run `rumord voters`, then start, reconnect or replace the missing voters."

      # A voter that is running reports for itself.
      - alert: RumordLockVotersAbsent
        expr: max by (job) (rumord_lock_voters_absent) == 1 unless on (job) (rumord_lock_voter == 1 or on (job) rumord_lock_group_missing == 1) unless on (job) (rumord:partitioned and min by (job) (rumord_lock_voters_absent) == 0)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No lock voter of {{ $labels.job }} is running"
          description: "No lock is granted or renewed."
          runbook: "Start the voters. `rumord voters` names them."

      - alert: RumordLockGroupMissing
        expr: rumord_lock_group_missing == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Voter {{ $labels.instance }} finds no lock group"
          description: "The voters have lost their data, or the group was never formed."
          runbook: "Run `rumord voters`, which names the command that forms or replaces the group."

      - alert: RumordClockWrong
        expr: abs(rumord_clock_skew_seconds) > 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the cluster's by {{ $value | humanizeDuration }}"
          description: >-
            Failure detection is unaffected, but the member may be unable to join after a restart.
          runbook: "Synchronise the clock (chrony, systemd-timesyncd) before the next restart."

      - alert: RumordPartitioned
        expr: rumord:partitioned
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Members of {{ $labels.job }} have lost contact with each other"
          description: "The cluster may be partitioned, and those members may still be running."
          runbook: "`rumord doctor` names them. Check the network before you forget any of them."

      - alert: RumordAddressUnreachable
        expr: max by (job, instance) (rumord_problems{kind="address-unreachable"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Members cannot reach {{ $labels.instance }} at its advertised address"
          description: "They keep declaring it dead, although it is running."
          runbook: "`rumord doctor` on the host shows the address. Correct `advertise` or the firewall."

      - alert: RumordAgentsExcluded
        expr: rumord:agents_excluded unless on (job) (rumord:verdicts_explained or rumord:alone)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} running agents of {{ $labels.job }} are not alive members"
          description: "They are partitioned, evicted or refused, or have not joined."
          runbook: "Run `rumord doctor` on a host that `rumord members --status alive` omits."

      - alert: RumordServiceDown
        expr: (rumord:service_down_agreed or rumord:service_lost) unless rumord:service_cut_off
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Service {{ $labels.service }} has no healthy instance"
          description: "An alert without a name stands for the services beyond the first 20."
          runbook: "Run `rumord doctor` and `rumord history --service NAME`. If the service is gone for good, run `rumord service retire NAME`."

      - alert: RumordServiceDegraded
        expr: max by (job) (rumord_problems{kind="service-degraded"}) > 0 unless on (job) (rumord:partitioned unless max by (job) (rumord_checks{health="critical"}) > 0)
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Services of {{ $labels.job }} have failing instances"
          description: "Other instances still receive their traffic."
          runbook: "`rumord service summary` names the services and their failing checks."

      - alert: RumordServiceFlapping
        expr: max by (job) (increase(rumord_service_flaps_total[10m])) > 0 unless max by (job) (rumord_problems{kind="service-flapping"}) == 0
        labels:
          severity: warning
        annotations:
          summary: "A service of {{ $labels.job }} is flapping"
          description: "One of its instances has failed at least three times in 30 minutes."
          runbook: "`rumord doctor` names it, and `rumord history --service NAME` shows when and why."

      - alert: RumordRestartOverdue
        expr: max by (job) (rumord_problems{kind="restart-overdue"}) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "A member of {{ $labels.job }} has not returned from a restart"
          description: "A rollout has failed, or the cluster was scaled down. The alert ends ten minutes after the restart."
          runbook: "`rumord doctor` names the member. Check its log, unless it was removed on purpose."

      - alert: RumordMemberUnhealthy
        expr: max by (job) (rumord_problems{kind="member-unhealthy"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "A member of {{ $labels.job }} has a failing node check"
          description: "Its instances, if it has any, receive no traffic."
          runbook: "`rumord doctor` names the member and the check."

      - alert: RumordMemberUnstable
        expr: max by (job, kind) (rumord_problems{kind=~"member-flapping|member-crashing"}) > 0 unless on (job, kind) (rumord_problems{kind="member-flapping"} and on (job) rumord:verdicts_explained)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A member of {{ $labels.job }} is unstable ({{ $labels.kind }})"
          description: "It has paused or crashed at least three times in 30 minutes."
          runbook: "`rumord doctor` names it, and `rumord history --member NAME` shows when."

      - alert: RumordHostImpaired
        expr: max by (job, instance, kind) (rumord_problems{kind=~"agent-stalling|udp-sends-failing"}) > 0 unless on (job, kind) (rumord_problems{kind="udp-sends-failing"} and on (job) rumord:partitioned)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The host of {{ $labels.instance }} impairs its agent ({{ $labels.kind }})"
          description: "Other members may suspect it or declare it dead."
          runbook: "`rumord doctor` on the host shows the error and what to check."

      - alert: RumordPacketLoss
        expr: count by (job) (rumord_problems{kind="packet-loss"} > 0)
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Members of {{ $labels.job }} lose packets"
          description: "{{ $value }} of them lose probes to most of their peers. The cause is a host, or a link that several share."
          runbook: "Query `rumord_problems{kind='packet-loss'} > 0` for the hosts, and run `rumord doctor` there."

      - alert: RumordLoopbackAddress
        expr: max by (job) (rumord_problems{kind="loopback-address"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "A member of {{ $labels.job }} advertises a loopback address"
          description: "Other hosts cannot reach it or its services."
          runbook: "`rumord doctor` names the member and the setting to change."

      - alert: RumordCertificateExpiring
        expr: max by (job, instance) (last_over_time(rumord_problems{kind=~"certificate-.*"}[1d])) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "An HTTP certificate of {{ $labels.instance }} is about to expire, or has expired"
          description: "Clients, including Prometheus, cannot connect after the expiry."
          runbook: "`rumord config check` names the file. Renew it and reload the agent."
