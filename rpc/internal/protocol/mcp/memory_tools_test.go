package mcp_test

import (
	"net/http"
	"net/http/httptest"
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
