# Prometheus rules. What each alert means and what to do: runbook.md. "page" wants somebody now, "ticket" today.
groups:
  - name: watermill-inbox
    rules:
      - alert: WatermillInboxOutboxStuck
        expr: max by (job) (watermill_inbox_outbox_oldest_age_seconds) > 60
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Committed messages of {{ $labels.job }} are not published; the oldest has waited for {{ $value | humanizeDuration }}.
          runbook: docs/operations/runbook.md#watermillinboxoutboxstuck

      # A message whose failures do not count is due anew each time it is tried, so its age does not show it.
      - alert: WatermillInboxOutboxFailing
        expr: >-
          (sum by (job, topic) (increase(watermill_inbox_outbox_unavailable_total[5m])) > 0
          or sum by (job, topic) (increase(watermill_inbox_outbox_unclassified_total[5m])) > 0)
          unless sum by (job, topic) (increase(watermill_inbox_outbox_published_total[5m])) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Messages of {{ $labels.job }} for {{ $labels.topic }} are tried again and again, and none is published.
          runbook: docs/operations/runbook.md#watermillinboxoutboxfailing

      - alert: WatermillInboxAcceptedStuck
        expr: max by (job, consumer) (watermill_inbox_stored_oldest_age_seconds) > 60
        for: 5m
        labels: {severity: page}
        annotations:
          summary: Accepted messages or retries are not handled by {{ $labels.consumer }}; the oldest has waited for {{ $value | humanizeDuration }}.
          runbook: docs/operations/runbook.md#watermillinboxacceptedstuck

      - alert: WatermillInboxNoDepth
        expr: >-
          absent(watermill_inbox_outbox_depth or watermill_inbox_stored_depth)
          or (count by (job) (watermill_inbox_handled_total or watermill_inbox_outbox_published_total)
          unless count by (job) (watermill_inbox_outbox_depth or watermill_inbox_stored_depth))
        for: 5m
        labels: {severity: page}
        annotations:
          summary: No process of {{ or $labels.job "any service" }} shows how much its tables hold; the database does not answer, or nothing runs.
          runbook: docs/operations/runbook.md#watermillinboxnodepth

      - alert: WatermillInboxWorkLost
        expr: sum by (job, consumer) (increase(watermill_inbox_abandon_refused_total[1h])) > 0
        labels: {severity: page}
        annotations:
          summary: A handler of {{ $labels.consumer }} committed its transaction itself and then failed; the rest of its work will never run.
          runbook: docs/operations/runbook.md#watermillinboxworklost

      - alert: WatermillInboxHandlerFailing
        expr: >-
          sum by (job, consumer) (rate(watermill_inbox_failed_total[5m]))
          > 0.2 * (sum by (job, consumer) (rate(watermill_inbox_failed_total[5m])) + sum by (job, consumer) (rate(watermill_inbox_handled_total[5m])))
        for: 10m
        labels: {severity: page}
        annotations:
          summary: More than a fifth of the runs of {{ $labels.consumer }} fail.
          runbook: docs/operations/runbook.md#watermillinboxhandlerfailing

      - alert: WatermillInboxDeadMessages
        expr: max by (job, consumer) (watermill_inbox_stored_depth{state="dead"}) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} messages could not be handled by {{ $labels.consumer }} and wait for a person."
          runbook: docs/operations/runbook.md#watermillinboxdeadmessages

      - alert: WatermillInboxOutboxDeadMessages
        expr: max by (job) (watermill_inbox_outbox_depth{state="dead"}) > 0
        labels: {severity: ticket}
        annotations:
          summary: "{{ $value }} messages of {{ $labels.job }} were refused by the broker and wait for a person."
          runbook: docs/operations/runbook.md#watermillinboxoutboxdeadmessages

      - alert: WatermillInboxLeaseLost
        expr: >-
          sum by (job, topic) (increase(watermill_inbox_outbox_lease_lost_total[15m])) > 0
          or sum by (job, consumer) (increase(watermill_inbox_lease_lost_total[15m])) > 0
        labels: {severity: ticket}
        annotations:
          summary: Work of {{ $labels.topic }}{{ $labels.consumer }} outlived its lease and is done twice.
          runbook: docs/operations/runbook.md#watermillinboxleaselost
