#!/bin/sh
# Stops the service when the package is removed, but not when it is upgraded.
set -e

if [ "$1" = remove ] && [ -d /run/systemd/system ]; then
  systemctl disable --now memory-graph.service
fi
