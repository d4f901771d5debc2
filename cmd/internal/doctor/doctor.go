// Package doctor checks whether a machine and its settings are fit to run a node, and says what to change.
//
// It works before the node starts and while it runs. It changes nothing: it writes only a temporary file to time fsync,
// and only reads from the node, the vault and the backup repository.
package doctor

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

// A Status is the result of a check.
type Status string

// The statuses. Only Fail means that the node cannot start, or does not work as configured.
const (
	OK      Status = "ok"
	Skipped Status = "skipped"
	Warn    Status = "warn"
	Fail    Status = "fail"
)

// A Finding is one result of a check. Fix says what to change; every warning and failure has one.
type Finding struct {
	Check  string `json:"check"`
	Status Status `json:"status"`
	Detail string `json:"detail"`
	Fix    string `json:"fix,omitempty"`
}

func found(status Status, format string, args ...any) Finding {
	return Finding{Status: status, Detail: fmt.Sprintf(format, args...)}
}

func (f Finding) fix(format string, args ...any) Finding {
	f.Fix = fmt.Sprintf(format, args...)
	return f
}

func one(f Finding) []Finding { return []Finding{f} }

// Options are the inputs of [Run].
type Options struct {
	Config *config.Config
	// Invalid is the error of loading and validating Config. If it is set, no other check runs.
	Invalid error
	// APIKey is an operator's credential for the running node. If it is empty, the node's first static key is used.
	APIKey string
	Now    func() time.Time
}

// checkTimeout bounds each check that uses the network or the disk.
const checkTimeout = 15 * time.Second

type doctor struct {
	Options
	node runningNode
}

// Run runs all checks and returns their findings in a fixed order.
func Run(ctx context.Context, o Options) []Finding {
	if o.Invalid != nil {
		var all []Finding
		for _, problem := range strings.Split(o.Invalid.Error(), "\n") {
			all = append(all, Finding{"settings", Fail, problem, "correct it; --print-config shows the source of each setting"})
		}
		return append(all, Finding{"others", Skipped, "the other checks need valid settings", ""})
	}
	d := &doctor{Options: o}
	d.node = d.findNode(ctx)
	checks := []struct {
		name string
		run  func(context.Context) []Finding
	}{
		{"settings", d.settings}, {"ports", d.ports}, {"descriptors", d.descriptors}, {"memory", d.memory},
		{"clock", d.clock}, {"data", d.data}, {"disk", d.disk}, {"fsync", d.fsync}, {"certificates", d.certificates},
		{"peers", d.peers}, {"vault", d.vault}, {"backups", d.backups}, {"jobs", d.jobs}, {"embedding", d.embedding},
		{"evaluation", d.evaluation}, {"alerts", d.alerts}, {"cluster", d.clusterWarnings},
	}
	results := make([][]Finding, len(checks))
	var running sync.WaitGroup
	for i, c := range checks {
		running.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, checkTimeout)
			defer cancel()
			results[i] = c.run(ctx)
		})
	}
	running.Wait()
	var all []Finding
	for i, findings := range results {
		for _, f := range findings {
			f.Check = checks[i].name
			all = append(all, f)
		}
	}
	return all
}

func (d *doctor) settings(context.Context) []Finding {
	c := d.Config
	all := one(found(OK, "valid"))
	for _, warning := range c.Warnings {
		all = append(all, found(Warn, "%s", warning).fix("correct it; --print-config shows the source of each setting"))
	}
	if config.IsLoopbackHost(c.GRPCHost) {
		return all
	}
	if !c.RequiresCredentials() {
		all = append(all, found(Warn, "the API on %s treats callers without a credential as operators", c.GRPCHost).
			fix("give every client a credential, and unset API_KEY_REQUIRED or --api-key-required"))
	}
	if !c.UsesTLS() {
		all = append(all, found(Warn, "the API on %s is plaintext", c.GRPCHost).
			fix("set --tls-cert and --tls-key; memory-graph tls creates them"))
	}
	return all
}
