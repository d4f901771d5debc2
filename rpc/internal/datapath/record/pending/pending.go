// Package pending stores data that waits for a later request: the parts of traces, and the receipts of recalled memories.
//
// It seals the data and enforces the limits, but does not interpret it.
package pending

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
	TTL         = time.Hour
	MaxOfTenant = 1_000_000
	MaxOfTrace  = 2000
	maxBytes    = 64 << 20 // of a trace
	// maxLoadedBytes bounds what is read at once.
	maxLoadedBytes = 4 * maxBytes
	// smallBytes is the size up to which a part is only counted, so that it costs no read of the others.
	smallBytes  = 16 << 10
	pieceBytes  = 900 << 10
	nodesAtOnce = 1000
)

// An Entry is parts of a trace that wait for others. It is stored in hidden nodes outside any session, which are
// deleted with a session that has a response of the trace or one of SessionKeys.
//
// The data is sealed with AES-GCM under a key derived from the cluster's key, because it holds session keys and
// metadata that plugins see only when a session is written. It is then cut into pieces. Each node holds 16 bytes that
// all its pieces share, and one piece.
type Entry struct {
	TraceID     string
	SessionKeys []string
	Data        []byte
	// Date is the time of the oldest message in Data, if it has messages.
	Date time.Time
	// Scope marks the session keys and users of a trace. They may wait when the trace is at its limit of other parts.
	Scope bool
	// Err is set by [Update] if a limit or an erasure refuses it.
	Err error
	// NodeIDs are the ids of the nodes that hold a stored entry.
	NodeIDs []string
}

func sealer(d *txn.Draft) cipher.AEAD { return newAEAD(d.Digests().Secret) }

func newAEAD(secret []byte) cipher.AEAD {
	key := sha256.Sum256(slices.Concat([]byte("pending"), secret))
	block, _ := aes.NewCipher(key[:])              // the key has a valid length
	aead, _ := cipher.NewGCMWithRandomNonce(block) // the block is AES
	return aead
}

// nodesOf returns the pending nodes of a trace, oldest first, and their size.
func nodesOf(d *txn.Draft, traceID string) (nodes []*pb.Node, bytes int) {
	for at, err := range d.Snap.Graph.Lookup(0, graph.PendingKey(recorded.TraceKey(traceID))) {
		if !d.OK(err) {
			break
		}
		if n := d.Decode(d.View.NodeAt(at)); n.GetType() == stored.PendingType {
			nodes = append(nodes, n)
			bytes += len(n.Recording.Pending)
		}
	}
	slices.Reverse(nodes)
	return nodes, bytes
}

// unseal joins pieces, which are in the order of their creation. Data is nil where pieces are missing.
func unseal(aead cipher.AEAD, nodes []*pb.Node) (all []*Entry) {
	groups := map[string]*Entry{}
	for _, n := range nodes {
		piece := n.GetRecording().GetPending()
		group := string(piece[:min(len(piece), graph.LookupKeyBytes)])
		if groups[group] == nil {
			groups[group] = &Entry{}
			all = append(all, groups[group])
		}
		g := groups[group]
		g.NodeIDs = append(g.NodeIDs, n.Id)
		g.Data = append(g.Data, piece[len(group):]...)
	}
	for _, g := range all {
		plain, err := aead.Open(nil, nil, g.Data, nil)
		g.Data = nil
		if err == nil {
			length, n := binary.Uvarint(plain)
			g.TraceID = string(plain[n : n+int(length)])
			g.Data = plain[n+int(length):]
		}
	}
	return all
}

// Load returns what waits in some traces, oldest first within each.
func Load(snap *txn.Snapshot, traceIDs []string) (all []*Entry, err error) {
	if count, err := snap.Graph.CountNodes(0, stored.PendingType); err != nil || count == 0 {
		return nil, err
	}
	d := snap.Draft()
	aead := sealer(d)
	total := 0
	for _, id := range traceIDs {
		nodes, bytes := nodesOf(d, id)
		total += bytes
		if total > maxLoadedBytes {
			return nil, &graph.Error{Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE", Message: fmt.Sprintf(
				"the traces of the request have more than %d bytes of pending parts: send smaller batches", maxLoadedBytes)}
		}
		all = append(all, unseal(aead, nodes)...)
	}
	return slices.DeleteFunc(all, func(g *Entry) bool { return g.Data == nil }), d.Err
}

// Expired returns one portion of the entries that have waited for TTL, oldest first.
func Expired(t *txn.Txn) (all []*Entry, err error) {
	err = txn.RunDraft(t, func(d *txn.Draft) {
		for some := range storedUntil(d, All(d.View), d.Snap.Now.Add(-TTL).UnixNano()) {
			all = some
			break
		}
	})
	return all, err
}

// All yields the pending nodes of a tenant, oldest first.
func All(v graph.View) iter.Seq2[stored.Node, error] {
	return stored.Walk(v, graph.Walk{Type: stored.PendingType, OldestFirst: true})
}

// Read returns the entry in one node. Its Data is nil unless the node holds all of it. secret is the tenant's secret
// for the digests of calls.
func Read(secret []byte, n *pb.Node) *Entry { return unseal(newAEAD(secret), []*pb.Node{n})[0] }

