# Example alerts on the recorded application. Set the thresholds, and the name of the score, for yours.
# Every node reports the same values, so each rule first takes their maximum.
groups:
  - name: memory-graph-usage
    rules:
      - alert: ModelCallsFail
        expr: >-
          max by (job, namespace, tenant, model) (memory_graph_usage_requested_failed_calls{window="10m"})
          / (max by (job, namespace, tenant, model) (memory_graph_usage_requested_calls{window="10m"}) >= 20) > 0.05
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.model }} failed in the last 10 minutes."
      # Keep this threshold at about twice the share of calls that your users cancel.
      - alert: ModelCallsAreAbandoned
        expr: >-
          max by (job, namespace, tenant, model) (memory_graph_usage_requested_abandoned_calls{window="10m"})
          / (max by (job, namespace, tenant, model) (memory_graph_usage_requested_calls{window="10m"}) >= 20) > 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the calls to {{ $labels.model }} were abandoned in the last 10 minutes."
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#model-calls-are-abandoned
      # It needs a week of samples. Six windows of ten minutes make an hour.
      - alert: RecordingHasStopped
        expr: >-
          max by (job, namespace, tenant) (max_over_time(memory_graph_usage_application_calls[1h])) == 0
          and 6 * max by (job, namespace, tenant) (avg_over_time(memory_graph_usage_application_calls[1h] offset 1w)) >= 20
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The tenant {{ $labels.tenant }} has recorded no call for an hour, unlike a week ago."
          runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#recording-has-stopped
      # It needs no threshold, but a server with --alerts or a webhook.
      - alert: ApplicationHasRegressed
        expr: max by (job, namespace, tenant, measure) (memory_graph_alerts_open) > 0
        labels: { severity: warning }
        annotations:
          summary: "The tenant {{ $labels.tenant }} has an open alert for {{ $labels.measure }}. `memory-graph alerts list` names the cause."
      - alert: DailyCostIsHigh
        expr: >-
          sum without (model) (max by (job, namespace, tenant, currency, model) (memory_graph_usage_cost{window="today"})) > 100
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Today's calls cost {{ $value | humanize }} {{ $labels.currency }}."
      - alert: ScoreIsLow
        expr: >-
          max by (job, namespace, tenant) (memory_graph_usage_score_mean{window="today", score="helpful"}) < 0.7
          and max by (job, namespace, tenant) (memory_graph_usage_scores{window="today", score="helpful"}) >= 20
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The mean of the score helpful is {{ $value }} today."
