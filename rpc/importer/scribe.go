package importer

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"strconv"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// A recordBatch holds the records of one session, or a list of templates. Each record refers only to earlier ones.
type recordBatch struct {
	Shared  []*pb.Node // agents and templates
	Nodes   []*pb.Node // the session, then its members
	Edges   []*pb.Edge
	Keyed   bool    // other files may describe the same session
	Where   string  // the position in the file
	Lines   []int   // of the nodes and then the edges, if each has its own line
	grownTo string  // the digest of the file, if the session is stored under that of a shorter version
	events  []event // sent in place of the records, unless an earlier import has stored the session
}

// A scribe is the record builder of one file. Readers call its methods in the order in which things happened, and
// keep the handles that they return so as to refer to them.
//
// It promises that every record is one that the graph takes and changes nothing about: defaults are filled in, names that
// are too long are left out, metadata is cut to its limits, texts arrive byte for byte. A record that breaks a rule is
// reported with its position and left out, with its dependents; its handle is then not ok, and may be used all the same.
// Records are held until their item is read.
type scribe struct {
	source inputFile
	report func(where, format string, args ...any)
	yield  func(recordBatch) error
	noted  func(where, format string, args ...any) // may be nil

	clock     *clock
	notedOnce map[string]bool

	formatName string // of the item
	mapping    string // the version of the format's mapping, a part of each derived id
	where      string // of the item
	digest     string // of the file, computed on first use
	identities identifier
	index      int // counts the sessions of the file that have no key
	sessions   []*session
	// loose are templates and agents that no session uses.
	loose recordBatch
	// given are the ids of the file that were kept, so that each is used once.
	given map[string]bool
	// callIDs are the response ids in the file, alone and with the digest of their first call.
	callIDs idSet
	held    int // bytes of the file that were read since release
	// tooLong is a session with more than maxSessionNodes nodes, which release reports and drops.
	tooLong *session
	err     error
}

func newScribe(source inputFile, report func(where, format string, args ...any), yield func(recordBatch) error) *scribe {
	return &scribe{source: source, report: report, yield: yield, identities: identifier{source: source}, given: make(map[string]bool)}
}

// begin prepares for an item of a format.
func (s *scribe) begin(formatName, mapping string, it *item) {
	s.formatName = formatName
	s.mapping = mapping
	s.where = it.where
	s.identities.begin(it)
}

// end yields the records of the item.
func (s *scribe) end() error { return s.release() }

// release yields all sessions that were written so far; none of their handles may be used any more. Formats of whole files
// call it between sessions, since the values of a file that are read without it must fit into maxItemBytes.
func (s *scribe) release() error {
	if s.err != nil {
		return s.err
	}
	s.held = 0
	sessions := s.sessions
	s.sessions = nil
	if long := s.tooLong; long != nil {
		s.tooLong, sessions = nil, nil
		s.problem(long.position(""), "has a session of more than %d messages and tool calls, which is the limit; %s", maxSessionNodes, jsonsyntax.SplitAdvice)
	}
	for _, one := range sessions {
		if err := s.yield(one.close()); err != nil {
			return err
		}
	}
	return s.finish()
}

// finish yields what belongs to no session.
func (s *scribe) finish() error {
	loose := s.loose
	s.loose = recordBatch{}
	if len(loose.Shared)+len(loose.Edges) == 0 {
		return nil
	}
	return s.yield(loose)
}

// problem reports what was left out of the file, and where in it.
func (s *scribe) problem(where, format string, args ...any) {
	if s.tooLong == nil && s.err == nil {
		s.report(where, format, args...)
	}
}

// objects yields each object of a list with its position, which is label and its number. It reports the other elements.
func (s *scribe) objects(label string, list []json.RawMessage) iter.Seq2[string, jsonvalue.Fields] {
	return func(yield func(string, jsonvalue.Fields) bool) {
		for i, raw := range list {
			where := fmt.Sprintf("%s %d", label, i+1)
			if f, err := jsonvalue.ParseFields(raw); err != nil {
				s.problem(where, "%v", err)
			} else if !yield(where, f) {
				return
			}
		}
	}
}

