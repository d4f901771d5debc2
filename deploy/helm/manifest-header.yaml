# `make manifests` renders deploy/kubernetes/memory-graph.yaml from the Helm chart's default values; do not edit that file.
# The pods wait for the Secret memory-graph-secrets, which you create: see docs/start/install.md.
apiVersion: v1
kind: Namespace
metadata:
  name: llm-memory-graph
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
