package malformed

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/budget"
)

// PostOTLP sends random exports to the OTLP routes of an HTTP address, as protobuf and as JSON. Each must be accepted or
// blamed on the sender.
func PostOTLP(ctx context.Context, t *testing.T, conn *grpc.ClientConn, address string, seed uint64, messages int) {
	known, err := newFixture(ctx, conn)
	if err != nil {
		t.Fatal(err)
	}
	routes := map[string]string{"traces": "Trace/Export", "logs": "Logs/Export", "metrics": "Metrics/Export"}
	client := &http.Client{Timeout: answerTimeout}
	sent := 0
	for ; sent < messages && !budget.Spent(ctx); sent++ {
		m := newMaker(seed, uint64(sent), known.all())
		route := pick(m, []string{"traces", "traces", "traces", "logs", "metrics"})
		contentType, body := m.export(methodNamed(routes[route]), known)
		reply, err := client.Post("http://"+address+"/v1/"+route, contentType, bytes.NewReader(body))
		if err != nil {
			t.Fatalf("export %d of seed %d: %v", sent, seed, err)
		}
		text, err := io.ReadAll(reply.Body)
		precise := slices.Contains([]int{http.StatusOK, http.StatusBadRequest, http.StatusRequestEntityTooLarge}, reply.StatusCode)
		if err := errors.Join(err, reply.Body.Close()); err != nil || !precise {
			t.Errorf("export %d of seed %d, %s as %s: %s %.300q, %v", sent, seed, route, contentType, reply.Status, text, err)
		}
	}
	budget.Report(t, sent, messages, "OTLP exports over HTTP")
}

func (m *maker) export(method method, known fixture) (contentType string, body []byte) {
	body = m.bodies(method, known)[0]
	request := newMessage(method.input)
	if m.one(2) || proto.Unmarshal(body, request) != nil {
		return "application/x-protobuf", body[:min(len(body), maxBody)]
	}
	body = []byte(protojson.MarshalOptions{UseEnumNumbers: true}.Format(request))
	if m.one(4) {
		body = m.spoil(method.input, body)
	}
	return "application/json", body[:min(len(body), maxBody)]
}
