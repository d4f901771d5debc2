package record

// This file remembers for pending.TTL which memories a read returned, so that any node can link a later call to exactly
// those. Equal words alone would not distinguish the memories of two users, or two versions. A receipt holds no text.

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/pending"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxReceipts bounds the receipts of one block or one session key that are read, newest first.
const maxReceipts = 32

// A receipt is the data of a pending node. It is stored under the name of its block or of its session key.
type receipt struct {
	Items []readItem `json:"read"`
	// fresh is true in the first half of its life, during which the same read is not stored again.
	fresh bool
}

// A readItem is a memory or a turn that a read returned.
type readItem struct {
	ID      string
	Version int64 `json:",omitempty"`
	// Text is its position in the folded block. An item of another read has Fingerprints instead.
	Text         recorded.ByteRange `json:",omitzero"`
	Fingerprints []fingerprint      `json:",omitempty"`
}

func sameVersion(a, b readItem) bool { return a.ID == b.ID && a.Version == b.Version }

// The names of receipts take the place of a trace id, and cannot collide with one: a trace id is valid UTF-8, and these
// names are not.
func blockName(d *keyed.Digester, folded string) string {
	return "\xffblock" + string(d.Sum("block", folded))
}

func readsName(sessionKey []byte) string { return "\xffreads" + string(sessionKey) }

// NoteRecall stores the receipt of a reply of Recall, if possible after that reply.
func NoteRecall(t *txn.Txn, reply *pb.RecallResponse) error {
	block := fold(reply.Text)
	places := itemTexts(reply.Text)
	items := make([]readItem, len(reply.Items))
	for i, item := range reply.Items {
		items[i].ID = item.Id
		if item.SessionId == "" {
			items[i].Version = item.Timestamp.AsTime().UnixNano()
		}
		if len(places) == len(items) {
			items[i].Text = block.folded(places[i])
		}
	}
	_, err := t.Run(func(snap *txn.Snapshot) (*txn.Plan, error) {
		d := txn.NewDraft(t, snap)
		name := blockName(d.Digests(), block.text)
		var fresh, differs bool
		for _, r := range receipts(d, name) {
			same := slices.EqualFunc(r.Items, items, sameVersion)
			fresh = fresh || same && r.fresh
			differs = differs || !same
		}
		if !fresh {
			putReceipt(d, name, "", items)
		}
		plan := d.Plan()
		if !differs { // otherwise a call would find the other receipt, and not wait for this one
			plan.DeferAs = fmt.Sprint(name, items)
		}
		return plan, d.Err
	})
	return err
}

// itemTexts returns where the text of each item is in a block. Only the heading of an item begins a line with a bracket.
func itemTexts(block string) (all []recorded.ByteRange) {
	at := 0
	for line := range strings.Lines(strings.TrimSuffix(block, graph.RecalledClose)) {
		if heading, _, found := strings.Cut(line, "] "); found && line[0] == '[' {
			all = append(all, recorded.ByteRange{Start: at + len(heading) + len("] ")})
		}
		at += len(line)
		if len(all) > 0 {
			all[len(all)-1].End = at
		}
	}
	return all
}

// NoteReads stores the receipt of memories that a conversation has read.
func NoteReads(t *txn.Txn, sessionKey string, memories []*pb.Memory) error {
	return txn.RunDraft(t, func(d *txn.Draft) {
		name := readsName(d.Digests().SessionKeys(sessionKey)[0])
		noted := map[string]int64{}
		for _, r := range receipts(d, name) {
			for _, item := range r.Items {
				if r.fresh {
					noted[item.ID] = max(noted[item.ID], item.Version)
				}
			}
		}
		var items []readItem
		for _, m := range memories[:min(len(memories), recorded.MaxMemoryIDs)] {
			item := readItem{ID: m.Id, Version: m.UpdatedAt.AsTime().UnixNano()}
			if noted[item.ID] == item.Version {
				continue
			}
			item.Fingerprints = fingerprints(d.Digests(), graph.MemoryValue(m), mainString(m.Json))
			if len(item.Fingerprints) > 0 {
				items = append(items, item)
			}
		}
		putReceipt(d, name, sessionKey, items)
	})
}

// mainString returns the string of a JSON value that an application most likely shows to a model: the longest that has
// several words or, if there is none, the longest.
func mainString(text string) (best string) {
	var visit func(v any)
	visit = func(v any) {
		switch v := v.(type) {
		case string:
			words := strings.Contains(v, " ")
			bestWords := strings.Contains(best, " ")
			isLonger := words == bestWords && len(v) > len(best)
			if words && !bestWords || isLonger {
				best = v
			}
		case []any:
			for _, element := range v {
				visit(element)
			}
		case map[string]any:
			for _, key := range slices.Sorted(maps.Keys(v)) {
				visit(v[key])
			}
		}
	}
	var value any
	if json.Unmarshal([]byte(text), &value) == nil {
		visit(value)
	}
	return best
}

// putReceipt plans a receipt. It leaves half of a tenant's pending nodes to traces, which lose data if they cannot
// store their parts.
func putReceipt(d *txn.Draft, name, sessionKey string, items []readItem) {
	if len(items) == 0 {
		return
	}
	total, err := d.View.CountNodes(0, stored.PendingType)
	if d.OK(err) && total >= pending.MaxOfTenant/2 {
		d.OK(&graph.Error{Kind: graph.Exhausted, Message: "the tenant has too many recent reads and pending parts of traces"})
	}
	data, err := json.Marshal(receipt{Items: items})
	if d.OK(err) {
		pending.Put(d, &pending.Entry{TraceID: name, SessionKeys: []string{sessionKey}, Data: data})
	}
}

// receipts returns the newest receipts with a name, newest first. Each is one node, because it has few items.
func receipts(d *txn.Draft, name string) (all []receipt) {
	for _, at := range d.Positions(0, graph.PendingKey(recorded.TraceKey(name)), maxReceipts) {
		n := d.NodeAt(at)
		if n.GetType() != stored.PendingType {
			continue
		}
		r := receipt{fresh: d.Snap.Now.Sub(d.TimeOf(n)) < pending.TTL/2}
		if json.Unmarshal(pending.DataOf(d, n), &r) == nil {
			all = append(all, r)
		}
	}
	return all
}