// Each visits the entries in some nodes, which are in the order of [All].
func Each(snap *txn.Snapshot, nodes iter.Seq2[stored.Node, error], visit func(*Entry)) error {
	d := snap.Draft()
	for some := range storedUntil(d, nodes, math.MaxInt64) {
		for _, entry := range some {
			visit(entry)
		}
	}
	return d.Err
}

// storedUntil yields what was stored up to a time, oldest first, in portions of bounded size.
func storedUntil(d *txn.Draft, oldestFirst iter.Seq2[stored.Node, error], until int64) iter.Seq[[]*Entry] {
	return func(yield func([]*Entry) bool) {
		var nodes []*pb.Node
		var bytes int
		var last int64
		aead := sealer(d)
		for n, err := range oldestFirst {
			if !d.OK(err) || graph.Time(n.Node) > until {
				break
			}
			if (len(nodes) >= nodesAtOnce || bytes > maxBytes) && graph.Time(n.Node) != last { // the pieces of one command stay together
				if !yield(unseal(aead, nodes)) {
					return
				}
				nodes = nil
				bytes = 0
			}
			if !stored.HasKey(n.Node, recorded.AnyIncompleteKey()) {
				nodes = append(nodes, n.Node)
				bytes += len(n.GetRecording().GetPending())
				last = graph.Time(n.Node)
			}
		}
		yield(unseal(aead, nodes))
	}
}

// Update stores some entries and deletes others.
func Update(t *txn.Txn, add, remove []*Entry) error {
	if len(add)+len(remove) == 0 {
		return nil
	}
	return txn.RunDraft(t, func(d *txn.Draft) {
		putWithinLimits(d, add)
		for _, g := range remove { // last, because the mark of an incomplete trace must outlast the other writes
			for _, id := range g.NodeIDs {
				d.Delete(id)
			}
		}
		for _, w := range d.Steps {
			w.Continued = false
		}
	})
}

func putWithinLimits(d *txn.Draft, entries []*Entry) {
	total, err := d.View.CountNodes(0, stored.PendingType)
	d.OK(err)
	type usage struct{ nodes, bytes int }
	used := map[string]usage{}
	aead := sealer(d)
	for _, g := range entries {
		u, known := used[g.TraceID]
		if !known && len(g.Data) > smallBytes {
			nodes, bytes := nodesOf(d, g.TraceID)
			u = usage{len(nodes), bytes}
		} else if !known {
			u.nodes = len(d.Positions(0, graph.PendingKey(recorded.TraceKey(g.TraceID)), 2*MaxOfTrace))
		}
		pieces := len(g.Data)/pieceBytes + 1
		most := MaxOfTrace
		if g.Scope {
			most *= 2
		}
		switch refusal := erased.CheckTrace(d, g.TraceID, g.Date); {
		case refusal != nil && !g.Date.IsZero():
			g.Err = refusal
		case total >= MaxOfTenant:
			g.Err = fmt.Errorf("the tenant has %d pending parts, which is the limit", total)
		case u.nodes+pieces > most || u.bytes+len(g.Data) > maxBytes:
			g.Err = fmt.Errorf("its trace is at the limit of %d pending parts or %d bytes", MaxOfTrace, maxBytes)
		default:
			put(d, aead, g)
			u = usage{u.nodes + pieces, u.bytes + len(g.Data)}
			total += int64(pieces)
		}
		used[g.TraceID] = u
	}
}

// Put plans an entry. The caller checks the limits.
func Put(d *txn.Draft, g *Entry) { put(d, sealer(d), g) }

// DataOf returns the data of an entry that is one node.
func DataOf(d *txn.Draft, n *pb.Node) []byte { return Read(d.Digests().Secret, n).Data }

func put(d *txn.Draft, aead cipher.AEAD, g *Entry) {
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

// Screen passes the texts of messages and executions that are about to wait to the plugins, and changes them in
// place. It also masks credentials. A message keeps its digest, so that it still matches. A refused text is dropped.
func Screen(t *txn.Txn, messages []*message.Message, executions []*request.Execution) error {
	if len(messages)+len(executions) == 0 {
		return nil
	}
	mayHaveCredential := func(m *message.Message) bool { return m.Has(message.Other) }
	if !t.HasPlugins() && !slices.ContainsFunc(messages, mayHaveCredential) {
		return nil
	}
	return txn.RunDraft(t, func(d *txn.Draft) {
		owner := &pb.Node{Id: txn.NewID(), SessionId: txn.NewID()}
		var changed, refused bool
		screen := func(text *string) {
			before := *text
			if t.HasPlugins() && !screening.For(d, &request.Notes{}).Text(owner, "pending", "pending", text) {
				*text = ""
				refused = true
			}
			changed = changed || *text != before
		}
		for _, m := range messages {
			digest := d.Digests().Message(*m)
			changed = false
			refused = false
			screen(&m.Name)
			for i, p := range m.Parts {
				m.Parts[i] = p.WithoutCredentials()
				changed = changed || m.Parts[i] != p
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
