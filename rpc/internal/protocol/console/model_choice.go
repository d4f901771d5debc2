package console

// This file relates the models that prompts and calls name to those that the server allows.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

var snapshotDate = regexp.MustCompile(`[-@]20\d\d-?\d\d-?\d\d$`)

// allowedModel returns the allowed model that a name stands for, with or else without its date, or "".
func allowedModel(allowed []string, name string) string {
	for _, model := range []string{name, snapshotDate.ReplaceAllString(name, "")} {
		if slices.Contains(allowed, model) {
			return model
		}
	}
	return ""
}

// chooseModel returns the typed model, or else the first allowed one of the preferred, or else the fallback. It warns if the
// first preference is not allowed.
func (p *plan) chooseModel(typed, fallback string, preferred ...string) string {
	model := typed
	for _, name := range preferred {
		model = cmp.Or(model, allowedModel(p.Models, name))
	}
	model = cmp.Or(model, fallback)
	if wanted := cmp.Or(preferred...); wanted != "" && allowedModel(p.Models, wanted) == "" {
		p.warn("This server does not allow the model %.80q, so %.80q takes its place.", wanted, model)
	}
	return model
}

func (p *plan) warn(format string, args ...any) {
	p.Warnings = slices.Compact(append(p.Warnings, fmt.Sprintf(format, args...)))
}

func configuredModel(p *pb.Prompt) string {
	return p.GetConfig().GetStructValue().GetFields()["model"].GetStringValue()
}

// ownModel returns the model of a version's config, or else of its latest call, or else of its prompt's latest call, or "".
func (c *console) ownModel(v *visit, p *pb.Prompt) string {
	if p == nil || configuredModel(p) != "" {
		return configuredModel(p)
	}
	for _, version := range []*string{&p.TemplateVersion, nil} {
		list, _ := c.usage.ListCalls(v.ctx, &pb.ListCallsRequest{ // the page works without a call
			Template: &p.Name, TemplateVersion: version, Failed: new(false), ExcludeEnvironment: stored.ExperimentEnvironment, Limit: 1,
		})
		if calls := list.GetCalls(); len(calls) > 0 {
			return calls[0].Model
		}
	}
	return ""
}

// withModel replaces the model that a config names, unless that stands for the given one. It keeps the rest of the text, because
// the order of a schema's members matters to a model.
func withModel(config, model string, allowed []string) string {
	decoder := json.NewDecoder(strings.NewReader(config))
	if first, _ := decoder.Token(); first != json.Delim('{') || model == "" {
		return config
	}
	for decoder.More() {
		var value json.RawMessage
		key, err := decoder.Token()
		if err != nil || decoder.Decode(&value) != nil {
			break
		}
		var named string
		_ = json.Unmarshal(value, &named) // other values name no model
		if key == "model" && named != "" && allowedModel(allowed, named) != model {
			end := int(decoder.InputOffset())
			return config[:end-len(value)] + indentedValue(model) + config[end:]
		}
	}
	return config
}
