package apitest

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// block returns the text of a recall under a namespace.
func (r *rig) block(q string, namespace ...string) string {
	r.t.Helper()
	reply := must[*pb.RecallResponse](r.t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: q, Namespace: namespace}))
	if reply.Text == "" || len(reply.Warnings) > 0 {
		r.t.Fatalf("recall of %q: %v", q, reply)
	}
	return reply.Text
}

// wantLinks checks what a response recalled, as "namespace/key" and, after a correction, "=what the model saw". It also
// checks that the response is downstream of each.
func (r *rig) wantLinks(responseID string, want ...string) {
	r.t.Helper()
	var got []string
	reply := r.provenance(&pb.ProvenanceRequest{NodeId: responseID, Depth: 1})
	for _, e := range reply.Edges {
		if e.Relation != "recalled" {
			continue
		}
		n := reply.Nodes[slices.IndexFunc(reply.Nodes, func(n *pb.ProvenanceNode) bool { return n.Id == e.ToNodeId })]
		switch {
		case n.Deleted:
			got = append(got, "deleted"+n.Text+e.Properties["seen"])
			continue
		case e.Properties["updated_since"] != "":
			got = append(got, n.Name+"="+e.Properties["seen"])
		default:
			got = append(got, n.Name)
		}
		down := r.provenance(&pb.ProvenanceRequest{NodeId: n.Id, Depth: 1, Direction: "downstream"})
		if !slices.ContainsFunc(down.Edges, func(d *pb.ProvenanceEdge) bool { return d.String() == e.String() }) {
			r.t.Errorf("downstream lacks %v", e)
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		r.t.Errorf("recalled %q, want %q", got, want)
	}
}

func (r *rig) askAs(user string, messages ...any) string {
	r.t.Helper()
	call := obj{"session_key": "of " + user, "input": say(messages...), "output": "Fine."}
	if user != "" {
		call["session_metadata"] = obj{"user_id": user}
	}
	return r.record(call).ResponseId
}

//test:norace
func TestARecallBlockLinksItsMemoriesAsTheModelSawThem(t *testing.T) {
	t.Parallel()
	nodes := startNodes(t, 2)
	r := nodes[1]
	const seen = "Avoids \"peanuts\" 🥜\n  and soy"
	r.remember("ada/food", "Avoids \"peanuts\" 🥜\nand soy")
	r.remember("ada/shop", "Buys peanuts for the birds")
	block := nodes[0].block("peanuts", "ada")
	r.remember("ada/food", "Eats anything") // before the call is recorded
	want := []string{"ada/food=" + seen, "ada/shop"}

	r.wantLinks(r.turn("system", "s:The <recalled-context> tag holds memories.\n"+block, "q", "a:r").ResponseId, want...)
	r.wantLinks(r.turn("prompt", block+" q", "a:r").ResponseId, want...)
	r.wantLinks(r.turn("prompt", block+" q", "a:r", "more", "a:r2").ResponseId, want...)
	r.wantLinks(r.turn("prompt", "more", "a:r2", "trimmed", "a:r3").ResponseId)
	r.wantLinks(r.turn("reply", "q", "a:"+block, "more", "a:r").ResponseId)
	r.wantLinks(r.turn("edited", strings.Replace(block, "soy", "fish", 1), "a:r").ResponseId)
	encoded := string(must[[]byte](t)(json.Marshal(obj{"text": strings.ReplaceAll(block, "🥜", "?")})))
	r.wantLinks(r.turn("tool", "q", callsTools("c"), toolResult("c", strings.Replace(encoded, "?", `\ud83e\udd5c`, 1)), "a:r").ResponseId,
		`ada/food=Avoids \"peanuts\" \ud83e\udd5c\n  and soy`, "ada/shop")
	r.ingest(spans(chatSpan(1, 1, 0, "s:"+block, "q", "a:by OTLP")))
	r.wantLinks(strings.Repeat("01", 16), want...)

	imported := start(t)
	imported.take(r.lines())
	imported.wantLinks(strings.Repeat("01", 16), want...)
	r.checkState()
}

func TestEqualWordsOfAnotherUserOrTenantAreNotLinked(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.createTenant("acme", nil)
	acme := r.sending("memory-graph-tenant", "acme")
	ada := r.remember("ada/k", "Is allergic to peanuts")
	r.putMemory(&pb.PutMemoryRequest{Namespace: []string{"b"}, Key: "k", Text: ada.Text, Metadata: map[string]string{"user_id": "bob"}})
	acme.remember("ada/k", ada.Text)
	block := r.block("peanuts", "b")
	r.wantLinks(r.askAs("", block+"1"), "b/k")
	r.wantLinks(r.askAs("ada", block+"1"))
	acme.wantLinks(acme.askAs("ada", block))
	if r.block("peanuts", "ada") != block {
		t.Fatal("the blocks differ")
	}
	r.wantLinks(r.askAs("ada", block+"2"), "ada/k")
	r.wantLinks(r.askAs("bob", block+"2"), "b/k")
	r.wantLinks(r.askAs("eve", block+"2"))
	must[*emptypb.Empty](t)(r.memories().Delete(r.ctx(), &pb.MemoryRef{Id: ada.Id}))
	r.wantLinks(r.askAs("", block+"2"))
	r.wantLinks(r.askAs("ada", block+"2"), "deleted")
	before := r.pendingNodes()
	r.block("peanuts", "b")
	if before != 2 || r.pendingNodes() != 2 {
		t.Errorf("%d receipts, and %d after a repeated recall", before, r.pendingNodes())
	}
}

func TestItemsThatAConversationReadAreLinkedIfItsInputHoldsThem(t *testing.T) {
	t.Parallel()
	r := start(t)
	for path, value := range map[string]string{
		"ada/tea": `{"text": "Likes green tea", "at": "2026-03-01T12:00:00Z"}`, "ada/cake": `{"text": "Likes green tea with cake"}`,
		"ada/lang": `{"lang": "fr"}`, "ada/unused": `{"text": "Has two cats"}`, "bob/lang": `{"lang": "fr"}`, "bob/dog": `{"text": "Has one dog"}`,
	} {
		r.remember(path, value)
	}
	must[*pb.ListMemoriesResponse](t)(r.memories().List(r.ctx(), &pb.ListMemoriesRequest{Namespace: []string{"ada"}, SessionKey: "t"}))
	r.remember("ada/cake", `{"text": "Likes coffee"}`)
	const system = "s:- Likes green tea with cake\n- {'lang': 'fr'}\n- Has one dog"
	r.wantLinks(r.turn("t", system, "q", "a:r").ResponseId, "ada/cake=Likes green tea with cake", "ada/lang")
	r.wantLinks(r.turn("t", "s:Likes green tea.", "q", "a:r2").ResponseId, "ada/tea")
	r.wantLinks(r.turn("another", system, "q", "a:r").ResponseId)

	// The memory quotes a prompt, and the calls are reported late, the second first.
	said := r.remember("ada/said", "I moved to Lisbon")
	must[*pb.BatchMemoriesResponse](t)(r.memories().BatchGet(r.ctx(), &pb.BatchGetMemoriesRequest{Refs: []*pb.MemoryRef{{Id: said.Id}}, SessionKey: "late"}))
	r.wantLinks(r.turn("late", said.Text, "a:Noted", "Where?", "a:Lisbon").ResponseId, "ada/said")
	r.wantLinks(r.record(obj{"session_key": "late", "input": said.Text, "output": "Noted", "end_time": "2026-03-01T11:00:00Z"}).ResponseId)
}

func TestAToolResultThatListsAMemoryByItsIDIsLinked(t *testing.T) {
	t.Parallel()
	r := start(t)
	tea, old := r.remember("ada/tea", "Likes tea"), r.remember("ada/old", "Lives in Oslo")
	r.remember("bob/tea", tea.Text)
	r.remember("ada/old", "Lives in Lisbon")
	list := fmt.Sprintf(`{"memories": [{"id": %q, "text": %q}, {"id": %q, "text": %q}]}`, old.Id, old.Text, tea.Id, tea.Text)
	answer := r.turn("k", "q", callsTools("c"), toolResult("c", list), "a:r")
	r.remember("ada/tea", "Likes coffee")
	r.wantLinks(answer.ResponseId, "ada/tea=Likes tea")
}

func TestLinksSurviveMaskingAndKeepNoErasedText(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.remember("old/k", "walrus mail to "+dave)
	f.usePlugins(maskingHost(t))
	for i, user := range []string{dave, "bob"} {
		f.rememberAbout(user, fmt.Sprint(i, "/k"), "zebra mail to "+dave)
		f.block("zebra", fmt.Sprint(i))
	}
	unmasked, own := f.askAs("kim", f.block("walrus", "old")), f.askAs(dave, f.block("zebra", "0"))
	f.remember("old/k", "corrected")
	f.rememberAbout(dave, "0/k", "corrected")
	f.wantLinks(unmasked, "old/k=")
	f.wantLinks(own, "0/k=zebra mail to [mail]")
	f.eraseNow(eraseUser("bob"))
	f.eraseNow(&pb.EraseRequest{SessionId: f.nodeByID(own).SessionId})
	if found := f.remains("zebra"); len(found) > 0 {
		t.Errorf("left: %v", found)
	}
	f.checkState()
}

func TestEqualBlocksOfOneUserAreLinkedBeforeTheCallNamesHer(t *testing.T) {
	t.Parallel()
	r := start(t)
	var blocks []string
	for _, namespace := range []string{"home", "work"} {
		r.putMemory(&pb.PutMemoryRequest{Namespace: []string{namespace}, Key: "k", Text: "Is allergic to peanuts", User: "ada"})
		blocks = append(blocks, r.block("peanuts", namespace))
	}
	if blocks[0] != blocks[1] {
		t.Fatal("the blocks differ")
	}
	r.wantLinks(r.askAs("", blocks[0]), "home/k", "work/k")
	r.wantLinks(r.askAs("ada", blocks[0]), "home/k", "work/k")
	r.wantLinks(r.askAs("bob", blocks[0]))
}
