package cli

import (
	"context"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A CallFilter holds the flags by which commands select calls: the shared selection, and those about a call.
type CallFilter struct {
	selection *Selection
	req       pb.UsageRequest
	failed    bool
	flags     *pflag.FlagSet
}

// AddFlags adds the flags. toolHelp describes --tool.
func (s *CallFilter) AddFlags(p *Program, f *pflag.FlagSet, toolHelp string) {
	req := &s.req
	s.flags = f
	s.selection = p.AddSelectionFlags(f, req)
	f.Var(OptionalText{Value: &req.Model}, "model", "only this model")
	f.Var(OptionalText{Value: &req.Agent}, "agent", "only the agent with this name")
	f.Var(OptionalText{Value: &req.Tool}, "tool", toolHelp)
	f.Var(OptionalText{Value: &req.Template}, "template", "only the prompt or template with this name")
	f.Var(OptionalText{Value: &req.TemplateVersion}, "template-version", "only this version of a prompt or template")
	f.StringVar(&req.TraceId, "trace", "", "only the trace with this id, or of the call with this call_id")
	f.StringArrayVar(&s.selection.callMetadata, "call-metadata", nil, "only calls with this key=value; may be repeated")
	f.Var(OptionalText{Value: &req.FinishReason}, "finish-reason", "only calls with this finish reason, such as length")
	f.BoolVar(&s.failed, "failed", false, "only failures; --failed=false leaves them out")
	f.Var(OptionalText{Value: &req.Error}, "error", "only this error, ignoring ids and numbers in its text")
	f.StringArrayVar(&req.Score, "score", nil, "only calls with such a score: "+ScoreConditionHelp)
}

// Help texts that other flags share.
const (
	ScoreConditionHelp = "helpful, 'helpful<0.5', tone=rude, tone=@bad, or helpful= for none; may be repeated"
	CacheCauseHelp     = "only calls with this result in the prompt cache, such as system_changed"
)

// Fill sets the fields of a request that have the names of those of UsageRequest.
func (s *CallFilter) Fill(ctx context.Context, c *Call, request proto.Message) error {
	if s.flags.Changed("failed") {
		s.req.Failed = &s.failed
	}
	if err := s.selection.Fill(ctx, c); err != nil {
		return err
	}
	if err := c.ResolveTrace(ctx, &s.req.TraceId); err != nil {
		return err
	}
	CopyFields(request, &s.req)
	return nil
}
