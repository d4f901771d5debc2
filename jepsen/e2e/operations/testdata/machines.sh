#!/usr/bin/env bash
# Stands in for the commands that the runbook runs on a machine, and is linked under each of their names. A machine is
# the directory $MACHINES/HOST. It does not simulate users, permissions or the sandbox of the systemd unit.
set -euo pipefail

running() { [ -f pid ] && [ ! -f exited ]; }

start() {
  running && return
  rm -f pid exited
  (
    set -a
    # shellcheck source=/dev/null
    [ ! -f etc/environment ] || . etc/environment
    memory-graph server --config etc/config.yaml &
    echo $! >pid
    wait $! || true
    touch exited
  ) >>log 2>&1 </dev/null &
  until [ -s pid ]; do sleep 0.05; done
}

stop() {
  running || return 0
  kill "$(cat pid)"
  while running; do sleep 0.05; done
}

case "${0##*/} $*" in
"ssh root@"*)
  mkdir -p "$MACHINES/${1#root@}"
  cd "$MACHINES/${1#root@}"
  unset "${!MEMORY_GRAPH_@}"
  exec bash -c "${*:2}"
  ;;
"apt-get install "*) test -s "${*: -1}" && mkdir -p etc ;;
"runuser -u memory-graph -- "*) exec "${@:4}" ;;
"journalctl -u memory-graph -n "*) tail -n "$4" log ;;
"systemctl start memory-graph" | "systemctl enable --now memory-graph") start ;;
"systemctl stop memory-graph") stop ;;
"systemctl restart memory-graph") stop && start ;;
*)
  echo "not simulated: ${0##*/} $*" >&2
  exit 1
  ;;
esac
