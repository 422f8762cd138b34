# Alerts for the metrics of rumord. Few, and each asks somebody to do something.
#
# Load it with `rule_files: [alerts.yml]`. Where several clusters are scraped, give each a job of its
# own, or a label `cluster` that you add to every `by (job)` below.
groups:
  - name: rumord
    rules:
      - alert: RumordViewsDiffer
        expr: max by (job) (rumord_members{status="alive"}) - min by (job) (rumord_members{status="alive"}) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: Members of {{ $labels.job }} see different clusters
          description: >-
            For two minutes some member has called {{ $value }} more members alive than another. The
            cluster is cut apart, or one member cannot hear the news.
          runbook: >-
            Run `rumord members` on both sides, then `rumord reachability` and `rumord doctor`: they
            name the pairs that do not reach each other, and the cause. A cluster that was cut heals by
            itself once the network does.

      - alert: RumordMemberDead
        expr: max by (job) (rumord_members{status="dead"}) > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} members of {{ $labels.job }} are dead"
          description: Who is dead is listed for 24 hours, until it returns or is forgotten.
          runbook: >-
            Run `rumord members --status dead`, and `rumord explain NAME` for the evidence. Start the
            member again; if it is gone for good, run `rumord forget NAME`. Announce what is planned
            with `rumord maintenance on --for 10m`, and it is no death.

      - alert: RumordFalseDeath
        expr: sum by (job) (increase(rumord_false_deaths_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: A member of {{ $labels.job }} was declared dead and was not
          description: It came back in the same life within the last hour, so it was slow or cut off.
          runbook: >-
            `rumord info` names the member and how long it was taken for dead; `rumord explain NAME` on
            the node that decided shows the evidence. Look for pauses of more than pause_tolerance
            (virtual machines that were moved, swapping, no processor time) on the accused, and for
            RumordHostStarved and RumordUnreachable at the same time.

      - alert: RumordHostStarved
        expr: rumord_local_health >= 4
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} gets too little processor time"
          description: >-
            Its own timers have been late for five minutes (health {{ $value }} of 8). It takes longer
            to accuse others, and others may accuse it.
          runbook: >-
            Look at the load of the host, at the limits of the service's control group, and at steal
            time where it is a virtual machine. rumord_timer_lateness_seconds says how late.

      - alert: RumordUnreachable
        expr: max by (job, transport) (rumord_unreachable_pairs) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} pairs of members of {{ $labels.job }} do not reach each other by {{ $labels.transport }}"
          description: They live, and others reach them. A firewall, a route or an MTU is in the way.
          runbook: "`rumord reachability` on any member names the pairs and the likely cause."

      - alert: RumordAlone
        expr: sum by (job, instance) (rumord_members{status="alive"}) == 1 and on (job) count by (job) (rumord_build_info) > 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} sees no other live member"
          description: Other members of {{ $labels.job }} are scraped, and it has joined none, or lost all.
          runbook: >-
            `curl -s '127.0.0.1:7481/readyz?verbose'` on the host says why: addresses to join, the clock,
            the name, keys. `rumord doctor` tries each.

      - alert: RumordNotScraped
        expr: absent(rumord_build_info)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: No member of any cluster is scraped
          description: Every other alert of this group is blind.
          runbook: >-
            Look at the targets in Prometheus. The agents serve /metrics where --http says, which is
            loopback unless told otherwise.

      - alert: RumordRejecting
        expr: sum by (job, instance, reason) (rate(rumord_rejected_total[5m])) > 10
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} rejects {{ $value | humanize }} messages a second ({{ $labels.reason }})"
          description: >-
            Members with another key or cluster name, an older version, or strangers that reach the port.
          runbook: >-
            `rumord info` names the addresses whose messages are not taken, and why. Give them the right
            keys, or keep them away from the port.

      - alert: RumordStoreFailing
        expr: rumord_store_failing == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot write its data directory"
          description: It serves from memory; events that clients send are refused meanwhile.
          runbook: "`/readyz?verbose` says what the system said. Free space or mend the disk; it goes on by itself."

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

      - alert: RumordCallsParked
        expr: max by (job, instance) (rumord_queue_length{queue="parked-calls"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has given up {{ $value }} calls of handlers or webhooks"
          description: Every attempt has failed; nothing is lost yet.
          runbook: >-
            `rumord outbox list` shows what was not told, and the last error. Mend the handler, then run
            `rumord outbox redrive ID`.

      - alert: RumordClockWrong
        expr: abs(rumord_clock_skew_seconds) > 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The clock of {{ $labels.instance }} differs from the others' by {{ $value | humanizeDuration }}
          description: Nobody is judged by it while it runs, but its next start may be refused.
          runbook: Set the clock (chrony, systemd-timesyncd) before the next restart.
