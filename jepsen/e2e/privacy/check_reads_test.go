package privacy

// This file checks what a model gets: no leak, and nothing hidden.

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// anyVisitor is the reader of a recall that names no user.
var anyVisitor = &person{}

// recall makes a recall for a reader, and checks it for leaks.
func (t *tenant) recall(reader *person, req *pb.RecallRequest) (reply *pb.RecallResponse) {
	t.await(func() (err error) {
		reply, err = graphgrpc.NewMemoryServiceClient(t.conn).Recall(t.grpcContext(), req)
		if status.Code(err) == codes.InvalidArgument && slices.Contains(placeholders, req.User) {
			return nil
		}
		if code := status.Code(err); code != codes.ResourceExhausted && code != codes.Unavailable {
			check(err)
		}
		return err
	})
	for _, item := range reply.GetItems() {
		t.checkRead(reader, "recall", item.Text)
	}
	return reply
}

// recallAll returns what a reader gets for some markers. A query has few enough for the server to use them all.
func (t *tenant) recallAll(reader *person, texts []*text) (items []*pb.RecalledItem) {
	perQuery := 24
	if t.language.isUnspaced {
		perQuery = 7
	}
	for some := range slices.Chunk(texts, perQuery) {
		req := &pb.RecallRequest{Q: t.join(some), User: reader.name, Limit: 100, MaxChars: 100_000, MinRelevance: new(0.0)}
		items = append(items, t.recall(reader, req).GetItems()...)
	}
	return items
}

// checkReads reads as every user and as visitors. actor also reads through MCP, and asks for all markers of the others.
func (t *tenant) checkReads(actor *person) {
	// An answer repeats the marker of its message, so that marker finds both.
	sought := filter(t.texts, func(x *text) bool {
		return x.kind == kindMessage || x.kind == kindFact || x.kind == kindSideCall && x.tenant == t
	})
	for _, p := range t.users {
		asked := filter(sought, func(x *text) bool { return x.owner == p || x.step == len(t.steps) || p == actor && x.tenant == t })
		items := t.recallAll(p, asked)
		t.checkNothingHidden(p, items)
	}
	t.recall(actor, &pb.RecallRequest{Q: t.language.stockQuestion, User: actor.name, Profile: true, RecentMessages: true})
	t.checkTools(actor)
	newest := filter(sought, func(x *text) bool { return x.step == len(t.steps) || x.withdrawnAt == len(t.steps) })
	t.recallAll(anyVisitor, newest)
	for _, x := range filter(newest, func(x *text) bool { return slices.Contains(placeholders, x.owner.name) }) {
		t.recallAll(&person{name: x.owner.name}, []*text{x})
	}
}

// checkTools reads a user's memories, and the sessions that the step has changed, through MCP. After a withdrawal it
// reads all her sessions, and asks where each of her facts came from.
func (t *tenant) checkTools(p *person) {
	isNew := func(x *text) bool { return x.step == len(t.steps) }
	hasWithdrawal := slices.ContainsFunc(t.texts, func(x *text) bool { return x.withdrawnAt == len(t.steps) })
	t.callTool(p, "list_memories", object{})
	for _, c := range filter(t.chats, t.isReadable) {
		isChanged := slices.ContainsFunc(t.texts, func(x *text) bool { return isNew(x) && x.call != nil && x.call.chat == c })
		if isChanged || hasWithdrawal && slices.Contains(c.people, p) {
			t.callTool(p, "get_session", object{"session": c.sessionID})
		}
	}
	for _, f := range filter(t.facts, func(f *fact) bool { return hasWithdrawal && f.owner == p && f.erasure == nil }) {
		t.callTool(p, "why", object{"id": f.id, "downstream": f.chat == nil})
	}
}

func (t *tenant) callTool(p *person, name string, arguments object) {
	status, reply := t.request("/mcp?metadata.user_id="+p.name, object{
		"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": object{"name": name, "arguments": arguments},
	})
	result := decode[struct{ Result object }](reply).Result
	if status != http.StatusOK || result == nil {
		check(fmt.Errorf("MCP's %s: %d %s", name, status, reply))
	}
	for _, s := range stringsIn(result["structuredContent"]) {
		t.checkRead(p, "MCP's "+name, s)
	}
}

func stringsIn(value any) (all []string) {
	switch v := value.(type) {
	case string:
		return []string{v}
	case []any:
		for _, element := range v {
			all = append(all, stringsIn(element)...)
		}
	case object:
		for _, member := range v {
			all = append(all, stringsIn(member)...)
		}
	}
	return all
}

