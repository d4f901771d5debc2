package score

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage"
)

// Limits of definitions. They let all definitions of a tenant fit into one reply.
const (
	maxDefinitions      = 400
	maxDefinitionBytes  = 8 << 10
	maxDefinedLabels    = 100
	maxDescriptionBytes = 4096
)

// SetDefinition stores a definition, or replaces the one with its name.
func (s *Service) SetDefinition(ctx context.Context, req *pb.ScoreDefinition) (*pb.ScoreDefinition, error) {
	if err := checkDefinition(req); err != nil {
		return nil, err
	}
	t, err := s.Graph.Begin(ctx, req)
	if err != nil {
		return nil, err
	}
	if t.Replayed != nil {
		return cmp.Or(t.Replayed.Nodes...).GetRecording().GetScoreDefinition(), nil
	}
	n := &pb.Node{Id: recorded.ScoreDefinitionID(req.Name), Type: stored.DefinitionType, Recording: &pb.Recording{
		Keys: [][]byte{definitionsKey()}, Kind: &pb.Recording_ScoreDefinition{ScoreDefinition: proto.CloneOf(req)},
	}}
	if err := cmp.Or(t.Screen(n, false)); err != nil {
		return nil, err
	}
	result, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) { return planDefinition(txn.NewDraft(t, snap), n) })
	return cmp.Or(result.Nodes...).GetRecording().GetScoreDefinition(), err
}

// definitionsKey is the lookup key of every definition. It makes concurrent creations conflict.
func definitionsKey() []byte { return stored.PlainKey("score definitions") }

// planDefinition plans to store a definition. It replaces the one with the same config id, or else with the same name.
func planDefinition(d *txn.Draft, n *pb.Node) (*txn.Plan, error) {
	d.RequireKey(definitionsKey())
	n = proto.CloneOf(n) // planning may be repeated
	definition := n.Recording.GetScoreDefinition()
	all, err := readDefinitions(d.Snap.Graph)
	if err != nil {
		return nil, err
	}
	byID := map[string]*pb.ScoreDefinition{}
	for _, other := range all {
		byID[cmp.Or(other.ConfigId, recorded.ScoreDefinitionID(other.Name))] = other
	}
	named := d.Node(n.Id).GetRecording().GetScoreDefinition()
	earlier := cmp.Or(byID[definition.ConfigId], named)
	switch {
	case earlier == nil && len(all) >= maxDefinitions:
		return nil, &graph.Error{Kind: graph.Exhausted, Message: fmt.Sprintf("a tenant has at most %d score definitions", maxDefinitions)}
	case earlier == nil: // a new definition
	case earlier.Name == definition.Name:
		d.RequireNode(n.Id)
	case named != nil:
		return nil, graph.Invalidf("name", "%q is that of another definition", definition.Name)
	default: // a rename
		d.RequireNode(recorded.ScoreDefinitionID(earlier.Name))
		d.Delete(recorded.ScoreDefinitionID(earlier.Name))
	}
	freeID := n.Id
	if byID[freeID] != nil { // a renamed definition keeps its id
		freeID = txn.NewID()
	}
	definition.ConfigId = cmp.Or(definition.ConfigId, earlier.GetConfigId(), freeID)
	definition.UpdatedAt = timestamppb.New(d.Snap.Now)
	definition.CreatedAt = cmp.Or(earlier.GetCreatedAt(), definition.UpdatedAt)
	for _, l := range definition.Labels {
		if same := scoring.Label(earlier, l.Label); same != nil {
			l.Value = cmp.Or(l.Value, same.Value)
		}
	}
	d.Put(n, "")
	plan := d.Plan()
	plan.Final = true
	plan.ResultID = n.Id
	return plan, d.Err
}

func checkName(field, name string) error {
	if strings.TrimSpace(name) == "" {
		return graph.Invalidf(field, "is required")
	}
	return checkSizes(maxNameBytes, field, name)
}

