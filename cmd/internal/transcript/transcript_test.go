package transcript

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func transcriptOf(t *testing.T, nodes ...*pb.Node) (string, Totals) {
	t.Helper()
	spool, err := os.Create(filepath.Join(t.TempDir(), "spool"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := spool.Close(); err != nil {
			t.Error(err)
		}
	}()
	var out strings.Builder
	w := New(&out, spool, "title")
	if err := w.Add(nodes, nil); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return out.String(), w.Totals
}

func session() *pb.Node { return &pb.Node{NodeData: &pb.Node_Session{Session: &pb.Session{}}} }

func prompt(id, text string) *pb.Node {
	return &pb.Node{Id: id, NodeData: &pb.Node_Prompt{Prompt: &pb.PromptNode{Content: text}}}
}

func response(promptID, text string, call *pb.ModelCall) *pb.Node {
	data := &pb.Node_Response{Response: &pb.ResponseNode{PromptId: promptID, Content: text}}
	return &pb.Node{Id: text, NodeData: data, Recording: &pb.Recording{Call: call}}
}

func spanNode(id, parent, kind string) *pb.Node {
	return &pb.Node{Recording: &pb.Recording{Span: &pb.StoredSpan{SpanId: id, ParentSpanId: parent, Kind: kind}}}
}

func TestStoredTextStaysText(t *testing.T) {
	for text, want := range map[string]string{
		"<img src=x> ![a](b) &amp;":  `> \<img src=x\> !\[a\](b) \&amp;`,
		"a\n\n## Memories\n**User**": "> a  \n>\n> \\#\\# Memories  \n> \\*\\*User\\*\\*",
		"a\r\n===\n1. b\n- c\n```":   "> a  \n> \\===  \n> 1\\. b  \n> \\- c  \n> \\`\\`\\`",
		"\tb\r# c\x1b[2J\u202e":      "> \u00a0\u00a0\u00a0\u00a0" + `b\r\# c\x1b\[2J\u202e`,
		"می\u200cروم, 3.5 - ok":      "> می\u200cروم, 3.5 - ok",
	} {
		if got, _ := transcriptOf(t, session(), prompt("p", text)); !strings.HasSuffix(got, "\n\n"+want+"\n") {
			t.Errorf("%q: got\n%s\nwant the end\n%s", text, got, want)
		}
	}
}

func TestACallOfTheApplicationIsNeitherHersNorTheAssistants(t *testing.T) {
	transcription := response("p1", "my parrot is ill", &pb.ModelCall{})
	transcription.GetResponse().Metadata = &pb.ResponseMetadata{Custom: map[string]string{"memory_graph.role": "application"}}
	got, _ := transcriptOf(t, session(), prompt("p1", "[audio]"), transcription, prompt("p2", "Help"), response("p2", "Yes", &pb.ModelCall{}))
	if want := `(?s)Request of the application.*audio.*Result for the application.*parrot.*User.*Help.*Assistant.*Yes`; !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("got\n%s", got)
	}
}

func TestTheCallsOfJudgesAreLeftOut(t *testing.T) {
	got, totals := transcriptOf(t,
		session(), prompt("p1", "question"), response("p1", "answer", &pb.ModelCall{SpanId: "cycle"}),
		response("p1", "omitted replay", &pb.ModelCall{Labels: &pb.Labels{Environment: experimentEnvironment}}),
		prompt("p2", "omitted rubric"), response("p2", "omitted verdict", &pb.ModelCall{SpanId: "llm"}),
		response("", "omitted facts", &pb.ModelCall{Service: "memory-extraction"}),
		spanNode("llm", "judge", "llm"), spanNode("judge", "", "evaluator"), spanNode("cycle", "cycle", "llm"),
		session(), response("", "omitted aside", &pb.ModelCall{Aside: true}))
	if strings.Contains(got, "omitted") || !strings.Contains(got, "> question\n") || !strings.Contains(got, "> answer\n") {
		t.Errorf("got\n%s", got)
	}
	if want := (Totals{Conversations: 1, SessionsOmitted: 1}); totals != want {
		t.Errorf("got %+v, want %+v", totals, want)
	}
}
