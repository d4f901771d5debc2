package usage

import (
	"cmp"
	"context"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// maxReplyBytes leaves space in a reply for totals, model names and a page token.
const maxReplyBytes = graph.MaxReplyBytes - 512<<10

// framingBytes is the most that the tag and the length of a row add to a reply.
const framingBytes = 4

// A Reader answers one request of one tenant.
type Reader struct {
	// View hides what is under a tombstone, and Rows must not count it.
	View graph.View
	Rows *derived.Tx
	// MetadataKeys are those of the consumer.
	MetadataKeys []string
	// Prices is the tenant's row, or nil.
	Prices *logpb.Prices

	// live is View without the archived nodes.
	live   *store.View
	lookup subject.Lookup
	pricer *Pricer
	cells  cellCache
	names  map[graph.Position]name
	// definedScales caches, by name, the scales of the score definitions that filters have read.
	definedScales map[string]*scoring.Scale
	// metConditions caches sessionMeets.
	metConditions map[sessionCondition]bool
	// state is nil in a reader that answers no request.
	state *txn.Snapshot
	// pricesDigest is the digest of Prices. It is empty until a list of sessions needs it.
	pricesDigest string
}

// startBudget charges all further reads of rows and nodes to the budget of a call, which is then r.Rows.Budget.
func (r *Reader) startBudget(ctx context.Context) {
	view := recorded.WithRemnants(r.View)
	view.Budget = paging.NewBudget(ctx)
	r.View = view
	r.Rows.Budget = view.Budget
}

// A namedCell is a cell with the results of namesOf, and one of its tags.
type namedCell struct {
	cell
	agentName, tag string
	templateName   name
}

// valueOf returns the value of a dimension of group_by, or "" for one that is no property of calls.
func (c *namedCell) valueOf(dimension string) string {
	switch dimension {
	case "model":
		return c.model
	case "requested_model":
		return c.requested()
	case "tool":
		return c.tool
	case "agent":
		return c.agentName
	case "template", "prompt":
		return c.templateName.name
	case "template_version", "prompt_version":
		return c.templateName.version
	case "environment":
		return c.environment
	case "release":
		return c.release
	case "service":
		return c.service
	case "finish_reason":
		return c.finishReason
	case "error":
		return c.failure
	case "cache_cause":
		return c.cacheCause
	case "tag", "tags":
		return c.tag
	}
	return ""
}

// nameAt returns the name of the agent or template at a position. It returns the zero name for position 0 and for a
// deleted node.
func (r *Reader) nameAt(at graph.Position) (name, error) {
	if found, ok := r.names[at]; ok || at == 0 {
		return found, nil
	}
	n, _, err := nodeAt(r.View, at)
	if r.names == nil {
		r.names = map[graph.Position]name{}
	}
	r.names[at] = name{cmp.Or(n.GetAgent().GetName(), n.GetTemplate().GetName()), stored.TemplateVersion(n)}
	return r.names[at], err
}

func (r *Reader) prices() *Pricer {
	if r.pricer == nil {
		r.pricer = NewPricer(r.Prices)
	}
	return r.pricer
}

// namesOf returns the agent of a cell, and its managed prompt or template.
func (r *Reader) namesOf(c *cell) (agent string, template name, err error) {
	named, err := r.nameAt(c.agent)
	template, otherErr := r.nameAt(c.template)
	return named.name, cmp.Or(c.prompt, template), cmp.Or(err, otherErr)
}