func checkDefinition(d *pb.ScoreDefinition) error {
	err := cmp.Or(checkName("name", d.Name), checkSizes(maxDescriptionBytes, "description", d.Description),
		checkNumber("min", d.GetMin()), checkNumber("max", d.GetMax()), checkNumber("threshold", d.GetThreshold()),
		checkSizes(maxNameBytes, "config_id", d.ConfigId), checkScale(d), txn.AtMost("labels", len(d.Labels), maxDefinedLabels))
	if err != nil {
		return err
	}
	seen := map[string]bool{}
	for i, l := range d.Labels {
		field := txn.At("labels", i) + ".label"
		if err := cmp.Or(checkName(field, l.GetLabel()), checkNumber(txn.At("labels", i)+".value", l.GetValue())); err != nil {
			return err
		}
		if seen[l.Label] {
			return graph.Invalidf(field, "repeats %q", l.Label)
		}
		seen[l.Label] = true
	}
	if size := proto.Size(d); size > maxDefinitionBytes {
		return graph.Invalidf("labels", "make the definition %d bytes, at most %d", size, maxDefinitionBytes)
	}
	return nil
}

func checkScale(d *pb.ScoreDefinition) error {
	lowest := *cmp.Or(d.Min, new(math.Inf(-1)))
	highest := *cmp.Or(d.Max, new(math.Inf(1)))
	switch {
	case !slices.Contains([]string{"", scoring.Higher, scoring.Lower}, d.Direction):
		return graph.Invalidf("direction", "is %.32q, must be higher or lower", d.Direction)
	case !slices.Contains([]string{"", Numeric, Boolean, Categorical, Text}, d.DataType):
		return graph.Invalidf("data_type", "is %.32q, must be numeric, boolean, categorical or text", d.DataType)
	case lowest >= highest:
		return graph.Invalidf("min", "is %g, must be below max (%g)", lowest, highest)
	case d.Threshold == nil:
		return nil
	case d.Direction == "":
		return graph.Invalidf("threshold", "needs a direction")
	case *d.Threshold < lowest || *d.Threshold > highest:
		return graph.Invalidf("threshold", "is %g, must be from min to max", *d.Threshold)
	}
	return nil
}

// ListDefinitions returns the tenant's definitions, ordered by name.
func (s *Service) ListDefinitions(ctx context.Context, _ *pb.ListScoreDefinitionsRequest) (*pb.ListScoreDefinitionsResponse, error) {
	defer s.Graph.TimeRead()()
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	all, err := readDefinitions(st.Graph)
	return &pb.ListScoreDefinitionsResponse{Definitions: all}, err
}

func readDefinitions(v graph.View) (all []*pb.ScoreDefinition, _ error) {
	for n, err := range stored.Walk(v, graph.Walk{Type: stored.DefinitionType}) {
		if err != nil {
			return nil, err
		}
		all = append(all, n.Recording.GetScoreDefinition())
	}
	slices.SortFunc(all, func(a, b *pb.ScoreDefinition) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// DeleteDefinition removes a definition.
func (s *Service) DeleteDefinition(ctx context.Context, req *pb.DeleteScoreDefinitionRequest) (*emptypb.Empty, error) {
	if err := checkName("name", req.Name); err != nil {
		return nil, err
	}
	t, err := s.Graph.Begin(ctx, req)
	if err != nil || t.Replayed != nil {
		return &emptypb.Empty{}, err
	}
	_, err = t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
		d := txn.NewDraft(t, snap)
		n := d.Node(recorded.ScoreDefinitionID(req.Name))
		if n.GetType() != stored.DefinitionType {
			return nil, cmp.Or(d.Err, stored.NotFound("definition", "Score definition", req.Name))
		}
		d.RequireNode(n.Id)
		d.Delete(n.Id)
		plan := d.Plan()
		plan.Final = true
		return plan, d.Err
	})
	return &emptypb.Empty{}, err
}

// FoldLabel counts a label as "other" in the daily totals.
func (s *Service) FoldLabel(ctx context.Context, req *pb.FoldScoreLabelRequest) (*pb.FoldScoreLabelResponse, error) {
	if err := cmp.Or(checkName("name", req.Name), checkName("label", req.Label)); err != nil {
		return nil, err
	}
	t, err := s.Graph.Begin(ctx, nil)
	if err != nil {
		return nil, err
	}
	scores, err := usage.FoldLabel(t, req.Name, req.Label)
	if err != nil {
		return nil, err
	}
	if scores == 0 {
		return nil, &graph.Error{Kind: graph.NotFound, ResourceType: "daily total", ResourceName: req.Name, Message: fmt.Sprintf(
			"no daily total of the score %q has this label; a score that has not expired is deleted by its id", req.Name)}
	}
	return &pb.FoldScoreLabelResponse{Scores: scores}, nil
}
