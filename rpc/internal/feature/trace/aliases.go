package trace

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// maxAliases bounds each list of names.
const maxAliases = 32

// GetAliases returns the attribute names of the call's tenant.
func (s *Service) GetAliases(ctx context.Context, _ *pb.GetAliasesRequest) (*pb.Aliases, error) {
	st, err := s.Graph.BeginRead(ctx)
	if err != nil {
		return nil, err
	}
	defer st.Close()
	row, err := st.Aliases(st.Tenant)
	return &pb.Aliases{User: row.GetUser(), Session: row.GetSession(), Ignore: row.GetIgnore()}, err
}

// SetAliases replaces the attribute names of the call's tenant.
func (s *Service) SetAliases(ctx context.Context, req *pb.Aliases) (*pb.Aliases, error) {
	seen := aliasLists{}
	if err := cmp.Or(seen.add("user", req.User), seen.add("session", req.Session), seen.add("ignore", req.Ignore)); err != nil {
		return nil, err
	}
	if err := s.Graph.RequireLevel(ctx, txn.AliasLevel, "setting aliases"); err != nil {
		return nil, err
	}
	row := &logpb.TenantAliases{User: req.User, Session: req.Session, Ignore: req.Ignore}
	command := &logpb.Command{Operation: &logpb.Command_SetAliases{SetAliases: row}}
	if _, err := s.Graph.ProposeInternal(ctx, txn.TenantOf(ctx), command); err != nil {
		return nil, err
	}
	return req, nil
}

// aliasLists has the list of each name, by its letters and digits in lower case.
type aliasLists map[string]string

func (seen aliasLists) add(list string, names []string) error {
	if len(names) > maxAliases {
		return graph.Invalidf(list, "has %d names, at most %d", len(names), maxAliases)
	}
	isSeparator := func(c rune) bool { return !unicode.IsLetter(c) && !unicode.IsDigit(c) }
	for i, name := range names {
		field := fmt.Sprintf("%s[%d]", list, i)
		normal := strings.Join(strings.FieldsFunc(strings.ToLower(name), isSeparator), "")
		switch {
		case normal == "" || len(name) > graph.MaxNameBytes || strings.ContainsFunc(name, unicode.IsControl):
			return graph.Invalidf(field, "must have a letter or a digit, no control character, and at most %d bytes", graph.MaxNameBytes)
		case seen[normal] != "" && seen[normal] != list:
			return graph.Invalidf(field, "%q is also in %s; a name can have one meaning", name, seen[normal])
		}
		seen[normal] = list
	}
	return nil
}
