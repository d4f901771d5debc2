package extract

// This file checks the requests to forget that the model reports.

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
)

// A withdrawal is a request to forget that has passed the checks.
type withdrawal struct {
	memory.Withdrawal
	quote string
	// passages are those of the batch, up to and including the request.
	passages []passage
}

// checkRequests returns the requests to forget that apply in a snapshot, and adds the result of each to an outcome.
func (a *attempt) checkRequests(st *txn.Snapshot, o *outcome) (accepted []withdrawal, _ error) {
	nodes := stored.NewCache(st.Graph)
	var otherSessions []string
	for _, chat := range a.otherChats {
		otherSessions = append(otherSessions, chat.id)
	}
	for _, request := range a.requests {
		source := quoted(a.passages, request.Quote)
		if source != nil && a.hasFactWithQuote(request.Quote) {
			o.warnings = append(o.warnings, "a request to forget is ignored, because the model also lists its words as a fact: message "+source.prompt.Id)
			continue
		}
		rejected, err := a.checkRequest(st, request, source)
		if err != nil {
			return nil, err
		}
		if rejected != nil {
			o.rejected = append(o.rejected, rejected)
			continue
		}
		named := stored.Memory(nodes.Node(request.MemoryID))
		if a.contradictsFacts(request, source, named) {
			o.warnings = append(o.warnings, "a request to forget is obeyed, although the model also lists its subject as a fact: message "+source.prompt.Id)
		}
		if named.GetPinned() {
			o.warnings = append(o.warnings, "pinned memory "+named.Id+" "+o.verb()+" forgotten, as message "+source.prompt.Id+" asks")
		}
		w := withdrawal{quote: request.Quote, passages: a.passages[:slices.Index(a.passages, *source)+1]}
		w.Withdrawal = memory.Withdrawal{
			Request: source.prompt, IsRepeated: source.FromAnotherChat, MemoryID: request.MemoryID,
			Strings:       namedStrings(st, named, request),
			OtherSessions: otherSessions,
			LaterSessions: updatedAfter(a.otherChats, graph.Time(source.prompt)),
		}
		for _, p := range w.passages {
			if !p.FromAnotherChat && quoted([]passage{p}, request.Statement) != nil {
				w.Statement = p.asWritten(request.Statement)
				w.StatementIDs = append(w.StatementIDs, p.prompt.Id)
			}
		}
		switch {
		case w.MemoryID != "":
			o.forgotten = appendNew(o.forgotten, w.MemoryID)
		case w.Statement == "" && w.IsRepeated:
			continue
		case w.Statement == "":
			o.warnings = append(o.warnings, "message "+source.prompt.Id+" asks to forget, but the model named no memory or statement, "+
				"so it applies only to older messages that are not extracted yet")
		default:
			for _, id := range w.StatementIDs {
				o.warnings = append(o.warnings, "message "+id+" "+o.verb()+" left out of recall, because the user asks to forget it")
			}
		}
		o.hasNewRequest = o.hasNewRequest || !w.IsRepeated
		accepted = append(accepted, w)
	}
	if nodes.Err != nil {
		return nil, nodes.Err
	}
	return a.withQuarantined(st, o, accepted)
}

// contradictsFacts reports whether the answer has a fact that a request to forget concerns. source is the passage of the
// request, and named is its memory or nil. A fact from a later message is a new statement.
func (a *attempt) contradictsFacts(request forgetRequest, source *passage, named *pb.Memory) bool {
	return a.hasFactWithQuote(request.Quote) || slices.ContainsFunc(a.facts, func(f fact) bool {
		stated := quoted(a.ownPassages(), f.Quote)
		if stated == nil || slices.Index(a.passages, *stated) > slices.Index(a.passages, *source) {
			return false
		}
		restates := named != nil && normalize(named.Text) == normalize(f.Text)
		return restates || stated.hasOverlap(f.Quote, request.Statement) || stated.hasOverlap(f.Quote, request.Quote)
	})
}

// hasFactWithQuote reports whether the answer has a fact with exactly a quote. Small models also report a plain statement as
// a request to forget it. Such a request is ignored, because the user has then written nothing but the fact.
func (a *attempt) hasFactWithQuote(quote string) bool {
	letters := lettersOf(quote)
	return letters != "" && slices.ContainsFunc(a.facts, func(f fact) bool { return lettersOf(f.Quote) == letters })
}

// checkRequest returns why a request is rejected, or nil. source is the passage with its quote, or nil.
func (a *attempt) checkRequest(st *txn.Snapshot, request forgetRequest, source *passage) (*pb.RejectedFact, error) {
	reject := fact{Text: strings.TrimSpace("forget " + request.MemoryID), Quote: request.Quote}.reject
	if source == nil {
		return reject("quote_not_found", "its quote is in no message of the user, or is too short"), nil
	}
	prompt, promptErr := stored.Decode(st.Graph.NodeByID(source.prompt.Id))
	user, err := soleUser(st, a.session.Node.Node)
	switch {
	case err != nil || promptErr != nil:
		return nil, cmp.Or(err, promptErr)
	case prompt.GetPrompt().GetContent() != source.prompt.GetPrompt().GetContent():
		return reject("quote_not_found", "its message was changed or deleted in the meantime"), nil
	case len(user) == 0:
		return reject("refused", "a request to forget needs a session with exactly one user or user_id"), nil
	case request.MemoryID == "":
		return nil, nil
	case !slices.Contains(a.shown, request.MemoryID):
		return reject("not_shown", "it would forget a memory that the model was not shown"), nil
	}
	reason, message, err := a.checkMemory(st, request.MemoryID, user, source.prompt)
	if reason != "" || err != nil {
		return reject(reason, message), err
	}
	n, err := stored.Decode(st.Graph.NodeByID(request.MemoryID))
	if m := stored.Memory(n.Node); m.GetJson() != "" && len(namedStrings(st, m, request)) == 0 {
		return reject("outdated", "the memory was changed or deleted in the meantime"), err
	}
	return nil, err
}

