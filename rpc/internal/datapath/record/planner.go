package record

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/facts"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A planner collects the writes of calls. Its reads see the snapshot and those writes.
type planner struct {
	*stored.Cache
	*keyed.Digester
	// txn is nil in a planner that only reads.
	txn  *txn.Txn
	snap *txn.Snapshot
	// key is the tenant's secret for digests.
	key []byte
	// facts is nil until [planner.archived] is called.
	facts *facts.View
	// isContended is as in [contention].
	isContended bool

	writes []*txn.Step
	// pending is the create or replace of each node that has one. Later changes are folded into it.
	pending map[string]*txn.Step
	// sealedParts has the parts of the nodes that [planner.seal] removed from pending. They get their chunks at the commit.
	sealedParts map[string]string
	// index has the lookup keys that planned nodes gained, oldest first, by session (empty across sessions) and by the
	// first half of the key.
	index map[[2]string][]indexed
	// reads caches the reads of the stored index.
	reads map[indexRead][]graph.Position
	// bytes estimates the size of the writes.
	bytes int
	// settings has the latest tool definitions and parameters, by their role.
	settings map[message.Role]setting
	// spans is nil until spanTexts is called.
	spans *stored.SpanReader
	// users caches usersOf for the sessions that are no condition of the plan.
	users map[string]subject.Users
	// policies are the retention policies, once hasPolicies is set.
	policies    []*logpb.RetentionPolicy
	hasPolicies bool

	// keys and sessions are what the plan read, and become its conditions.
	keys     map[string]graph.Position
	sessions map[string]*session

	// current and result belong to the call being planned.
	current *session
	result  *Result
	// newMessages are those of its messages that are stored for the first time.
	newMessages []newMessage
}

type indexed struct{ key, id string }

func newPlanner(t *txn.Txn, snap *txn.Snapshot) *planner {
	key := keyed.SecretOf(snap.Digester())
	return &planner{
		Cache: stored.NewCache(snap.Graph), Digester: keyed.New(key), txn: t, snap: snap, key: key, result: &Result{},
		pending: map[string]*txn.Step{}, index: map[[2]string][]indexed{}, keys: map[string]graph.Position{}, sessions: map[string]*session{},
		settings: map[message.Role]setting{}, reads: map[indexRead][]graph.Position{},
	}
}

// lookup yields the nodes of any session that have a key, newest first, from up to most index entries. The plan then
// depends on no node gaining the key.
func (p *planner) lookup(key []byte, most int) iter.Seq[*pb.Node] {
	return func(yield func(*pb.Node) bool) {
		existing := p.positions(0, key, most)
		p.keys[string(key)] = 0
		if len(existing) > 0 {
			p.keys[string(key)] = existing[0]
		}
		for _, planned := range slices.Backward(p.index[indexKey("", key)]) {
			if n := p.Node(planned.id); planned.key == string(key) && stored.HasKey(n, key) && !yield(n) {
				return
			}
		}
		for _, at := range existing {
			if n := p.NodeAt(at); stored.HasKey(n, key) && !yield(n) {
				return
			}
		}
	}
}

// An indexRead is a read of the lookup index.
type indexRead struct {
	session graph.Position
	prefix  string
	most    int
}

// positions returns up to most stored nodes whose key begins with a prefix, newest first. The calls of a batch repeat
// most reads: each resends the history of the last, and names the same session, agent and template.
func (p *planner) positions(session graph.Position, prefix []byte, most int) []graph.Position {
	read := indexRead{session, string(prefix), most}
	stored, ok := p.reads[read]
	if ok {
		return stored
	}
	for at, err := range p.snap.Graph.Lookup(session, prefix) {
		stored = append(stored, at)
		if !p.OK(err) || len(stored) == most {
			break
		}
	}
	slices.SortFunc(stored, func(a, b graph.Position) int { return cmp.Compare(b, a) })
	p.reads[read] = stored
	return stored
}

// maxCandidates bounds the nodes that are considered for a key which should have only one.
const maxCandidates = 64

