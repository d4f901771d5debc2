package rules

import (
	"strings"
	"testing"
)

// formerPages are the former pages of docs that releases 0.1.0 to 0.4.0 name: in help, errors, OpenAPI, the SDKs,
// alerts, new plugins and the files of deploy. docs/README.md links each to its successor. Never remove one.
var formerPages = []string{
	"ACCESS.md", "API.md", "ARCHIVES.md", "AUDIT.md", "BACKUP.md", "CHECK.md", "CLUSTER.md", "CONFIGURATION.md",
	"DISK.md", "ENCRYPTION.md", "ERRORS.md", "EXTRACTION.md", "INSTALL.md", "LANGFUSE.md", "MEMORY.md", "METRICS.md",
	"NPM.md", "OTLP.md", "PLUGIN_ABI.md", "PROXY.md", "REGISTRY.md", "TLS.md", "TUTORIAL.md", "VAULT.md",
}

// releasedPages are the pages of docs that later releases name in the same places. Never remove one.
var releasedPages = []string{
	"memory/extraction.md", "memory/memory.md", "operate/access.md", "operate/archives.md", "operate/backup.md",
	"operate/disk.md", "operate/integrations.md", "operate/proxy.md", "operate/tls.md", "operate/vault.md",
	"privacy/audit.md", "privacy/encryption.md", "record/langfuse.md", "record/opentelemetry.md",
	"record/typescript.md", "reference/api.md", "reference/compatibility.md", "reference/configuration.md",
	"reference/errors.md", "reference/metrics.md", "start/install.md", "start/tutorial.md",
}

// releasedRunbookAnchors are the sections that the alerts of those releases link to. Never remove one.
var releasedRunbookAnchors = []string{
	"a-health-check-fails", "a-member-is-down-or-lags", "a-plugin-a-job-or-the-vault-fails", "all-nodes-are-down",
	"an-erasure-request", "calls-fail", "certificates", "clock-skew", "corruption-and-quarantine", "full-disk",
	"no-leader-or-lost-quorum", "slow-disk", "stale-backup", "application-keys", "recording-is-refused",
	"model-calls-are-abandoned", "retention-fails-or-is-paused", "recording-has-stopped",
}

func TestReleasedLinksKeepWorking(t *testing.T) {
	c := newLinkChecker(t)
	index := fileText(t, "docs/README.md")
	for _, name := range formerPages {
		if !strings.Contains(index, "["+name+"](") { // TestLinksLeadSomewhere checks the target
			t.Errorf("docs/README.md does not link the former name %s to its successor", name)
		}
	}
	for _, name := range releasedPages {
		if err := c.check(link{file: "docs/" + name}); err != nil {
			t.Errorf("a release names docs/%s, but %v", name, err)
		}
	}
	for _, anchor := range releasedRunbookAnchors {
		if err := c.check(link{file: "docs/DEPLOYMENT_RUNBOOK.md", anchor: anchor}); err != nil {
			t.Errorf("released alerts link to the runbook, but %v", err)
		}
	}
}
