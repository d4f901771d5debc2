package rules

import (
	"path"
	"slices"
	"testing"
)

// pointerPages are the former pages of docs that releases 0.1.0 to 0.4.0 name: in help, errors, OpenAPI, the SDKs,
// alerts, new plugins and the files of deploy. Each links to its successor. Never remove one.
var pointerPages = []string{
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
	"no-leader-or-lost-quorum", "slow-disk", "stale-backup",
}

func isPointerPage(name string) bool {
	return path.Dir(name) == "docs" && slices.Contains(pointerPages, path.Base(name))
}

func TestReleasedLinksKeepWorking(t *testing.T) {
	c := newLinkChecker(t)
	for _, name := range pointerPages {
		links := c.relativeLinks("docs/" + name)
		if len(links) != 1 {
			t.Errorf("docs/%s has %d links, want one to its successor", name, len(links))
		} else if err := c.check(links[0]); err != nil {
			t.Errorf("docs/%s: %v", name, err)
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
