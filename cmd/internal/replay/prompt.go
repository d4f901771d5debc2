package replay

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/compose"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A PromptChange names the prompt version to replay a call with. The zero value changes nothing.
type PromptChange struct {
	// Version is a number or a label.
	Name, Version string
	// Variables are NAME=VALUE.
	Variables []string
}

func (c PromptChange) isSet() bool { return c.Name+c.Version != "" || len(c.Variables) > 0 }

// readTemplate returns nil for an empty id.
func (r *Replayer) readTemplate(ctx context.Context, id string) (*pb.Prompt, error) {
	if id == "" {
		return nil, nil
	}
	return graphgrpc.NewPromptServiceClient(r.Server.Conn).GetPrompt(ctx, &pb.PromptRequest{Id: id})
}

// readPrompts returns the recorded template, which may be nil, and the version that replaces it.
func (r *Replayer) readPrompts(ctx context.Context, templateID string, change PromptChange) (old, next *pb.Prompt, err error) {
	old, err = r.readTemplate(ctx, templateID)
	switch {
	case err != nil:
		return nil, nil, err
	case old == nil && change.Name == "":
		return nil, nil, errors.New("the call has no recorded prompt; name one with --prompt")
	case change.Name+change.Version == "":
		return old, old, nil
	}
	prompts := graphgrpc.NewPromptServiceClient(r.Server.Conn)
	next, err = prompts.GetPrompt(ctx, cli.PromptRequest(cmp.Or(change.Name, old.GetName()), cmp.Or(change.Version, "production")))
	return old, next, err
}

// changePrompt puts a prompt version into a request, with the model and the settings of its config.
func (r *Replayer) changePrompt(ctx context.Context, q request, change PromptChange) error {
	given, err := cli.ParsePairs("var", change.Variables)
	if err != nil {
		return err
	}
	old, next, err := r.readPrompts(ctx, q.page.TemplateId, change)
	if err != nil {
		return err
	}
	for name := range given {
		if !slices.Contains(next.Variables, name) {
			r.warn("the prompt has no variable %q", name)
		}
	}
	inPlace, err := q.replacePrompt(old, next, given)
	if err != nil {
		return err
	}
	if !inPlace {
		r.warn("%s; see them with --dry-run -o json", replacesMessages)
	}
	if next != old {
		q.Body["model"] = cmp.Or(r.Flags.Model, compose.Model(next), q.model())
		compose.Configure(q.Body, next)
	}
	if next.Version > 0 {
		q.Aside.PromptName = next.Name
		q.Aside.PromptVersion = strconv.Itoa(int(next.Version))
	}
	return nil
}

const replacesMessages = "the prompt replaces whole messages, with any text that the application added"

// replacePrompt exchanges the texts of the old version, which may be nil, in place. Failing that, it replaces whole messages.
func (q request) replacePrompt(old, next *pb.Prompt, given map[string]string) (inPlace bool, err error) {
	var recorded struct{ Messages []*structpb.Struct }
	if err := json.Unmarshal([]byte(q.page.ChatRequest.Json), &recorded); err != nil {
		return false, err
	}
	values := compose.Values{Recorded: compose.Members(q.page.VariablesJson), Given: given}
	messages, inPlace := compose.Replace(old, next, values, recorded.Messages)
	if !inPlace {
		messages, err = compose.Messages(next, values, recorded.Messages)
	}
	q.Body["messages"] = messages
	return inPlace, err
}
