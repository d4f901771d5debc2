package txn

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/keyed"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// A Draft is a [Plan] that is being made. Its reads are cached, see the snapshot and the planned writes, and become the
// plan's conditions where they say so. After the first error it finds nothing, and keeps that error.
type Draft struct {
	*stored.Cache
	// Txn is nil in a draft that runs no plugins.
	Txn   *Txn
	Snap  *Snapshot
	Steps []*Step
	// Bytes estimates the size of the steps.
	Bytes int
	// Remnants holds the view of recorded.RemnantsOf, which has its own caches.
	Remnants graph.View

	// puts has the create or replace of each node that has one. Later changes are folded into it.
	puts map[string]*Step
	// sealedParts has the parts of the nodes that [Draft.Seal] removed from puts. They get their chunks at the commit.
	sealedParts map[string]string
	// plannedKeys is oldest first within each group.
	plannedKeys map[keyGroup][]plannedKey

	// The conditions of the plan.
	keys     map[string]graph.Position
	sessions map[string]*Session
	nodes    []*logpb.NodeCondition
	unerased map[string]bool

	// Caches of reads.
	indexReads  map[indexRead][]graph.Position
	arguments   map[string]*Arguments
	users       map[string]subject.Users
	digests     *keyed.Digester
	spanTexts   *stored.SpanReader
	policies    []*logpb.RetentionPolicy
	hasPolicies bool
}

// NewDraft begins a plan against a snapshot.
func NewDraft(t *Txn, snap *Snapshot) *Draft {
	return &Draft{
		Cache:       stored.NewCache(snap.Graph),
		Txn:         t,
		Snap:        snap,
		Remnants:    snap.Graph,
		puts:        map[string]*Step{},
		plannedKeys: map[keyGroup][]plannedKey{},
		keys:        map[string]graph.Position{},
		sessions:    map[string]*Session{},
		unerased:    map[string]bool{},
		indexReads:  map[indexRead][]graph.Position{},
		arguments:   map[string]*Arguments{},
	}
}

// Draft returns a draft for code that has no transaction, and so runs no plugins.
func (st *Snapshot) Draft() *Draft { return NewDraft(nil, st) }

