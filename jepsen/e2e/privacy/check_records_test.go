package privacy

// This file checks what is stored and exported: erased, nobody else, and her export.

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A node is a record of an export. content has all its fields.
type node struct {
	*pb.Node
	content string
	texts   []*text
}

func (n node) kind() string {
	return strings.ToLower(strings.TrimPrefix(n.Type.String(), "NODE_TYPE_"))
}

func textsIn(nodes []node) (texts []*text) {
	for _, n := range nodes {
		texts = append(texts, n.texts...)
	}
	return texts
}

func has(nodes []node, s string) bool {
	return slices.ContainsFunc(nodes, func(n node) bool { return len(n.texts) > 0 && strings.Contains(n.content, s) })
}

func (t *tenant) export(req *pb.ExportRequest) (nodes []node) {
	stream := must(graphgrpc.NewGraphTransferServiceClient(t.conn).Export(t.grpcContext(), req))
	for {
		reply, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nodes
		}
		check(err)
		for _, n := range reply.Nodes {
			content := string(must(proto.Marshal(n)))
			nodes = append(nodes, node{n, content, t.markedIn(content)})
		}
	}
}

// readNodes exports the tenant, and finds the session of each chat by its newest answer.
func (t *tenant) readNodes() {
	t.nodes = t.export(&pb.ExportRequest{})
	for _, n := range t.nodes {
		for _, x := range n.texts {
			isAnswer := n.Type == pb.NodeType_NODE_TYPE_RESPONSE && x.call != nil && x.call.answer == x
			if isAnswer && x.step == len(t.steps) { // a late key may have merged its earlier session
				x.call.chat.sessionID = n.SessionId
			}
		}
		if key := n.GetSession().GetMetadata()["session_key"]; key != "" && t.chatWithID(n.Id) == nil {
			for _, c := range filter(t.chats, func(c *chat) bool { return c.key == key && c.sessionID == "" }) {
				c.sessionID = n.Id
			}
		}
	}
}

// isStored reports whether a text must be in an export that does not read archives.
func (x *text) isStored() bool {
	isEndedFact := x.kind == kindFact && x.withdrawn != ""
	return x.erasure == nil && !x.mayBeGone && !isEndedFact && (x.kind == kindItem || !x.in(isArchived))
}

// checkStored checks that the tenant has no marker of an erased user, and every other.
func (t *tenant) checkStored() {
	for _, n := range t.nodes {
		for _, x := range n.texts {
			switch {
			case x.tenant != t:
				t.fail(violation{check: nobodyElse, what: "a " + n.kind() + " has another tenant's marker", text: x})
			case x.erasure != nil && !x.erasure.keeps(n):
				t.fail(violation{check: isErased, what: "a " + n.kind() + " stays", text: x, beside: n.texts, detail: n.String()})
			}
		}
	}
	for _, x := range t.textsWhere((*text).isStored) {
		if !has(t.nodes, x.body) {
			t.fail(violation{check: nobodyElse, what: "another person's " + string(x.kind) + " is gone", text: x})
		}
	}
}

func (t *tenant) checkExport(p *person) {
	nodes := t.export(&pb.ExportRequest{User: p.name})
	for _, n := range nodes {
		for _, x := range filter(n.texts, func(x *text) bool { return x.owner != p }) {
			t.fail(violation{check: herExport, what: "it has another person's " + string(x.kind), text: x, detail: n.String()})
		}
	}
	for _, x := range t.ownTexts(p) {
		if !has(nodes, x.body) {
			t.fail(violation{check: herExport, what: "it lacks her " + string(x.kind), text: x})
		}
	}
}

// ownTexts returns the stored texts of a user, apart from the chats that she shared.
func (t *tenant) ownTexts(p *person) []*text {
	return t.textsWhere(func(x *text) bool { return x.owner == p && x.isStored() && !x.in((*chat).isShared) })
}

// handOut makes the Markdown export of a user, which restores her archives, and checks it.
func handOut(t *tenant, p *person) bool {
	if len(t.ownTexts(p)) == 0 {
		return false
	}
	hasSharedChat := false
	file, err := t.command("export", "--user", p.name, "--format", "markdown", "--include-archives")
	for _, c := range filter(t.chats, func(c *chat) bool { return slices.Contains(c.people, p) }) {
		c.isArchived = false
		hasSharedChat = hasSharedChat || c.isShared() && t.isReadable(c)
	}
	if hasSharedChat != (err != nil) {
		t.fail(violation{check: herExport, what: "the exit code does not tell whether a chat is left out", detail: fmt.Sprint(err)})
	}
	marked := t.markedIn(file)
	for _, x := range filter(marked, func(x *text) bool { return x.owner != p || x.in((*chat).isShared) }) {
		t.fail(violation{check: herExport, what: "its Markdown has a shared chat, or another person's " + string(x.kind), text: x})
	}
	for _, x := range t.ownTexts(p) {
		isReadable := slices.Contains([]kind{kindMessage, kindAnswer, kindFact, kindComment}, x.kind)
		if isReadable && !slices.Contains(marked, x) {
			t.fail(violation{check: herExport, what: "its Markdown lacks her " + string(x.kind), text: x})
		}
	}
	return true
}