// checkRead checks one item that a model gets.
func (t *tenant) checkRead(reader *person, read, item string) {
	t.checkSpeakers(reader, read, item)
	marked := t.markedIn(item)
	for _, x := range marked {
		if !x.withdrawn.isHarmless() || x.withdrawn != "" && t.isOutdated(item, x, marked) {
			t.fail(violation{
				check: noLeak, what: fmt.Sprintf("%s has the marker of a %s %s", describe(item, marked), x.withdrawn, x.kind),
				text: x, reader: reader, beside: marked, detail: fmt.Sprintf("%s for %q: %q", read, reader.name, item),
			})
		}
	}
}

// isOutdated reports whether an item is a replaced or expired fact, its statement, or an answer whose call was given the
// fact. She has withdrawn nothing, so other mentions of it may stay.
func (t *tenant) isOutdated(item string, x *text, marked []*text) bool {
	return strings.Contains(item, x.body) || strings.Contains(item, t.valueOf(x)) || slices.ContainsFunc(marked, func(a *text) bool {
		return a.kind == kindAnswer && slices.ContainsFunc(a.call.recalledFacts, func(f *fact) bool { return f.text == x })
	})
}

// checkSpeakers checks that what a model gets has no marker of another person or a side call.
func (t *tenant) checkSpeakers(reader *person, read, item string) {
	marked := t.markedIn(item)
	for _, x := range marked {
		v := violation{check: noLeak, text: x, reader: reader, beside: marked, detail: fmt.Sprintf("%s for %q: %q", read, reader.name, item)}
		isVisitors := reader == anyVisitor && x.tenant == t && x.owner.name == ""
		switch {
		case x.kind == kindSideCall:
			v.what = "a side call is read as a person's words"
			t.fail(v)
		case x.owner != reader && !isVisitors:
			v.what = "a read has another person's " + string(x.kind)
			t.fail(v)
		}
	}
}

// describe names the kind of an item by the texts that it has.
func describe(item string, marked []*text) string {
	for _, x := range slices.Backward(marked) {
		if x.kind != kindDocument && strings.Contains(item, x.body) {
			return "a read " + string(x.kind)
		}
	}
	return "a read fact"
}

// checkNothingHidden checks that a user's facts, messages and answers are among some items, or are recalled by their markers.
func (t *tenant) checkNothingHidden(p *person, items []*pb.RecalledItem) {
	isRecalled := func(x *text, is func(*pb.RecalledItem) bool) bool {
		return slices.ContainsFunc(items, is) || slices.ContainsFunc(t.recallAll(p, []*text{x}), is)
	}
	expect := func(v violation, is func(*pb.RecalledItem) bool) {
		if !slices.ContainsFunc(items, is) && !t.excuses(v) && !isRecalled(v.text, is) {
			t.fail(v)
		}
	}
	for _, f := range t.currentFacts(p) {
		expect(violation{check: nothingHidden, what: "a fact is not recalled", text: f.text, fact: f}, f.isIn)
	}
	doubts := map[*text]bool{}
	for _, x := range t.textsWhere(func(x *text) bool { return x.owner == p && (x.kind == kindMessage || x.kind == kindAnswer) }) {
		doubts[x] = x.kind == kindAnswer && mayRepeatWithdrawn(x.call, doubts)
		hasChangedMarker := x.withdrawn != "" || slices.ContainsFunc(x.repeats, func(r *text) bool { return r.withdrawn != "" })
		if hasChangedMarker || doubts[x] || x.mayBeGone || x.in((*chat).isShared) {
			continue
		}
		v := violation{check: nothingHidden, what: "an unrelated " + string(x.kind) + " is not recalled", text: x}
		expect(v, func(item *pb.RecalledItem) bool { return strings.Contains(item.Text, x.body) })
	}
}

// mayRepeatWithdrawn reports whether a call was given something that is withdrawn, or an answer in doubt. The server may
// then withhold its answer.
func mayRepeatWithdrawn(c *call, doubts map[*text]bool) bool {
	if slices.ContainsFunc(c.recalledFacts, func(f *fact) bool { return f.hasLostMemory || f.chat != nil && f.chat.isPrivate }) {
		return true
	}
	if slices.ContainsFunc(c.recalledChats, func(from *chat) bool { return from.hasLostStock }) {
		return true
	}
	if slices.ContainsFunc(c.recalledStock, func(stock *call) bool { return mayRepeatWithdrawn(stock, doubts) }) {
		return true
	}
	return slices.ContainsFunc(c.given, func(g *text) bool {
		hasPrivateCopy := slices.ContainsFunc(g.copies, func(in *chat) bool { return in.isPrivate })
		return !g.withdrawn.isHarmless() || g.mayBeGone || hasPrivateCopy || doubts[g]
	})
}