// ViewDraft calls read with a draft of a linearizable snapshot. Nothing is committed.
func ViewDraft(ctx context.Context, e *Engine, read func(*Draft) error) error {
	st, err := e.OpenCurrentSnapshot(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	st.Now = e.Clock()
	d := NewDraft(&Txn{engine: e, ctx: ctx}, st)
	if err := read(d); err != nil {
		return err
	}
	return d.Err
}

// RunDraft commits what a function plans. It does nothing if apply refuses to change the sessions.
func RunDraft(t *Txn, plan func(*Draft)) error {
	_, err := t.Run(func(snap *Snapshot) (*Plan, error) {
		d := NewDraft(t, snap)
		plan(d)
		return d.Plan(), d.Err
	})
	if HasReason(err, graph.ReasonNotRearranged, graph.ReasonHeld) {
		return nil
	}
	return err
}

// Plan returns what has been planned, with its conditions.
func (d *Draft) Plan() *Plan {
	plan := &Plan{Steps: d.Steps, Nodes: d.nodes}
	for _, key := range slices.Sorted(maps.Keys(d.keys)) {
		plan.Keys = append(plan.Keys, &logpb.KeyCondition{Key: []byte(key), Newest: uint64(d.keys[key])})
	}
	for _, id := range slices.Sorted(maps.Keys(d.sessions)) {
		plan.Sessions = append(plan.Sessions, &d.sessions[id].Guard)
	}
	for _, key := range slices.Sorted(maps.Keys(d.unerased)) {
		plan.unerased = append(plan.unerased, []byte(key))
		plan.readAt = d.Snap.System().Applied
	}
	return plan
}

// NewNode returns a member of a session that is not planned yet. The caller sets its data.
func NewNode(sessionID string, t pb.NodeType) *pb.Node {
	return &pb.Node{Id: NewID(), Type: t, SessionId: sessionID, Recording: &pb.Recording{}}
}

// Edit returns a copy of a node to change and put, or nil if there is none or a legal hold forbids changing it.
func (d *Draft) Edit(n *pb.Node) *pb.Node {
	if n == nil {
		return nil
	}
	put := d.puts[n.Id]
	isNew := put != nil && put.GetCreate() != nil
	if s := d.Session(n.SessionId); s != nil && s.Held && !isNew {
		return nil
	}
	n = proto.CloneOf(n)
	n.Revision = 0
	n.Recording = cmp.Or(n.Recording, &pb.Recording{})
	return n
}

// NodeOverhead is the approximate size of a node without its texts.
const NodeOverhead = 256

// Put plans to store a new node or a new version of one. parts, if not empty, becomes its attachment "parts".
func (d *Draft) Put(n *pb.Node, parts string) *Step {
	graph.SetID(n, n.Id)
	session := d.Session(n.SessionId)
	step := d.puts[n.Id]
	switch {
	case step == nil && d.Nodes[n.Id] == nil:
		step = d.add(session, Create(n))
	case step == nil:
		step = d.add(session, Replace(n))
		step.Parts = d.sealedParts[n.Id]
		d.Bytes += len(step.Parts)
	case step.GetCreate() != nil:
		step.Operation = &logpb.RecordWrite_Create{Create: n}
	default:
		step.Operation = &logpb.RecordWrite_Replace{Replace: n}
	}
	if parts != "" {
		step.Parts = parts
		stored.DropAttachment(n, stored.PartsField)
	}
	d.puts[n.Id] = step
	d.Remember(n)
	if n.Type == stored.ResponseType && session != nil {
		session.HasCall = true
	}
	d.Bytes += NodeOverhead + len(parts) + graph.EncodedSize(stored.Span(n))
	for _, text := range stored.Texts(n) {
		d.Bytes += len(text)
	}
	return step
}

// StepOf returns the step into which a further put of a node would be folded, or nil.
func (d *Draft) StepOf(id string) *Step { return d.puts[id] }

// Link plans an edge from a node that the draft has read or put. Apply skips it if it exists.
func (d *Draft) Link(from, to string, t pb.EdgeType, properties map[string]string) {
	edge := &pb.Edge{FromNodeId: from, ToNodeId: to, Type: t, Properties: properties}
	d.add(d.Session(d.Nodes[from].GetSessionId()), &logpb.RecordWrite{Operation: &logpb.RecordWrite_Link{Link: edge}})
}

// Delete plans the deletion of a node. The draft must have read it, unless it is outside any session.
func (d *Draft) Delete(id string) {
	d.add(d.Session(d.Nodes[id].GetSessionId()), Delete(id))
	d.Nodes[id] = nil
}

// Rearrange plans to move or remove members of a session.
func (d *Draft) Rearrange(op *logpb.Rearrange) {
	d.add(d.Session(op.SessionId), &logpb.RecordWrite{Operation: &logpb.RecordWrite_Rearrange{Rearrange: op}})
}

// add plans a write to a session, which may be nil.
func (d *Draft) add(session *Session, write *logpb.RecordWrite) *Step {
	step := &Step{RecordWrite: write}
	if session != nil {
		step.Session = &session.Guard
	}
	if n := len(d.Steps); n > 0 { // the writes of a message end with its entry
		last := d.Steps[n-1].GetCreate().GetType()
		step.Continued = last != stored.EntryType && last != stored.SpanType
	}
	d.Steps = append(d.Steps, step)
	return step
}

// Append plans a write as it is. Later reads do not see it, and it adds no condition.
func (d *Draft) Append(write *logpb.RecordWrite) *Step {
	step := &Step{RecordWrite: write}
	d.Steps = append(d.Steps, step)
	return step
}

// Seal keeps later changes from being folded into the writes so far. Events, the properties of automatic edges and the
// effect of a legal hold are then those of separate commits.
func (d *Draft) Seal() {
	if d.sealedParts == nil {
		d.sealedParts = map[string]string{}
	}
	for id, step := range d.puts {
		d.sealedParts[id] = step.Parts
	}
	clear(d.puts)
}

// KeepTogether asks for all writes to be in one command.
func (d *Draft) KeepTogether() {
	for _, step := range d.Steps {
		step.Continued = true
	}
}

// RequireOneCommand keeps the writes together, and drops them if they do not fit into a command.
func (d *Draft) RequireOneCommand() {
	d.KeepTogether()
	if d.ConditionBytes()+StepBytes(d.Steps) > MaxCommandBytes {
		d.Steps = nil
	}
}

// RequireNode makes the plan depend on the existence of a node.
func (d *Draft) RequireNode(id string) { d.nodes = append(d.nodes, &logpb.NodeCondition{Id: id}) }

// RequireUnchanged makes the plan depend on the exact state of a node.
func (d *Draft) RequireUnchanged(id string, rec graph.NodeRecord) {
	d.nodes = append(d.nodes, &logpb.NodeCondition{Id: id, Digest: graph.NodeDigest(rec)})
}

// DropConditions makes a draft without writes independent of what it has read so far.
func (d *Draft) DropConditions() {
	clear(d.keys)
	clear(d.sessions)
	d.nodes = nil
}

// ConditionBytes returns an upper bound of the size of the plan's conditions.
func (d *Draft) ConditionBytes() int {
	return NodeOverhead*(len(d.sessions)+len(d.nodes)) + 2*graph.LookupKeyBytes*(len(d.keys)+len(d.unerased))
}

// Reads returns the number of stored nodes and index ranges that the draft has read.
func (d *Draft) Reads() int { return len(d.Nodes) - len(d.puts) + len(d.indexReads) }

// TimeOf returns the time by which a node is listed. A planned node without a time will get the time of its commit, so
// TimeOf returns the current time for it.
func (d *Draft) TimeOf(n *pb.Node) time.Time {
	if ns := graph.Time(n); ns != 0 {
		return time.Unix(0, ns)
	}
	return d.Snap.Now
}

// StepBytes returns the size of some writes in a command.
func StepBytes(steps []*Step) (size int) {
	for _, s := range steps {
		size += graph.EncodedSize(s.RecordWrite) + len(s.Parts) + EntryOverhead
	}
	return size
}

// Digests returns the tenant's digester for calls.
func (d *Draft) Digests() *keyed.Digester {
	if d.digests == nil {
		d.digests = keyed.New(keyed.SecretOf(d.Snap.Digester()))
	}
	return d.digests
}

// Policies returns the tenant's retention policies.
func (d *Draft) Policies() []*logpb.RetentionPolicy {
	if !d.hasPolicies {
		policies, err := d.Snap.Policies()
		d.hasPolicies = d.OK(err)
		d.policies = policies
	}
	return d.policies
}

// SpanTexts returns a reader of the texts that spans share. The reader returns no errors, because the draft keeps them.
func (d *Draft) SpanTexts() *stored.SpanReader {
	if d.spanTexts == nil {
		d.spanTexts = &stored.SpanReader{Read: func(id string) (*pb.Node, error) { return d.Node(id), nil }}
	}
	return d.spanTexts
}

// ForgetSpanTexts must follow a change of a span's text.
func (d *Draft) ForgetSpanTexts() { d.spanTexts = nil }
