package memory

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// Bounds of a plan.
const (
	// maxPlanBytes bounds the stored nodes that it reads, and maxPlanRows the index rows that it changes.
	maxPlanBytes = 64 << 20
	maxPlanRows  = 3 * graph.MaxRowsPerApply
	// rowsPerMemory is the number of index rows of a memory, without those of its sources.
	rowsPerMemory     = 8
	maxSubjectDigests = 2048
)

// A planner collects the writes of a batch and their preconditions.
type planner struct {
	*txn.Draft
	// claimed holds the ids and lookup keys that the plan writes. added maps the values of its keyless puts to their memories.
	claimed     map[string]bool
	added       map[string]*pb.Memory
	bytes, rows int
	turns       turnCache
	// lostUser has the ids of the memories that have no user although they replace or supersede a memory with one.
	lostUser map[string]bool
	// removed has the marks of the memories that the plan deletes or withdraws.
	removed [][]byte
}

func newPlanner(snap *txn.Snapshot) *planner {
	return &planner{Draft: snap.Draft(), claimed: map[string]bool{}, added: map[string]*pb.Memory{}, lostUser: map[string]bool{}}
}

// Plan plans a batch. Its results are the memories of the puts. It does not modify the batch.
func Plan(state *txn.Snapshot, b *Batch) (*txn.Plan, error) { return newPlanner(state).planBatch(b) }

func (p *planner) planBatch(b *Batch) (*txn.Plan, error) {
	p.turns = turnCache{
		byID: map[string]analyzedTurn{}, bySession: map[string][]analyzedTurn{}, laterAnswers: map[string]bool{},
		readerSessions: map[graph.Position]string{}, repeats: map[string]bool{}, reachedFrom: map[string][]string{},
		copies: recorded.NewCopies(p.Snap.Graph, p.Snap.Digester()),
	}
	ids := make([]string, len(b.Puts))
	for i, ref := range b.checks {
		if _, m := p.resolve(ref, element("checks", i)); m == nil && ref.IfVersion == nil {
			p.OK(changed(element("checks", i)+"key", "the memory does not exist"))
		}
	}
	for i, ref := range b.deletes {
		wasCut := p.turns.isCut
		p.deleteRef(ref, element("deletes", i))
		if i > 0 && !wasCut && p.turns.isCut { // a smaller batch would search further
			p.OK(&graph.Error{Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE", Message: fmt.Sprintf(
				"too many conversations may repeat these memories, so none was deleted: split the request before deletes[%d]", i)})
		}
	}
	for _, w := range b.Withdrawals {
		p.withdraw(w, b.Withdrawals)
	}
	for i, ref := range b.pins {
		p.pin(ref, true, element("pins", i))
	}
	for i, ref := range b.unpins {
		p.pin(ref, false, element("unpins", i))
	}
	for i, put := range b.Puts {
		if put.Key != "" || put.Supersedes != "" {
			ids[i] = p.put(put).Id
		}
	}
	for i, put := range b.Puts { // last, so that none of them returns a memory that the batch changes
		if ids[i] == "" {
			ids[i] = p.putUnlessKnown(put)
		}
	}
	for i, ref := range b.refreshes {
		if s, m := p.resolve(ref, element("refreshes", i)); m.GetTtlSeconds() > 0 && !p.claimed[m.Id] {
			m.ExpiresAt = p.expiry(m)
			p.replace(s.Node, "")
		}
	}
	p.markRemoved()
	plan := p.Plan()
	plan.ResultIDs = ids
	plan.Final = true
	plan.Atomic = true
	plan.ShowDeletes = true
	return plan, p.Err
}

func (p *planner) spend(bytes, rows int) {
	p.bytes += bytes
	p.rows += rows
	if p.bytes > maxPlanBytes || p.rows > maxPlanRows {
		p.OK(&graph.Error{Kind: graph.Exhausted, Reason: "REQUEST_TOO_LARGE", Message: fmt.Sprintf(
			"the request reads more than %d MiB or changes more than %d rows: split it, or delete superseded memories by id first", maxPlanBytes>>20, maxPlanRows)})
	}
}

// watch makes the plan depend on the exact state of a node that it has read.
func (p *planner) watch(s stored.Node) {
	if s.Node != nil {
		p.spend(len(s.Record.Wire), 0)
		p.RequireUnchanged(s.Id, s.Record)
	}
}

