# Prometheus of compose-cluster.yaml.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: memory-graph
    static_configs:
      - targets: ["n1:9090", "n2:9090", "n3:9090"]
