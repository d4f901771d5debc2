package extract

// No model gets a quarantined fact, so none can name it for a request to forget. Ada says "Forget my asthma" while "Has asthma"
// is quarantined, and the fact would return when the quarantine is lifted. So a request also reaches each quarantined fact of
// its user that has one of its meaningful words.

import (
	"context"
	"slices"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// findQuarantined returns the quarantined memories of the session's user.
func (a *attempt) findQuarantined(ctx context.Context) (quarantined []*pb.Memory, _ error) {
	var hasQuarantines bool
	err := a.t.View(func(st *txn.Snapshot) error {
		count, err := st.Graph.CountNodes(0, stored.QuarantineType)
		hasQuarantines = count > 0
		return err
	})
	if err != nil || !hasQuarantines || a.session.userName() == "" {
		return nil, err
	}
	req := a.listOfUser()
	for more := true; more; more = req.PageToken != "" {
		page, err := a.Memories.List(ctx, req)
		if err != nil {
			return nil, err
		}
		err = a.t.View(func(st *txn.Snapshot) error {
			withheld := a.Memories.Quarantined(st)
			isAllowed := func(m *pb.Memory) bool { return withheld.Allows(m.Id) }
			quarantined = append(quarantined, slices.DeleteFunc(page.Memories, isAllowed)...)
			return withheld.Err()
		})
		if err != nil {
			return nil, err
		}
		req.PageToken = page.NextPageToken
	}
	return quarantined, nil
}

// withQuarantined adds a withdrawal for each quarantined memory that one of some accepted requests mentions.
func (a *attempt) withQuarantined(st *txn.Snapshot, o *outcome, requests []withdrawal) ([]withdrawal, error) {
	user, err := soleUser(st, a.session.Node.Node)
	if err != nil {
		return nil, err
	}
	all := slices.Clone(requests)
	for _, w := range requests {
		terms := search.TermsOf(w.quote)
		isMentioned := func(text string) bool { return search.SharesWord(memory.PlainQuery(text), terms) }
		for _, m := range a.quarantined {
			values := mentionedStrings(m, isMentioned)
			isConcerned := isMentioned(m.Text) || len(values) > 0
			if !isConcerned || slices.Contains(o.forgotten, m.Id) {
				continue
			}
			refusal, _, err := a.checkMemory(st, m.Id, user, w.Request)
			if err != nil {
				return nil, err
			}
			if refusal != "" {
				continue
			}
			w.MemoryID = m.Id
			w.Strings = values
			all = append(all, w)
			o.forgotten = append(o.forgotten, m.Id)
			o.warnings = append(o.warnings, "quarantined memory "+m.Id+" "+o.verb()+" forgotten, because message "+w.Request.Id+" mentions it")
		}
	}
	return all, nil
}

// mentionedStrings returns the strings of a JSON memory that a request mentions.
func mentionedStrings(m *pb.Memory, isMentioned func(string) bool) (mentioned []string) {
	for _, part := range memory.ForgettableParts(m) {
		if isMentioned(part.String) {
			mentioned = append(mentioned, part.String)
		}
	}
	return mentioned
}
