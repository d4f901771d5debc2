package recorded

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// ImportFormatMetadata marks a session that was made of a file.
const ImportFormatMetadata = "import_format"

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