// newest returns the newest node with a key, or nil.
func (p *planner) newest(key []byte) *pb.Node {
	for n := range p.lookup(key, maxCandidates) {
		return n
	}
	return nil
}

func indexKey(session string, key []byte) [2]string {
	return [2]string{session, string(key[:graph.LookupKeyBytes/2])}
}

// remember makes a version of a node what later reads see.
func (p *planner) remember(n *pb.Node) {
	keys, inSession := graph.LookupKeys(n)
	scope := ""
	if inSession {
		scope = n.SessionId
	}
	for _, key := range keys {
		if !stored.HasKey(p.Nodes[n.Id], key) {
			p.index[indexKey(scope, key)] = append(p.index[indexKey(scope, key)], indexed{string(key), n.Id})
		}
	}
	p.Nodes[n.Id] = n
}

// newNode returns a node of the current session that is not planned yet. The caller sets its data.
func (p *planner) newNode(t pb.NodeType) *pb.Node {
	return &pb.Node{Id: txn.NewID(), Type: t, SessionId: p.current.ID, Recording: &pb.Recording{}}
}

// nodeOverhead is the approximate size of a node without its texts.
const nodeOverhead = 256

// put plans to store a new node or a new version of one. parts, if not empty, becomes its attachment "parts".
func (p *planner) put(n *pb.Node, parts string) *txn.Step {
	graph.SetID(n, n.Id)
	w := p.pending[n.Id]
	switch {
	case w == nil && p.Nodes[n.Id] == nil:
		w = p.add(txn.Create(n))
	case w == nil:
		w = p.add(txn.Replace(n))
		w.Parts = p.sealedParts[n.Id]
		p.bytes += len(w.Parts)
	case w.GetCreate() != nil:
		w.Operation = &logpb.RecordWrite_Create{Create: n}
	default:
		w.Operation = &logpb.RecordWrite_Replace{Replace: n}
	}
	if n.SessionId == "" {
		w.Session = nil
	}
	if parts != "" {
		w.Parts = parts
		stored.DropAttachment(n, stored.PartsField)
	}
	p.pending[n.Id] = w
	p.remember(n)
	if n.Type == stored.ResponseType && p.current != nil {
		p.current.hasCall = true
	}
	p.bytes += nodeOverhead + len(parts) + proto.Size(stored.Span(n))
	for _, text := range stored.Texts(n) {
		p.bytes += len(text)
	}
	return w
}

func (p *planner) add(op *logpb.RecordWrite) *txn.Step {
	w := &txn.Step{RecordWrite: op}
	if p.current != nil {
		w.Session = &p.current.Guard
	}
	if n := len(p.writes); n > 0 { // the writes of a message end with its entry
		last := p.writes[n-1].GetCreate().GetType()
		w.Continued = last != stored.EntryType && last != stored.SpanType
	}
	p.writes = append(p.writes, w)
	return w
}

// link plans an edge from a node of the current session. Apply skips it if it exists.
func (p *planner) link(from, to string, t pb.EdgeType, properties map[string]string) {
	p.add(&logpb.RecordWrite{Operation: &logpb.RecordWrite_Link{Link: &pb.Edge{FromNodeId: from, ToNodeId: to, Type: t, Properties: properties}}})
}

func (p *planner) delete(id string) {
	p.add(txn.Delete(id))
	p.Nodes[id] = nil
}

// edit returns a copy of a node to change and put, or nil if there is none or a legal hold forbids changing it.
func (p *planner) edit(n *pb.Node) *pb.Node {
	if n == nil {
		return nil
	}
	if w := p.pending[n.Id]; p.current.held && (w == nil || w.GetCreate() == nil) {
		return nil
	}
	n = proto.CloneOf(n)
	n.Revision, n.Recording = 0, cmp.Or(n.Recording, &pb.Recording{})
	return n
}

// timeOf returns the time by which a node is listed. A planned node without one will get that of its commit.
func (p *planner) timeOf(n *pb.Node) time.Time {
	if ns := graph.Time(n); ns != 0 {
		return time.Unix(0, ns)
	}
	return p.snap.Now
}
