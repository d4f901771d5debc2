package replay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
)

// A PromptChange names the prompt version to replay a call with. The zero value changes nothing.
type PromptChange struct {
	// Prompt is nil to keep the recorded version. Without a name, it selects a version of the recorded prompt.
	Prompt    *pb.PromptRequest
	Variables map[string]string
}

func (c PromptChange) isSet() bool { return c.Prompt != nil || len(c.Variables) > 0 }

func (r *Replayer) prompts() graphgrpc.PromptServiceClient {
	return graphgrpc.NewPromptServiceClient(r.conn)
}

// readTemplate returns the recorded template of a call, or nil. It has the text of its included prompts only if the call has
// that text, because they may have changed since. Otherwise it keeps its references, so that its text is not taken for current.
func (r *Replayer) readTemplate(ctx context.Context, q request) (*pb.Prompt, error) {
	if q.page.TemplateId == "" {
		return nil, nil
	}
	old, err := r.prompts().GetPrompt(ctx, &pb.PromptRequest{Id: q.page.TemplateId})
	if err != nil {
		return nil, err
	}
	resolved, err := compose.Resolve(ctx, r.prompts(), old)
	if resolved == old || status.Code(err) == codes.FailedPrecondition {
		return old, nil
	}
	if err != nil {
		return nil, err
	}
	recorded, err := q.recordedMessages()
	if compose.Occurs(resolved, compose.Members(q.page.VariablesJson), recorded) {
		return resolved, err
	}
	return old, err
}

// readPrompts returns the recorded template, which may be nil, and the version that replaces it.
func (r *Replayer) readPrompts(ctx context.Context, q request, change PromptChange) (old, next *pb.Prompt, err error) {
	old, err = r.readTemplate(ctx, q)
	switch {
	case err != nil:
		return nil, nil, err
	case old == nil && change.Prompt.GetName() == "":
		return nil, nil, errors.New("the call has no recorded prompt; name one with --prompt")
	case change.Prompt == nil:
		next, err = compose.Resolve(ctx, r.prompts(), old)
		return old, next, err
	}
	req := proto.CloneOf(change.Prompt)
	req.Name = cmp.Or(req.Name, old.GetName())
	next, err = compose.GetResolved(ctx, r.prompts(), req)
	return old, next, err
}

// changePrompt puts a prompt version into a request, with the model and the settings of its config.
func (r *Replayer) changePrompt(ctx context.Context, q request, change PromptChange) error {
	old, next, err := r.readPrompts(ctx, q, change)
	if err != nil {
		return err
	}
	for name := range change.Variables {
		if !slices.Contains(next.Variables, name) {
			r.warn("the prompt has no variable %q", name)
		}
	}
	inPlace, err := q.replacePrompt(old, next, change.Variables)
	if err != nil {
		return err
	}
	if !inPlace {
		r.warn("%s; see them with --dry-run -o json", replacesMessages)
	}
	if change.Prompt != nil {
		q.Body["model"] = cmp.Or(r.options.Model, compose.Model(next), q.model())
		compose.Configure(q.Body, next)
	}
	if next.Version > 0 {
		q.Aside.PromptName = next.Name
		q.Aside.PromptVersion = strconv.Itoa(int(next.Version))
	}
	return nil
}

const replacesMessages = "the prompt replaces whole messages, with any text that the application added"

func (q request) recordedMessages() ([]*structpb.Struct, error) {
	var recorded struct{ Messages []*structpb.Struct }
	err := json.Unmarshal([]byte(q.page.ChatRequest.Json), &recorded)
	return recorded.Messages, err
}

// replacePrompt exchanges the texts of the old version, which may be nil, in place. Failing that, it replaces whole messages.
func (q request) replacePrompt(old, next *pb.Prompt, given map[string]string) (inPlace bool, err error) {
	recorded, err := q.recordedMessages()
	if err != nil {
		return false, err
	}
	values := compose.Values{Recorded: compose.Members(q.page.VariablesJson), Given: given}
	messages, inPlace := compose.Replace(old, next, values, recorded)
	if !inPlace {
		messages, err = compose.Messages(next, values, recorded)
	}
	q.Body["messages"] = messages
	return inPlace, err
}
