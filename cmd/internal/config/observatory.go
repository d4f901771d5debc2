package program

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/cluster/jobs"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/observatory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// observatoryJob is the name of the job that sends events, in the replicated state: never change it.
const observatoryJob = "observatory"

// observatoryKeyVariable holds the key for the observatory itself.
const observatoryKeyVariable = "OBSERVATORY_API_KEY"

// observatoryConfig says to whom the leader sends events.
type observatoryConfig struct {
	url, format, keyFile string
	// keyText is that of the variable.
	keyText string
}

func (c *observatoryConfig) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.url, "observatory-url", "", "OpenTelemetry collector or webhook that is sent every event, as http://localhost:4318; none if empty (OBSERVATORY_URL)")
	f.StringVar(&c.format, "observatory-format", string(observatory.OTLP), "how events are sent there: otlp, webhook (OBSERVATORY_FORMAT)")
	f.StringVar(&c.keyFile, "observatory-api-key-file", "", "file with the key for it, which a webhook is signed with ("+observatoryKeyVariable+" holds the key itself)")
	_ = cmd.MarkFlagFilename("observatory-api-key-file")
	_ = cmd.RegisterFlagCompletionFunc("observatory-format",
		cobra.FixedCompletions([]string{string(observatory.OTLP), string(observatory.Webhook)}, cobra.ShellCompDirectiveNoFileComp))
}

// sender completes the configuration and makes what sends events, nil for nobody. It calls nobody yet.
func (c *observatoryConfig) sender(to observatory.Config) (*observatory.Sender, error) {
	format, err := observatory.ParseFormat(c.format)
	if err != nil {
		return nil, fmt.Errorf("--observatory-format: %w", err)
	}
	text, err := secretOf("observatory-api-key-file", c.keyFile, c.keyText)
	if err != nil {
		return nil, err
	}
	if to.Host.Key, err = outbound.NewKey(text); err != nil {
		return nil, fmt.Errorf("key for the observatory: %w", err)
	}
	if c.url == "" {
		if !to.Host.Key.IsZero() {
			return nil, errors.New("there is a key for an observatory, and no observatory: name one with --observatory-url")
		}
		return nil, nil
	}
	to.Host.URL, to.Format, to.Version, to.JSON = c.url, format, version, eventJSON
	sender, err := observatory.New(to)
	if err != nil {
		return nil, fmt.Errorf("--observatory-url: %w", err)
	}
	return sender, nil
}

func (c *observatoryConfig) validate() error {
	_, err := c.sender(observatory.Config{})
	return err
}

// observatoryJobOf sends the events of a node's cluster as callers see them.
func observatoryJobOf(node *cluster.Node, sender *observatory.Sender) jobs.Job {
	sender.Cluster = func() string { return node.Identity().ClusterID }
	return jobs.Job{Name: observatoryJob, Deliver: func(ctx context.Context, events []jobs.Event) error {
		told := make([]observatory.Event, len(events))
		for i, e := range events {
			told[i] = observatory.Event{Event: rpc.EventOf(e.Lineage, e.Key, e.Stored), Tenant: rpc.TenantName(e.Tenant)}
		}
		return sender.Deliver(ctx, told)
	}}
}
