package cli

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A Selection holds the flags by which a list or a total selects records. It only translates them into the fields of a
// request, which have the same names in every list; the server decides what they match.
type Selection struct {
	// Session is an id, a unique prefix of one, or a key.
	Session string
	User    string

	// flags has the flags that the selection added, by name.
	flags               map[string]*pflag.Flag
	excludesExperiments bool
}

// AddSelectionFlags adds the flags of the filters that a request has, except those that are named or that f has already.
func (p *Program) AddSelectionFlags(f *pflag.FlagSet, request proto.Message, except ...string) *Selection {
	s := &Selection{flags: map[string]*pflag.Flag{}}
	s.AddFlags(f, request, except...)
	if s.flags["after"] != nil {
		p.AddTimeZoneFlag(f)
	}
	return s
}

// AddFlags adds the flags of a further request, as AddSelectionFlags does.
func (s *Selection) AddFlags(f *pflag.FlagSet, request proto.Message, except ...string) {
	for _, row := range filters {
		field := row.fieldOf(request)
		if field == nil || f.Lookup(row.flag) != nil || slices.Contains(except, row.flag) {
			continue
		}
		switch help := row.helpFor(request); {
		case row.flag == "session":
			f.StringVar(&s.Session, row.flag, "", help)
		case row.flag == "user":
			f.StringVar(&s.User, row.flag, "", help)
		case field.Cardinality() == protoreflect.Repeated:
			f.StringArray(row.flag, nil, help+"; may be repeated")
		case field.Kind() == protoreflect.BoolKind:
			f.Bool(row.flag, false, help)
		case field.Kind() == protoreflect.Int64Kind:
			f.Int64(row.flag, 0, help)
		default:
			f.String(row.flag, "", help)
		}
		s.flags[row.flag] = f.Lookup(row.flag)
	}
}

// ExcludeExperiments leaves out the environment experiment, unless a flag names an environment or a list of traces.
func (s *Selection) ExcludeExperiments() {
	s.excludesExperiments = true
	s.flags["exclude-environment"].Usage = "leave out this environment instead of experiment; '' leaves out none"
}

// HasFilter reports whether a request has a field for a selection flag.
func HasFilter(request proto.Message, flag string) bool {
	return slices.ContainsFunc(filters, func(row filter) bool { return row.flag == flag && row.fieldOf(request) != nil })
}

// values returns the values of a flag, or nil if it was not given.
func (s *Selection) values(name string) []string {
	flag := s.flags[name]
	if flag == nil || !flag.Changed {
		return nil
	}
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		return list.GetSlice()
	}
	return []string{flag.Value.String()}
}

// Value returns the value of a flag that takes one, or "".
func (s *Selection) Value(flag string) string { return cmp.Or(s.values(flag)...) }

// Arguments returns the given flags other than times, each followed by its value, for a command with the same selection.
func (s *Selection) Arguments() (words []string) {
	for _, flag := range slices.Sorted(maps.Keys(s.flags)) {
		if strings.HasSuffix(flag, "after") || strings.HasSuffix(flag, "before") {
			continue
		}
		for _, value := range s.values(flag) {
			words = append(words, "--"+flag, value)
		}
	}
	return words
}

// Amend is Fill for a request that has a stored selection. It replaces only the filters whose flags were given.
func (s *Selection) Amend(ctx context.Context, c *Call, request proto.Message) error {
	s.excludesExperiments = false
	alsoReplaced := []filter{{field: "session_key", flag: "session"}, {field: "exclude_environment", flag: "environment"}}
	for _, row := range slices.Concat(filters, alsoReplaced) {
		if field := row.fieldOf(request); field != nil && s.values(row.flag) != nil {
			request.ProtoReflect().Clear(field)
		}
	}
	return s.Fill(ctx, c, request)
}

