// Package records builds the chats and the templates of an import. Every message is valid and has a deterministic id.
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

// A Batch holds one chat, some events, a list of templates, or a part of an export.
type Batch struct {
	Shared       []*pb.Node // templates
	Nodes        []*pb.Node // the session and then the messages of Chat, or the nodes of an export
	Edges        []*pb.Edge // of templates or an export
	Where        string     // the position in the file
	Lines        []int      // of the nodes and then the edges of an export
	Events       []Event    // sent in place of Chat, unless an earlier import has stored that
	Conversation Conversation
	Chat         *Chat
}

// A Conversation identifies the stored session that the records may continue.
type Conversation struct {
	// ID is the application's id, or "".
	ID string
	// Users begins with the user of the session.
	Users []string
	// Excerpt is set if the file may lack earlier messages, as a table of one day does.
	Excerpt bool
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
	// loose has the templates.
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
	// ExportID is the id of a conversation in the export of a chat application.
	ExportID string
	// Content identifies a session without a key within an item that is the whole file: for example, its first row.
	Content []byte
	// Continues, if set, is the stored session that gives this one its identity, in place of ID, Key and Content.
	Continues *FileSession
	// Conversation has the users of the messages. Without any, Metadata names the user.
	Conversation Conversation
	Created      *timestamppb.Timestamp
	// Metadata is added as far as it fits, in order; see Flatten.
	Metadata []Pair
	// Model, Temperature and Tools are what prompts and responses that name none have.
	Model       string
	Temperature *float64
	Tools       []string
}

// A Session is a session that is being written.
type Session struct {
	*Builder
	Spec     SessionSpec
	identity []string
	// keyed is set if other files may describe the same session.
	keyed  bool
	Record *pb.Session
	Graph  Batch
	Last   *PromptRef
	start  *PromptRef
	counts map[string]int
	// Texts has the first lines of the first Indexed turns; see conversation.HasText.
	Texts   map[string]bool
	Indexed int
}

// NewSession begins a session. Several may be open at the same time.
func (s *Builder) NewSession(spec SessionSpec) *Session {
	one := &Session{Builder: s, Spec: spec, counts: make(map[string]int)}
	one.Record = &pb.Session{IsActive: true, CreatedAt: spec.Created, Metadata: map[string]string{FormatKey: s.FormatName}}
	chat := &Chat{Session: one.Record}
	if lower, ok := UUIDText(spec.ID); ok && len(spec.Key) == 0 {
		one.Spec.Key = []string{"id", lower}
	}
	one.keyed = len(one.Spec.Key) > 0
	switch {
	case spec.Continues != nil:
		one.identity = spec.Continues.identity
		chat.GrownTo = spec.Continues.grownTo
	case one.keyed:
		one.identity = append([]string{"key"}, one.Spec.Key...)
	default:
		if s.Err == nil {
			one.identity, chat.GrownTo, s.Err = s.Identities.Next(s.Mapping, spec.Content)
		}
		s.Index++
	}
	one.Record.Id = s.id(spec.ID, "session", one.identity...)
	one.nameUser()
	chat.ID = cmp.Or(one.Graph.Conversation.ID, spec.ExportID, spec.ID)
	chat.HasOwnID = one.keyed && one.Graph.Conversation.ID == ""
	chat.Users = one.Graph.Conversation.Users
	one.Graph.Chat = chat
	AddMetadata(one.Record.Metadata, WithPrivateMark(one.Spec.Metadata))
	one.Graph.Nodes = []*pb.Node{{Id: one.Record.Id, Type: pb.NodeType_NODE_TYPE_SESSION,
		NodeData: &pb.Node_Session{Session: one.Record}}}
	s.Sessions = append(s.Sessions, one)
	return one
}

func (s *Session) close() Batch {
	s.Graph.Chat.close()
	s.fillTimes()
	s.Graph.Chat.Offsets = s.offsets
	s.Graph.Chat.HasOneTime = s.hasOneTime()
	s.Graph.Where = s.Position("")
	return s.Graph
}

// hasOneTime reports whether several answers and all other messages have the time of the session, which is no table.
func (s *Session) hasOneTime() bool {
	answers := 0
	for _, t := range s.Graph.Chat.Turns {
		if t.Prompt != nil && CompareTimes(t.Time(), s.Record.CreatedAt) != 0 {
			return false
		}
		if t.Response != nil {
			answers++
		}
	}
	return answers > 1 && s.Record.CreatedAt != nil && !s.Graph.Conversation.Excerpt
}

// fillTimes gives each undated node the preceding time, or else the first time. Otherwise the server would use the time
// of the import.
func (s *Session) fillTimes() {
	now := s.Record.CreatedAt
	if now == nil && s.keyed {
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

// MaxSessionNodes bounds the nodes of one session in one file. A node takes about 2 KB of memory.
const MaxSessionNodes = 100_000

// add appends a node of the session, unless it breaks a rule.
func (s *Session) add(where string, n *pb.Node, texts ...string) Ref {
	if len(s.Graph.Nodes) > MaxSessionNodes {
		s.tooLong = s
	}
	if s.tooLong != nil || s.Err != nil {
		return Ref{}
	}
	n.SessionId = s.Record.Id
	n.Recording = &pb.Recording{}
	if err := Check(n, texts...); err != nil {
		s.Problem(s.Position(where), "%v", err)
		return Ref{}
	}
	s.Graph.Nodes = append(s.Graph.Nodes, n)
	return Ref{ID: n.Id, OK: true}
}

// A Ref names a record that was written.
type Ref struct {
	ID string
	// OK is false when the record was left out.
	OK bool
}
