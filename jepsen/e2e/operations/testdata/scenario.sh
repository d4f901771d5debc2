#!/usr/bin/env bash
# What happens around the runbook's commands. The test calls before_SECTION and after_SECTION if they exist.
# shellcheck disable=SC2154,SC2086 # the runbook sets the variables

# call KEY USER [FLAG...] records a call with the id KEY.
call() {
  printf '{"session_key":"%s","call_id":"%s","session_metadata":{"user":"%s"},"input":"Hi","output":"Reply %s"}' "$1" "$1" "$2" "$1" |
    memory-graph record "${@:3}"
}
has() { memory-graph context "$@" | grep "Reply $1"; }
fails_with() { [[ $("${@:2}" 2>&1 || true) == *"$1"* ]]; }
intact() {
  has kept
  call "write-$RANDOM" bob
}

before_Install() {
  echo package >memory-graph.deb
  mkdir vault
  printf '%s\n' DISK_RESERVE=0 RAFT_TIMING=wan "VAULT_URL=file://$PWD/vault" "ARCHIVE_KEY=$(printf '%064d' 1)" >environment
}

after_Secure() {
  call kept bob
  call ada ada@example.com --tenant acme
  call archived bob --tenant acme -o json | awk -F'"' '$2 == "session_id" { print $4 }' >archived.id
  memory-graph archive now "$(cat archived.id)" --tenant acme
}

after_Upgrade() { intact; }
after_Replace_a_node() { intact; }

before_Rotate_keys_and_certificates() { cp operator.key revoked.key; }
after_Rotate_keys_and_certificates() {
  intact
  fails_with 'Invalid API key' memory-graph key whoami --api-key-file revoked.key
}

after_An_erasure_request() {
  grep 'Reply ada' ada.jsonl
  fails_with NotFound memory-graph context ada --tenant acme
}

before_Move_a_tenant() {
  memory-graph export --tenant acme -o incomplete.jsonl 2>&1 | grep 'omitted: the contents of 1 archived session'
  memory-graph key generate >target-operator.key
  memory-graph tls server 10.0.0.11 --name target
  on 10.0.0.11 'mkdir etc && cat > etc/config.yaml' <<EOF
{data-dir: data, grpc-host: 10.0.0.11, grpc-port: 50051, metrics-port: 0, disk-reserve: 0,
 api-keys-file: $PWD/target-operator.key, tls-cert: $PWD/tls/target.pem, tls-key: $PWD/tls/target.key}
EOF
  on 10.0.0.11 systemctl start memory-graph
  until memory-graph health --address 10.0.0.11:50051; do sleep 0.2; done
}
after_Move_a_tenant() {
  has archived --tenant acme $target
  memory-graph record --tenant acme $target <<<'{"session_key":"archived","input":"More","output":"Yes"}' | grep "$(cat archived.id)"
  fails_with 'Invalid API key' memory-graph key whoami --api-key-file acme.key
  on 10.0.0.11 systemctl stop memory-graph
}

before_No_leader_or_lost_quorum() {
  call erased-later eve
  memory-graph backup create -o backups/older.mgb
  for n in 10.0.0.2 10.0.0.3; do on $n "kill -9 \$(cat pid); until [ -f exited ]; do sleep 0.05; done"; done
  fails_with 'no quorum' memory-graph cluster health
}
after_No_leader_or_lost_quorum() { intact; }

# The recovered cluster erases a subject, and backs itself up under its new lineage beside the backups of the old one.
# The runbook then restores a backup from before the recovery.
before_Restore() {
  memory-graph erase subject user=eve --timeout 2m
  lineage=$(memory-graph cluster status | awk '$1 == "lineage" { print $2 }')
  until compgen -G "backups/*-$lineage-*.verified"; do sleep 0.2; done
  listed=$(memory-graph backup list $backups)
  [[ $listed != *gap:* ]]
  # A repository with one lineage needs no file name.
  mkdir newest
  cp backups/backup-*-"$lineage"-* newest
  memory-graph backup restore "file://$PWD/newest" --data-dir newest-restored --encryption-key-file data.key
  # shellcheck disable=SC2034 # the runbook reads it
  backup=$PWD/backups/older.mgb
}
after_Restore() {
  intact
  fails_with NotFound memory-graph context erased-later
}
