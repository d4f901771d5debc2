// Package records builds the sessions, nodes and edges of an import. Every record is valid and has a deterministic id.
// The package looks up stored sessions to recognize a file that has grown, but writes nothing to the server and depends
// on no format reader.
package records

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
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
)

// A Batch holds the records of one session, or a list of templates. Each record refers only to earlier ones.
type Batch struct {
	Shared       []*pb.Node // agents and templates
	Nodes        []*pb.Node // the session, then its members
	Edges        []*pb.Edge
	Keyed        bool    // other files may describe the same session
	Where        string  // the position in the file
	Lines        []int   // of the nodes and then the edges, if each has its own line
	GrownTo      string  // the digest of the file, if the session is stored under that of a shorter version
	Events       []Event // sent in place of the records, unless an earlier import has stored the session
	Conversation Conversation
	Chat         *Chat // nil unless the records are those of a session that was built message by message
}

// A Conversation identifies the stored session that the records may continue.
type Conversation struct {
	// ID is the application's id, or "".
	ID string
	// Users begins with the user of the session.
	Users []string
	// Excerpt is set if the file may lack earlier messages, as a table of one day does.
	Excerpt bool
	// UndatedStart is set if the first row has no time of its own.
	UndatedStart bool
}

// User returns the user of the session, or "".
func (c Conversation) User() string { return cmp.Or(c.Users...) }

// A Builder is the record builder of one file. Readers call its methods in the order in which things happened, and
// keep the handles that they return so as to refer to them.
//
// It promises that every record is one that the graph takes and changes nothing about: defaults are filled in, names that
// are too long are left out, metadata is cut to its limits, texts arrive byte for byte. A record that breaks a rule is
// reported with its position and left out, with its dependents; its handle is then not ok, and may be used all the same.
// Records are held until their item is read.
type Builder struct {
	Source input.File
	report func(where, format string, args ...any)
	yield  func(Batch) error
	Noted  func(where, format string, args ...any) // may be nil

	// AsCalls is set if the chats of one user are sent as calls.
	AsCalls bool

	Clock *Clock
	// ColumnOrder, if set, returns the order of day and month in a column of the file.
	ColumnOrder func(column string) DateOrder
	// Warn, if set, receives the warnings about ambiguous values.
	Warn      func(column, where, text string)
	notedOnce map[string]bool
	// checkedKeys are those that NoteLikelyUser has seen.
	checkedKeys IDSet
	Credentials Credentials
	// SearchedRows counts those that were searched for an unread latency or cost.
	SearchedRows int

	FormatName string // of the item
	Mapping    string // the version of the format's mapping, a part of each derived id
	where      string // of the item
	Digest     string // of the file, computed on first use
	Identities Identifier
	Index      int // counts the sessions of the file that have no key
	Sessions   []*Session
	// loose are templates and agents that no session uses.
	loose Batch
	// Given are the ids of the file that were kept, so that each is used once.
	Given map[string]bool
	// CallIDs are the response ids in the file, alone and with the digest of their first call.
	CallIDs IDSet
	Held    int // bytes of the file that were read since release
	// tooLong is a session with more than MaxSessionNodes nodes, which release reports and drops.
	tooLong *Session
	Err     error
	// offsets becomes Chat.Offsets.
	offsets Offsets
}

// NewBuilder returns the builder of a file. It passes problems to report, and finished sessions to yield.
func NewBuilder(source input.File, report func(where, format string, args ...any), yield func(Batch) error) *Builder {
	return &Builder{Source: source, report: report, yield: yield, Identities: Identifier{source: source},
		Given: make(map[string]bool)}
}

// Begin prepares for an item of a format.
func (s *Builder) Begin(formatName, mapping string, it *input.Item) {
	s.FormatName = formatName
	s.Mapping = mapping
	s.where = it.Where
	s.Identities.begin(it)
}

// End yields the records of the item.
func (s *Builder) End() error { return s.Release() }

// Release yields all sessions that were written so far; none of their handles may be used any more. Formats of whole files
// call it between sessions, since the values of a file that are read without it must fit into input.MaxItemBytes.
func (s *Builder) Release() error {
	if s.Err != nil {
		return s.Err
	}
	s.Held = 0
	sessions := s.Sessions
	s.Sessions = nil
	if long := s.tooLong; long != nil {
		s.tooLong, sessions = nil, nil
		s.Problem(long.Position(""), "has a session of more than %d messages and tool calls, which is the limit; %s",
			MaxSessionNodes, jsonsyntax.SplitAdvice)
	}
	for _, one := range sessions {
		if err := s.yield(one.close()); err != nil {
			return err
		}
	}
	return s.Finish()
}