// hasOwnNamespace reports whether the run's namespace is that of one user, who then also owns its memories without a user.
func (r *run) hasOwnNamespace() bool { return rule{namespace: r.template}.userKey() != "" }

// checkMemory returns why a user's request may not forget a memory. The reason is empty if it may.
func (a *attempt) checkMemory(st *txn.Snapshot, id string, user subject.Users, request *pb.Node) (reason, message string, _ error) {
	n, err := stored.Decode(st.Graph.NodeByID(id))
	m := stored.Memory(n.Node)
	isReachable, reachErr := a.isReachable(st, a.session, n.Node)
	if err := cmp.Or(err, reachErr); err != nil || !isReachable {
		return "outdated", "the memory was changed or deleted in the meantime", err
	}
	owner, err := soleUser(st, n.Node)
	isOwn := len(owner) > 0 && !owner.Differ(user)
	if len(owner) == 0 && a.hasOwnNamespace() {
		isOwn = lacksUser(a.session, n.Node)
	}
	saidAt := stored.SaidAt(m).AsTime().UnixNano()
	if m.Json != "" { // an application may put its state again after every message
		saidAt = min(saidAt, m.CreatedAt.AsTime().UnixNano())
	}
	switch {
	case !isOwn:
		return "refused", "the memory is not this user's", err
	case saidAt > graph.Time(request):
		return "outdated", "its message is older than the memory", err
	}
	return "", "", err
}

// soleUser returns the user of a session or a memory. The set is empty if it has none or several.
func soleUser(st *txn.Snapshot, n *pb.Node) (subject.Users, error) {
	several, err := st.Digester().HasSeveralUsers(st.Graph, n)
	if err != nil || several {
		return nil, err
	}
	metadata, digests, err := subject.Entries(st.Graph, n)
	return st.Digester().Users(metadata, digests), err
}

// covers reports whether a fact is what the user asks to forget. A fact from a later message is a new statement.
func (w withdrawal) covers(c *candidate) bool {
	last := len(w.passages) - 1
	if c.message > last {
		return false
	}
	restates := c.known != nil && c.known.Id == w.MemoryID
	correctedBefore := c.old != nil && c.old.Id == w.MemoryID && c.message < last
	stated := w.passages[c.message]
	isNamed := stated.hasOverlap(c.Quote, w.Statement) || stated.hasOverlap(c.Quote, w.quote)
	return restates || correctedBefore || isNamed
}

// applyWithdrawals rejects a fact that is to be forgotten. For any other fact, the forgotten memories no longer count
// as current.
func (c *candidate) applyWithdrawals(withdrawals []withdrawal, forgotten []string) {
	if slices.ContainsFunc(withdrawals, func(w withdrawal) bool { return w.covers(c) }) {
		c.rejected = c.reject("outdated", "the user asks to forget it")
	}
	if slices.Contains(forgotten, c.known.GetId()) {
		c.known = nil
	}
	if slices.Contains(forgotten, c.old.GetId()) {
		c.old = nil
	}
}

// isReachable is like inScope, but also accepts a memory with sources whose successor is gone. No current memory leads a
// request to such an orphan, yet recall returns the turn that stated it.
func (r *run) isReachable(st *txn.Snapshot, s *session, n *pb.Node) (bool, error) {
	m := stored.Memory(n)
	if m.GetSupersededBy() == "" || !mayHaveTurns(m) {
		return r.inScope(st, s, n), nil
	}
	_, hasSuccessor, err := st.Graph.NodeByID(m.SupersededBy)
	return !hasSuccessor && r.belongsTo(st, s, n), err
}

func mayHaveTurns(m *pb.Memory) bool {
	return len(m.SourceIds) > 0 || m.Metadata[stored.ExtractedByMetadata] != ""
}

// withSuperseded adds the memories that have lapsed or may be orphans to some candidates, first if they share a word
// with a message.
func (a *attempt) withSuperseded(ctx context.Context, ids []string) ([]string, error) {
	page, err := a.Memories.List(ctx, &pb.ListMemoriesRequest{
		Namespace: a.reply.Namespace, User: a.session.userName(), NewestFirst: true, IncludeSuperseded: true, Limit: maxListed,
	})
	terms := search.TermsOf(a.query())
	for _, m := range page.GetMemories() {
		isPast := m.SupersededBy != "" || memory.IsLapsed(m, a.Clock())
		if isPast && search.SharesWord(m.Text, terms) {
			ids = slices.Insert(slices.DeleteFunc(ids, func(id string) bool { return id == m.Id }), 0, m.Id)
		} else if isPast {
			ids = appendNew(ids, m.Id)
		}
	}
	return ids, err
}
