package fsm_test

import (
	"fmt"
	"strings"

	"pgregory.net/rapid"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
)

// A script is a list of commands in the syntax of testdata/apply. A failing script is shrunk and printed. To see its
// results, save it there and run `go test ./fsm -run Stories -rewrite`.
type script []string

// GoString is how rapid prints a draw.
func (s script) GoString() string { return "\n\n" + strings.Join(s, "\n") + "\n----\n" }

// scripts generates scripts with every kind of command over a few ids, so that they collide and include refusals and
// retries.
func scripts(most int) *rapid.Generator[script] {
	lines := rapid.SliceOfN(rapid.Custom(scriptLine), 1, most)
	return rapid.Custom(func(t *rapid.T) script {
		return append(script{"create-session id=s1", "add-template id=m1 name=m text=one"}, raised(t, lines.Draw(t, "lines"), "raise level=2")...)
	})
}

// scriptLine draws one command, sometimes with a request id. Lines are independent, so shrinking can drop any of them.
func scriptLine(t *rapid.T) string {
	pick := func(from ...string) string { return rapid.SampledFrom(from).Draw(t, "") }
	line := scriptCommand(t, pick)
	if strings.HasPrefix(line, "later") {
		return line
	}
	switch rapid.IntRange(0, 9).Draw(t, "") {
	case 0, 1:
		line += " key=" + pick("k1", "k2", "k3")
	case 2:
		line += " minted=" + pick("k1", "i1", "i2")
	}
	return line
}

func scriptCommand(t *rapid.T, pick func(from ...string) string) string {
	session := func() string { return pick("s1", "s1", "s1", "s2", "s3") }
	id := func() string { return pick("n1", "n2", "n3", "n4", "n5", "n6", "m1") }
	node := func() string { return pick("n1", "n2", "n3", "n4", "n5", "n6", "m1", "s1", "s2") }
	edge := func() string { return pick("e1", "e2", "e3") }
	text := func() string { return pick("a", "b") }
	time := func() string { return pick("", "", "", " time=3", " time=50", " time=-9", " time=999999999") }
	if rapid.IntRange(0, 2).Draw(t, "") == 2 {
		return recordsLine(t, pick)
	}
	switch rapid.IntRange(0, 27).Draw(t, "") {
	case 0, 1, 2, 3, 4, 5:
		return fmt.Sprintf("add-prompt id=%s session=%s content=%s%s", id(), session(), text(), time())
	case 6, 7, 8:
		return fmt.Sprintf("add-response id=%s prompt=%s content=%s%s", id(), node(), text(), time())
	case 9, 10:
		return fmt.Sprintf("add-tool id=%s response=%s name=%s status=%s%s", id(), node(), text(), pick("success", "failed"), time())
	case 11:
		return fmt.Sprintf("add-agent id=%s name=%s", id(), text())
	case 12:
		return fmt.Sprintf("add-template id=%s name=m text=%s%s", id(), text(), pick("", " meta.parent_id="+id()))
	case 13:
		return "create-session id=" + session()
	case 14:
		return "close-session id=" + pick("s1", "s2", "s3", "n1")
	case 15:
		return "delete-session id=" + pick("s1", "s2", "s3", "n1")
	case 16, 17:
		return "delete-node id=" + node() + pick("", " cascade")
	case 18, 19:
		return fmt.Sprintf("create-edge id=%s from=%s to=%s type=%s", edge(), node(), node(), pick("REFERENCES", "FOLLOWS", "HANDLED_BY"))
	case 20:
		return "delete-edge " + pick("id="+edge(), "type=FOLLOWS from="+id(), "type=BELONGS_TO from="+id(), "type=INSTANTIATES from="+id())
	case 21:
		change := pick("prompt content="+text(), "response content="+text(), "tool name=c status="+pick("success", "failed"), "agent name=c", "template name=m text=two")
		return fmt.Sprintf("update id=%s as=%s%s", node(), change, pick("", "", " expected=1"))
	case 22:
		return fmt.Sprintf("instantiate template=%s id=%s session=%s%s", pick("m1", "m1", "m1", "n1"), id(), session(), pick("", "", "", " revision=1"))
	case 23:
		return fmt.Sprintf("batch prompt id=%s session=%s content=a ; response id=%s prompt=%s content=b", id(), session(), id(), id())
	case 24, 25:
		return fmt.Sprintf("import prompt id=%s session=%s content=%s%s ; edge id=%s from=%s to=%s type=%s",
			id(), session(), text(), time(), edge(), id(), id(), pick("REFERENCES", "FOLLOWS"))
	case 26:
		return pick("sweep", "sweep limit=0", "trim below=999999 limit=1", "trim below=999999 limit=4", "raise", "bootstrap")
	default:
		return "later by=" + pick("10m", "15m", "24h")
	}
}

// brief formats the result of a command, without the message of a refusal.
func brief(r fsm.Result) string {
	out := ""
	if r.Replayed {
		out = "again "
	}
	if r.Err != nil {
		return out + "refused: " + kindOf(r.Err)
	}
	for _, n := range r.Nodes {
		out += aliases(n.Id) + " "
	}
	if r.Edge != nil {
		out += r.Edge.Id + " "
	}
	return fmt.Sprint(out, r.EdgesCreated, " edges ", r.Imported)
}
