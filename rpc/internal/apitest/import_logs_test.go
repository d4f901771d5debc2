//test:norace-file

package apitest

import (
	"fmt"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

func TestRequestLogsOfTwoModelsKeepBothAnswers(t *testing.T) {
	t.Parallel()
	const entry = `{"conversation_id":"case-one","request":{"model":%[1]q,"messages":[{"role":"user","content":"2+2?"}]},` +
		`"response":{"id":"chatcmpl-1","object":"chat.completion","model":%[1]q,` +
		`"choices":[{"message":{"role":"assistant","content":"4"}}],"usage":{"prompt_tokens":%d,"completion_tokens":1}}}`
	r := chatRig{startNodes(t, 1)[0]}
	for range 2 {
		r.importChats(fmt.Sprintf(entry, "small", 9), importer.Options{Strict: true})
		r.importChats(fmt.Sprintf(entry, "large", 99), importer.Options{Strict: true})
		r.wantChatCounts(chatCounts{sessions: 1, prompts: 1, answers: 2, tokens: 110})
	}
}
