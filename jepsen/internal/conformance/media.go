package conformance

import (
	"crypto/sha256"
	"testing"

	"google.golang.org/grpc/codes"

	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// wantSpanWithMedia checks that a session lists its only span, and that a file of its trace is deleted with it.
func (e *Env) wantSpanWithMedia(t *testing.T, sessionID, traceID string) {
	traces := graphgrpc.NewTraceServiceClient(e.Conn)
	spans := must(traces.ListSpans(t.Context(), &graphpb.ListSpansRequest{SessionId: sessionID}))(t).GetSpans()
	if len(spans) != 1 || spans[0].GetTraceId() != traceID {
		t.Errorf("spans of the session: %v", spans)
	}
	file := []byte(unique("file"))
	sum := sha256.Sum256(file)
	put := &graphpb.PutMediaRequest{Sha256: sum[:], Data: file[1:], ContentType: "image/png", TraceId: traceID}
	refusal(traces.PutMedia(t.Context(), put))(t, codes.InvalidArgument)
	put.Data = file
	get := &graphpb.GetMediaRequest{MediaId: must(traces.PutMedia(t.Context(), put))(t).GetMediaId()}
	wantEqual(t, "file", file, must(traces.GetMedia(t.Context(), get))(t).GetData())
	listed := must(traces.ListMedia(t.Context(), &graphpb.ListMediaRequest{ResponseId: spans[0].GetResponseId()}))(t)
	wantEqual(t, "files of a call that names none", 0, len(listed.GetMedia()))
	must(graphgrpc.NewMemoryGraphServiceClient(e.Conn).DeleteSession(t.Context(), &graphpb.DeleteSessionRequest{SessionId: sessionID}))(t)
	refusal(traces.GetMedia(t.Context(), get))(t, codes.NotFound)
}
