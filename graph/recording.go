package graph

import (
	"crypto/sha256"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/internal/fastpb"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// The hidden node types. They have a recording and no node_data, emit no events, and are left out of queries and counts
// that do not name their type.
const (
	storedMessage    = pb.NodeType_NODE_TYPE_MESSAGE
	contextEntry     = pb.NodeType_NODE_TYPE_CONTEXT_ENTRY
	chunk            = pb.NodeType_NODE_TYPE_CHUNK
	pending          = pb.NodeType_NODE_TYPE_PENDING
	memory           = pb.NodeType_NODE_TYPE_MEMORY
	checkpoint       = pb.NodeType_NODE_TYPE_CHECKPOINT
	checkpointBlob   = pb.NodeType_NODE_TYPE_CHECKPOINT_BLOB
	span             = pb.NodeType_NODE_TYPE_SPAN
	document         = pb.NodeType_NODE_TYPE_DOCUMENT
	extraction       = pb.NodeType_NODE_TYPE_EXTRACTION
	extractionBudget = pb.NodeType_NODE_TYPE_EXTRACTION_BUDGET
	quarantine       = pb.NodeType_NODE_TYPE_QUARANTINE
	media            = pb.NodeType_NODE_TYPE_MEDIA
	archivedFacts    = pb.NodeType_NODE_TYPE_ARCHIVED_FACTS
	dailyTotal       = pb.NodeType_NODE_TYPE_DAILY_TOTAL
	foldedDigests    = pb.NodeType_NODE_TYPE_FOLDED_DIGESTS
	scoreDefinition  = pb.NodeType_NODE_TYPE_SCORE_DEFINITION
	scoreRule        = pb.NodeType_NODE_TYPE_SCORE_RULE
	alert            = pb.NodeType_NODE_TYPE_ALERT
	undecided        = pb.NodeType_NODE_TYPE_UNDECIDED
	removalMarks     = pb.NodeType_NODE_TYPE_REMOVAL_MARKS
)

var hiddenTypes = append([]pb.NodeType{
	storedMessage, contextEntry, chunk, pending, memory, checkpoint, checkpointBlob, span, document,
}, typesPlaced(inSession, inTenant, eitherPlace)...)

// Hidden reports whether a node type has a recording in place of node_data.
func Hidden(t pb.NodeType) bool { return slices.Contains(hiddenTypes, t) }

// CountListed is [View.CountNodes] for all types that are not hidden.
func CountListed(v View, session Position) (int64, error) {
	total, err := v.CountNodes(session, 0)
	for _, t := range hiddenTypes {
		if err != nil {
			return 0, err
		}
		var hidden int64
		hidden, err = v.CountNodes(session, t)
		total -= hidden
	}
	return total, err
}

// Limits of a recording.
const (
	// LookupKeyBytes is the length of a lookup key and of a message digest.
	LookupKeyBytes = 16
	// MaxLookupKeys bounds each list of lookup keys.
	MaxLookupKeys = 32
	// MaxContextMessages bounds a context, with what it inherits from earlier calls.
	MaxContextMessages = 100_000
	// maxRecordingBytes bounds a recording without its text, so that the largest node still fits into a reply.
	maxRecordingBytes = 1_000_000
)

// EntryKey returns the lookup key of a context entry. Its first half depends only on the digest.
func EntryKey(digest []byte, parentID string) []byte {
	parent := sha256.Sum256([]byte(parentID))
	return slices.Concat(digest[:LookupKeyBytes/2], parent[:LookupKeyBytes/2])
}

// SharersKey returns the lookup key of the spans that share text with the span in a node.
func SharersKey(nodeID string) []byte {
	sum := sha256.Sum256([]byte("sharers of " + nodeID))
	return sum[:LookupKeyBytes]
}

// checkNoSharer refuses the deletion of a span whose text a later one needs.
func (c *Change) checkNoSharer(base NodeRecord, id string) error {
	for at, err := range c.Tx.Lookup(0, SharersKey(id)) {
		if err != nil {
			return err
		}
		rec, found, err := c.Tx.NodeAt(at)
		if err != nil {
			return err
		}
		if !found || rec.Session != base.Session {
			continue
		}
		n, err := rec.Node()
		if err != nil {
			return err
		}
		if n.GetRecording().GetSpan().GetShared().GetBaseId() == id {
			return invalid("node_id", "%s is a span whose text the span %s repeats: delete that first, or the session", id, n.Id)
		}
	}
	return nil
}

// LookupKeys returns the keys under which a node is indexed. inSession means that they are scoped to its session.
func LookupKeys(n *pb.Node) (keys [][]byte, inSession bool) {
	r := n.GetRecording()
	if e := r.GetEntry(); n.GetType() == contextEntry && len(e.GetDigest()) == LookupKeyBytes {
		return [][]byte{EntryKey(e.Digest, e.ParentId)}, true
	}
	if f := r.GetArchivedFacts(); f != nil {
		return remnantsKeys(f), false
	}
	if f := r.GetFoldedDigests(); f != nil { // only the server writes them, and each once
		return f.Keys, false
	}
	if m := r.GetRemovalMarks(); m != nil { // likewise
		return m.Keys, false
	}
	for _, key := range slices.Concat(r.GetKeys(), r.GetSessionKeys(), memoryKeys(r)) {
		if len(key) == LookupKeyBytes && !slices.ContainsFunc(keys, func(k []byte) bool { return slices.Equal(k, key) }) {
			keys = append(keys, key)
		}
	}
	return keys, false
}

// TextFields are the names under which a recording refers to the texts of its node.
func TextFields() [3]string { return [...]string{"content", "parameters", "result"} }

// TextField returns a node's text by such a name, or nil. The result of a tool invocation that failed is its error.
func TextField(n *pb.Node, field string) *string {
	keepsTextInRecording := n.GetType() == storedMessage || n.GetType() == document
	switch t := n.GetToolInvocation(); {
	case field == "content" && n.GetPrompt() != nil:
		return &n.GetPrompt().Content
	case field == "content" && n.GetResponse() != nil:
		return &n.GetResponse().Content
	case field == "content" && keepsTextInRecording && n.Recording != nil:
		return &n.Recording.Text
	case field == "parameters" && t != nil:
		return &t.Parameters
	case field == "result" && t != nil && t.Result != nil:
		return t.Result
	case field == "result" && t != nil:
		return t.Error
	}
	return nil
}

// CheckRecorded checks a node of a recorded call before its long texts are moved into chunks: as [CheckImport], but
// texts may have any length and a response needs no prompt.
func CheckRecorded(n *pb.Node) error {
	c := &checker{recorded: true, longTexts: true}
	c.identity(n)
	c.data(n)
	return c.err
}

// IsAnnotated reports whether a node's recording only lists unstated fields, as the importer's do.
func IsAnnotated(n *pb.Node) bool {
	r := n.GetRecording()
	return r != nil && n.NodeData != nil && proto.Equal(r, &pb.Recording{Unstated: r.Unstated})
}

// DropAnnotations removes what feature level 1 cannot store: the recording, and the cached and reasoning token counts.
func DropAnnotations(n *pb.Node) {
	n.Recording = nil
	if u := n.GetResponse().GetTokenUsage(); u != nil {
		u.CachedTokens = 0
		u.CacheCreationTokens = 0
		u.ReasoningTokens = 0
	}
}

func (c *checker) recording(n *pb.Node) {
	r := n.Recording
	if n.Type == pending || len(r.Pending) > 0 {
		c.fail("pending", "cannot be imported")
	}
	c.text("text", r.Text, false)
	c.checkpointData(n)
	if size := fastpb.Size(r) - len(r.Text) - len(MemoryValue(r.Memory)); size > maxRecordingBytes {
		c.fail("", "is %d bytes, at most %d", size, maxRecordingBytes)
	}
	for _, keys := range [][][]byte{r.Keys, r.SessionKeys} {
		if len(keys) > MaxLookupKeys || slices.ContainsFunc(keys, func(k []byte) bool { return len(k) != LookupKeyBytes }) {
			c.fail("keys", "must be at most %d keys of %d bytes", MaxLookupKeys, LookupKeyBytes)
		}
	}
	if (n.Type == contextEntry) != (len(r.Entry.GetDigest()) == LookupKeyBytes) {
		c.fail("entry", "must have a digest of %d bytes in a context entry, and be absent from any other node", LookupKeyBytes)
	}
	if d := r.Call.GetOutputDigest(); len(d) != 0 && len(d) != LookupKeyBytes {
		c.fail("call.output_digest", "is %d bytes, must be %d", len(d), LookupKeyBytes)
	}
	if r.Text != "" && !Hidden(n.Type) {
		c.fail("text", "must be empty in %v", n.Type)
	}
	if (n.Type == memory) != (r.Memory != nil) {
		c.fail("memory", "must be set in a memory, and absent from any other node")
	} else if r.Memory != nil {
		c.under("memory", func() { c.storedMemory(n) })
	}
	lacksIDs := r.Span != nil && (r.Span.TraceId == "" || r.Span.SpanId == "")
	if (n.Type == span) != (r.Span != nil) || lacksIDs {
		c.fail("span", "must have a trace_id and a span_id in a span, and be absent from any other node")
	}
	if m := r.GetMedia(); m != nil && (m.MediaId == "" || m.Index >= m.Count) {
		c.fail("media", "must have a media_id and an index below its count")
	}
	if (n.Type == document) != (r.Document != nil) {
		c.fail("document", "must be set in a document, and absent from any other node")
	}
	if n.Type == extractionBudget || r.GetExtractionBudget() != nil {
		c.fail("extraction_budget", "cannot be imported")
	}
	if n.Type == foldedDigests {
		c.fail("folded_digests", "cannot be imported")
	}
	if n.Type == undecided {
		c.fail("undecided", "cannot be imported")
	}
	if n.Type == removalMarks {
		c.fail("removal_marks", "cannot be imported")
	}
	if n.Type == archivedFacts || r.Archived != nil {
		c.fail("", "holds archived facts, which cannot be imported")
	}
	c.recordKind(n)
	if keys := r.GetForgotten().GetKeys(); len(keys) > MaxForgottenKeys {
		c.fail("forgotten.keys", "has %d entries, at most %d", len(keys), MaxForgottenKeys)
	}
	if len(r.Call.GetMemoryIds()) > maxRecalled {
		c.fail("call.memory_ids", "has %d entries, at most %d", len(r.Call.MemoryIds), maxRecalled)
	}
	if len(r.Recalled) > maxRecalled {
		c.fail("recalled", "has %d entries, at most %d", len(r.Recalled), maxRecalled)
	}
	messages := 0
	for _, run := range r.Call.GetContext() {
		messages += int(run.GetCount())
	}
	if messages > MaxContextMessages {
		c.fail("call.context", "has %d messages, at most %d", messages, MaxContextMessages)
	}
}

// keepRecording gives the replacement n of a node the recording of old. A text that the update changes is marked, and
// loses its attachments: what a user overwrites must not survive in a chunk.
func (c *Change) keepRecording(at Position, old, n *pb.Node) error {
	n.Recording = proto.CloneOf(old.Recording)
	if n.Recording == nil {
		return nil
	}
	r := n.Recording
	for _, field := range TextFields() {
		was, now := TextField(old, field), TextField(n, field)
		if was == nil || now != nil && *now == *was {
			continue
		}
		if !slices.Contains(r.Changed, field) {
			r.Changed = append(r.Changed, field)
		}
		r.Attachments = slices.DeleteFunc(r.Attachments, func(a *pb.Attachment) bool {
			return a.Field == field || a.Field == "parts" && field != "parameters"
		})
	}
	return c.removeChunks(at, old.Recording, r)
}

// removeChunks removes the chunks of a session that old refers to and kept does not.
func (c *Change) removeChunks(session Position, old, kept *pb.Recording) error {
	keep := map[string]bool{}
	for _, a := range kept.GetAttachments() {
		for _, id := range a.ChunkIds {
			keep[id] = true
		}
	}
	for _, a := range old.GetAttachments() {
		for _, id := range a.ChunkIds {
			if keep[id] {
				continue
			}
			rec, ok, err := c.Tx.NodeByID(id)
			if err != nil {
				return err
			}
			if !ok || rec.Session != session {
				continue
			}
			if h, err := rec.head(); err != nil {
				return err
			} else if h.typ == chunk {
				c.Tx.RemoveNode(rec)
			}
		}
	}
	return nil
}
