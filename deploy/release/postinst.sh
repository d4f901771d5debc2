#!/bin/sh
# Creates the service's user. It does not start the service, because a node that starts unconfigured bootstraps its own
# cluster, and does not restart it, because the nodes of a cluster must restart one at a time.
set -e

[ "$1" = configure ] || exit 0
if ! getent passwd memory-graph >/dev/null; then
  adduser --quiet --system --group --no-create-home --home /var/lib/memory-graph memory-graph
fi
if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
if [ -z "$2" ]; then
  echo 'memory-graph: review /etc/memory-graph/config.yaml, then run: systemctl enable --now memory-graph'
else
  echo 'memory-graph: to run the new version, restart one node at a time: systemctl restart memory-graph'
fi
