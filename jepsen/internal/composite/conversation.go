package composite

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// largeBytes is just above the size at which the server stores a text in chunks.
const largeBytes = 1_010_000

// chat is a JSON object in OpenAI chat form, the form that GetContext returns.
type chat = map[string]any

// A conversation is the history that an application resends with each call. Each text begins with a unique label.
type conversation struct {
	key             string
	messages        []any
	digests, labels []string
	// awaited is the id of the tool call that the last output made; empty if it made none.
	awaited string
}

// newConversation starts a conversation. All those of one key share their system prompt.
func newConversation(key string) *conversation {
	v := &conversation{key: key}
	v.add(chat{"role": "system", "content": v.label(key + "/system")})
	return v
}

// label returns a text with that label, and notes that one node must have it.
func (v *conversation) label(label string) string {
	v.labels = append(v.labels, label)
	return label + " Fährt sie? 渡輪"
}

func labelOf(text string) string {
	label, _, _ := strings.Cut(text, " ")
	return label
}

func (v *conversation) add(message chat) {
	v.messages = append(v.messages, message)
	v.digests = append(v.digests, digestOf(message))
}

// digestOf keeps the history small. encoding/json sorts keys, so equal messages have equal digests.
func digestOf(message chat) string {
	encoded, err := json.Marshal(message)
	if err != nil {
		return err.Error()
	}
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:4])
}

// next adds a user message or a tool result, and the model's output. It returns the call with the whole history.
func (v *conversation) next(c *client, large bool) (*pb.RecordCallRequest, check.CallValue, error) {
	id := c.unique()
	switch {
	case v.awaited != "":
		v.add(chat{"role": "tool", "tool_call_id": v.awaited, "content": "result of " + v.awaited})
	case large:
		v.add(chat{"role": "user", "content": v.label(id+"/user") + largeText()})
	case c.random.IntN(4) == 0: // an image is stored in a chunk at any size
		image := "data:image/png;base64," + strings.Repeat(hex.EncodeToString([]byte(id+id)), 16)
		v.add(chat{"role": "user", "content": []any{
			chat{"type": "text", "text": v.label(id + "/user")}, chat{"type": "image_url", "image_url": chat{"url": image}},
		}})
	default:
		v.add(chat{"role": "user", "content": v.label(id + "/user")})
	}
	output := chat{"role": "assistant", "content": v.label(id)}
	v.awaited = ""
	if c.random.IntN(3) == 0 {
		arguments := fmt.Sprintf(`{"of":%q}`, id)
		v.awaited = id + "/tool"
		v.labels = append(v.labels, arguments)
		output["tool_calls"] = []any{chat{"id": v.awaited, "type": "function", "function": chat{"name": "find", "arguments": arguments}}}
	}
	v.add(output)
	all, err := structpb.NewList(v.messages)
	if err != nil {
		return nil, check.CallValue{}, err
	}
	last := len(all.Values) - 1
	return &pb.RecordCallRequest{
		SessionKey: v.key, CallId: id, Model: "model",
		Input: structpb.NewListValue(&structpb.ListValue{Values: all.Values[:last]}), Output: all.Values[last],
	}, check.CallValue{Call: id, Key: v.key, Messages: slices.Clone(v.digests), Labels: slices.Clone(v.labels)}, nil
}

// largeText has numbered lines, so that a missing or misplaced chunk changes its digest.
func largeText() string {
	var text strings.Builder
	for n := 0; text.Len() < largeBytes; n++ {
		fmt.Fprintf(&text, "\n%d%s", n, strings.Repeat("…", 300))
	}
	return text.String()
}
