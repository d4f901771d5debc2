package recorded

import (
	"bytes"

	"github.com/google/uuid"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
)

// ImportFormatMetadata marks a session that was made of a file.
const ImportFormatMetadata = "import_format"

// ImportOriginMetadata has the id of the first session of an imported conversation, in the sessions that continue it.
const ImportOriginMetadata = "import_origin"

// ImportUndatedMetadata marks a session whose file has latencies but no times, so that the importer made the times up.
const ImportUndatedMetadata = "import_undated"

// ImportExternalMetadata marks a chat whose session key an unrelated conversation of the application may have too.
const ImportExternalMetadata = "import_external"

// ReasonSessionDiffers refuses an exported session that has gained a user or the private mark since it was imported.
const ReasonSessionDiffers = "SESSION_DIFFERS"

// DerivedCallPrefix begins the id of an imported call that has none in its file.
const DerivedCallPrefix = "import-"

// ConversationKeys returns the usual metadata keys under which an imported session has the id of its conversation.
func ConversationKeys() []string {
	return []string{"conversation_id", "conversationId", "thread_id", "threadId", "chat_id", "chatId", "session_id", "sessionId", "id"}
}

// ConversationMark returns the mark of the conversation of an imported session. user may be empty.
func ConversationMark(d subject.Digester, id, user string) []byte {
	return d.Sum("erased conversation", id, user)[:MarkBytes]
}

// ConversationMarks returns the marks by which a later file is recognized to have an imported session.
func ConversationMarks(d subject.Digester, metadata map[string]string) [][]byte {
	for _, key := range ConversationKeys() {
		if metadata[key] != "" && metadata[ImportFormatMetadata] != "" {
			return [][]byte{ConversationMark(d, metadata[key], metadata[subject.UserKeyIn(metadata)])}
		}
	}
	return nil
}

// NamedConversationMark returns the mark which shows that a [ConversationMark] with an id has a user.
func NamedConversationMark(d subject.Digester, id string) []byte {
	return d.Sum("erased conversation of a user", id)[:MarkBytes]
}

// NamedConversationMarks returns the [NamedConversationMark] of an imported session whose key is the id of its conversation,
// and whose user is known. For a masked user, it adds a [ConversationMark] with her digest in place of her name.
func NamedConversationMarks(d subject.Digester, metadata subject.Resolved) [][]byte {
	key := metadata[SessionKeyMetadata]
	resolved := metadata[subject.UserKeyIn(metadata)]
	user, digest, isMasked := subject.Split(resolved)
	marks := ConversationMarks(d, metadata)
	switch {
	case user == "", marks == nil, !bytes.Equal(marks[0], ConversationMark(d, key, resolved)), mask.In(key):
		return nil
	case !isMasked && !mask.In(user):
		return [][]byte{NamedConversationMark(d, key)}
	case digest == "":
		return nil
	}
	return [][]byte{NamedConversationMark(d, key), ConversationMark(d, key, digest)}
}

// ImportNamespace returns the namespace of the ids that the importer derives.
func ImportNamespace() uuid.UUID {
	return uuid.NewSHA1(uuid.NameSpaceURL, []byte("urn:llm-memory-graph:importer"))
}

// SystemPrompt returns the template as which a chat's system prompt is imported. Its id depends only on the text.
func SystemPrompt(text string) *pb.TemplateNode {
	id := uuid.NewSHA1(ImportNamespace(), []byte("1\x00template\x00"+text)).String()
	return &pb.TemplateNode{Id: id, Name: systemPromptName(id), TemplateText: text, Version: "1.0.0"}
}

// IsSystemPrompt reports whether a node has the name that [SystemPrompt] gave it.
func IsSystemPrompt(n *pb.Node) bool { return n.GetTemplate().GetName() == systemPromptName(n.GetId()) }

func systemPromptName(id string) string { return "system-" + id[:min(len(id), 8)] }