// watchKey makes the plan depend on the newest node with a lookup key, and returns that node.
func (p *planner) watchKey(key []byte) (newest stored.Node) {
	for s, err := range underKey(p.Snap.Graph, key) {
		if p.OK(err) {
			newest = s
		}
		break
	}
	p.RequireNewest(key, newest.Record.Position)
	p.watch(newest)
	return newest
}

// resolve reads the node of a reference and checks its if_version. The memory is nil if it is absent or expired.
func (p *planner) resolve(ref *pb.MemoryRef, path string) (s stored.Node, m *pb.Memory) {
	if p.Err != nil {
		return s, nil
	}
	if ref.Id == "" {
		s = p.watchKey(graph.MemoryKey(ref.Namespace, ref.Key, false))
	} else if found, err := find(p.Snap.Graph, ref); p.OK(err) {
		s = found
		p.watch(s)
	}
	m = unexpired(s, p.Snap.Now)
	p.OK(checkVersion(m, ref.IfVersion, path))
	return s, m
}

// claim refuses a second write of an id or a key.
func (p *planner) claim(name, path string) {
	if p.claimed[name] {
		p.OK(graph.Invalidf(path+"key", "names a memory that the batch changes already"))
	}
	p.claimed[name] = true
}

func (p *planner) write(n *pb.Node, path string, w *logpb.RecordWrite) {
	p.claim(n.Id, path)
	p.spend(0, rowsPerMemory+len(graph.OriginOf(n).SourceIds)+len(graph.OriginOf(n).SessionIds))
	p.Append(w)
}

func (p *planner) replace(n *pb.Node, path string) {
	p.write(n, path, txn.Replace(n))
}

func (p *planner) delete(s stored.Node, path string) {
	if s.Node != nil {
		p.write(s.Node, path, txn.Delete(s.Id))
	}
}

func (p *planner) deleteRef(ref *pb.MemoryRef, path string) {
	s, _ := p.resolve(ref, path)
	p.forget(s, path)
	if ref.Id != "" || p.Err != nil {
		return
	}
	p.claim(string(graph.MemoryKey(ref.Namespace, ref.Key, false)), path)
	for earlier, err := range underKey(p.Snap.Graph, graph.MemoryKey(ref.Namespace, ref.Key, true)) {
		p.spend(len(earlier.Record.Wire), 0)
		if !p.OK(err) {
			return
		}
		p.forget(earlier, path)
	}
}

// pin plans that a memory is pinned or not. Its version and its times stay.
func (p *planner) pin(ref *pb.MemoryRef, pinned bool, path string) {
	switch s, m := p.resolve(ref, path); {
	case m == nil:
		p.OK(NotFound(ref.Id))
	case m.SupersededBy != "":
		p.OK(changed(path+"id", "the memory is superseded, by "+m.SupersededBy))
	case m.Pinned == pinned:
		p.claim(m.Id, path)
	default:
		m.Pinned = pinned
		p.replace(s.Node, path)
	}
}

// expiry returns when a memory expires if it is put or refreshed now.
func (p *planner) expiry(m *pb.Memory) *timestamppb.Timestamp {
	if m.TtlSeconds == 0 {
		return m.ExpiresAt
	}
	return timestamppb.New(p.Snap.Now.Add(time.Duration(m.TtlSeconds * float64(time.Second))))
}

