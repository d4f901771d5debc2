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
	block := wantCommand(t, 0, "Has a cat", `{"prompt": "Which houseplants should I buy?"}`,
		"mcp", "hook", "--metadata", "user_id=ada", "--address", address)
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
