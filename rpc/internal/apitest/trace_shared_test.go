package apitest

import (
	"slices"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// wantInputs compares the inputs of a trace's chain spans.
func (r *rig) wantInputs(trace byte, want ...string) {
	r.t.Helper()
	var got []string
	for _, s := range r.trace(traceID(trace)).Spans {
		if s.Kind == "chain" {
			got = append(got, s.Input)
		}
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("the spans have the inputs %.60q, want %.60q", got, want)
	}
}

func (r *rig) wantSharingSpans(want int) (sharing []*pb.Node) {
	r.t.Helper()
	sharing = slices.DeleteFunc(r.nodesOf(stored.SpanType), func(n *pb.Node) bool { return stored.Span(n).Shared.GetBaseId() == "" })
	if len(sharing) != want {
		r.t.Fatalf("%d spans share the text of another, want %d", len(sharing), want)
	}
	return sharing
}

// growingState returns chain spans with ids from 2, each of which repeats the input of the one before it.
func growingState(trace byte, count int, last string) (list []*tracepb.Span, inputs []string) {
	state := prose(true)(600)
	for i := range count {
		state += last
		list, inputs = append(list, chainSpan(trace, byte(2+i), 1, state)), append(inputs, state)
	}
	return list, inputs
}

//test:norace
func TestSharedTextSurvivesMergeExportAndArchive(t *testing.T) {
	t.Parallel()
	a := startArchiveRig(t)
	const count = stored.MaxSharedDepth + 6
	list, inputs := growingState(1, count, " and more")
	a.ingest(spans(keySpan(2, 1, 0, "k"), chatSpan(2, 2, 1, "q", "a:r")))
	a.ingest(spans(list[:3]...), spans(list[3]), spans(list[4:]...), spans(keySpan(1, 1, 0, "k")))
	sessions, sharing := a.nodesOf(stored.SessionType), a.wantSharingSpans(count-2)
	if len(sessions) != 1 {
		t.Fatalf("the sessions were not merged: %v", sessions)
	}
	a.wantInputs(1, inputs...)

	_, err := a.DeleteNode(a.ctx(), &pb.DeleteNodeRequest{NodeId: stored.Span(sharing[0]).Shared.BaseId})
	wantRefusal(t, err, codes.InvalidArgument, "INVALID_ARGUMENT", sharing[0].Id)

	other := start(t)
	other.take(a.lines())
	other.wantSharingSpans(0)
	other.wantInputs(1, inputs...)
	a.take(a.lines()) // the records are there already

	a.archiveNow(sessions[0].Id)
	a.restoreNow(sessions[0].Id)
	a.wantSharingSpans(count - 2)
	a.wantInputs(1, inputs...)
	a.checkState()
}

func TestASpanThatMovesTakesItsSharedTextAlong(t *testing.T) {
	t.Parallel()
	for _, erased := range []string{"ada", "bob"} {
		f, text := startForgetful(t), prose(true)
		common, own := text(2000), map[string]string{"ada": "ada's " + text(600), "bob": "bob's " + text(600)}
		var list []*tracepb.Span
		var left []string
		for i, user := range []string{"ada", "bob", "bob", "ada", "bob", "ada"} {
			list = append(list, chainSpan(1, byte(4+i), map[string]byte{"ada": 2, "bob": 3}[user], common+own[user]))
			if user != erased {
				left = append(left, common+own[user])
			}
		}
		f.ingest(spans(list...))
		f.wantSharingSpans(5)
		f.ingest(spans(testSpan(1, 2, 1, obj{"session.id": "a", "user.id": "ada"})), spans(testSpan(1, 3, 1, obj{"session.id": "b", "user.id": "bob"})))
		f.eraseNow(&pb.EraseRequest{MetadataKey: recorded.UserMetadata, MetadataValue: erased})
		f.wantInputs(1, left...)
		if rows := f.remains(erased+"'s", own[erased][100:200]); len(rows) > 0 {
			t.Errorf("the text of %s remains in %v", erased, rows)
		}
		f.checkState()
	}
}

func TestPluginsSeeSharedTextWhole(t *testing.T) {
	t.Parallel()
	r := start(t, maskingHost(t))
	list, _ := growingState(1, 3, " "+dave)
	r.ingest(spans(list...))
	sharing, last := r.wantSharingSpans(2), r.trace(traceID(1)).Spans[2]
	if r.logged(dave) > 0 || strings.Contains(last.Input, dave) || len(last.Input) < 600 {
		t.Errorf("an address reached the log, or the span %v", last)
	}
	r.take(r.lines())
	_, err := r.importChunks(&pb.ImportRequest{Nodes: sharing})
	if !strings.Contains(status.Convert(err).Message(), "shares its text") {
		t.Errorf("plugins may be shown a part of a text: %v", err)
	}
}
