// Package usagetagger adds a response's cost and model family to its metadata, so that spending can be totalled from
// the graph.
//
// It skips models that have no price, and keeps a cost supplied by the caller. Prices come from a table in its
// configuration; the default table carries the date of its prices.
package usagetagger

import (
	"context"
	"encoding/json"
	"errors"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

// The metadata keys that the plugin writes.
const (
	costEntry   = "cost_usd"
	familyEntry = "model_family"
	dateEntry   = "price_date"
)

const schema = `{
  "type": "object",
  "additionalProperties": false,
  "properties": {
    "prices": {
      "type": "array", "maxItems": 1000, "default": [], "description": "dollars for a million tokens; they go before those that come with the plugin",
      "items": {
        "type": "object", "additionalProperties": false, "required": ["model", "family", "input", "output"],
        "properties": {
          "model": {"type": "string", "minLength": 1, "maxLength": 128, "description": "how the names of its versions begin: gpt-4o"},
          "family": {"type": "string", "minLength": 1, "maxLength": 128},
          "input": {"type": "number", "minimum": 0},
          "output": {"type": "number", "minimum": 0}
        }
      }
    },
    "date": {"type": "string", "maxLength": 32, "description": "of your prices, for the entry price_date: 2026-10-31"},
    "defaults": {"type": "boolean", "default": true, "description": "also use the prices that come with the plugin"}
  }
}`

type settings struct {
	Prices   []price `json:"prices"`
	Date     string  `json:"date"`
	Defaults bool    `json:"defaults"`
}

type tagger struct {
	settings
	others []price
}

// New returns an instance of the plugin.
func New() sdk.Plugin { return &tagger{} }

func (*tagger) Metadata() sdk.Metadata {
	return sdk.Metadata{
		Name: "usage_tagger", Version: "1.0.0", APIVersion: sdk.APIVersion, Author: "LLM Memory Graph",
		Description:  "Adds cost and model family to responses, by a table of prices.",
		Capabilities: []string{"enrichment", "cost"},
		Hooks:        []sdk.Hook{sdk.BeforeCreateNode, sdk.BeforeUpdateNode},
		Priority:     90, OnError: sdk.OnErrorAllow, ConfigSchema: json.RawMessage(schema),
	}
}

func (p *tagger) Init(_ context.Context, config json.RawMessage) error {
	p.settings = settings{Defaults: true}
	if err := record.Settings(config, &p.settings); err != nil {
		return err
	}
	for i, own := range p.Prices {
		negative := own.Input < 0 || own.Output < 0
		if own.Model == "" || own.Family == "" || negative {
			return errors.New("configuration: a price needs a model, a family, and no negative dollars")
		}
		p.Prices[i].Model = normalize(own.Model)
	}
	if p.Date == "" {
		p.Date = "configured"
	}
	p.others = nil
	if !p.Defaults {
		return nil
	}
	var err error
	p.others, err = defaults()
	return err
}

// Hook tags responses. It keeps a cost without a price_date: that came from the caller, who knows about caching and
// discounts.
func (p *tagger) Hook(_ context.Context, call *sdk.Call) error {
	if call.Type != sdk.TypeResponse {
		return nil
	}
	date := p.Date
	found, ok := find(p.Prices, call.Value("metadata.model"))
	if !ok {
		date = defaultPriceDate
		found, ok = find(p.others, call.Value("metadata.model"))
	}
	notes := record.Notes(call.Type)
	ours := call.Value(notes+dateEntry) != ""
	if !ok {
		if ours { // the tags are for the model before this update
			for _, entry := range []string{costEntry, familyEntry, dateEntry} {
				call.Remove(notes + entry)
			}
		}
		return nil
	}
	record.Note(call, familyEntry, found.Family)
	if ours || call.Value(notes+costEntry) == "" {
		record.Note(call, costEntry, dollars(found, call.Value("token_usage.prompt_tokens"), call.Value("token_usage.completion_tokens")))
		record.Note(call, dateEntry, date)
	}
	return nil
}

func (*tagger) Shutdown(context.Context) error { return nil }

// dollars formats the cost of the token counts, with up to nine decimal places.
func dollars(p price, input, output string) string {
	const million = 1e6
	cost := (count(input)*p.Input + count(output)*p.Output) / million
	text := strings.TrimRight(strconv.FormatFloat(cost, 'f', 9, 64), "0")
	return strings.TrimSuffix(text, ".")
}

// count parses a token count. A missing field counts as 0.
func count(tokens string) float64 {
	n, err := strconv.ParseInt(tokens, 10, 64)
	if err != nil {
		return 0
	}
	return float64(n)
}
