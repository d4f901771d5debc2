package load

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// fakeCalls keeps RecordCall requests after passing them to damage. It validates and deduplicates nothing.
type fakeCalls struct {
	graphgrpc.UnimplementedCallServiceServer
	damage func(*pb.RecordCallRequest)
	mu     sync.Mutex
	calls  []*pb.RecordCallRequest
}

func (f *fakeCalls) RecordCall(_ context.Context, r *pb.RecordCallRequest) (*pb.RecordCallResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.damage(r)
	f.calls = append(f.calls, r)
	return &pb.RecordCallResponse{}, nil
}

func (f *fakeCalls) stored() []*pb.RecordCallRequest {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.calls
}

func (f *fakeCalls) GetContext(_ context.Context, r *pb.GetContextRequest) (*pb.GetContextResponse, error) {
	calls := f.stored()
	call := calls[slices.IndexFunc(calls, func(c *pb.RecordCallRequest) bool { return c.CallId == r.ResponseId })]
	reply := &pb.GetContextResponse{Output: call.Output.GetStructValue()}
	for _, message := range call.Input.GetListValue().GetValues() {
		reply.Messages = append(reply.Messages, message.GetStructValue())
	}
	return reply, nil
}

// fakeUsage lists the calls of a session key, and ignores all other filters.
type fakeUsage struct {
	graphgrpc.UnimplementedUsageServiceServer
	calls *fakeCalls
}

func (f fakeUsage) ListCalls(_ context.Context, r *pb.ListCallsRequest) (*pb.ListCallsResponse, error) {
	reply := &pb.ListCallsResponse{}
	for _, call := range slices.Backward(f.calls.stored()) {
		if call.SessionKey == r.SessionKey {
			reply.Calls = append(reply.Calls, &pb.CallSummary{ResponseId: call.CallId})
		}
	}
	return reply, nil
}

func serveCalls(t *testing.T, f *fakeCalls) string {
	return serveWith(t, func(s *grpc.Server) {
		graphgrpc.RegisterCallServiceServer(s, f)
		graphgrpc.RegisterUsageServiceServer(s, fakeUsage{calls: f})
	})
}

func TestNoResultUnlessEveryCallIsReadBack(t *testing.T) {
	intact := &fakeCalls{damage: func(*pb.RecordCallRequest) {}}
	if r := untilAnswered(t, options(serveCalls(t, intact), "calls")); r.ReadBack < r.Operations {
		t.Errorf("read back %d calls of %d", r.ReadBack, r.Operations)
	}
	for want, damage := range map[string]func(*pb.RecordCallRequest){
		"has 0 calls": func(r *pb.RecordCallRequest) { r.SessionKey = "other" },
		"differ from": func(r *pb.RecordCallRequest) { r.Input.GetListValue().Values[1] = r.Output },
	} {
		err := untilItFails(t, options(serveCalls(t, &fakeCalls{damage: damage}), "calls"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestAnExportIsRepeatedUntilItIsAcknowledged(t *testing.T) {
	s := &traceSender{&turnQueue{}, maxTraces}
	_, first := s.next(nil)
	if len(first) > 4<<20 {
		t.Errorf("the largest export has %d bytes, want at most 4 MiB", len(first))
	}
	rejected := &collector.ExportTraceServiceResponse{PartialSuccess: &collector.ExportTracePartialSuccess{RejectedSpans: 1}}
	if s.took(appendRequest(nil, rejected)) == nil {
		t.Error("a rejected span is no error")
	}
	if _, again := s.next(nil); !bytes.Equal(again, first) {
		t.Error("the export changed before it was acknowledged")
	}
	if err := s.took(nil); err != nil {
		t.Fatal(err)
	}
	if _, second := s.next(nil); bytes.Equal(second, first) {
		t.Error("an acknowledged export was repeated")
	}
}
