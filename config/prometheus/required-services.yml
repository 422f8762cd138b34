# An example of an alert for a service that must have at least three healthy instances. Copy the rule for
# each such service, and name the services in the agents' scrape job:
#
#   params:
#     service: [web]
#
# The agents then always report them, with 0 for an absent one. `absent` covers a job that lacks the name.
groups:
  - name: required-services
    rules:
      - alert: RumordTooFewInstances
        expr: |
          max by (job, name) (rumord_service_healthy_instances{name="web"}) < 3
          or absent(rumord_service_healthy_instances{name="web"})
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Service {{ $labels.name }} has too few healthy instances"
          description: "No agent sees enough instances that receive traffic."
          runbook: "Run `rumord service list NAME` and `rumord history --service NAME`."
