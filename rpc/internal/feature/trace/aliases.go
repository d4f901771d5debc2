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
	return &pb.Aliases{
		User: row.GetUser(), Session: row.GetSession(), Ignore: row.GetIgnore(),
		Model: shownNames(row.GetModel()), Cost: shownNames(row.GetCost()), NotACall: shownNames(row.GetNotACall()),
	}, err
}

func shownNames(list *logpb.TenantAliasNames) *pb.AliasNames {
	if list == nil {
		return nil
	}
	return &pb.AliasNames{Names: list.Names}
}

func storedNames(list *pb.AliasNames) *logpb.TenantAliasNames {
	if list == nil {
		return nil
	}
	return &logpb.TenantAliasNames{Names: list.Names}
}

// SetAliases replaces the attribute names of the call's tenant, and returns all aliases, including the lists that the
// request left unchanged.
func (s *Service) SetAliases(ctx context.Context, req *pb.Aliases) (*pb.Aliases, error) {
	if err := checkAliases(req); err != nil {
		return nil, err
	}
	row := &logpb.TenantAliases{
		User: req.User, Session: req.Session, Ignore: req.Ignore,
		Model: storedNames(req.Model), Cost: storedNames(req.Cost), NotACall: storedNames(req.NotACall),
	}
	command := &logpb.Command{Operation: &logpb.Command_SetAliases{SetAliases: row}}
	if _, err := s.Graph.ProposeInternal(ctx, txn.TenantOf(ctx), command); err != nil {
		return nil, err
	}
	return s.GetAliases(ctx, &pb.GetAliasesRequest{})
}

func checkAliases(req *pb.Aliases) error {
	ids := aliasLists{}
	values := aliasLists{}
	return cmp.Or(
		ids.add("user", req.User), ids.add("session", req.Session), ids.add("ignore", req.Ignore),
		values.add("model.names", req.Model.GetNames()), values.add("cost.names", req.Cost.GetNames()),
		aliasLists{}.add("not_a_call.names", req.NotACall.GetNames()),
	)
}

// aliasLists maps each name to the list that contains it. The key is the name's letters and digits in lower case.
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
