package selection

import (
	"context"
	"iter"
	"regexp"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// The kinds of references.
const (
	sessionKind = "session"
	traceKind   = "trace"
	nodeKind    = "node"
)

const maxMatches = 100

// uuidPrefix matches the first 4 to 35 characters of a UUID.
var uuidPrefix = regexp.MustCompile(`^[0-9a-f]{4}[0-9a-f-]{0,31}$`)

// Resolve answers a request for a call that has waited for its consistency.
func Resolve(ctx context.Context, graphs Snapshots, index Index, req *pb.ResolveRequest) (*pb.ResolveResponse, error) {
	if n := len(req.GetRef()); n == 0 || n > MaxNameBytes {
		return nil, graph.Invalidf("ref", "is %d bytes, must be 1 to %d", n, MaxNameBytes)
	}
	if !slices.Contains([]string{"", sessionKind, traceKind, nodeKind}, req.Kind) {
		return nil, graph.Invalidf("kind", "%.64q is unknown; use session, trace or node", req.Kind)
	}
	r := &resolver{ref: req.Ref, kind: req.Kind, reply: &pb.ResolveResponse{}}
	if !r.wants(sessionKind) {
		index = nil
	}
	read, err := Open(ctx, graphs, index, Metadata{stored.SessionKeyMetadata: req.Ref})
	if err != nil {
		return nil, err
	}
	defer read.Close()
	r.view = recorded.WithRemnants(read.State.Graph)
	r.keyed = read.Scope
	for _, find := range []func() error{r.byNodeID, r.byTraceID, r.bySessionKey, r.byCallID, r.byName, r.byPrefix} {
		if err := find(); err != nil {
			return nil, err
		}
	}
	r.reply.Warnings = read.Scope.Masked.Warnings()
	return r.reply, nil
}

// A resolver collects the matches of one reference.
type resolver struct {
	ref, kind string
	view      graph.View
	// keyed has the sessions whose key is the reference.
	keyed *Scope
	reply *pb.ResolveResponse
}

func (r *resolver) wants(kind string) bool { return r.kind == "" || r.kind == kind }

func (r *resolver) add(kind, id, matchedBy string) {
	switch {
	case !r.wants(kind):
	case len(r.reply.Matches) == maxMatches:
		r.reply.Truncated = true
	default:
		r.reply.Matches = append(r.reply.Matches, &pb.Reference{Kind: kind, Id: id, MatchedBy: matchedBy})
	}
}

// addAll adds the nodes whose ids have a prefix.
func (r *resolver) addAll(kind, matchedBy, prefix string, nodes iter.Seq2[stored.Node, error]) error {
	if !r.wants(kind) {
		return nil
	}
	for n, err := range nodes {
		if err != nil || r.reply.Truncated {
			return err
		}
		if strings.HasPrefix(n.Id, prefix) {
			r.add(kind, n.Id, matchedBy)
		}
	}
	return nil
}

// byNodeID prefers the exact id, because the ids that clients choose are case-sensitive. Generated ones are lower-case UUIDs.
func (r *resolver) byNodeID() error {
	n, err := stored.Decode(r.view.NodeByID(r.ref))
	if lower, notUUID := graph.CheckSessionID("ref", r.ref); err == nil && n.Node == nil && notUUID == nil {
		n, err = stored.Decode(r.view.NodeByID(lower))
	}
	if n.GetSession() != nil {
		r.add(sessionKind, n.Id, "id")
	} else if n.Node != nil {
		r.add(nodeKind, n.Id, "id")
	}
	return err
}

func (r *resolver) byTraceID() error {
	for _, id := range slices.Compact([]string{r.ref, strings.ToLower(r.ref)}) {
		trace := recorded.Trace{View: r.view, ID: id}
		found, err := trace.Exists()
		if err == nil && !found && r.kind == traceKind { // without a kind, a turn has matched as its node
			var call *pb.Node
			call, err = stored.First(trace.Responses())
			found = call != nil
		}
		if found {
			r.add(traceKind, id, "id")
		}
		if err != nil || found {
			return err
		}
	}
	return nil
}

func (r *resolver) bySessionKey() error {
	return r.addAll(sessionKind, "session_key", "", stored.Walk(r.keyed, graph.Walk{Type: stored.SessionType}))
}

func (r *resolver) byCallID() error {
	answers, err := recorded.AnswersWithID(r.view, r.ref)
	for _, n := range answers {
		r.add(nodeKind, n.Id, "call_id")
	}
	return err
}

func (r *resolver) byName() error {
	return r.addAll(nodeKind, "name", "", stored.Walk(r.view, graph.Walk{Attribute: &graph.Attribute{Key: "name", Value: r.ref}}))
}

// byPrefix reads every session, and so runs only if nothing else matches.
func (r *resolver) byPrefix() error {
	prefix := strings.ToLower(r.ref)
	if len(r.reply.Matches) > 0 || !uuidPrefix.MatchString(prefix) {
		return nil
	}
	return r.addAll(sessionKind, "id_prefix", prefix, stored.Walk(r.view, graph.Walk{Type: stored.SessionType}))
}
