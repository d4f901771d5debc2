# `make release` runs this and sets the RELEASE_* variables. Versions, times, owners and modes are all explicit, so that
# the same commit and tools give the same bytes in any checkout.
version: 2
project_name: memory-graph
dist: bin/release

snapshot:
  version_template: "{{ .Env.RELEASE_VERSION }}"

builds:
  - main: ./cmd/memory-graph
    targets: [linux_amd64_v1, linux_arm64_v8.0, darwin_amd64_v1, darwin_arm64_v8.0, windows_amd64_v1]
    env: [CGO_ENABLED=0]
    flags: [-trimpath, -buildvcs=false]
    ldflags: ["-s -w {{ .Env.RELEASE_LDFLAGS }}"]
    mod_timestamp: "{{ .Env.SOURCE_DATE_EPOCH }}"

archives:
  - name_template: "{{ .ProjectName }}_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
    format_overrides:
      - { goos: windows, formats: [zip] }
    builds_info: { owner: root, group: root, mode: 0755, mtime: "{{ .Env.RELEASE_DATE }}" }
    files:
      - src: "{LICENSE,README.md,CHANGELOG.md,SECURITY.md}"
        info: &file { owner: root, group: root, mode: 0644, mtime: "{{ .Env.RELEASE_DATE }}" }
      - { src: docs/**, info: *file }

nfpms:
  - formats: [deb]
    file_name_template: "{{ .ProjectName }}_{{ .Version }}_{{ .Arch }}"
    description: Replicated system of record and memory for LLM applications
    homepage: https://github.com/globalbusinessadvisors/llm-memory-graph
    maintainer: The LLM Memory Graph maintainers
    license: Apache-2.0
    section: database
    priority: optional
    mtime: "{{ .Env.RELEASE_DATE }}"
    dependencies: [adduser, ca-certificates]
    contents:
      - src: deploy/release/memory-graph.service
        dst: /lib/systemd/system/memory-graph.service
        file_info: &installed { mode: 0644, mtime: "{{ .Env.RELEASE_DATE }}" }
      - { src: deploy/release/config.yaml, dst: /etc/memory-graph/config.yaml, type: config|noreplace, file_info: *installed }
      - { src: LICENSE, dst: /usr/share/doc/memory-graph/copyright, file_info: *installed }
      # Without a slash at the end of dst, the files keep their folders.
      - { src: docs/**, dst: /usr/share/doc/memory-graph, file_info: *installed }
      - { src: deploy/prometheus/alerts.yaml, dst: /usr/share/memory-graph/alerts.yaml, file_info: *installed }
      - { src: deploy/grafana/dashboards/*.json, dst: /usr/share/memory-graph/dashboards/, file_info: *installed }
    scripts:
      postinstall: deploy/release/postinst.sh
      preremove: deploy/release/prerm.sh
      postremove: deploy/release/postrm.sh

sboms:
  - artifacts: binary
    documents: ["{{ .ProjectName }}_{{ .Version }}_{{ .Os }}_{{ .Arch }}.cdx.json"]
    cmd: bash
    args: ["{{ .Env.RELEASE_ROOT }}/deploy/release/sbom.sh", $artifact, $document, "{{ .Version }}"]

checksum:
  name_template: SHA256SUMS

changelog:
  disable: true
