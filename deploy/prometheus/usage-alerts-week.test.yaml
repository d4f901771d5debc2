rule_files: [usage-alerts.yaml]
evaluation_interval: 15m # a week of minutes takes ten seconds
tests:
  - name: stopped recording raises an alert, and a usual night, a rare caller and a lagging node do not
    interval: 5m
    input_series: # a week has 2016 samples, and the silences begin an hour into the second
      - { series: 'memory_graph_usage_application_calls{window="10m", tenant="stopped", instance="n1"}', values: 10x2027 0x23 10x12 }
      - { series: 'memory_graph_usage_application_calls{window="10m", tenant="stopped", instance="n2"}', values: 10x2027 0x23 10x12 }
      - { series: 'memory_graph_usage_application_calls{window="10m", tenant="office", instance="n1"}', values: 100x11 0x99 100x1915 0x99 }
      - { series: 'memory_graph_usage_application_calls{window="10m", tenant="rare", instance="n1"}', values: 2x2027 0x36 }
      - { series: 'memory_graph_usage_application_calls{window="10m", tenant="rare", instance="n2"}', values: 2x2027 0x36 }
      - { series: 'memory_graph_usage_application_calls{window="10m", tenant="running", instance="n1"}', values: 10x2064 }
      - { series: 'memory_graph_usage_application_calls{window="10m", tenant="running", instance="n2"}', values: 10x2027 0x36 }
    alert_rule_test:
      - { alertname: RecordingHasStopped, eval_time: 7d1h45m }
      - alertname: RecordingHasStopped
        eval_time: 7d2h15m
        exp_alerts:
          - exp_labels: { severity: warning, tenant: stopped }
            exp_annotations:
              summary: The tenant stopped has recorded no call for an hour, unlike a week ago.
              runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#recording-has-stopped
      - { alertname: RecordingHasStopped, eval_time: 7d3h }
