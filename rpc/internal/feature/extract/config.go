// Package extract turns what users wrote into memories, with a chat model at an OpenAI-compatible endpoint.
//
// It trusts the model with nothing: a fact is stored only if it quotes a user's message, and replaces only a memory that the
// model was shown. Its progress and its spending are replicated nodes, and package txn commits them. See DESIGN.md.
package extract

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

// Defaults of a [Config].
const (
	DefaultIdle        = 10 * time.Minute
	DefaultTimeout     = 2 * time.Minute
	DefaultDailyTokens = 1_000_000
)

// Config describes the model, and what the leader extracts on its own.
type Config struct {
	// URL is the base of the API, such as https://api.openai.com/v1, with or without /chat/completions.
	URL   string
	Key   outbound.Key
	Model string
	// Rules select the sessions of the leader's job, each as [TENANT:]NAMESPACE[?KEY=VALUE&…]. The first match counts.
	// In place of one KEY=VALUE, instructions:PROMPT names a managed prompt that says what to remember.
	Rules []string
	// Idle is how long the job waits after the last write to a session. Timeout bounds one model call.
	Idle, Timeout time.Duration
	// DailyTokens is a tenant's token budget for a UTC day. Once it is reached, no further model call begins.
	DailyTokens int64
	// Forget lets users ask, in their messages, that their text memories be no longer recalled.
	Forget bool
}

// Validate reports all that is wrong with the settings.
func (c Config) Validate() error {
	_, rulesErr := parseRules(c.Rules)
	_, urlErr := newModel(c)
	problems := []error{rulesErr, urlErr}
	if c.Model == "" || len(c.Model) > graph.MaxNameBytes {
		problems = append(problems, fmt.Errorf("extraction model is required, with at most %d bytes", graph.MaxNameBytes))
	}
	if c.Idle <= 0 || c.Timeout <= 0 || c.DailyTokens <= 0 {
		problems = append(problems, fmt.Errorf("extraction idle time, timeout and daily tokens are %v, %v and %d, must be positive",
			c.Idle, c.Timeout, c.DailyTokens))
	}
	return errors.Join(problems...)
}

// A rule gives the sessions that match it a namespace.
type rule struct {
	// tenant is empty for all tenants.
	tenant    string
	namespace []string
	// metadata are the entries that a session must have, besides those that the namespace names.
	metadata map[string]string
	// promptName is empty if the rule has no instructions.
	promptName string
}

func parseRules(texts []string) (rules []rule, err error) {
	for _, text := range texts {
		r, err := parseRule(strings.TrimSpace(text))
		if err != nil {
			return nil, fmt.Errorf("extraction rule %q: %w", text, err)
		}
		rules = append(rules, r)
	}
	return rules, nil
}

func parseRule(text string) (rule, error) {
	r := rule{metadata: map[string]string{}}
	path, query, _ := strings.Cut(text, "?")
	if tenant, rest, found := strings.Cut(path, ":"); found && !strings.ContainsAny(tenant, "/{") {
		r.tenant, path = tenant, rest
	}
	for element := range strings.SplitSeq(path, "/") {
		decoded, err := url.PathUnescape(element)
		if err != nil {
			return r, err
		}
		r.namespace = append(r.namespace, decoded)
	}
	filters, err := url.ParseQuery(query)
	for key, values := range filters {
		if name, ok := strings.CutPrefix(key, instructionsOption); ok && values[0] == "" {
			if name == "" || r.promptName != "" || len(values) > 1 {
				return r, fmt.Errorf("%s must name one prompt", instructionsOption)
			}
			r.promptName = name
			continue
		}
		if len(values) > 1 || values[0] == "" {
			return r, fmt.Errorf("%s must have one value", key)
		}
		r.metadata[key] = values[0]
	}
	return r, cmp.Or(err, checkNamespace(r.namespace))
}
