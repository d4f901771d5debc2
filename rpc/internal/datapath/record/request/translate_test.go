package request

import (
	"testing"

	"google.golang.org/protobuf/encoding/protojson"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func TestParametersNameTheUser(t *testing.T) {
	const body = `"input": {"messages": [{"role": "user", "content": "q"}], "user": "bob"}`
	for fields, want := range map[string]string{
		`"parameters": {"user": "pat"}`:                                         "pat",
		`"parameters": {"safety_identifier": "pat"}`:                            "pat",
		`"parameters": {"metadata": {"user_id": "pat"}}`:                        "pat",
		`"parameters": {"user": "pat"}, ` + body:                                "pat",
		`"parameters": {"user": ""}, ` + body:                                   "bob",
		`"parameters": {"user": "pat"}, "session_metadata": {"user_id": "ada"}`: "",
	} {
		req := &pb.RecordCallRequest{}
		if err := protojson.Unmarshal([]byte("{"+fields+"}"), req); err != nil {
			t.Fatal(err)
		}
		c, err := FromRequest(req)
		if got := c.SessionMetadata["user"]; err != nil || got != want {
			t.Errorf("%s: got %q, %v; want %q", fields, got, err, want)
		}
	}
}