// note reports something that is left out on purpose.
func (s *scribe) note(where, format string, args ...any) {
	if s.noted != nil {
		s.noted(where, format, args...)
	}
}

// noteOnce notes the first occurrence in a file of a kind of guess.
func (s *scribe) noteOnce(kind, where, format string, args ...any) {
	if s.notedOnce == nil {
		s.notedOnce = map[string]bool{}
	}
	if !s.notedOnce[kind] {
		s.notedOnce[kind] = true
		s.note(where, format, args...)
	}
}

// fileDigest is the SHA-256 of the file, in hex. The first call reads the file once more; a fault of the disk ends the
// reading at the end of the item.
func (s *scribe) fileDigest() string {
	if s.digest == "" && s.err == nil {
		s.digest, s.err = digest(s.source)
	}
	return s.digest
}

// maxGiven bounds the ids of a file that are kept: so many are remembered, the later ones are derived.
const maxGiven = 1_000_000

// id is the id that the file gives when it is a UUID that was not used before in it, else derived from kind and parts.
func (s *scribe) id(given, kind string, parts ...string) string {
	if lower, ok := uuidText(given); ok && !s.given[lower] && len(s.given) < maxGiven {
		s.given[lower] = true
		return lower
	}
	return derive(s.mapping, kind, parts...)
}

// A sessionSpec says what a session is. Everything may be left out.
type sessionSpec struct {
	// where is the position in the file, for people; empty is that of the item.
	where string
	// id is the id that the file has; kept when it is a UUID.
	id string
	// key identifies the session independently of its file: the same key is the same session in every file that
	// this format reads, and every file must give the same record of it. Without id and key a session is known by its
	// content: see identifier.
	key []string
	// content identifies a session without a key among those of an item that is the whole file: its first row, say.
	content []byte
	created *timestamppb.Timestamp
	// metadata is added as far as it fits, in order; see flatten.
	metadata []pair
	// model, temperature (nil is 0.7) and tools are what prompts and responses that name none have.
	model       string
	temperature *float64
	tools       []string
}

// A session is a session that is being written.
type session struct {
	*scribe
	spec     sessionSpec
	ordinal  int // among the sessions of the builder
	identity []string
	rec      *pb.Session
	graph    recordBatch
	edges    map[string]bool
	last     *promptRef
	start    *promptRef
	counts   map[string]int
	waiting  []*templateRef // system texts that no prompt has instantiated yet
	// texts has the first lines of the texts of the first indexed nodes and shared nodes; see hasText.
	texts   map[string]bool
	indexed [2]int
}

// session begins a session. Several may be open at the same time.
func (s *scribe) session(spec sessionSpec) *session {
	one := &session{scribe: s, spec: spec, ordinal: len(s.sessions), edges: make(map[string]bool), counts: make(map[string]int)}
	one.rec = &pb.Session{IsActive: true, CreatedAt: spec.created, Metadata: map[string]string{formatKey: s.formatName, versionKey: importerVersion}}
	if lower, ok := uuidText(spec.id); ok && len(spec.key) == 0 {
		one.spec.key = []string{"id", lower}
	}
	one.graph.Keyed = len(one.spec.key) > 0
	if one.graph.Keyed {
		one.identity = append([]string{"key"}, one.spec.key...)
	} else {
		if s.err == nil {
			one.identity, one.graph.grownTo, s.err = s.identities.next(s.mapping, spec.content)
		}
		one.rec.Metadata[indexKey] = strconv.Itoa(s.index)
		one.rec.Metadata[sourceKey] = s.fileDigest()[:min(16, len(s.fileDigest()))]
		s.index++
	}
	one.rec.Id = s.id(spec.id, "session", one.identity...)
	addMetadata(one.rec.Metadata, spec.metadata)
	one.graph.Nodes = []*pb.Node{{Id: one.rec.Id, Type: pb.NodeType_NODE_TYPE_SESSION, NodeData: &pb.Node_Session{Session: one.rec}}}
	s.sessions = append(s.sessions, one)
	return one
}

