apiVersion: 1
providers:
  - name: memory-graph
    folder: Memory Graph
    type: file
    options: { path: /etc/grafana/dashboards }
