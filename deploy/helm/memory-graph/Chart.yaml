apiVersion: v2
name: memory-graph
description: A replicated system of record and memory for LLM applications
type: application
version: 0.11.0
appVersion: 0.11.0
# The preStop sleep action needs 1.30.
kubeVersion: ">=1.30.0-0"
home: https://github.com/globalbusinessadvisors/llm-memory-graph