// close returns the records. Templates that no prompt came for are instantiated from the last one.
func (s *session) close() recordBatch {
	s.instantiateWaiting(s.last)
	s.fillTimes()
	s.graph.Where = s.position("")
	return s.graph
}

// fillTimes gives each undated node the time before it, or else the first one. The server would give it the time of the import.
func (s *session) fillTimes() {
	now := s.rec.CreatedAt
	if now == nil && s.graph.Keyed {
		return // other files give the same nodes, beside other times
	}
	var undated []**timestamppb.Timestamp
	for _, n := range s.graph.Nodes {
		var at **timestamppb.Timestamp
		switch d := n.NodeData.(type) {
		case *pb.Node_Prompt:
			at = &d.Prompt.Timestamp
		case *pb.Node_Response:
			at = &d.Response.Timestamp
		case *pb.Node_ToolInvocation:
			at = &d.ToolInvocation.Timestamp
		default:
			continue
		}
		now, undated = cmp.Or(*at, now), append(undated, at)
		if now != nil {
			for _, at := range undated {
				*at = now
			}
			undated = undated[:0]
		}
	}
}

// verbatim passes records on that are complete: Nodes, then Edges.
func (s *scribe) verbatim(g recordBatch) error { return s.yield(g) }

// metadata adds entries to the session's metadata, as far as they fit.
func (s *session) metadata(pairs ...pair) { addMetadata(s.rec.Metadata, pairs) }

// position is where for reports, that of the session when empty.
func (s *session) position(where string) string {
	switch {
	case where != "":
		return where
	case s.spec.where != "":
		return s.spec.where
	default:
		return s.where
	}
}

// nodeID is the id of a node: the one given, else from the session's identity and the key, or the number among its kind.
func (s *session) nodeID(given, kind string, key []string) string {
	if len(key) == 0 {
		key = []string{"#" + strconv.Itoa(s.counts[kind])}
		s.counts[kind]++
	}
	return s.id(given, kind, append(s.identity[:len(s.identity):len(s.identity)], key...)...)
}

// check validates a record against the graph's own rules, and against what a message cannot carry.
func check(n *pb.Node, texts ...string) error {
	for _, t := range texts {
		if !utf8.ValidString(t) {
			return fmt.Errorf("is not valid UTF-8")
		}
	}
	if n.Recording != nil { // its texts may be long
		return graph.CheckRecorded(n)
	}
	return graph.CheckNode("", n)
}

// maxSessionNodes bounds the nodes of one session in one file. With its edges, a node takes about 2 KB of memory.
const maxSessionNodes = 100_000

// add appends a node of the session, with its BELONGS_TO edge, unless it breaks a rule or its id is taken.
func (s *session) add(where string, n *pb.Node, texts ...string) ref {
	if len(s.graph.Nodes) > maxSessionNodes {
		s.tooLong = s
	}
	if s.tooLong != nil || s.err != nil {
		return ref{}
	}
	n.SessionId = s.rec.Id
	if err := check(n, texts...); err != nil {
		s.problem(s.position(where), "%v", err)
		return ref{}
	}
	s.graph.Nodes = append(s.graph.Nodes, n)
	r := ref{id: n.Id, session: s, ok: true}
	s.link(edgeSpec{kind: pb.EdgeType_EDGE_TYPE_BELONGS_TO, from: r, to: ref{id: s.rec.Id, session: s, ok: true}})
	return r
}

// A ref names a record that was written.
type ref struct {
	id      string
	session *session // nil for agents and templates
	// ok is false when the record was left out; edges to it are left out, too.
	ok bool
}
