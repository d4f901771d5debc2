package scorerule

// This file validates a rule, and converts it to and from its record.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	maxSelectionBytes = 16 << 10
	maxWait           = 24 * time.Hour
	// unusableFields are the fields of a ListTracesRequest that do not select new traces.
	unusableFields = "after before arrived_after arrived_before trace_ids neighbors_of limit offset page_token order_by oldest_first " +
		"with_total with_graph with_turns whole_texts without_content"
)

func nodeID(name string) string { return stored.DerivedID("score rule", name) }

// rulesKey is the lookup key of every rule. It makes concurrent creations conflict.
func rulesKey() []byte { return stored.PlainKey("score rules") }

func ruleOf(n *pb.Node) *pb.StoredScoreRule { return n.GetRecording().GetScoreRule() }

func newNode(req *pb.ScoreRule) (*pb.Node, error) {
	rule := &pb.StoredScoreRule{
		Name: cmp.Or(req.Name, req.Judge), Judge: req.Judge, Model: req.Model, Sample: cmp.Or(req.Sample, 1),
		SettleMs: req.SettleMs, MaxWaitMs: req.MaxWaitMs,
	}
	err := cmp.Or(checkName("judge", rule.Judge), checkName("name", rule.Name),
		checkWait("settle_ms", rule.GetSettleMs()), checkWait("max_wait_ms", rule.GetMaxWaitMs()))
	if err != nil {
		return nil, err
	}
	if isShare := rule.Sample > 0 && rule.Sample <= 1; !isShare {
		return nil, graph.Invalidf("sample", "is %g, must be above 0 and at most 1", rule.Sample)
	}
	selection := cmp.Or(req.Selection, &pb.ListTracesRequest{})
	rule.Selection, err = encodeSelection(selection)
	if err != nil {
		return nil, err
	}
	n := &pb.Node{Id: nodeID(rule.Name), Type: stored.ScoreRuleType, Recording: &pb.Recording{
		Keys: [][]byte{rulesKey()}, Origin: originOf(selection), Kind: &pb.Recording_ScoreRule{ScoreRule: rule},
	}}
	if err := graph.CheckImport("", n); err != nil {
		return nil, graph.Invalidf("selection", "cannot be stored: %v", err)
	}
	return n, nil
}

func checkName(field, name string) error {
	if strings.TrimSpace(name) == "" {
		return graph.Invalidf(field, "is required")
	}
	if len(name) > graph.MaxNameBytes {
		return graph.Invalidf(field, "is %d bytes, at most %d", len(name), graph.MaxNameBytes)
	}
	return nil
}

func checkWait(field string, ms int64) error {
	if ms < 0 || ms > maxWait.Milliseconds() {
		return graph.Invalidf(field, "is %d, must be from 0 to %d (a day)", ms, maxWait.Milliseconds())
	}
	return nil
}

func encodeSelection(selection *pb.ListTracesRequest) (string, error) {
	if len(selection.ProtoReflect().GetUnknown()) > 0 {
		return "", graph.Invalidf("selection", "has a filter that this server does not know")
	}
	for field := range selection.ProtoReflect().Range {
		if name := string(field.Name()); slices.Contains(strings.Fields(unusableFields), name) {
			return "", graph.Invalidf("selection."+name, "must not be set: a rule selects new traces by filters only")
		}
	}
	encoded, err := protojson.Marshal(selection)
	if len(encoded) > maxSelectionBytes {
		return "", graph.Invalidf("selection", "is %d bytes, at most %d", len(encoded), maxSelectionBytes)
	}
	return string(encoded), err
}

// originOf returns the subjects that a selection names, whose erasure removes the rule.
func originOf(selection *pb.ListTracesRequest) *pb.Origin {
	subjects := map[string]string{"user_id": selection.User, "user": selection.User, stored.SessionKeyMetadata: selection.SessionKey}
	maps.Copy(subjects, selection.CallMetadata)
	maps.Copy(subjects, selection.Metadata)
	maps.DeleteFunc(subjects, func(_, value string) bool { return value == "" })
	return &pb.Origin{Metadata: subjects, SessionIds: strings.Fields(strings.ToLower(selection.SessionId))}
}

// screen refuses a selection that a plugin would mask. The original must not be stored, and the masked value selects other traces.
func screen(t *txn.Txn, n *pb.Node, selection *pb.ListTracesRequest) error {
	owner := &pb.Node{Id: n.Id, SessionId: uuid.Nil.String()} // plugins see each text as a prompt, which must name a session
	return protorange.Range(selection.ProtoReflect(), func(at protopath.Values) error {
		sent, _ := at.Index(-1).Value.Interface().(string)
		if sent == "" || sent == selection.SessionId {
			return nil
		}
		text := sent
		if err := cmp.Or(t.ScreenText(owner, "selection", &text)); err != nil || text == sent {
			return err
		}
		return graph.Invalidf("selection"+at.Path[1].String(),
			"has a value that a plugin masks, so a rule cannot store it: select by another filter, or use `score run --follow`")
	})
}

// present returns a rule as callers see it. An error means that the selection has a filter of a later release; the rule
// is returned in that case too.
func present(rule *pb.StoredScoreRule) (*pb.ScoreRule, error) {
	if rule == nil { // a repeated request, whose rule was removed since
		return &pb.ScoreRule{}, nil
	}
	shown := &pb.ScoreRule{
		Name: rule.Name, Judge: rule.Judge, Model: rule.Model, Sample: rule.Sample, Selection: &pb.ListTracesRequest{},
		SettleMs: rule.SettleMs, MaxWaitMs: rule.MaxWaitMs, CreatedAt: rule.CreatedAt, UpdatedAt: rule.UpdatedAt,
		Status: rule.Checkpoint.GetStatus(),
	}
	if err := protojson.Unmarshal([]byte(rule.Selection), shown.Selection); err != nil {
		return shown, fmt.Errorf("reading the selection of the score rule %q: %w", rule.Name, err)
	}
	return shown, nil
}

func readRules(v graph.View) (all []*pb.StoredScoreRule, _ error) {
	for n, err := range stored.Walk(v, graph.Walk{Type: stored.ScoreRuleType}) {
		if err != nil {
			return nil, err
		}
		all = append(all, ruleOf(n.Node))
	}
	slices.SortFunc(all, func(a, b *pb.StoredScoreRule) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// requireRule returns the node of a rule or nil, and makes the plan stale if that node changes.
func requireRule(d *txn.Draft, name string) *pb.Node {
	record, found, err := d.Snap.Graph.NodeByID(nodeID(name))
	d.Err = cmp.Or(d.Err, err)
	if found {
		d.RequireUnchanged(nodeID(name), record)
	}
	return d.Node(nodeID(name))
}