// put plans a put and returns its memory.
func (p *planner) put(put *Put) *pb.Memory {
	m := proto.CloneOf(put.Memory)
	n := &pb.Node{Type: Type, Recording: &pb.Recording{Memory: m, SubjectDigests: slices.Clone(put.SubjectDigests)}}
	m.Key = cmp.Or(m.Key, m.Id)
	m.ExpiresAt = p.expiry(m)
	if stored.Expired(put.Memory, p.Snap.Now) {
		p.OK(graph.Invalidf(put.Path+"expires_at", "is in the past"))
	}
	p.claim(string(graph.MemoryKey(m.Namespace, m.Key, false)), put.Path)
	current, old := p.resolve(&pb.MemoryRef{Namespace: m.Namespace, Key: m.Key, IfVersion: put.ifVersion}, put.Path)
	p.keepStatements(m, old)
	p.addSources(n, current.Node, put.Path)
	p.noteRemovedObservations(old, m)
	inPlace := old != nil && old.Id != m.Supersedes
	if inPlace {
		m.Id = old.Id
		m.CreatedAt = old.CreatedAt
		m.Supersedes = cmp.Or(m.Supersedes, old.Supersedes)
	} else if old == nil {
		p.delete(current, put.Path) // it has expired
	}
	n.Id = m.Id
	var superseded *pb.Node
	if put.Supersedes != "" {
		superseded = p.supersede(put, m.Id)
		p.checkSameUser(put, superseded)
		p.dropInheritedUser(put, n, superseded)
		p.inherit(n, superseded)
	}
	if inPlace {
		p.checkSameUser(put, current.Node)
		p.keepUser(put, n, current.Node)
		p.inherit(n, current.Node)
		p.noteWriter(n, current.Node)
		p.keepValueSince(n, current.Node)
	}
	resemblesRunItem := put.single && len(m.SourceIds) > 0 && stored.IsStoreItem(n)
	if resemblesRunItem {
		editsRunItem := inPlace && wasWrittenByRun(current.Node)
		if !editsRunItem {
			stored.EditOwnership(n).Derived = true
		}
	}
	keepForgottenStrings(m, forgottenStrings(old), forgottenStrings(stored.Memory(superseded)))
	n.Recording.SourceDigests = p.sourceDigests(n, current.GetRecording().GetSourceDigests())
	m.SaidAt = put.SaidAt
	if put.pinned == nil {
		m.Pinned = m.Pinned || old.GetPinned() || stored.Memory(superseded).GetPinned()
	}
	if superseded != nil {
		stored.Memory(superseded).Pinned = false
	}
	p.Snap.Digester().SetOriginals(n, put.SubjectDigests, current.Node, superseded)
	if inPlace {
		p.replace(n, put.Path)
		p.markReplaced(current.Node, m)
	} else {
		p.write(n, put.Path, txn.Create(n))
	}
	return m
}

// supersede plans the end of the memory that a put supersedes, and returns it.
func (p *planner) supersede(put *Put, successor string) *pb.Node {
	s, m := p.resolve(&pb.MemoryRef{Id: put.Supersedes}, put.Path)
	switch {
	case m == nil:
		p.OK(NotFound(put.Supersedes))
	case m.SupersededBy != "":
		p.OK(changed(put.Path+"supersedes", "the memory is superseded already, by "+m.SupersededBy))
	case put.predecessor != nil && !maps.Equal(put.predecessor.Metadata, m.Metadata):
		p.OK(changed(put.Path+"supersedes", "the memory got other metadata in the meantime"))
	default:
		m.SupersededBy = successor
		m.Version = 0
		p.replace(s.Node, put.Path)
	}
	return s.Node
}

// putUnlessKnown plans a put without a key. If the namespace already has the value, with at least the metadata that the
// caller sent, it returns that memory. It then only extends the memory's life to what the put asks, pins or unpins it,
// keeps the latest stated said_at, and adds the cues that it lacks.
func (p *planner) putUnlessKnown(put *Put) string {
	key := graph.MemoryValueKey(put.Memory)
	same := string(graph.Encode(&pb.Memory{Metadata: put.sent, TtlSeconds: put.TtlSeconds, ExpiresAt: put.ExpiresAt})) + string(key)
	if m := p.added[same]; m != nil || p.Err != nil {
		if m != nil && put.pinned != nil {
			m.Pinned = put.Pinned
		}
		if m != nil && put.isSaidAfter(m) {
			m.SaidAt = put.SaidAt
		}
		return m.GetId()
	}
	s := p.watchKey(key)
	m := stored.Memory(s.Node)
	if !stored.Current(m, p.Snap.Now) || p.claimed[m.Id] || !put.isCoveredBy(s.Node, p.Snap.NewLookup()) {
		p.added[same] = p.put(put)
		return p.added[same].Id
	}
	until := p.expiry(put.Memory)
	extends := m.ExpiresAt != nil && (until == nil || until.AsTime().After(m.ExpiresAt.AsTime()))
	if extends {
		m.ExpiresAt = until
		m.TtlSeconds = put.TtlSeconds
	}
	repins := put.pinned != nil && put.Pinned != m.Pinned
	if repins {
		m.Pinned = put.Pinned
	}
	redates := put.isSaidAfter(m)
	if redates {
		m.SaidAt = put.SaidAt
	}
	gainsCues := put.addCuesTo(m)
	changesRank := repins || redates || gainsCues
	if extends || changesRank {
		p.added[same] = m
		p.replace(s.Node, put.Path)
	}
	return m.Id
}

