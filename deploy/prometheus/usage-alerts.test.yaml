rule_files: [usage-alerts.yaml]
tests:
  - name: replicas count once, and small samples raise no alert
    interval: 1m
    input_series:
      - { series: 'memory_graph_usage_requested_calls{window="10m", model="a"}', values: 100x20 }
      - { series: 'memory_graph_usage_requested_failed_calls{window="10m", model="a"}', values: 10x20 }
      - { series: 'memory_graph_usage_requested_calls{window="10m", model="b"}', values: 2x20 }
      - { series: 'memory_graph_usage_requested_failed_calls{window="10m", model="b"}', values: 1x20 }
      - { series: 'memory_graph_usage_cost{window="today", currency="USD", model="a", instance="n1"}', values: 60x20 }
      - { series: 'memory_graph_usage_cost{window="today", currency="USD", model="a", instance="n2"}', values: 60x20 }
      - { series: 'memory_graph_usage_cost{window="today", currency="USD", model="b", instance="n1"}', values: 50x20 }
      - { series: 'memory_graph_usage_score_mean{window="today", score="helpful"}', values: 0.5x20 }
      - { series: 'memory_graph_usage_scores{window="today", score="helpful"}', values: 30x20 }
      - { series: 'memory_graph_alerts_open{tenant="a", measure="cost", instance="n1"}', values: 1x20 }
      - { series: 'memory_graph_alerts_open{tenant="a", measure="cost", instance="n2"}', values: 1x20 }
      - { series: 'memory_graph_alerts_open{tenant="a", measure="silence", instance="n1"}', values: 0x20 }
    alert_rule_test:
      - alertname: ModelCallsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, model: a }
            exp_annotations: { summary: 10% of the calls to a failed in the last 10 minutes. }
      - alertname: ApplicationHasRegressed
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, tenant: a, measure: cost }
            exp_annotations: { summary: "The tenant a has an open alert for cost. `memory-graph alerts list` names the cause." }
      - alertname: DailyCostIsHigh
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, currency: USD }
            exp_annotations: { summary: Today's calls cost 110 USD. }
      - alertname: ScoreIsLow
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning }
            exp_annotations: { summary: The mean of the score helpful is 0.5 today. }
  - name: a hung provider raises an alert, and a steady tenth of cancellations does not
    interval: 1m
    input_series:
      - { series: 'memory_graph_usage_requested_calls{window="10m", model="hung", instance="n1"}', values: 100x60 }
      - { series: 'memory_graph_usage_requested_abandoned_calls{window="10m", model="hung", instance="n1"}', values: 10x19 30x19 10x20 }
      - { series: 'memory_graph_usage_requested_calls{window="10m", model="hung", instance="n2"}', values: 100x60 }
      - { series: 'memory_graph_usage_requested_abandoned_calls{window="10m", model="hung", instance="n2"}', values: 10x19 30x19 10x20 }
      - { series: 'memory_graph_usage_requested_calls{window="10m", model="steady", instance="n1"}', values: 100x60 }
      - { series: 'memory_graph_usage_requested_abandoned_calls{window="10m", model="steady", instance="n1"}', values: 10x60 }
      - { series: 'memory_graph_usage_requested_calls{window="10m", model="rare", instance="n1"}', values: 4x60 }
      - { series: 'memory_graph_usage_requested_abandoned_calls{window="10m", model="rare", instance="n1"}', values: 2x60 }
    alert_rule_test:
      - { alertname: ModelCallsAreAbandoned, eval_time: 19m }
      - alertname: ModelCallsAreAbandoned
        eval_time: 35m
        exp_alerts:
          - exp_labels: { severity: warning, model: hung }
            exp_annotations:
              summary: 30% of the calls to hung were abandoned in the last 10 minutes.
              runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#model-calls-are-abandoned
      - { alertname: ModelCallsAreAbandoned, eval_time: 45m }
