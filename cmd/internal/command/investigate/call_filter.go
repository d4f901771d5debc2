package investigate

import (
	"context"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A callFilter holds the flags by which usage, calls and tool-calls select: the shared selection, and those about a call.
type callFilter struct {
	selection    *cli.Selection
	req          pb.UsageRequest
	callMetadata []string
	failed       bool
	flags        *pflag.FlagSet
}

func (s *callFilter) addFlags(p *cli.Program, f *pflag.FlagSet, toolHelp string) {
	req := &s.req
	s.flags = f
	s.selection = p.AddSelectionFlags(f, req)
	f.Var(cli.OptionalText{Value: &req.Model}, "model", "only this model")
	f.Var(cli.OptionalText{Value: &req.Agent}, "agent", "only the agent with this name")
	f.Var(cli.OptionalText{Value: &req.Tool}, "tool", toolHelp)
	f.Var(cli.OptionalText{Value: &req.Template}, "template", "only the prompt or template with this name")
	f.Var(cli.OptionalText{Value: &req.TemplateVersion}, "template-version", "only this version of a prompt or template")
	f.StringVar(&req.TraceId, "trace", "", "only the trace with this id")
	f.StringArrayVar(&s.callMetadata, "call-metadata", nil, "only calls with this key=value; may be repeated")
	f.Var(cli.OptionalText{Value: &req.FinishReason}, "finish-reason", "only calls with this finish reason, such as length")
	f.BoolVar(&s.failed, "failed", false, "only failures; --failed=false leaves them out")
	f.Var(cli.OptionalText{Value: &req.Error}, "error", "only errors that differ from this one in nothing but ids and numbers")
	f.StringArrayVar(&req.Score, "score", nil, "only calls with such a score: "+scoreConditionHelp)
}

const (
	scoreConditionHelp = "helpful, 'helpful<0.5' or tone=rude; may be repeated"
	cacheCauseHelp     = "only calls with this result in the prompt cache, such as system_changed"
)

// fill sets the fields of a request that have the names of those of UsageRequest.
func (s *callFilter) fill(ctx context.Context, c *cli.Call, request proto.Message) (err error) {
	if s.req.CallMetadata, err = c.ParseFilterPairs("call-metadata", s.callMetadata); err != nil {
		return err
	}
	if s.flags.Changed("failed") {
		s.req.Failed = &s.failed
	}
	if err := s.selection.Fill(ctx, c); err != nil {
		return err
	}
	cli.CopyFields(request, &s.req)
	return nil
}

// addSortFlag adds --sort, and the API's name for it.
func addSortFlag(f *pflag.FlagSet, order *string, values string) {
	f.StringVar(order, "sort", "", "highest first by "+values)
	f.StringVar(order, "order-by", "", "the same as --sort")
}
