package mcp_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/mcp"
)

// serveTools returns the endpoint of a handler in this process, which uses the server at an address.
func serveTools(t *testing.T, address string) string {
	t.Helper()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	check(t, err)
	t.Cleanup(func() { check(t, conn.Close()) })
	s := httptest.NewServer(mcp.NewHandler(conn, "test"))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String() + mcp.Path
}

func TestASuccessorTakesOverTheKeyAndTheMetadata(t *testing.T) {
	t.Parallel()
	endpoint := serveTools(t, startServer(t)) + "?namespace=k&metadata.app=ide"
	a, ada := connectHTTP(t, endpoint, nil), connectHTTP(t, endpoint+"&metadata.user=ada", nil)
	old := decode[obj](t, ada.call("remember", obj{"text": "Editor is vim", "key": "editor"}))["id"]
	a.call("remember", obj{"text": "Editor is emacs", "supersedes": old})
	ada.call("list_memories", obj{}, "emacs", `"key":"editor"`)
	a.call("forget", obj{"key": "editor"})
	a.call("recall", obj{"query": "editor"}, `"items":[]`)
	a.refused("remember", obj{"text": "Editor is helix", "supersedes": old}, "NotFound")
}

func TestTheHookFindsAMemoryByItsCues(t *testing.T) {
	t.Parallel()
	address := startServer(t)
	a := connectHTTP(t, serveTools(t, address), nil)
	old := decode[obj](t, a.call("remember", obj{"text": "Has a dog", "user": "ada", "cues": "walks", "basic": true}))["id"]
	wantCommand(t, 0, `"basic"`, "", "memory", "list", "-o", "json", "--address", address)
	a.call("remember", obj{"text": "Has a cat", "supersedes": old, "cues": "pets, houseplants, furniture"})
	listed := wantCommand(t, 0, "Has a cat", "", "memory", "list", "--user", "ada", "-o", "json", "--address", address)
	if strings.Contains(listed, "basic") || strings.Contains(listed, "walks") {
		t.Errorf("the successor has inherited cues: %s", listed)
	}
	block := wantCommand(t, 0, "Has a cat", `{"prompt": "Which houseplants should I buy?"}`, "mcp", "hook", "--address", address)
	if strings.Contains(block, "furniture") {
		t.Errorf("the block has the cues: %s", block)
	}
}

func TestTheCallsOfExtractionAreNoTurns(t *testing.T) {
	t.Parallel()
	model := extracttest.New(t)
	address := startServer(t, "--extraction-url", model.URL, "--extraction-model", "m")
	wantCommand(t, 0, "", `{"session_key": "chat", "input": "I ride horses", "output": "Noted."}`, "record", "--address", address)
	extract := []string{"memory", "extract", "chat", "-n", "n", "--address", address}
	model.Answer(http.StatusInternalServerError, "broken")
	wantCommand(t, 1, "EXTRACTION_FAILED", "", extract...)
	model.Answer(http.StatusOK, extracttest.Facts(extracttest.Fact{Text: "Owns a yacht", Quote: "invented"}))
	wantCommand(t, 0, "1 rejected\n", "", extract...)
	text := connectHTTP(t, serveTools(t, address), nil).call("get_session", obj{"session": "chat"}, "horses", "Noted.")
	if turns := decode[struct{ Turns []obj }](t, text).Turns; len(turns) != 2 {
		t.Errorf("got the turns %v", turns)
	}
}

func TestOnlyInvestigationShowsTheTurnsOfAForgottenFact(t *testing.T) {
	t.Parallel()
	address := startServer(t)
	a := connectHTTP(t, serveTools(t, address)+"?tools=memory,investigate", nil)
	recordCall(t, address, obj{"session_key": "chat", "input": "I ride horses", "output": "Giddy up."})
	toolCall := obj{"id": "c1", "type": "function", "function": obj{"name": "note", "arguments": `{"text": "asthma"}`}}
	recordCall(t, address, obj{
		"session_key": "chat", "input": "I have asthma and a kayak",
		"output": obj{"role": "assistant", "content": "Mind your lungs.", "tool_calls": []obj{toolCall}},
	})
	turnsOf := func(text string) []obj { return decode[struct{ Turns []obj }](t, text).Turns }
	before := turnsOf(a.call("get_session", obj{"session": "chat"}, "asthma", "lungs", `"role":"tool"`))
	sources := []any{before[2]["id"]}
	fact := decode[obj](t, a.call("remember", obj{"text": "Has asthma", "source_ids": sources}))["id"]
	block := decode[obj](t, a.call("recall", obj{"query": "asthma", "memories_only": true}))["text"].(string)
	recordCall(t, address, obj{"session_key": "hike", "input": block + "\nWhat do I pack?", "output": "Your inhaler."})
	other := decode[obj](t, a.call("remember", obj{"text": "Has a kayak", "source_ids": sources}))["id"]
	a.call("forget", obj{"id": fact})

	chat := a.call("get_session", obj{"session": "chat"}, "horses", "Giddy up.", "[withheld: ")
	if got := len(turnsOf(chat)); got != len(before) {
		t.Errorf("got %d turns, want %d", got, len(before))
	}
	hike := a.call("get_session", obj{"session": "hike"}, "[withheld: ")
	why := a.call("why", obj{"id": other}, "Has a kayak", "[withheld: ")
	for _, word := range []string{"asthma", "lungs", "inhaler"} {
		if all := chat + hike + why; strings.Contains(all, word) {
			t.Errorf("%q is in %s", word, all)
		}
	}
	a.call("context", obj{"response_id": before[3]["id"]}, "I have asthma", "lungs")
	a.call("search", obj{"q": "inhaler"}, "Your inhaler.")
}
