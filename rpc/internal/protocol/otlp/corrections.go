package otlp

// This file applies the aliases with which a tenant corrects the model of a call, its cost, and the kind of a span.

import (
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
)

// isExcluded reports whether the tenant has declared that spans with this name are no model calls.
func (s *span) isExcluded() bool { return slices.Contains(s.aliases.notCalls, s.name) }

// aliased returns the value of the first of the tenant's names that the span or its request has, or "".
func (s *span) aliased(names []string) string {
	if len(names) == 0 {
		return ""
	}
	search := aliasSearch{aliases: aliases{own: []alias{{target: correctionTarget, rank: tenantRank, names: names}}}}
	search.addAll("", s.attributes, 0)
	search.addAll(requestPath+".", s.request, 1)
	return search.best[correctionTarget].value
}

// aliasedModel returns the model in the tenant's own attribute of a span or its resource, or "".
func (s *span) aliasedModel() string {
	if len(s.aliases.models) == 0 {
		return ""
	}
	for _, source := range []*span{s, {attributes: s.resource}} {
		if model := source.aliased(s.aliases.models); model != "" && !looksLikeJSON(model) {
			return model
		}
	}
	return ""
}

// applyAliases gives a call the model and the cost in the tenant's own attributes.
func (s *span) applyAliases(c *request.Call) {
	if model := s.aliasedModel(); model != "" {
		c.Model = model
	}
	text := s.aliased(s.aliases.costs)
	if text == "" {
		return
	}
	switch cost, isAmount := (object{"cost": text}).amount("cost"); {
	case !isAmount:
		s.leaveOut("the cost that `alias set --cost` names", errNoAmount)
	case cost > 0:
		c.Cost = &cost
	case c.Cost != nil && *c.Cost == 0: // a built-in name may match the same attribute
		c.Cost = nil
	}
}
