package config

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/observatory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// ObservatoryKeyVariable holds the key for the observatory itself.
const ObservatoryKeyVariable = "OBSERVATORY_API_KEY"

// Observatory says to whom the leader sends events.
type Observatory struct {
	url, format, keyFile string
	// keyFromEnv is that of the variable.
	keyFromEnv string
}

func (c *Observatory) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&c.url, "observatory-url", "", "OpenTelemetry collector or webhook that is sent every event, as http://localhost:4318; none if empty (OBSERVATORY_URL)")
	f.StringVar(&c.format, "observatory-format", string(observatory.OTLP), "how events are sent there: otlp, webhook (OBSERVATORY_FORMAT)")
	f.StringVar(&c.keyFile, "observatory-api-key-file", "", "file with the key for it, which a webhook is signed with ("+ObservatoryKeyVariable+" holds the key itself)")
	_ = cmd.MarkFlagFilename("observatory-api-key-file")
	_ = cmd.RegisterFlagCompletionFunc("observatory-format",
		cobra.FixedCompletions([]string{string(observatory.OTLP), string(observatory.Webhook)}, cobra.ShellCompDirectiveNoFileComp))
}

// NewSender completes the configuration and makes what sends events, nil for nobody. It calls nobody yet.
func (c *Observatory) NewSender(to observatory.Config) (*observatory.Sender, error) {
	format, err := observatory.ParseFormat(c.format)
	if err != nil {
		return nil, fmt.Errorf("--observatory-format: %w", err)
	}
	text, err := readKey("observatory-api-key-file", c.keyFile, c.keyFromEnv)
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
	to.Host.URL, to.Format, to.JSON = c.url, format, render.EventJSON
	sender, err := observatory.New(to)
	if err != nil {
		return nil, fmt.Errorf("--observatory-url: %w", err)
	}
	return sender, nil
}

func (c *Observatory) validate() error {
	_, err := c.NewSender(observatory.Config{})
	return err
}
