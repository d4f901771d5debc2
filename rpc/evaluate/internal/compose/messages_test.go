package compose

import (
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestAPromptReplacesItsPartOfAConversation(t *testing.T) {
	conversation := []*structpb.Struct{Message("system", "Work for Acme."), Message("user", "Acme, why?")}
	values := Values{
		Recorded: Members(`{"company": "Acme", "q": "why?", "list": {"b":1,"a":2}, "history": [{"role": "user", "content": "{{q}}"}]}`),
		Given:    map[string]string{"tone": "{{q}}"},
	}
	for text, want := range map[string]string{
		"Serve {{company}}.": "system=Serve Acme. user=Acme, why?",
		"Q: {{ q }}":         "system=Work for Acme. user=Q: why?",
		"{{tone}} {{list}}":  `system={{q}} {"b":1,"a":2} user=Acme, why?`,
		"{{other}}":          `the prompt's variable "other" has no value; give one with --var, or in the console under Variables`,
		`[{"role": "developer", "content": "Short."}]`: "developer=Short. user=Acme, why?",
		`[{"type": "placeholder", "name": "q"}]`:       `the prompt's placeholder "q" needs a list of messages`,

		`[{"type": "placeholder", "name": "history"}, {"role": "user", "content": "{{q}}"}]`: "user={{q}} user=why?",
	} {
		prompt := &pb.Prompt{Text: text}
		_ = json.Unmarshal([]byte(text), &prompt.Messages) // a text prompt has none
		messages, err := Messages(prompt, values, conversation)
		var got []string
		for _, m := range messages {
			got = append(got, field(m, "role")+"="+field(m, "content"))
		}
		if err != nil {
			got = []string{err.Error()}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %q, want %s", text, got, want)
		}
	}
}
