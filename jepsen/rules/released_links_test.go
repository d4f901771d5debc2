package rules

import "testing"

// releasedPages are the pages of docs that the last release names: in help, errors, OpenAPI, the SDKs, alerts, new plugins and
// the files of deploy.
var releasedPages = []string{
	"improve/scores.md", "memory/extraction.md", "memory/mcp.md", "memory/memory.md", "memory/quarantine.md",
	"operate/access.md", "operate/archives.md", "operate/backup.md",
	"operate/disk.md", "operate/integrations.md", "operate/proxy.md", "operate/tls.md", "operate/upgrading.md", "operate/vault.md",
	"privacy/audit.md", "privacy/encryption.md", "record/langfuse.md", "record/opentelemetry.md",
	"record/typescript.md", "reference/api.md", "reference/compatibility.md", "reference/configuration.md",
	"reference/errors.md", "reference/metrics.md", "start/install.md", "start/tutorial.md",
}

// releasedRunbookAnchors are the sections that installed alerts link to. Never remove one.
var releasedRunbookAnchors = []string{
	"a-health-check-fails", "a-member-is-down-or-lags", "a-plugin-a-job-or-the-vault-fails", "all-nodes-are-down",
	"an-erasure-request", "calls-fail", "certificates", "clock-skew", "corruption-and-quarantine", "full-disk",
	"no-leader-or-lost-quorum", "slow-disk", "stale-backup", "application-keys", "recording-is-refused",
	"model-calls-are-abandoned", "retention-fails-or-is-paused", "recording-has-stopped",
}

func TestReleasedLinksKeepWorking(t *testing.T) {
	c := newLinkChecker(t)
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
