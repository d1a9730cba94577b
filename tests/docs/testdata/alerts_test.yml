# Unit tests of docs/monitoring/alerts.yml, in the format of "promtool test rules". TestAlertRules runs them.
# A series has one sample per minute: "0+1x30" counts from 0 to 30, "5x30" stays at 5, and "stale" ends the series.
rule_files: [../../../docs/monitoring/alerts.yml]
evaluation_interval: 1m

tests:
  - name: an overdue outbox alerts, although another router of its job is healthy
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_outbox_oldest_age_seconds{job="shop", router="eu"}', values: 120x10}
      - {series: 'watermill_inbox_outbox_oldest_age_seconds{job="shop", router="us"}', values: 60x10}
    alert_rule_test:
      - {alertname: WatermillInboxOutboxStuck, eval_time: 4m, exp_alerts: []}
      - alertname: WatermillInboxOutboxStuck
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, job: shop, router: eu}
            exp_annotations:
              summary: Outbox messages of shop (router eu) are not being published; the oldest has been due for 2m 0s.
              runbook: docs/monitoring/runbook.md#watermillinboxoutboxstuck

  - name: a topic alerts only if none of its messages is published
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_outbox_unavailable_total{job="shop", topic="down"}', values: 0+1x20}
      - {series: 'watermill_inbox_outbox_published_total{job="shop", topic="down"}', values: 7x20}
      - {series: 'watermill_inbox_outbox_unclassified_total{job="shop", topic="unknown"}', values: 0+1x20}
      - {series: 'watermill_inbox_outbox_unavailable_total{job="shop", topic="unreliable"}', values: 0+1x20}
      - {series: 'watermill_inbox_outbox_published_total{job="shop", topic="unreliable"}', values: 0+1x20}
      - {series: 'watermill_inbox_outbox_unavailable_total{job="shop", topic="idle"}', values: 3x20}
    alert_rule_test:
      - {alertname: WatermillInboxOutboxFailing, eval_time: 4m, exp_alerts: []}
      - alertname: WatermillInboxOutboxFailing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: page, job: shop, topic: down}
            exp_annotations:
              summary: Every attempt of shop to publish to down is failing.
              runbook: docs/monitoring/runbook.md#watermillinboxoutboxfailing
          - exp_labels: {severity: page, job: shop, topic: unknown}
            exp_annotations:
              summary: Every attempt of shop to publish to unknown is failing.
              runbook: docs/monitoring/runbook.md#watermillinboxoutboxfailing

  - name: unclassified errors alert only if they continue
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_outbox_unclassified_total{job="shop", topic="orders"}', values: 0+1x20}
      - {series: 'watermill_inbox_outbox_unclassified_total{job="shop", topic="recovered"}', values: 0+1x5 5x15}
    alert_rule_test:
      - {alertname: WatermillInboxOutboxRetrying, eval_time: 14m, exp_alerts: []}
      - alertname: WatermillInboxOutboxRetrying
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, topic: orders}
            exp_annotations:
              summary: Messages that shop publishes to orders keep failing for an unknown reason.
              runbook: docs/monitoring/runbook.md#watermillinboxoutboxretrying

  - name: overdue stored messages alert, unless their consumer is paused
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_stored_oldest_age_seconds{job="shop", consumer="billing"}', values: 120x10}
      - {series: 'watermill_inbox_paused{job="shop", consumer="billing"}', values: 0x10}
      - {series: 'watermill_inbox_stored_oldest_age_seconds{job="shop", consumer="paused"}', values: 120x10}
      - {series: 'watermill_inbox_paused{job="shop", consumer="paused"}', values: 1x10}
      - {series: 'watermill_inbox_stored_oldest_age_seconds{job="shop", consumer="healthy"}', values: 60x10}
    alert_rule_test:
      - {alertname: WatermillInboxAcceptedStuck, eval_time: 4m, exp_alerts: []}
      - alertname: WatermillInboxAcceptedStuck
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, job: shop, consumer: billing}
            exp_annotations:
              summary: Consumer billing is not handling its accepted messages or retries; the oldest has been due for 2m 0s.
              runbook: docs/monitoring/runbook.md#watermillinboxacceptedstuck

  - name: a pause alerts after an hour
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_paused{job="shop", consumer="billing"}', values: 1x60}
      - {series: 'watermill_inbox_paused{job="shop", consumer="resumed"}', values: 1x30 0x30}
    alert_rule_test:
      - {alertname: WatermillInboxConsumerPaused, eval_time: 59m, exp_alerts: []}
      - alertname: WatermillInboxConsumerPaused
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, consumer: billing}
            exp_annotations:
              summary: Consumer billing has been paused for over an hour.
              runbook: docs/monitoring/runbook.md#watermillinboxconsumerpaused

  - name: one of two services is down for hours, and then starts again
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_outbox_depth{job="stock"}', values: 0x200}
      - {series: 'up{job="stock"}', values: 1x200}
      - {series: 'watermill_inbox_stored_depth{job="shop"}', values: 0x10 stale _x168 0x20}
      - {series: 'watermill_inbox_handled_total{job="shop"}', values: 0+1x10 stale _x168 0+1x20}
      - {series: 'up{job="shop"}', values: 1x10 0x168 1x20}
    alert_rule_test:
      - {alertname: WatermillInboxNoDepth, eval_time: 15m, exp_alerts: []}
      - alertname: WatermillInboxNoDepth
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: No process of shop reports its backlog; the database is unavailable or the service is down.
              runbook: docs/monitoring/runbook.md#watermillinboxnodepth
      - alertname: WatermillInboxNoDepth
        eval_time: 179m
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: No process of shop reports its backlog; the database is unavailable or the service is down.
              runbook: docs/monitoring/runbook.md#watermillinboxnodepth
      - {alertname: WatermillInboxNoDepth, eval_time: 180m, exp_alerts: []}

  - name: a service that has no counters yet is removed with its targets
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_outbox_depth{job="stock"}', values: 0x80}
      - {series: 'watermill_inbox_outbox_depth{job="shop"}', values: 0x10 stale}
      - {series: 'up{job="shop"}', values: 1x10 stale}
    alert_rule_test:
      - alertname: WatermillInboxNoDepth
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: No process of shop reports its backlog; the database is unavailable or the service is down.
              runbook: docs/monitoring/runbook.md#watermillinboxnodepth
      - alertname: WatermillInboxNoDepth
        eval_time: 69m
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: No process of shop reports its backlog; the database is unavailable or the service is down.
              runbook: docs/monitoring/runbook.md#watermillinboxnodepth
      - {alertname: WatermillInboxNoDepth, eval_time: 71m, exp_alerts: []}

  - name: one of two routers of a job is down
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_stored_depth{job="shop", router="eu"}', values: 0x10 stale}
      - {series: 'watermill_inbox_stored_depth{job="shop", router="us"}', values: 0x20}
    alert_rule_test:
      - alertname: WatermillInboxNoDepth
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: page, job: shop, router: eu}
            exp_annotations:
              summary: No process of shop (router eu) reports its backlog; the database is unavailable or the service is down.
              runbook: docs/monitoring/runbook.md#watermillinboxnodepth

  - name: a running service cannot read its database
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_outbox_depth{job="stock"}', values: 0x120}
      - {series: 'watermill_inbox_stored_depth{job="shop"}', values: 0x10 stale}
      - {series: 'watermill_inbox_handled_total{job="shop"}', values: 5x120}
      - {series: 'up{job="shop"}', values: 1x120}
    alert_rule_test:
      - alertname: WatermillInboxNoDepth
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: No process of shop reports its backlog; the database is unavailable or the service is down.
              runbook: docs/monitoring/runbook.md#watermillinboxnodepth
      - alertname: WatermillInboxNoDepth
        eval_time: 120m
        exp_alerts:
          - exp_labels: {severity: page, job: shop}
            exp_annotations:
              summary: No process of shop reports its backlog; the database is unavailable or the service is down.
              runbook: docs/monitoring/runbook.md#watermillinboxnodepth

  - name: no service has ever reported
    interval: 1m
    input_series:
      - {series: 'up{job="shop"}', values: 0x10}
    alert_rule_test:
      - {alertname: WatermillInboxNoDepth, eval_time: 4m, exp_alerts: []}
      - alertname: WatermillInboxNoDepth
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: No process of any service reports its backlog; the database is unavailable or the service is down.
              runbook: docs/monitoring/runbook.md#watermillinboxnodepth

  - name: a lost replica, a short restart and a foreign job do not alert
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_stored_depth{job="shop", instance="lost"}', values: 0x10 stale}
      - {series: 'up{job="shop", instance="lost"}', values: 1x10 0x20}
      - {series: 'watermill_inbox_stored_depth{job="shop", instance="running"}', values: 0x30}
      - {series: 'up{job="shop", instance="running"}', values: 1x30}
      - {series: 'watermill_inbox_outbox_depth{job="stock"}', values: 0x10 stale _x3 0x15}
      - {series: 'up{job="stock"}', values: 1x10 0x3 1x15}
      - {series: 'up{job="foreign"}', values: 0x30}
    alert_rule_test:
      - {alertname: WatermillInboxNoDepth, eval_time: 14m, exp_alerts: []}
      - {alertname: WatermillInboxNoDepth, eval_time: 16m, exp_alerts: []}
      - {alertname: WatermillInboxNoDepth, eval_time: 30m, exp_alerts: []}

  - name: deployments that replace the pods do not alert
    interval: 1m
    input_series:
      # The second pod overlaps with the first. The third starts three minutes after the second has stopped.
      - {series: 'watermill_inbox_stored_depth{job="shop", instance="a:80", pod="a"}', values: 0x10 stale}
      - {series: 'watermill_inbox_handled_total{job="shop", instance="a:80", pod="a"}', values: 0+1x10 stale}
      - {series: 'up{job="shop", instance="a:80", pod="a"}', values: 1x10 0 stale}
      - {series: 'watermill_inbox_stored_depth{job="shop", instance="b:80", pod="b"}', values: _x9 0x21 stale}
      - {series: 'up{job="shop", instance="b:80", pod="b"}', values: _x8 0 1x21 0 stale}
      - {series: 'watermill_inbox_stored_depth{job="shop", instance="c:80", pod="c"}', values: _x34 0x70}
      - {series: 'up{job="shop", instance="c:80", pod="c"}', values: _x32 0 0 1x70}
    alert_rule_test:
      - {alertname: WatermillInboxNoDepth, eval_time: 17m, exp_alerts: []}
      - {alertname: WatermillInboxNoDepth, eval_time: 33m, exp_alerts: []}
      - {alertname: WatermillInboxNoDepth, eval_time: 37m, exp_alerts: []}
      - {alertname: WatermillInboxNoDepth, eval_time: 100m, exp_alerts: []}

  - name: lost work alerts for an hour
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_abandon_refused_total{job="shop", consumer="billing"}', values: 0x5 1x70}
    alert_rule_test:
      - {alertname: WatermillInboxWorkLost, eval_time: 5m, exp_alerts: []}
      - alertname: WatermillInboxWorkLost
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: page, job: shop, consumer: billing}
            exp_annotations:
              summary: A handler of billing committed its transaction itself and then failed; the rest of its work will never run.
              runbook: docs/monitoring/runbook.md#watermillinboxworklost
      - {alertname: WatermillInboxWorkLost, eval_time: 70m, exp_alerts: []}

  - name: a handler alerts if more than a fifth of its runs fail
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_failed_total{job="shop", consumer="billing"}', values: 0+21x20}
      - {series: 'watermill_inbox_handled_total{job="shop", consumer="billing"}', values: 0+79x20}
      - {series: 'watermill_inbox_failed_total{job="shop", consumer="tolerable"}', values: 0+19x20}
      - {series: 'watermill_inbox_handled_total{job="shop", consumer="tolerable"}', values: 0+81x20}
      - {series: 'watermill_inbox_failed_total{job="shop", consumer="idle"}', values: 0x20}
      - {series: 'watermill_inbox_handled_total{job="shop", consumer="idle"}', values: 0x20}
    alert_rule_test:
      - {alertname: WatermillInboxHandlerFailing, eval_time: 9m, exp_alerts: []}
      - alertname: WatermillInboxHandlerFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: page, job: shop, consumer: billing}
            exp_annotations:
              summary: More than 20% of the handler runs of billing fail.
              runbook: docs/monitoring/runbook.md#watermillinboxhandlerfailing

  - name: dead messages count once, although each replica reports them
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_stored_depth{job="shop", instance="a", consumer="billing", state="dead"}', values: 0 2}
      - {series: 'watermill_inbox_stored_depth{job="shop", instance="b", consumer="billing", state="dead"}', values: 0 2}
      - {series: 'watermill_inbox_stored_depth{job="shop", instance="a", consumer="billing", state="waiting"}', values: 9 9}
    alert_rule_test:
      - {alertname: WatermillInboxDeadMessages, eval_time: 0m, exp_alerts: []}
      - alertname: WatermillInboxDeadMessages
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, consumer: billing}
            exp_annotations:
              summary: Consumer billing has 2 dead messages.
              runbook: docs/monitoring/runbook.md#watermillinboxdeadmessages

  - name: dead outbox messages alert, and pending ones do not
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_outbox_depth{job="shop", state="dead"}', values: 0 2}
      - {series: 'watermill_inbox_outbox_depth{job="shop", state="pending"}', values: 9 9}
    alert_rule_test:
      - {alertname: WatermillInboxOutboxDeadMessages, eval_time: 0m, exp_alerts: []}
      - alertname: WatermillInboxOutboxDeadMessages
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop}
            exp_annotations:
              summary: The outbox of shop has 2 dead messages.
              runbook: docs/monitoring/runbook.md#watermillinboxoutboxdeadmessages

  - name: a lost lease alerts for 15 minutes
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_outbox_lease_lost_total{job="shop", topic="orders"}', values: 0x5 1x20}
      - {series: 'watermill_inbox_lease_lost_total{job="shop", consumer="billing"}', values: 0x5 1x20}
    alert_rule_test:
      - {alertname: WatermillInboxLeaseLost, eval_time: 5m, exp_alerts: []}
      - alertname: WatermillInboxLeaseLost
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop, topic: orders}
            exp_annotations:
              summary: A lease for orders expired; a message may have been published or handled twice.
              runbook: docs/monitoring/runbook.md#watermillinboxleaselost
          - exp_labels: {severity: ticket, job: shop, consumer: billing}
            exp_annotations:
              summary: A lease for billing expired; a message may have been published or handled twice.
              runbook: docs/monitoring/runbook.md#watermillinboxleaselost
      - {alertname: WatermillInboxLeaseLost, eval_time: 25m, exp_alerts: []}

  - name: a late purge of either table alerts
    interval: 1m
    input_series:
      - {series: 'watermill_inbox_purge_lag_seconds{job="shop"}', values: 7200x30}
      - {series: 'watermill_inbox_outbox_purge_lag_seconds{job="stock"}', values: 7200x30}
      - {series: 'watermill_inbox_purge_lag_seconds{job="healthy"}', values: 3600x30}
    alert_rule_test:
      - {alertname: WatermillInboxPurgeBehind, eval_time: 29m, exp_alerts: []}
      - alertname: WatermillInboxPurgeBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: ticket, job: shop}
            exp_annotations:
              summary: The purge of shop is 2h 0m 0s behind; its tables are growing.
              runbook: docs/monitoring/runbook.md#watermillinboxpurgebehind
          - exp_labels: {severity: ticket, job: stock}
            exp_annotations:
              summary: The purge of stock is 2h 0m 0s behind; its tables are growing.
              runbook: docs/monitoring/runbook.md#watermillinboxpurgebehind
