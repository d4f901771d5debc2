package record

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/erased"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/request"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/screening"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// Limits of pending nodes.
const (
	PendingTTL         = time.Hour
	MaxPendingOfTenant = 1_000_000
	MaxPendingOfTrace  = 2000
	MaxPendingBytes    = 64 << 20 // of a trace
	// maxLoadedBytes bounds what is read at once.
	maxLoadedBytes = 4 * MaxPendingBytes
	// smallPendingBytes is the size up to which a part is only counted, so that it costs no read of the others.
	smallPendingBytes = 16 << 10
	pieceBytes        = 900 << 10
	pendingAtOnce     = 1000
)

// A Pending is parts of a trace that wait for others. It is stored in hidden nodes outside any session, which are
// deleted with a session that has a response of the trace or one of SessionKeys.
//
// The data is sealed with AES-GCM under a key derived from the cluster's, because it holds session keys and metadata
// that plugins see only when a session is written. It is then cut into pieces. Each node holds 16 bytes that all
// its pieces share, and one piece.
type Pending struct {
	TraceID     string
	SessionKeys []string
	Data        []byte
	// Date is the time of the oldest message in Data, if it has messages.
	Date time.Time
	// Scope marks the session keys and users of a trace. They may wait when the trace is at its limit of other parts.
	Scope bool
	// Err is set by [UpdatePending] if a limit or an erasure refuses it.
	Err error
	ids []string
}

func sealer(d *txn.Draft) cipher.AEAD {
	key := sha256.Sum256(slices.Concat([]byte("pending"), d.Digests().Secret))
	block, _ := aes.NewCipher(key[:])              // the key has a valid length
	aead, _ := cipher.NewGCMWithRandomNonce(block) // the block is AES
	return aead
}

// pendingOf returns the pending nodes of a trace, oldest first, and their size.
func pendingOf(d *txn.Draft, traceID string) (nodes []*pb.Node, bytes int) {
	for at, err := range d.Snap.Graph.Lookup(0, graph.PendingKey(recorded.TraceKey(traceID))) {
		if !d.OK(err) {
			break
		}
		if n := d.Decode(d.View.NodeAt(at)); n.GetType() == stored.PendingType {
			nodes, bytes = append(nodes, n), bytes+len(n.Recording.Pending)
		}
	}
	slices.Reverse(nodes)
	return nodes, bytes
}

// unseal joins pieces, which are in the order of their creation. Data is nil where pieces are missing.
func unseal(d *txn.Draft, aead cipher.AEAD, nodes []*pb.Node) (all []*Pending) {
	groups := map[string]*Pending{}
	for _, n := range nodes {
		piece := n.GetRecording().GetPending()
		group := string(piece[:min(len(piece), graph.LookupKeyBytes)])
		if groups[group] == nil {
			groups[group] = &Pending{}
			all = append(all, groups[group])
		}
		g := groups[group]
		g.ids, g.Data = append(g.ids, n.Id), append(g.Data, piece[len(group):]...)
	}
	for _, g := range all {
		plain, err := aead.Open(nil, nil, g.Data, nil)
		g.Data = nil
		if err == nil {
			length, n := binary.Uvarint(plain)
			g.TraceID, g.Data = string(plain[n:n+int(length)]), plain[n+int(length):]
		}
	}
	return all
}

// LoadPending returns what waits in some traces, oldest first within each.
func LoadPending(snap *txn.Snapshot, traceIDs []string) (all []*Pending, err error) {
	if count, err := snap.Graph.CountNodes(0, stored.PendingType); err != nil || count == 0 {
		return nil, err
	}
	d := snap.Draft()
	aead, total := sealer(d), 0
	for _, id := range traceIDs {
		nodes, bytes := pendingOf(d, id)
		total += bytes
		if total > maxLoadedBytes {
			return nil, &graph.Error{Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE", Message: fmt.Sprintf(
				"the traces of the request have more than %d bytes of pending parts: send smaller batches", maxLoadedBytes)}
		}
		all = append(all, unseal(d, aead, nodes)...)
	}
	return slices.DeleteFunc(all, func(g *Pending) bool { return g.Data == nil }), d.Err
}

// ExpiredPending returns some of what has waited for PendingTTL, oldest first.
func ExpiredPending(t *txn.Txn) (all []*Pending, err error) {
	err = txn.RunDraft(t, func(d *txn.Draft) {
		for some := range pendingUntil(d, d.Snap.Now.Add(-PendingTTL).UnixNano()) {
			all = some
			break
		}
	})
	return all, err
}

// EachPending visits all that waits in a tenant.
func EachPending(snap *txn.Snapshot, visit func(*Pending)) error {
	d := snap.Draft()
	for some := range pendingUntil(d, math.MaxInt64) {
		for _, pending := range some {
			visit(pending)
		}
	}
	return d.Err
}

// pendingUntil yields what was stored up to a time, oldest first, in portions of bounded size.
func pendingUntil(d *txn.Draft, until int64) iter.Seq[[]*Pending] {
	return func(yield func([]*Pending) bool) {
		var nodes []*pb.Node
		aead, bytes, last := sealer(d), 0, int64(0)
		for e, err := range d.View.Walk(graph.Walk{Type: stored.PendingType, OldestFirst: true}) {
			if !d.OK(err) || e.Time > until {
				break
			}
			if (len(nodes) >= pendingAtOnce || bytes > MaxPendingBytes) && e.Time != last { // the pieces of one command stay together
				if !yield(unseal(d, aead, nodes)) {
					return
				}
				nodes, bytes = nil, 0
			}
			if n := d.Decode(d.View.NodeAt(e.Position)); n != nil && !stored.HasKey(n, recorded.AnyIncompleteKey()) {
				nodes, bytes, last = append(nodes, n), bytes+len(n.GetRecording().GetPending()), e.Time
			}
		}
		yield(unseal(d, aead, nodes))
	}
}