func (p *Put) isSaidAfter(m *pb.Memory) bool {
	return p.SaidAt != nil && (m.SaidAt == nil || p.SaidAt.AsTime().After(m.SaidAt.AsTime()))
}

// isCoveredBy reports whether a memory has all the metadata that the caller sent. Cues, and entries that plugins added,
// do not count. Masked entries look alike, so only their digests show that both are about the same subject.
func (p *Put) isCoveredBy(n *pb.Node, lookup *subject.Lookup) bool {
	metadata := lookup.ResolveMemory(n)
	for key, value := range p.sent {
		kept, has := p.Metadata[key]
		isFromCaller := has && (kept == value || mask.In(kept))
		if isFromCaller && !lookup.Has(metadata, map[string]string{key: value}) {
			return false
		}
	}
	return !slices.ContainsFunc(p.SubjectDigests, func(digest []byte) bool {
		isOfCues := len(lookup.Under(stored.CuesMetadata, []string{string(digest)})) > 0
		return !isOfCues && !slices.ContainsFunc(n.Recording.SubjectDigests, func(other []byte) bool { return bytes.Equal(digest, other) })
	})
}

// addSources gives a new version of a memory the sessions and subjects of its sources. A source that the old version
// also has may have been deleted, so its sessions and subjects are copied from the old version instead.
func (p *planner) addSources(n, old *pb.Node, path string) {
	r := n.Recording
	m := stored.Memory(n)
	keepsOld := false
	for _, id := range m.SourceIds {
		if slices.Contains(stored.Memory(old).GetSourceIds(), id) {
			keepsOld = true
			continue
		}
		s, err := stored.Decode(p.Snap.Graph.NodeByID(id))
		p.spend(len(s.Record.Wire), 0)
		if !p.OK(err) {
			return
		}
		if s.Node == nil || graph.Hidden(s.Type) && !slices.Contains([]pb.NodeType{Type, stored.MessageType, stored.DocumentType}, s.Type) {
			p.OK(&graph.Error{
				Kind: graph.NotFound, Field: path + "source_ids", ResourceType: "node", ResourceName: id,
				Message: path + "source_ids: Node not found: " + id,
			})
			return
		}
		p.RequireNode(id)
		m.SessionIds = append(m.SessionIds, stored.Memory(s.Node).GetSessionIds()...)
		if s.SessionId != "" {
			m.SessionIds = append(m.SessionIds, s.SessionId)
			p.RequireNode(s.SessionId) // a merge deletes it
			s, err = stored.Decode(p.Snap.Graph.NodeAt(s.Record.Session))
			p.OK(err)
		}
		digests, err := p.Snap.Digester().Of(p.Snap.Graph, s)
		p.OK(err)
		r.SubjectDigests = append(r.SubjectDigests, digests...)
		subject.AddNames(n, s.GetRecording().GetOwnership().GetUsers())
	}
	if keepsOld {
		m.SessionIds = append(m.SessionIds, stored.Memory(old).SessionIds...)
	}
	slices.Sort(m.SessionIds)
	slices.SortFunc(r.SubjectDigests, bytes.Compare)
	m.SessionIds = slices.Compact(m.SessionIds)
	r.SubjectDigests = slices.CompactFunc(r.SubjectDigests, bytes.Equal)
	if len(r.SubjectDigests) > maxSubjectDigests {
		p.OK(graph.Invalidf(path+"source_ids", "lead to %d distinct metadata entries, at most %d", len(r.SubjectDigests), maxSubjectDigests))
	}
	if keepsOld {
		p.inherit(n, old)
	}
	p.OK(graph.Moved(graph.CheckMemory(m), "", path))
}

// A Removal collects the deletions of one command.
type Removal struct {
	logpb.WriteRecords
	bytes int
}

// Add adds a memory and reports whether the command is full. If ifUnchanged is set, a concurrent write refuses the command.
func (r *Removal) Add(s stored.Node, ifUnchanged bool) (full bool) {
	if ifUnchanged {
		r.Nodes = append(r.Nodes, &logpb.NodeCondition{Id: s.Id, Digest: graph.NodeDigest(s.Record)})
	}
	r.Writes = append(r.Writes, txn.Delete(s.Id))
	r.bytes += len(s.Record.Wire)
	return len(r.Writes) == 250 || r.bytes > graph.MaxRequestBytes
}
