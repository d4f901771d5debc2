package investigate

import (
	"cmp"
	"context"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A callFilter holds the flags by which usage, calls and tool-calls select.
type callFilter struct {
	req                    pb.UsageRequest
	metadata, callMetadata []string
	after, before, session string
	failed                 bool
	flags                  *pflag.FlagSet
}

func (s *callFilter) addFlags(f *pflag.FlagSet, toolHelp string) {
	req := &s.req
	s.flags = f
	f.StringVar(&s.after, "after", "", "from this time on: a date, yesterday, today, RFC 3339, or a duration ago such as 7d")
	f.StringVar(&s.before, "before", "", "up to this time, which is not included")
	f.StringVar(&req.TimeZone, "time-zone", "", "IANA zone in which days begin (default UTC)")
	f.Var(cli.OptionalText{Value: &req.Model}, "model", "only this model")
	f.Var(cli.OptionalText{Value: &req.Agent}, "agent", "only the agent with this name")
	f.Var(cli.OptionalText{Value: &req.Tool}, "tool", toolHelp)
	f.Var(cli.OptionalText{Value: &req.Template}, "template", "only the prompt or template with this name")
	f.Var(cli.OptionalText{Value: &req.TemplateVersion}, "template-version", "only this version of a prompt or template")
	f.Var(cli.OptionalText{Value: &req.Environment}, "environment", "only calls in this environment")
	f.Var(cli.OptionalText{Value: &req.Release}, "release", "only calls of this release")
	f.StringArrayVar(&req.Tags, "tag", nil, "only calls with this tag; may be repeated")
	f.StringVar(&s.session, "session", "", "only this session: its id or session_key")
	f.StringVar(&req.TraceId, "trace", "", "only the trace with this id")
	f.StringArrayVar(&s.metadata, "metadata", nil, "only sessions with this key=value; may be repeated")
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
func (s *callFilter) fill(ctx context.Context, c *cli.Call, request proto.Message) error {
	req := &s.req
	var errs [4]error
	req.After, req.Before, errs[0] = cli.ParseHalfOpenRange("", s.after, s.before, req.TimeZone, c.Now())
	req.Metadata, errs[1] = cli.ParsePairs("metadata", s.metadata)
	req.CallMetadata, errs[2] = cli.ParsePairs("call-metadata", s.callMetadata)
	if s.session != "" && cmp.Or(errs[:]...) == nil {
		req.SessionId, errs[3] = c.ResolveSession(ctx, s.session)
	}
	if s.flags.Changed("failed") {
		req.Failed = &s.failed
	}
	to := request.ProtoReflect()
	for field, value := range req.ProtoReflect().Range {
		if same := to.Descriptor().Fields().ByName(field.Name()); same != nil {
			to.Set(same, value)
		}
	}
	return cmp.Or(errs[:]...)
}

// addSortFlag adds --sort, and the API's name for it.
func addSortFlag(f *pflag.FlagSet, order *string, values string) {
	f.StringVar(order, "sort", "", "highest first by "+values)
	f.StringVar(order, "order-by", "", "the same as --sort")
}
