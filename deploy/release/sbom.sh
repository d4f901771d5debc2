#!/usr/bin/env bash
# Usage: sbom.sh BINARY DOCUMENT VERSION
# Writes the CycloneDX SBOM of a binary, without the time, the random serial number and the path of this build.
set -euo pipefail

SYFT_CHECK_FOR_APP_UPDATE=false SYFT_FILE_METADATA_SELECTION=none \
  syft scan "file:$1" --quiet --source-name memory-graph --source-version "$3" --output cyclonedx-json |
  jq 'del(.serialNumber, .metadata.timestamp)' >"$2"
