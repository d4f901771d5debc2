# Tests of the rules: promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a cluster that is well wakes nobody
    interval: 1m
    input_series:
      - { series: 'memory_graph_cluster_leader_known{job="mg",instance="a"}', values: 1x120 }
      - { series: 'memory_graph_cluster_leader_known{job="mg",instance="b"}', values: 0x120 }
      - { series: 'memory_graph_cluster_member_silence_seconds{job="mg",instance="a",member="n2"}', values: 0.1x120 }
      - { series: 'memory_graph_cluster_member_lag{job="mg",instance="a",member="n2"}', values: 3x120 }
      - { series: 'memory_graph_cluster_quarantined{job="mg",instance="a"}', values: 0x120 }
      - { series: 'memory_graph_cluster_digest_comparisons_total{job="mg",instance="a",result="equal"}', values: 0+1x120 }
      - { series: 'memory_graph_disk_refusing{job="mg",instance="a"}', values: 0x120 }
      - { series: 'memory_graph_disk_slow_writes_total{job="mg",instance="a"}', values: 0x120 }
      - { series: 'memory_graph_disk_free_bytes{job="mg",instance="a"}', values: 90e9x120 }
      - { series: 'memory_graph_disk_reserve_bytes{job="mg",instance="a"}', values: 5e9x120 }
      - { series: 'memory_graph_grpc_requests_total{job="mg",instance="a",method="AddPrompt",status="OK"}', values: 0+600x120 }
      - { series: 'memory_graph_grpc_requests_total{job="mg",instance="a",method="AddPrompt",status="InvalidArgument"}', values: 0+300x120 }
      - { series: 'memory_graph_job_behind_events{job="mg",instance="a",name="registry"}', values: 12x120 }
      - { series: 'memory_graph_backup_last_verified_timestamp_seconds{job="mg",instance="a"}', values: 0x120 }
      - { series: 'memory_graph_backup_interval_seconds{job="mg",instance="a"}', values: 0x120 }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 2h, exp_samples: [] }

  - name: nobody leads
    interval: 1m
    input_series:
      - { series: 'memory_graph_cluster_leader_known{job="mg",instance="a"}', values: 1x9 0x20 }
      - { series: 'memory_graph_cluster_leader_known{job="mg",instance="b"}', values: 1x9 0x20 }
      - { series: 'memory_graph_cluster_leader_known{job="other",instance="c"}', values: 1x30 }
    promql_expr_test:
      - expr: count by (alertname, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{ labels: '{alertname="MemoryGraphHasNoLeader",job="mg",severity="critical"}', value: 1 }]

  - name: a failing health check names its node
    interval: 1m
    input_series:
      - { series: 'memory_graph_cluster_leader_known{job="mg",instance="a"}', values: 1x40 }
      - { series: 'memory_graph_health_check{job="mg",instance="a",check="leader"}', values: 0x40 }
      - { series: 'memory_graph_health_check{job="mg",instance="a",check="jobs"}', values: 1x40 }
      - { series: 'memory_graph_health_check{job="mg",instance="b",check="indexes"}', values: 0x40 }
      - { series: 'memory_graph_health_check{job="mg",instance="c",check="jobs"}', values: 0x40 }
      - { series: 'memory_graph_health_check{job="mg",instance="b",check="join"}', values: 0x40 }
      - { series: 'memory_graph_health_check{job="mg",instance="c",check="join"}', values: 1x40 }
      - { series: 'memory_graph_cluster_leader_known{job="leaderless",instance="d"}', values: 0x40 }
      - { series: 'memory_graph_health_check{job="leaderless",instance="d",check="read"}', values: 0x40 }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="MemoryGraphNodeCannotServe",instance="a"}', value: 1 }
          - { labels: '{alertname="MemoryGraphIndexNotReady",instance="b"}', value: 1 }
          - { labels: '{alertname="MemoryGraphJobNotConfigured",instance="c"}', value: 1 }
          - { labels: '{alertname="MemoryGraphJoinReachesOtherCluster",instance="b"}', value: 1 }
          - { labels: '{alertname="MemoryGraphHasNoLeader"}', value: 1 }

  - name: all nodes are gone
    interval: 1m
    input_series:
      - { series: 'memory_graph_cluster_leader_known{job="mg",instance="a"}', values: 1x9 stale }
      - { series: 'memory_graph_cluster_leader_known{job="other",instance="c"}', values: 1x30 }
    promql_expr_test:
      - expr: count by (alertname, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples: [{ labels: '{alertname="MemoryGraphIsGone",job="mg",severity="critical"}', value: 1 }]

  - name: a member is gone, and is missed by name
    interval: 1m
    input_series:
      - { series: 'memory_graph_cluster_member_silence_seconds{job="mg",instance="a",member="n2"}', values: 0+60x20 }
    alert_rule_test:
      - eval_time: 10m
        alertname: MemoryGraphMemberSilent
        exp_alerts:
          - exp_labels: { job: mg, member: n2, severity: warning }
            exp_annotations:
              summary: Member n2 has not answered the leader for 10m 0s.
              description: The cluster tolerates fewer failures now. Start the node again, or replace it.
              runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-member-is-down-or-lags

  - name: a disk fills up, and is full
    interval: 1m
    input_series:
      - { series: 'memory_graph_disk_free_bytes{job="mg",instance="a"}', values: 3e9x60 }
      - { series: 'memory_graph_disk_reserve_bytes{job="mg",instance="a"}', values: 5e9x60 }
      - { series: 'memory_graph_disk_refusing{job="mg",instance="a"}', values: 1x60 }
      - { series: 'memory_graph_disk_slow_writes_total{job="mg",instance="a"}', values: 0x20 1x40 }
    promql_expr_test:
      - expr: count by (alertname, instance, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="MemoryGraphDiskFull",instance="a",severity="critical"}', value: 1 }
          - { labels: '{alertname="MemoryGraphDiskFillsUp",instance="a",severity="warning"}', value: 1 }
          - { labels: '{alertname="MemoryGraphDiskIsSlow",instance="a",severity="warning"}', value: 1 }

  - name: work that fails
    interval: 1m
    input_series:
      - { series: 'memory_graph_grpc_requests_total{job="mg",instance="a",method="AddPrompt",status="OK"}', values: 0+600x90 }
      - { series: 'memory_graph_grpc_requests_total{job="mg",instance="a",method="AddPrompt",status="Unavailable"}', values: 0+60x90 }
      - { series: 'memory_graph_plugin_errors_total{job="mg",instance="a",plugin="guard",error_type="trap"}', values: 0+2x90 }
      - { series: 'memory_graph_job_behind_events{job="mg",instance="a",name="registry"}', values: 200000+1000x90 }
      - { series: 'memory_graph_vault_errors_total{job="mg",instance="a"}', values: 0+1x90 }
      - { series: 'memory_graph_backup_last_verified_timestamp_seconds{job="mg",instance="a"}', values: 0x90 }
      - { series: 'memory_graph_backup_interval_seconds{job="mg",instance="a"}', values: 600x90 }
    promql_expr_test:
      - expr: count by (alertname, plugin, name) (ALERTS{alertstate="firing"})
        eval_time: 80m
        exp_samples:
          - { labels: '{alertname="MemoryGraphCallsFail"}', value: 1 }
          - { labels: '{alertname="MemoryGraphPluginFails",plugin="guard"}', value: 1 }
          - { labels: '{alertname="MemoryGraphJobFallsBehind",name="registry"}', value: 1 }
          - { labels: '{alertname="MemoryGraphBackupOld"}', value: 1 }
          - { labels: '{alertname="MemoryGraphVaultFails"}', value: 1 }

  - name: members that differ, a clock and a certificate
    interval: 1m
    input_series:
      - { series: 'memory_graph_cluster_digest_comparisons_total{job="mg",instance="a",result="differ"}', values: 0x9 1x110 }
      - { series: 'memory_graph_cluster_clock_alarms_total{job="mg",instance="a"}', values: 0x9 1x110 }
      - { series: 'memory_graph_peer_certificate_expiry_timestamp_seconds{job="mg",instance="a"}', values: 500000x120 }
      - { series: 'memory_graph_tls_certificate_expiry_timestamp_seconds{job="mg",instance="a"}', values: 500000x120 }
      - { series: 'memory_graph_cluster_member_lag{job="mg",instance="a",member="n2"}', values: 200000x120 }
      - { series: 'memory_graph_store_corrupt{job="mg",instance="a"}', values: 1x120 }
      - { series: 'memory_graph_store_refills_total{job="mg",instance="a"}', values: 1x120 }
      - { series: 'memory_graph_damaged_stores{job="mg",instance="a"}', values: 1x120 }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="MemoryGraphStatesDiffer"}', value: 1 }
          - { labels: '{alertname="MemoryGraphClockIsOff"}', value: 1 }
          - { labels: '{alertname="MemoryGraphMemberLags"}', value: 1 }
          - { labels: '{alertname="MemoryGraphStoreWasDamaged"}', value: 1 }
          - { labels: '{alertname="MemoryGraphStoreIsCorrupt"}', value: 1 }
          - { labels: '{alertname="MemoryGraphStoreWasRefilled"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing",alertname="MemoryGraphCertificateEnds"})
        eval_time: 90m
        exp_samples: [{ labels: '{alertname="MemoryGraphCertificateEnds"}', value: 1 }]
      - expr: count by (alertname) (ALERTS{alertstate="firing",alertname="MemoryGraphAPICertificateExpires"})
        eval_time: 90m
        exp_samples: [{ labels: '{alertname="MemoryGraphAPICertificateExpires"}', value: 1 }]

  - name: an expired certificate is critical until it is replaced
    interval: 1m
    input_series:
      - { series: 'memory_graph_tls_certificate_expiry_timestamp_seconds{job="mg",instance="a"}', values: 600x15 9000000x15 }
      - { series: 'memory_graph_peer_certificate_expiry_timestamp_seconds{job="mg",instance="a"}', values: 1200x30 }
    promql_expr_test:
      - expr: count by (certificate) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 9m
        exp_samples: []
      - expr: count by (certificate) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 13m
        exp_samples: [{ labels: '{certificate="API"}', value: 1 }]
      - expr: count by (certificate) (ALERTS{alertstate="firing",severity="critical"})
        eval_time: 23m
        exp_samples: [{ labels: '{certificate="peer"}', value: 1 }]

  - name: retention that keeps failing, and one failed sweep
    interval: 10m
    input_series:
      - { series: 'memory_graph_job_failures_total{job="blocked",name="retention"}', values: 0+1x6 6x6 }
      - { series: 'memory_graph_job_failures_total{job="once",name="retention"}', values: 0 1x12 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="MemoryGraphRetentionFails"})
        eval_time: 25m
        exp_samples: []
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="MemoryGraphRetentionFails"})
        eval_time: 60m
        exp_samples: [{ labels: '{job="blocked"}', value: 1 }]
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="MemoryGraphRetentionFails"})
        eval_time: 100m
        exp_samples: []

  - name: retention that is paused for a day, across a restart
    interval: 5m
    input_series:
      - { series: 'memory_graph_retention_paused_policies{job="paused"}', values: 1x100 stale 1x200 }
      - { series: 'memory_graph_retention_paused_policies{job="resumed"}', values: 1x280 0x20 }
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="MemoryGraphRetentionPaused"})
        eval_time: 23h
        exp_samples: []
      - expr: count by (job) (ALERTS{alertstate="firing",alertname="MemoryGraphRetentionPaused"})
        eval_time: 24h5m
        exp_samples: [{ labels: '{job="paused"}', value: 1 }]

  - name: a score rule that fails, one that is behind, and an idle one
    interval: 1m
    input_series:
      - { series: 'memory_graph_score_rule_failing{job="mg",rule="failing"}', values: 1x120 }
      - { series: 'memory_graph_score_rule_failing{job="mg",rule="idle"}', values: 0x120 }
      - { series: 'memory_graph_score_rule_oldest_timestamp_seconds{job="mg",rule="behind"}', values: 60x120 }
      - { series: 'memory_graph_score_rule_oldest_timestamp_seconds{job="mg",rule="idle"}', values: 0x120 }
    promql_expr_test:
      - { expr: 'count(ALERTS{alertname="MemoryGraphScoreRuleStalls"})', eval_time: 50m, exp_samples: [{ labels: '{}', value: 1 }] }
      - { expr: 'count(ALERTS{alertname="MemoryGraphScoreRuleStalls"})', eval_time: 110m, exp_samples: [{ labels: '{}', value: 2 }] }

  - name: an erasure that waits for a day
    interval: 1h
    input_series:
      - { series: 'memory_graph_erasure_oldest_timestamp_seconds{job="mg",instance="a"}', values: 3600x60 }
      - { series: 'memory_graph_erasure_oldest_timestamp_seconds{job="done",instance="b"}', values: 0x60 }
    promql_expr_test:
      - { expr: 'count by (job) (ALERTS{alertname="MemoryGraphErasureWaits"})', eval_time: 24h, exp_samples: [] }
      - { expr: 'count by (job) (ALERTS{alertname="MemoryGraphErasureWaits"})', eval_time: 28h, exp_samples: [{ labels: '{job="mg"}', value: 1 }] }

  - name: an erasure that is incomplete for a day
    interval: 1m
    input_series:
      - { series: 'memory_graph_erasures_incomplete{job="mg",instance="a"}', values: 1x1600 }
      - { series: 'memory_graph_erasures_incomplete{job="finished",instance="b"}', values: 1x600 0x1000 }
    promql_expr_test:
      - { expr: 'count by (job) (ALERTS{alertname="MemoryGraphErasureIncomplete",alertstate="firing"})', eval_time: 23h, exp_samples: [] }
      - { expr: 'count by (job) (ALERTS{alertname="MemoryGraphErasureIncomplete",alertstate="firing"})', eval_time: 25h, exp_samples: [{ labels: '{job="mg"}', value: 1 }] }

  - name: the error budget burns at three rates, and within the objective
    interval: 1m
    input_series:
      - { series: 'memory_graph_grpc_requests_total{job="fast"}', values: 0+10000x200 }
      - { series: 'memory_graph_grpc_server_failures_total{job="fast"}', values: 0+200x100 20000x100 }
      - { series: 'memory_graph_grpc_requests_total{job="steady"}', values: 0+10000x200 }
      - { series: 'memory_graph_grpc_server_failures_total{job="steady"}', values: 0+80x200 }
      - { series: 'memory_graph_grpc_requests_total{job="slow"}', values: 0+10000x200 }
      - { series: 'memory_graph_grpc_server_failures_total{job="slow"}', values: 0+20x200 }
      - { series: 'memory_graph_grpc_requests_total{job="within"}', values: 0+10000x200 }
      - { series: 'memory_graph_grpc_server_failures_total{job="within"}', values: 0+9x200 }
      - { series: 'memory_graph_grpc_requests_total{job="idle"}', values: 0x200 }
      - { series: 'memory_graph_grpc_server_failures_total{job="idle"}', values: 0x200 }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 90m
        exp_samples:
          - { labels: '{alertname="MemoryGraphErrorBudgetBurnsFast",job="fast"}', value: 1 }
          - { labels: '{alertname="MemoryGraphErrorBudgetBurnsSteadily",job="fast"}', value: 1 }
          - { labels: '{alertname="MemoryGraphErrorBudgetBurnsSlowly",job="fast"}', value: 1 }
          - { labels: '{alertname="MemoryGraphErrorBudgetBurnsSteadily",job="steady"}', value: 1 }
          - { labels: '{alertname="MemoryGraphErrorBudgetBurnsSlowly",job="steady"}', value: 1 }
          - { labels: '{alertname="MemoryGraphErrorBudgetBurnsSlowly",job="slow"}', value: 1 }
      - { expr: 'ALERTS{alertname="MemoryGraphErrorBudgetBurnsFast"}', eval_time: 107m, exp_samples: [] }

  - name: two of five voters are removed, and the operator accepts three
    interval: 1m
    input_series:
      - { series: 'memory_graph_cluster_leads{job="mg",instance="a"}', values: 1x30 }
      - { series: 'memory_graph_cluster_intended_voters{job="mg",instance="a"}', values: 5x19 3x10 }
      - { series: 'memory_graph_cluster_members{job="mg",instance="a",role="voter"}', values: 5x9 3x20 }
      - { series: 'memory_graph_cluster_members{job="mg",instance="a",role="non-voter"}', values: 2x30 }
      - { series: 'memory_graph_cluster_leads{job="mg",instance="removed"}', values: 0x30 }
      - { series: 'memory_graph_cluster_intended_voters{job="mg",instance="removed"}', values: 6x30 }
      - { series: 'memory_graph_cluster_members{job="mg",instance="removed",role="voter"}', values: 5x30 }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 9m, exp_samples: [] }
      - expr: count by (alertname, job, severity) (ALERTS{alertstate="firing"})
        eval_time: 13m
        exp_samples: [{ labels: '{alertname="MemoryGraphVotersMissing",job="mg",severity="warning"}', value: 1 }]
      - { expr: ALERTS, eval_time: 21m, exp_samples: [] }

  - name: one job keeps failing with changing codes and recovers, and another fails briefly
    interval: 1m
    input_series:
      - { series: 'memory_graph_job_consecutive_failures{job="mg",instance="a",name="embedding",code="503"}', values: 1+1x9 stale }
      - series: 'memory_graph_job_consecutive_failures{job="mg",instance="a",name="embedding",code="429 insufficient_quota"}'
        values: _x10 11+1x9 stale
      - { series: 'memory_graph_job_consecutive_failures{job="mg",instance="a",name="archival",code="timeout"}', values: _x7 1x10 stale }
    alert_rule_test:
      - alertname: MemoryGraphJobFails
        eval_time: 16m
        exp_alerts:
          - exp_labels: { job: mg, name: embedding, severity: warning }
            exp_annotations:
              summary: "Job embedding keeps failing on a: 429 insufficient_quota."
              description: It retries by itself. See `memory-graph cluster jobs`, and the node's log.
              runbook_url: https://github.com/globalbusinessadvisors/llm-memory-graph/blob/main/docs/DEPLOYMENT_RUNBOOK.md#a-plugin-a-job-or-the-vault-fails
    promql_expr_test:
      - { expr: ALERTS, eval_time: 21m, exp_samples: [] }

  - name: lasting refusals page, also of a sender that records every eight minutes
    interval: 1m
    input_series:
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="shop",reason="KEY_REVOKED"}', values: _x4 1+60x60 }
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="shop",reason="ROLE_REQUIRED"}', values: _x4 1+60x60 }
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="shop",reason="TENANT_SUSPENDED"}', values: _x4 1+60x60 }
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="shop",reason="QUOTA_STORED_BYTES"}', values: _x4 1+60x60 }
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="shop",reason="PLUGIN_ABSENT"}', values: _x4 1+60x60 }
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="rare",reason="KEY_EXPIRED"}', values: _x4 1x7 2x7 3x7 4x7 }
    promql_expr_test:
      - expr: count by (alertname, severity, tenant) (ALERTS{alertstate="firing"})
        eval_time: 21m
        exp_samples:
          - { labels: '{alertname="MemoryGraphRecordingIsRefused",severity="critical",tenant="shop"}', value: 5 }
          - { labels: '{alertname="MemoryGraphRecordingIsRefused",severity="critical",tenant="rare"}', value: 1 }
      - { expr: 'ALERTS{tenant="rare"}', eval_time: 45m, exp_samples: [] }

  - name: one refusal, ten minutes of overload and a plugin's vetoes raise no alert
    interval: 1m
    input_series:
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="shop",reason="ROLE_REQUIRED"}', values: _x4 1x60 }
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="shop",reason="OVERLOADED"}', values: _x4 100+100x10 1100x50 }
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="shop",reason="PLUGIN_REFUSED"}', values: 1+5x60 }
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",reason="INVALID_CREDENTIAL"}', values: 0x60 }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 1h, exp_samples: [] }

  - name: lasting overload, a rate quota and unknown keys warn without paging
    interval: 1m
    input_series:
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="shop",reason="OVERLOADED"}', values: 1+60x40 }
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",tenant="shop",reason="QUOTA_REQUESTS_PER_SECOND"}', values: 1+60x40 }
      - { series: 'memory_graph_recording_refusals_total{job="mg",instance="a",reason="INVALID_CREDENTIAL"}', values: 0+60x40 }
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{alertname="MemoryGraphRecordingsMayBeLost",severity="warning"}', value: 3 }]

  - name: a key that expires in two days, one that has a month, and a node without its plugin
    interval: 1m
    input_series:
      - { series: 'memory_graph_key_expiry_timestamp_seconds{job="mg",instance="a",tenant="shop",key="key-1"}', values: 180000x120 }
      - { series: 'memory_graph_key_expiry_timestamp_seconds{job="mg",instance="b",tenant="shop",key="key-1"}', values: 180000x120 }
      - { series: 'memory_graph_key_expiry_timestamp_seconds{job="mg",instance="a",tenant="bank",key="key-2"}', values: 2592000x120 }
      - { series: 'memory_graph_health_check{job="mg",instance="a",check="plugins"}', values: 1x120 }
      - { series: 'memory_graph_health_check{job="mg",instance="b",check="plugins"}', values: 0x120 }
    promql_expr_test:
      - expr: count by (alertname, instance, key) (ALERTS{alertstate="firing"})
        eval_time: 2h
        exp_samples:
          - { labels: '{alertname="MemoryGraphKeyExpires",key="key-1"}', value: 1 }
          - { labels: '{alertname="MemoryGraphPluginIsNotRunning",instance="b"}', value: 1 }
