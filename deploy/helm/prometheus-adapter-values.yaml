# Values for the prometheus-adapter chart: the metric grpc_requests_per_second that the read replicas scale on.
# It counts every completed call of a pod, over gRPC and HTTP, except gRPC health checks and reflection.
rules:
  custom:
    - seriesQuery: memory_graph_grpc_requests_total{namespace!="",pod!=""}
      resources:
        overrides:
          namespace: { resource: namespace }
          pod: { resource: pod }
      name: { matches: "^memory_graph_grpc_requests_total$", as: grpc_requests_per_second }
      # max: a pod that two jobs scrape counts once.
      metricsQuery: max by (<<.GroupBy>>) (sum by (job, <<.GroupBy>>) (rate(<<.Series>>{<<.LabelMatchers>>}[2m])))
