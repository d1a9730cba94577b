# Prometheus alerting rules. runbook.md explains each alert. Severity "page" needs action now, "ticket" within a day.
# The label "router" is router.Config.Name. Grouping by it keeps a healthy router from hiding a failing router.
groups:
  - name: watermill-inbox
    rules:
      - alert: WatermillInboxOutboxStuck
        expr: max by (job, router) (watermill_inbox_outbox_oldest_age_seconds) > 60
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Outbox messages of {{ $labels.job }}{{ with $labels.router }} (router {{ . }}){{ end }} are not being published; the oldest has been due for {{ $value | humanizeDuration }}.
          runbook: docs/monitoring/runbook.md#watermillinboxoutboxstuck

      # A failure that is not counted can reset the message's due time, so oldest_age may not reveal it.
      - alert: WatermillInboxOutboxFailing
        expr: >-
          (sum by (job, router, topic) (increase(watermill_inbox_outbox_unavailable_total[5m])) > 0
          or sum by (job, router, topic) (increase(watermill_inbox_outbox_unclassified_total[5m])) > 0)
          unless sum by (job, router, topic) (increase(watermill_inbox_outbox_published_total[5m])) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Every attempt of {{ $labels.job }}{{ with $labels.router }} (router {{ . }}){{ end }} to publish to {{ $labels.topic }} is failing.
          runbook: docs/monitoring/runbook.md#watermillinboxoutboxfailing

      # In a partial outage, the topic's other messages are published, and none is dead for hours.
      - alert: WatermillInboxOutboxRetrying
        expr: sum by (job, topic) (increase(watermill_inbox_outbox_unclassified_total[5m])) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: Messages that {{ $labels.job }} publishes to {{ $labels.topic }} keep failing for an unknown reason.
          runbook: docs/monitoring/runbook.md#watermillinboxoutboxretrying

      # A throttled consumer's backlog also raises this alert. Give that consumer a separate rule with the longest
      # acceptable wait. Do not suppress the alert whenever the consumer reaches a limit,
      # because hung handlers also exhaust the limits running and tenant_running.
      - alert: WatermillInboxAcceptedStuck
        expr: >-
          max by (job, router, consumer) (watermill_inbox_stored_oldest_age_seconds) > 60
          unless max by (job, router, consumer) (watermill_inbox_paused) == 1
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Consumer {{ $labels.consumer }}{{ with $labels.router }} (router {{ . }}){{ end }} is not handling its accepted messages or retries; the oldest has been due for {{ $value | humanizeDuration }}.
          runbook: docs/monitoring/runbook.md#watermillinboxacceptedstuck

      - alert: WatermillInboxConsumerPaused
        expr: max by (job, router, consumer) (watermill_inbox_paused) == 1
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: Consumer {{ $labels.consumer }}{{ with $labels.router }} (router {{ . }}){{ end }} has been paused for over an hour.
          runbook: docs/monitoring/runbook.md#watermillinboxconsumerpaused

      # A service that is down has no series, so the rule expects every router that has reported within the last hour.
      # After that hour, the line with ALERTS keeps the alert active while all of the job's targets are down.
      # The alert for a service that was removed with its targets therefore ends after an hour.
      - alert: WatermillInboxNoDepth
        expr: >-
          absent(watermill_inbox_outbox_depth or watermill_inbox_stored_depth)
          or (
            count by (job, router) (
              last_over_time(watermill_inbox_handled_total[1h])
              or last_over_time(watermill_inbox_outbox_published_total[1h])
              or last_over_time(watermill_inbox_outbox_depth[1h])
              or last_over_time(watermill_inbox_stored_depth[1h])
              or (ALERTS{alertname="WatermillInboxNoDepth"} and on (job) max by (job) (up) == 0)
            )
            unless count by (job, router) (watermill_inbox_outbox_depth or watermill_inbox_stored_depth)
          )
        for: 5m
        labels: {severity: page}
        annotations:
          summary: No process of {{ or $labels.job "any service" }}{{ with $labels.router }} (router {{ . }}){{ end }} reports its backlog; the database is unavailable or the service is down.
          runbook: docs/monitoring/runbook.md#watermillinboxnodepth

      - alert: WatermillInboxWorkLost
        expr: sum by (job, router, consumer) (increase(watermill_inbox_abandon_refused_total[1h])) > 0
        labels: {severity: page}
        annotations:
          summary: A handler of {{ $labels.consumer }}{{ with $labels.router }} (router {{ . }}){{ end }} committed its transaction itself and then failed; the rest of its work will never run.
          runbook: docs/monitoring/runbook.md#watermillinboxworklost

      - alert: WatermillInboxHandlerFailing
        expr: >-
          sum by (job, router, consumer) (rate(watermill_inbox_failed_total[5m]))
          > 0.2 * (sum by (job, router, consumer) (rate(watermill_inbox_failed_total[5m])) + sum by (job, router, consumer) (rate(watermill_inbox_handled_total[5m])))
        for: 10m
        labels: {severity: page}
        annotations:
          summary: More than 20% of the handler runs of {{ $labels.consumer }}{{ with $labels.router }} (router {{ . }}){{ end }} fail.
          runbook: docs/monitoring/runbook.md#watermillinboxhandlerfailing

      - alert: WatermillInboxDeadMessages
        expr: max by (job, router, consumer) (watermill_inbox_stored_depth{state="dead"}) > 0
        labels: {severity: ticket}
        annotations:
          summary: "Consumer {{ $labels.consumer }}{{ with $labels.router }} (router {{ . }}){{ end }} has {{ $value }} dead messages."
          runbook: docs/monitoring/runbook.md#watermillinboxdeadmessages

      - alert: WatermillInboxOutboxDeadMessages
        expr: max by (job, router) (watermill_inbox_outbox_depth{state="dead"}) > 0
        labels: {severity: ticket}
        annotations:
          summary: "The outbox of {{ $labels.job }}{{ with $labels.router }} (router {{ . }}){{ end }} has {{ $value }} dead messages."
          runbook: docs/monitoring/runbook.md#watermillinboxoutboxdeadmessages

      - alert: WatermillInboxLeaseLost
        expr: >-
          sum by (job, router, topic) (increase(watermill_inbox_outbox_lease_lost_total[15m])) > 0
          or sum by (job, router, consumer) (increase(watermill_inbox_lease_lost_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: A lease for {{ $labels.topic }}{{ $labels.consumer }}{{ with $labels.router }} (router {{ . }}){{ end }} expired; a message may have been published or handled twice.
          runbook: docs/monitoring/runbook.md#watermillinboxleaselost

      # The threshold must exceed Retention.Every, which is 5 minutes by default.
      - alert: WatermillInboxPurgeBehind
        expr: >-
          max by (job, router) (watermill_inbox_purge_lag_seconds) > 3600
          or max by (job, router) (watermill_inbox_outbox_purge_lag_seconds) > 3600
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: The purge of {{ $labels.job }}{{ with $labels.router }} (router {{ . }}){{ end }} is {{ $value | humanizeDuration }} behind; its tables are growing.
          runbook: docs/monitoring/runbook.md#watermillinboxpurgebehind
