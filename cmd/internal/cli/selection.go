package cli

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Selection holds the flags by which a list or a total selects records. It only translates them into the fields of a
// request, which have the same names in every list; the server decides what they match.
type Selection struct {
	// Session is an id, a unique prefix of one, or a key.
	Session string
	User    string

	request proto.Message
	// fields has the shared fields, until Fill copies them to the request.
	fields        pb.UsageRequest
	after, before string
	metadata      []string
	callMetadata  []string
}

// AddSelectionFlags adds the selection flags for which a request has a field.
func (p *Program) AddSelectionFlags(f *pflag.FlagSet, request proto.Message) *Selection {
	s := &Selection{request: request}
	has := func(name protoreflect.Name) bool {
		return request.ProtoReflect().Descriptor().Fields().ByName(name) != nil
	}
	if has("session_id") {
		f.StringVar(&s.Session, "session", "", SessionFlagHelp)
	}
	if has("user") {
		f.StringVar(&s.User, "user", "", UserFlagHelp)
	}
	if has("after") {
		beforeHelp := "up to this time, which is not included"
		if s.includesBefore() {
			beforeHelp = "up to and including this time"
		}
		f.StringVar(&s.after, "after", "", "from this time on: a date, yesterday, today, RFC 3339, or a duration ago such as 7d")
		f.StringVar(&s.before, "before", "", beforeHelp)
		p.AddTimeZoneFlag(f)
	}
	if has("environment") {
		f.Var(OptionalText{&s.fields.Environment}, "environment", "only this environment; '' selects those without one")
		f.Var(OptionalText{&s.fields.Release}, "release", "only this release; '' selects those without one")
		f.StringArrayVar(&s.fields.Tags, "tag", nil, "only those with this tag; may be repeated")
	}
	if has("metadata") || has("session_metadata") {
		f.StringArrayVar(&s.metadata, "metadata", nil, "only sessions with this key=value; may be repeated")
	}
	return s
}

// AddTraceFilterFlags adds the selection flags, and those about a trace. modelFlag names the filter by model.
func (p *Program) AddTraceFilterFlags(f *pflag.FlagSet, req *pb.ListTracesRequest, modelFlag string) *Selection {
	selection := p.AddSelectionFlags(f, req)
	f.StringVar(&req.Name, "name", "", "only traces with this name")
	f.BoolFunc("failed", "only traces with a failed step; --failed=false leaves them out", func(text string) error {
		failed, err := strconv.ParseBool(text)
		req.Failed = &failed
		return err
	})
	f.StringArrayVar(&req.Score, "score", nil, "only traces with such a score: "+ScoreConditionHelp)
	f.Var(OptionalText{Value: &req.Model}, modelFlag, "only traces with a call of this model")
	f.Var(OptionalText{Value: &req.Tool}, "tool", "only traces that invoked this tool")
	f.Var(OptionalText{Value: &req.Template}, "template", "only traces with a call from this prompt or template")
	f.Var(OptionalText{Value: &req.TemplateVersion}, "template-version", "only traces with a call from this version of it")
	f.Var(OptionalText{Value: &req.Agent}, "agent", "only traces with a call of the agent with this name")
	f.Var(OptionalText{Value: &req.FinishReason}, "finish-reason", "only traces with this finish reason, such as length")
	f.Var(OptionalText{Value: &req.Error}, "error", "only traces with this error, ignoring ids and numbers in its text")
	f.Var(OptionalText{Value: &req.CacheCause}, "cache-cause", "only traces with this result in the prompt cache, such as system_changed")
	f.StringArrayVar(&selection.callMetadata, "call-metadata", nil, "only traces with a call that has this key=value; may be repeated")
	f.StringVar(&req.Source, "source", "", "only traces in which a call had a document of this source")
	return selection
}

// Help texts of selection flags, also for the commands whose requests have other fields.
const (
	SessionFlagHelp = "only this session: an id, a unique prefix, or a session_key for all sessions with that key"
	UserFlagHelp    = "only this user: the value of the metadata user_id or user"
)

func (s *Selection) includesBefore() bool {
	switch s.request.(type) {
	case *pb.QueryRequest, *pb.SearchRequest:
		return true
	}
	return false
}

// Fill sets the fields of the request. It fails if the session is unknown, or if the server would ignore a field.
func (s *Selection) Fill(ctx context.Context, c *Call) (err error) {
	fields := &s.fields
	fields.User = s.User
	fields.TimeZone = c.zone.name
	if s.includesBefore() {
		fields.After, fields.Before, err = c.ParseInclusiveRange(s.after, s.before)
	} else {
		fields.After, fields.Before, err = c.ParseHalfOpenRange("", s.after, s.before)
	}
	if err != nil {
		return err
	}
	c.WarnIfFuture("after", fields.After)
	if fields.Metadata, err = c.ParseFilterPairs("metadata", s.metadata); err != nil {
		return err
	}
	fields.CallMetadata, err = c.ParseFilterPairs("call-metadata", s.callMetadata)
	if err != nil {
		return err
	}
	if s.Session != "" {
		if fields.SessionId, fields.SessionKey, err = c.SelectSessions(ctx, s.Session); err != nil {
			return err
		}
	}
	if keyed, ok := s.request.(interface{ GetSessionKey() string }); ok && fields.SessionKey != "" {
		if other := keyed.GetSessionKey(); other != "" && other != fields.SessionKey {
			return Usagef("--session and --session-key name different keys")
		}
	}
	CopyFields(s.request, fields)
	if search, ok := s.request.(*pb.SearchRequest); ok {
		fillSearch(search, fields)
	}
	return c.CheckFilters(ctx, s.request)
}

// ParseFilterPairs is ParsePairs for a filter. It warns of each entry that a later one with the same key replaces.
func (p *Program) ParseFilterPairs(flag string, pairs []string) (map[string]string, error) {
	entries, err := ParsePairs(flag, pairs)
	for _, pair := range pairs {
		if key, value, _ := strings.Cut(pair, "="); err == nil && entries[key] != value {
			fmt.Fprintf(p.Stderr, "warning: --%s %q is ignored: only the last value of a key applies\n", flag, pair)
		}
	}
	return entries, err
}

// fillSearch sets the fields that a search names differently. An empty label would be no filter there.
func fillSearch(search *pb.SearchRequest, fields *pb.UsageRequest) {
	search.SessionMetadata = fields.Metadata
	if fields.Environment != nil && *fields.Environment == "" {
		search.WithoutLabels = append(search.WithoutLabels, "environment")
	}
	if fields.Release != nil && *fields.Release == "" {
		search.WithoutLabels = append(search.WithoutLabels, "release")
	}
	if slices.Contains(fields.Tags, "") {
		search.WithoutLabels = append(search.WithoutLabels, "tags")
		search.Tags = slices.DeleteFunc(search.Tags, func(tag string) bool { return tag == "" })
	}
}

// CopyFields sets each field of a message that another has set under the same name. The types must agree.
func CopyFields(to, from proto.Message) {
	target := to.ProtoReflect()
	for field, value := range from.ProtoReflect().Range {
		if same := target.Descriptor().Fields().ByName(field.Name()); same != nil {
			target.Set(same, value)
		}
	}
}
