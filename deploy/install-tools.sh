#!/usr/bin/env bash
# Usage: install-tools.sh DIR COMMAND...
# Installs the commands that DIR/bin lacks from conda-forge. Without micromamba, checks that they are on PATH instead.
set -euo pipefail

package_of() {
  case $1 in
  docker-compose) echo docker-compose=5.5.1 ;;
  etcd) echo etcd=3.4.16 ;;
  goreleaser) echo goreleaser=2.11.2 ;;
  helm) echo kubernetes-helm=4.2.0 ;;
  jq) echo jq=1.8.2 ;;
  kube-apiserver) echo kubernetes-server=1.34.3 ;;
  kubectl) echo kubernetes-client=1.34.3 ;;
  syft) echo syft=1.44.0 ;;
  *) echo "$1" ;;
  esac
}

dir=$1
shift
micromamba=$(command -v micromamba || true)
packages=()
for tool in "$@"; do
  if [ ! -x "$dir/bin/$tool" ] && { [ -n "$micromamba" ] || ! command -v "$tool" >/dev/null; }; then
    packages+=("$(package_of "$tool")")
  fi
done
[ ${#packages[@]} -gt 0 ] || exit 0

if [ -z "$micromamba" ]; then
  {
    echo "Missing tools, as conda-forge names them: ${packages[*]}"
    echo "Install micromamba (https://mamba.readthedocs.io), and make installs them in $dir."
    echo "Or install them yourself, so that these commands are on PATH: $*"
  } >&2
  exit 1
fi
verb=create
[ ! -d "$dir/conda-meta" ] || verb=install
"$micromamba" "$verb" --yes --quiet --prefix "$dir" --override-channels --channel conda-forge "${packages[@]}"
