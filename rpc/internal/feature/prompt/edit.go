package prompt

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// An edit changes a head in memory, and plans the writes.
type edit struct {
	head
	txn        *txn.Txn
	credential string
	plan       *txn.Plan
	// created is the version that the plan adds, if any, and deleted has the ids of those that it deletes.
	created *pb.Node
	deleted []string
}

func (e *edit) add(w *logpb.RecordWrite) {
	e.plan.Steps = append(e.plan.Steps, &txn.Step{RecordWrite: w})
}

func (e *edit) putHead() {
	n := &pb.Node{Id: headID(e.Name), Type: stored.PromptHeadType, Recording: &pb.Recording{
		Keys: [][]byte{headKey(e.Name)}, Kind: &pb.Recording_PromptHead{PromptHead: e.PromptHead},
	}}
	if e.node.Node == nil {
		e.add(txn.Create(n))
	} else {
		e.add(txn.Replace(n))
	}
}

// addVersion numbers a new version, shows it to the plugins, and plans it.
func (e *edit) addVersion(n *pb.Node) error {
	v, t := n.Recording.PromptVersion, n.GetTemplate()
	switch {
	case len(e.Versions) > 0 && e.Chat != v.Chat:
		return graph.Invalidf("type", "must be %s, as in the earlier versions: use another name", typeName(e.Chat))
	case len(e.Versions) >= maxVersions:
		return graph.Invalidf("name", "has %d versions, which is the limit: delete some", maxVersions)
	}
	for v.Number = e.LastVersion + 1; ; v.Number++ { // an import may have brought the next one
		if _, err := e.version(v.Number); errors.Is(err, graph.NotFound) {
			break
		} else if err != nil {
			return err
		}
	}
	t.Version = fmt.Sprintf("%d.0.0", v.Number)
	n.Recording.Keys = [][]byte{stored.PromptVersionKey(e.Name, fmt.Sprint(v.Number))}
	if err := cmp.Or(e.txn.Screen(n, false)); err != nil {
		return err
	}
	if n.GetTemplate().GetName() != e.Name {
		return cannotMask("name")
	}
	if _, _, err := parse(n); err != nil {
		return graph.Invalidf("text", "a plugin's change made the prompt invalid: %v", err)
	}
	e.add(txn.Create(n))
	e.created = n
	return nil
}

func cannotMask(field string) error {
	return graph.Invalidf(field, "a plugin would change it, and it cannot be masked: keep personal data and secrets out of it")
}

// screened returns a label or a tag as the plugins leave it.
func (e *edit) screened(part, text string) (string, error) {
	err := cmp.Or(e.txn.ScreenText(&pb.Node{Id: headID(e.Name)}, part, &text))
	return text, err
}

func (e *edit) setTags(tags []string) error {
	e.Tags = nil
	for _, tag := range tags {
		tag, err := e.screened("tag", tag)
		if err != nil {
			return err
		}
		if !slices.Contains(e.Tags, tag) {
			e.Tags = append(e.Tags, tag)
		}
	}
	return nil
}

// label lists a version in the head, moves labels to it, and completes the plan with that version as its result.
func (e *edit) label(n *pb.Node, labels []string) error {
	v := n.Recording.PromptVersion
	if i, listed := slices.BinarySearch(e.Versions, v.Number); !listed {
		e.Versions = slices.Insert(e.Versions, i, v.Number)
		e.LastVersion = max(e.LastVersion, v.Number)
		e.Chat = v.Chat
	}
	for _, label := range labels {
		if after, err := e.screened("label", label); err != nil || after != label {
			return cmp.Or(err, cannotMask("labels"))
		}
		e.move(label, v.Number)
	}
	if len(e.Labels) > maxLabels {
		return graph.Invalidf("labels", "would be %d in this prompt, at most %d: remove some", len(e.Labels), maxLabels)
	}
	e.putHead()
	e.plan.ResultIDs = []string{n.Id, headID(e.Name)}
	return nil
}

// move puts a label on a version, or removes it for 0, and records that.
func (e *edit) move(label string, to int32) {
	from := labelled(e.PromptHead, label)
	if from == to || label == latest {
		return
	}
	m := &pb.PromptLabelMove{Label: label, FromVersion: from, ToVersion: to, Time: e.UpdatedAt, WrittenBy: e.credential}
	e.Moves = slices.Insert(e.Moves[:min(len(e.Moves), maxMoves-1)], 0, m)
	e.Labels = slices.DeleteFunc(e.Labels, func(l *pb.PromptLabelMove) bool { return l.Label == label })
	if to != 0 {
		e.Labels = append(e.Labels, m)
	}
}

func (e *edit) delete(version *pb.Node) error {
	e.add(txn.Delete(version.Id))
	e.deleted = append(e.deleted, version.Id)
	return stored.CheckNoHeldEdge(e.view, version.Id)
}

// deleteVersion keeps the head, so that the number is not used again.
func (e *edit) deleteVersion(number int32) error {
	switch n, err := e.version(number); {
	case err == nil:
		if err := e.delete(n); err != nil {
			return err
		}
	case !errors.Is(err, graph.NotFound) || !slices.Contains(e.Versions, number): // an earlier release's DeleteNode left it listed
		return err
	}
	for _, l := range slices.Clone(e.Labels) {
		if l.ToVersion == number {
			e.move(l.Label, 0)
		}
	}
	e.Versions = slices.DeleteFunc(e.Versions, func(v int32) bool { return v == number })
	e.putHead()
	return nil
}

// deleteAll deletes the head and then the versions, in several commands if they are many.
func (e *edit) deleteAll() error {
	e.plan.Atomic = false
	if e.node.Node != nil {
		e.add(txn.Delete(e.node.Id))
	}
	for n, err := range stored.Walk(e.view, templatesNamed(e.Name)) {
		if err != nil {
			return err
		}
		if n.GetRecording().GetPromptVersion() != nil {
			if err := e.delete(n.Node); err != nil {
				return err
			}
		}
	}
	if len(e.plan.Steps) == 0 {
		return e.notFound("versions")
	}
	return nil
}