// Finish yields what belongs to no session.
func (s *Builder) Finish() error {
	loose := s.loose
	s.loose = Batch{}
	if len(loose.Shared)+len(loose.Edges) == 0 {
		return nil
	}
	return s.yield(loose)
}

// Problem reports a skipped part of the file, and its position.
func (s *Builder) Problem(where, format string, args ...any) {
	if s.tooLong == nil && s.Err == nil {
		s.report(where, format, args...)
	}
}

// Objects yields each object of a list with its position, which is label and its number. It reports the other elements.
func (s *Builder) Objects(label string, list []json.RawMessage) iter.Seq2[string, jsonvalue.Fields] {
	return func(yield func(string, jsonvalue.Fields) bool) {
		for i, raw := range list {
			where := fmt.Sprintf("%s %d", label, i+1)
			if f, err := jsonvalue.ParseFields(raw); err != nil {
				s.Problem(where, "%v", err)
			} else if !yield(where, f) {
				return
			}
		}
	}
}

// Note reports something that is left out on purpose.
func (s *Builder) Note(where, format string, args ...any) {
	if s.Noted != nil {
		s.Noted(where, format, args...)
	}
}

// NoteOnce notes the first occurrence in a file of a kind of guess.
func (s *Builder) NoteOnce(kind, where, format string, args ...any) {
	if s.notedOnce == nil {
		s.notedOnce = map[string]bool{}
	}
	if !s.notedOnce[kind] {
		s.notedOnce[kind] = true
		s.Note(where, format, args...)
	}
}

// FileDigest is the SHA-256 of the file, in hex. The first call reads the file once more; a fault of the disk ends the
// reading at the end of the item.
func (s *Builder) FileDigest() string {
	if s.Digest == "" && s.Err == nil {
		s.Digest, s.Err = input.Digest(s.Source)
	}
	return s.Digest
}

// maxGiven bounds the ids of a file that are kept: so many are remembered, the later ones are derived.
const maxGiven = 1_000_000

// id returns the given id if it is a UUID that the file has not used before, or else one derived from kind and parts.
func (s *Builder) id(given, kind string, parts ...string) string {
	if lower, ok := UUIDText(given); ok && !s.Given[lower] && len(s.Given) < maxGiven {
		s.Given[lower] = true
		return lower
	}
	return DeriveID(s.Mapping, kind, parts...)
}

// A SessionSpec describes a session. Every field is optional.
type SessionSpec struct {
	// Where is the position in the file, for people; empty is that of the item.
	Where string
	// ID is the id that the file has; kept when it is a UUID.
	ID string
	// Key identifies the session independently of its file: the same key is the same session in every file that this
	// format reads, and every file must give the same record of it. Without ID and Key, a session is identified by its
	// content: see Identifier.
	Key []string
	// ExportID is the application's id of a conversation whose records are not matched by Conversation.ID.
	ExportID string
	// Content identifies a session without a key within an item that is the whole file: for example, its first row.
	Content []byte
	// Conversation has the users of the messages. Without any, Metadata names the user.
	Conversation Conversation
	Created      *timestamppb.Timestamp
	// Metadata is added as far as it fits, in order; see Flatten.
	Metadata []Pair
	// Model, Temperature (nil is 0.7) and Tools are what prompts and responses that name none have.
	Model       string
	Temperature *float64
	Tools       []string
}

// A Session is a session that is being written.
type Session struct {
	*Builder
	Spec     SessionSpec
	ordinal  int // among the sessions of the builder
	identity []string
	Record   *pb.Session
	Graph    Batch
	edges    map[string]bool
	Last     *PromptRef
	start    *PromptRef
	counts   map[string]int
	waiting  []*TemplateRef // system texts that no prompt has instantiated yet
	// Texts has the first lines of the texts of the first indexed nodes and shared nodes; see conversation.HasText.
	Texts   map[string]bool
	Indexed [2]int
}

