// Package evaluation makes the server's model calls for judges, replays and dataset runs.
//
// It calls only the operator's endpoint and models. It reserves the most that a call can use in the tenant's replicated budget
// before it sends the call, so a crash can waste tokens of the budget but not overspend it. It checks no role, and records no call.
package evaluation

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

const maxReplyBytes = 16 << 20

// Config describes the endpoint.
type Config struct {
	// URL is the base of the API, such as https://api.openai.com/v1.
	URL string
	Key outbound.Key
	// Models are those that may be called.
	Models []string
	// Timeout bounds one model call.
	Timeout time.Duration
	// DailyTokens is the most that each tenant may use in a UTC day.
	DailyTokens int64
}

// Validate reports all that is wrong with the settings.
func (c Config) Validate() error {
	_, err := c.newClient()
	problems := []error{err}
	invalid := func(model string) bool { return model == "" || len(model) > graph.MaxNameBytes }
	if len(c.Models) == 0 || slices.ContainsFunc(c.Models, invalid) {
		problems = append(problems, fmt.Errorf("--evaluation-models must list the allowed models, each with 1 to %d bytes", graph.MaxNameBytes))
	}
	if c.Timeout <= 0 {
		problems = append(problems, fmt.Errorf("--evaluation-timeout is %v, must be positive", c.Timeout))
	}
	if c.DailyTokens <= 0 {
		problems = append(problems, fmt.Errorf("--evaluation-daily-tokens is %d, must be positive", c.DailyTokens))
	}
	return errors.Join(problems...)
}

func (c Config) newClient() (*chat.Client, error) {
	client, err := chat.New(outbound.Config{Name: "evaluation endpoint", URL: c.URL, Key: c.Key, Timeout: c.Timeout, MaxReplyBytes: maxReplyBytes})
	if err != nil {
		return nil, fmt.Errorf("--evaluation-url: %w", err)
	}
	return client, nil
}
