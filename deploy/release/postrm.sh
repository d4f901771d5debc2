#!/bin/sh
# Even a purge keeps the data, and the user that owns it.
set -e

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload
fi
if [ "$1" = purge ] && [ -d /var/lib/memory-graph ]; then
  echo 'memory-graph: the data in /var/lib/memory-graph was kept'
fi