// UpdatePending stores some pending parts and deletes others.
func UpdatePending(t *txn.Txn, add, remove []*Pending) error {
	if len(add)+len(remove) == 0 {
		return nil
	}
	return txn.RunDraft(t, func(d *txn.Draft) {
		total, err := d.View.CountNodes(0, stored.PendingType)
		d.OK(err)
		type usage struct{ nodes, bytes int }
		aead, used := sealer(d), map[string]usage{}
		for _, g := range add {
			u, known := used[g.TraceID]
			if !known && len(g.Data) > smallPendingBytes {
				nodes, bytes := pendingOf(d, g.TraceID)
				u = usage{len(nodes), bytes}
			} else if !known {
				u.nodes = len(d.Positions(0, graph.PendingKey(recorded.TraceKey(g.TraceID)), 2*MaxPendingOfTrace))
			}
			pieces, most := len(g.Data)/pieceBytes+1, MaxPendingOfTrace
			if g.Scope {
				most *= 2
			}
			switch refusal := erased.CheckTrace(d, g.TraceID, g.Date); {
			case refusal != nil && !g.Date.IsZero():
				g.Err = refusal
			case total >= MaxPendingOfTenant:
				g.Err = fmt.Errorf("the tenant has %d pending parts, which is the limit", total)
			case u.nodes+pieces > most || u.bytes+len(g.Data) > MaxPendingBytes:
				g.Err = fmt.Errorf("its trace is at the limit of %d pending parts or %d bytes", MaxPendingOfTrace, MaxPendingBytes)
			default:
				putPending(d, aead, g)
				u, total = usage{u.nodes + pieces, u.bytes + len(g.Data)}, total+int64(pieces)
			}
			used[g.TraceID] = u
		}
		for _, g := range remove { // last, because the mark of an incomplete trace must outlast the other writes
			for _, id := range g.ids {
				d.Delete(id)
			}
		}
		for _, w := range d.Steps {
			w.Continued = false
		}
	})
}

func putPending(d *txn.Draft, aead cipher.AEAD, g *Pending) {
	keys := [][]byte{graph.PendingKey(recorded.TraceKey(g.TraceID))}
	for _, key := range g.SessionKeys[:min(len(g.SessionKeys), graph.MaxLookupKeys-1)] {
		if key != "" {
			keys = append(keys, graph.PendingKey(d.Digests().SessionKeys(key)[0]))
		}
	}
	group := stored.PlainKey("pieces", txn.NewID())
	// #nosec G407 -- this AEAD generates a random nonce
	sealed := aead.Seal(nil, nil, append(stored.AppendFields(nil, []string{g.TraceID}), g.Data...), nil)
	for piece := range slices.Chunk(sealed, pieceBytes) {
		d.Put(&pb.Node{Id: txn.NewID(), Type: stored.PendingType, Recording: &pb.Recording{Keys: keys, Pending: slices.Concat(group, piece)}}, "")
	}
}

// ScreenPending passes the texts of messages and executions that are about to wait to the plugins, and changes them in
// place. A message keeps its digest, so that it still matches. A refused text is dropped.
func ScreenPending(t *txn.Txn, messages []*message.Message, executions []*request.Execution) error {
	if !t.HasPlugins() || len(messages)+len(executions) == 0 {
		return nil
	}
	return txn.RunDraft(t, func(d *txn.Draft) {
		owner := &pb.Node{Id: txn.NewID(), SessionId: txn.NewID()}
		var changed, refused bool
		screen := func(text *string) {
			before := *text
			if !screening.For(d, &request.Notes{}).Text(owner, "pending", "pending", text) {
				*text, refused = "", true
			}
			changed = changed || *text != before
		}
		for _, m := range messages {
			digest := d.Digests().Message(*m)
			changed, refused = false, false
			screen(&m.Name)
			for i := range m.Parts {
				if m.Role == message.Tool {
					message.EditEmbedded(&m.Parts[i].Text, screen)
				}
				m.Parts[i].EditTexts(screen)
			}
			for i := range m.ToolCalls {
				screen(&m.ToolCalls[i].Arguments)
			}
			if changed {
				m.Screened = &message.Screened{Digest: digest, Refused: refused}
			}
		}
		for _, e := range executions {
			screen(&e.Arguments)
			screen(&e.Error)
			if e.Result != nil {
				message.EditEmbedded(e.Result, screen)
				screen(e.Result)
			}
		}
	})
}

// ScreenPendingTexts is [ScreenPending] for other texts.
func ScreenPendingTexts(t *txn.Txn, texts []*string) error {
	owner := &pb.Node{Id: txn.NewID(), SessionId: txn.NewID()}
	for _, text := range texts {
		refusal, err := t.ScreenText(owner, "pending", text)
		if err != nil {
			return err
		}
		if refusal != nil {
			*text = ""
		}
	}
	return nil
}