// Fill sets the fields of a request. It fails if the session is unknown.
func (s *Selection) Fill(ctx context.Context, c *Call, request proto.Message) error {
	for _, row := range filters {
		if err := s.fillField(ctx, c, request, row); err != nil {
			return err
		}
	}
	CopyFields(request, &pb.UsageRequest{User: s.User, TimeZone: c.zone.name})
	if err := s.fillSession(ctx, c, request); err != nil {
		return err
	}
	if search, ok := request.(*pb.SearchRequest); ok {
		s.fillEmptyLabels(search)
	}
	traces, _ := request.(*pb.ListTracesRequest)
	named := slices.Concat(s.values("environment"), s.values("exclude-environment"), traces.GetTraceIds())
	if s.excludesExperiments && len(named) == 0 {
		CopyFields(request, &pb.UsageRequest{ExcludeEnvironment: "experiment"})
	}
	return nil
}

func (s *Selection) fillField(ctx context.Context, c *Call, request proto.Message, row filter) error {
	field := row.fieldOf(request)
	if prefix, isRange := strings.CutSuffix(row.flag, "after"); isRange && field != nil {
		return s.fillRange(c, request, prefix)
	}
	values := s.values(row.flag)
	isFilledElsewhere := row.flag == "session" || strings.HasSuffix(row.flag, "before")
	if field == nil || values == nil || isFilledElsewhere {
		return nil
	}
	m := request.ProtoReflect()
	isEmpty := s.flags[row.flag].Value.String() == ""
	switch {
	case isEmpty && !field.HasPresence():
		return nil
	case field.IsMap():
		entries, err := c.ParseFilterPairs(row.flag, values)
		for key, value := range entries {
			m.Mutable(field).Map().Set(protoreflect.ValueOf(key).MapKey(), protoreflect.ValueOf(value))
		}
		return err
	}
	for _, text := range values {
		value, err := c.filterValue(ctx, row.flag, field.Kind(), text)
		if err != nil {
			return err
		}
		if field.IsList() {
			m.Mutable(field).List().Append(protoreflect.ValueOf(value))
		} else {
			m.Set(field, protoreflect.ValueOf(value))
		}
	}
	return nil
}

func (c *Call) filterValue(ctx context.Context, flag string, kind protoreflect.Kind, text string) (value any, err error) {
	switch {
	case kind == protoreflect.BoolKind:
		return strconv.ParseBool(text)
	case kind == protoreflect.Int64Kind:
		return strconv.ParseInt(text, 10, 64)
	case flag == "trace":
		err = c.ResolveTrace(ctx, &text)
	}
	return text, err
}

// fillRange sets the times of the flags prefix+"after" and prefix+"before".
func (s *Selection) fillRange(c *Call, request proto.Message, prefix string) (err error) {
	var after, before *timestamppb.Timestamp
	if includesBefore(request) {
		after, before, err = c.ParseInclusiveRange(s.Value("after"), s.Value("before"))
	} else {
		after, before, err = c.ParseHalfOpenRange(prefix, s.Value(prefix+"after"), s.Value(prefix+"before"))
	}
	if err != nil {
		return err
	}
	c.WarnIfFuture(prefix+"after", after)
	bounds := map[string]*timestamppb.Timestamp{prefix + "after": after, prefix + "before": before}
	for _, row := range filters {
		if bound := bounds[row.flag]; bound != nil {
			request.ProtoReflect().Set(row.fieldOf(request), protoreflect.ValueOf(bound.ProtoReflect()))
		}
	}
	return nil
}

func includesBefore(request proto.Message) bool {
	switch request.(type) {
	case *pb.QueryRequest, *pb.SearchRequest:
		return true
	}
	return false
}

func (s *Selection) fillSession(ctx context.Context, c *Call, request proto.Message) error {
	if s.Session == "" {
		return nil
	}
	id, key, err := c.SelectSessions(ctx, s.Session)
	if err != nil {
		return err
	}
	if keyed, ok := request.(interface{ GetSessionKey() string }); ok && key != "" {
		if other := keyed.GetSessionKey(); other != "" && other != key {
			return Usagef("--session and --session-key name different keys")
		}
	}
	CopyFields(request, &pb.UsageRequest{SessionId: id, SessionKey: key})
	return nil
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

// fillEmptyLabels translates the empty labels, which would be no filter in a search.
func (s *Selection) fillEmptyLabels(search *pb.SearchRequest) {
	for _, label := range []string{"environment", "release"} {
		if slices.Contains(s.values(label), "") {
			search.WithoutLabels = append(search.WithoutLabels, label)
		}
	}
	if slices.Contains(search.Tags, "") {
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
