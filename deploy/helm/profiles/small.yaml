# For a trial on one machine, such as kind or minikube.
voters:
  antiAffinity: preferred
  storage: { size: 5Gi }
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { cpu: "1", memory: 512Mi }
config:
  raft-timing: wan # tolerates a lack of CPU
