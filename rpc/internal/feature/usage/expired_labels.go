package usage

// This file decides which labels of scores the daily totals keep. A label may be a user's own words, and no erasure
// reaches a total.

import (
	"cmp"
	"context"
	"regexp"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

const (
	// otherLabel replaces a label that is not kept.
	otherLabel = "other"
	// minAnonymous is how many conversations without a user must have a one-word label before it counts as shared.
	// Several are needed, because such conversations may all be one person's.
	minAnonymous = 5
	// maxLabelSessions bounds the sessions that are read for one label.
	maxLabelSessions = 1000
)

var plainWord = regexp.MustCompile(`^[\pL\pM\p{So}_-]+$`)

type scoreLabel struct{ score, label string }

// sharedKey returns the lookup key of the totals that kept a label as shared. Through it the label stays shared when
// only one user's sessions remain to be folded.
func (l scoreLabel) sharedKey() []byte { return stored.PlainKey("shared label", l.score, l.label) }

func (l scoreLabel) isIn(d *pb.DailyTotal) bool {
	return d.GetDimensions()["score"] == l.score && d.GetDimensions()["label"] == l.label
}

// A labelUse says whether a label is kept, and why.
type labelUse int

const (
	noLabel labelUse = iota
	definedLabel
	sharedLabel
	freeText
)

func (f *fold) useOf(ctx context.Context, l scoreLabel) (labelUse, error) {
	if l.score == "" || l.label == "" {
		return noLabel, nil
	}
	if use, known := f.labels[l]; known {
		return use, nil
	}
	use, err := f.classify(ctx, l)
	f.labels[l] = use
	return use, err
}

func (f *fold) classify(ctx context.Context, l scoreLabel) (labelUse, error) {
	definition, err := recorded.ScoreDefinition(f.live, l.score)
	if err != nil {
		return noLabel, err
	}
	if slices.ContainsFunc(definition.GetLabels(), func(defined *pb.ScoreLabel) bool { return defined.Label == l.label }) {
		return definedLabel, nil
	}
	if !isShortLabel(l.label) {
		return freeText, nil
	}
	if shared, err := f.wasShared(l); err != nil || shared {
		return sharedLabel, err
	}
	if shared, err := f.isShared(ctx, l); err != nil || shared {
		return sharedLabel, err
	}
	return freeText, nil
}

// wasShared reports whether an earlier fold has kept a label as shared.
func (f *fold) wasShared(l scoreLabel) (bool, error) {
	total, err := stored.First(stored.Lookup(f.live, l.sharedKey()))
	return total != nil, err
}

// isShared reports whether the live and archived sessions of several users have a label.
func (f *fold) isShared(ctx context.Context, l scoreLabel) (shared bool, err error) {
	if f.Rows == nil {
		return false, errNeedsIndex
	}
	draft := f.state.Draft()
	var first subject.Users
	anonymous := map[string]bool{}
	read := 0
	filter := &SessionFilter{labels: []term{labelTerm(l.score, l.label)}, started: allTime, active: allTime}
	err = f.eachSession(ctx, filter, nil, func(_ graph.Place, s *pb.Session) (bool, error) {
		users := draft.UsersOf(s.Id)
		if len(first) == 0 {
			first = users
		}
		if len(users) == 0 && plainWord.MatchString(l.label) {
			anonymous[cmp.Or(s.Metadata[stored.SessionKeyMetadata], s.Id)] = true
		}
		shared = first.Differ(users) || len(anonymous) == minAnonymous
		read++
		return !shared && read < maxLabelSessions, draft.Err
	})
	return shared, err
}

// totalsPerPlan keeps a plan of [FoldLabel] in one command.
const totalsPerPlan = 500

// FoldLabel replaces a score's label in all daily totals, and returns how many scores had it.
func FoldLabel(t *txn.Txn, score, label string) (scores int64, err error) {
	if label == otherLabel {
		return 0, graph.Invalidf("label", "is %q, which labels are folded into", otherLabel)
	}
	l := scoreLabel{score: score, label: label}
	var positions []graph.Position
	err = t.View(func(snap *txn.Snapshot) error {
		for n, err := range stored.Walk(snap.Graph, graph.Walk{Type: stored.DailyTotalType}) {
			if err != nil {
				return err
			}
			if d := n.Recording.GetDailyTotal(); l.isIn(d) {
				positions = append(positions, n.Record.Position)
				scores += d.Counters[counterNames[count]]
			}
		}
		return nil
	})
	if err != nil {
		return 0, err
	}
	for some := range slices.Chunk(positions, totalsPerPlan) {
		if _, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) { return planOtherLabel(snap, some) }); err != nil {
			return 0, err
		}
	}
	return scores, nil
}

// planOtherLabel plans to set the label of some totals to otherLabel. It keeps their ids, so that importing an older
// export cannot add them again.
func planOtherLabel(snap *txn.Snapshot, totals []graph.Position) (*txn.Plan, error) {
	plan := &txn.Plan{Atomic: true}
	for _, at := range totals {
		n, err := stored.Decode(snap.Graph.NodeAt(at))
		if err != nil {
			return nil, err
		}
		if n.Node == nil { // its tenant is being deleted
			continue
		}
		d := n.Recording.GetDailyTotal()
		d.Dimensions["label"] = otherLabel
		n.Recording.Keys = [][]byte{totalKey(bucketOf(d.FirstHour, day/hour), d.Dimensions)}
		plan.Steps = append(plan.Steps, &txn.Step{RecordWrite: txn.Replace(n.Node)})
		plan.Nodes = append(plan.Nodes, &logpb.NodeCondition{Id: n.Id, Digest: graph.NodeDigest(n.Record)})
	}
	return plan, nil
}