// NewSession begins a session. Several may be open at the same time.
func (s *Builder) NewSession(spec SessionSpec) *Session {
	one := &Session{
		Builder: s, Spec: spec, ordinal: len(s.Sessions), edges: make(map[string]bool), counts: make(map[string]int),
	}
	one.Record = &pb.Session{IsActive: true, CreatedAt: spec.Created,
		Metadata: map[string]string{FormatKey: s.FormatName, VersionKey: importerVersion}}
	if lower, ok := UUIDText(spec.ID); ok && len(spec.Key) == 0 {
		one.Spec.Key = []string{"id", lower}
	}
	one.Graph.Keyed = len(one.Spec.Key) > 0
	if one.Graph.Keyed {
		one.identity = append([]string{"key"}, one.Spec.Key...)
	} else {
		if s.Err == nil {
			one.identity, one.Graph.GrownTo, s.Err = s.Identities.Next(s.Mapping, spec.Content)
		}
		one.Record.Metadata[IndexKey] = strconv.Itoa(s.Index)
		one.Record.Metadata[SourceKey] = s.FileDigest()[:min(16, len(s.FileDigest()))]
		s.Index++
	}
	one.Record.Id = s.id(spec.ID, "session", one.identity...)
	one.nameUser()
	one.Graph.Chat = &Chat{ID: cmp.Or(one.Graph.Conversation.ID, spec.ExportID, spec.ID), Session: one.Record}
	one.Graph.Chat.AsCalls = s.AsCalls && len(one.Graph.Conversation.Users) <= 1
	AddMetadata(one.Record.Metadata, WithPrivateMark(one.Spec.Metadata))
	one.Graph.Nodes = []*pb.Node{{Id: one.Record.Id, Type: pb.NodeType_NODE_TYPE_SESSION,
		NodeData: &pb.Node_Session{Session: one.Record}}}
	s.Sessions = append(s.Sessions, one)
	return one
}

// close returns the records. Templates that no prompt came for are instantiated from the last one.
func (s *Session) close() Batch {
	s.InstantiateWaiting(s.Last)
	s.fillTimes()
	s.Graph.Chat.Offsets = s.offsets
	s.Graph.Where = s.Position("")
	return s.Graph
}

// fillTimes gives each undated node the preceding time, or else the first time. Otherwise the server would use the time
// of the import.
func (s *Session) fillTimes() {
	now := s.Record.CreatedAt
	if now == nil && s.Graph.Keyed {
		return // other files give the same nodes, beside other times
	}
	var undated []**timestamppb.Timestamp
	for _, n := range s.Graph.Nodes {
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
		now = cmp.Or(*at, now)
		undated = append(undated, at)
		if now != nil {
			for _, at := range undated {
				*at = now
			}
			undated = undated[:0]
		}
	}
}

// Verbatim passes records on that are complete: Nodes, then Edges.
func (s *Builder) Verbatim(g Batch) error { return s.yield(g) }

// Metadata adds entries to the session's metadata, as far as they fit.
func (s *Session) Metadata(pairs ...Pair) { AddMetadata(s.Record.Metadata, WithPrivateMark(pairs)) }

// Position is where for reports, that of the session when empty.
func (s *Session) Position(where string) string {
	switch {
	case where != "":
		return where
	case s.Spec.Where != "":
		return s.Spec.Where
	default:
		return s.where
	}
}

// nodeID is the id of a node: the one given, else from the session's identity and the key, or the number among its kind.
func (s *Session) nodeID(given, kind string, key []string) string {
	if len(key) == 0 {
		key = []string{"#" + strconv.Itoa(s.counts[kind])}
		s.counts[kind]++
	}
	return s.id(given, kind, append(s.identity[:len(s.identity):len(s.identity)], key...)...)
}

// Check validates a record against the graph's own rules, and against what a message cannot carry.
func Check(n *pb.Node, texts ...string) error {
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

// MaxSessionNodes bounds the nodes of one session in one file. With its edges, a node takes about 2 KB of memory.
const MaxSessionNodes = 100_000

// add appends a node of the session, with its BELONGS_TO edge, unless it breaks a rule or its id is taken.
func (s *Session) add(where string, n *pb.Node, texts ...string) Ref {
	if len(s.Graph.Nodes) > MaxSessionNodes {
		s.tooLong = s
	}
	if s.tooLong != nil || s.Err != nil {
		return Ref{}
	}
	n.SessionId = s.Record.Id
	if err := Check(n, texts...); err != nil {
		s.Problem(s.Position(where), "%v", err)
		return Ref{}
	}
	s.Graph.Nodes = append(s.Graph.Nodes, n)
	r := Ref{ID: n.Id, session: s, OK: true}
	s.link(EdgeSpec{Kind: pb.EdgeType_EDGE_TYPE_BELONGS_TO, From: r, To: Ref{ID: s.Record.Id, session: s, OK: true}})
	return r
}

// A Ref names a record that was written.
type Ref struct {
	ID      string
	session *Session // nil for agents and templates
	// OK is false when the record was left out; edges to it are left out, too.
	OK bool
}
