//test:norace-file

package apitest

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const keyOwner = "carol@example.com"

func withAttributes(s *tracepb.Span, attributes obj) *tracepb.Span {
	s.Attributes = append(s.Attributes, testSpan(0, 0, 0, attributes).Attributes...)
	return s
}

// proxySpan returns a call with a marker, as a proxy reports it whose key has an owner.
func proxySpan(trace, id, parent byte, marker int, owner string) *tracepb.Span {
	return withAttributes(chatSpan(trace, id, parent, numbered(marker), "a:one"), obj{"metadata.user_api_key_user_id": owner})
}

func (f *forgetful) wantOwnerErased(stay ...int) {
	f.t.Helper()
	f.eraseNow(&pb.EraseRequest{User: keyOwner})
	f.wantExport("", stay...)
	f.checkState()
}

// In each case the erased user has the markers 1 and 2, the other user 4, and the owner 7.
func TestAKeysOwnerIsAUserOnlyWhereNobodyElseIsNamed(t *testing.T) {
	t.Parallel()
	call := func(trace, id, parent byte, marker int) *tracepb.Span {
		return proxySpan(trace, id, parent, marker, keyOwner)
	}
	ofOwner := obj{"metadata.user_api_key_user_id": keyOwner}
	hers := obj{"user.id": erasedUser}
	his := obj{"user.id": otherUser}
	keyed := func(s *tracepb.Span) *tracepb.Span { return withAttributes(s, obj{"session.id": "k"}) }
	alone := withAttributes(call(2, 1, 0, 4), his)
	for name, all := range map[string][]*tracepb.Span{
		"an enclosing span": {testSpan(1, 1, 0, hers), testSpan(1, 2, 1, ofOwner), call(1, 3, 2, 1), call(1, 4, 2, 2), alone},
		"a missing parent":  {testSpan(1, 1, 0, hers), call(1, 3, 2, 1), call(1, 4, 1, 2), alone},
		"another call":      {keyed(call(1, 1, 0, 1)), keyed(withAttributes(call(3, 1, 0, 2), hers)), alone},
		"two owners": {
			keyed(testSpan(1, 1, 0, hers)), call(1, 2, 1, 1), proxySpan(1, 3, 1, 2, otherUser), alone,
		},
		"merged sessions": {
			keyed(withAttributes(call(3, 1, 0, 2), hers)), keyed(testSpan(1, 1, 0, nil)), call(1, 2, 1, 1), alone,
		},
		"a batch": {
			testSpan(1, 1, 0, nil), testSpan(1, 2, 1, hers), call(1, 3, 2, 1), withAttributes(chainSpan(1, 4, 2, numbered(2)), ofOwner),
			testSpan(1, 5, 1, his), withAttributes(chainSpan(1, 6, 5, numbered(4)), ofOwner), call(1, 7, 6, 4),
		},
		"a batch of owners": {
			testSpan(1, 1, 0, nil), proxySpan(1, 2, 1, 1, erasedUser), chainSpan(1, 3, 2, numbered(2)),
			proxySpan(1, 4, 1, 4, otherUser), chainSpan(1, 5, 4, numbered(4)),
		},
	} {
		seeds := uint64(40)
		if testing.Short() {
			seeds = 3
		}
		for seed := range seeds {
			t.Run(fmt.Sprint(name, ", seed ", seed), func(t *testing.T) {
				f := startForgetful(t)
				if seed%3 == 2 {
					f.redact()
				}
				shuffled := append(slices.Clone(all), call(9, 1, 0, 7))
				random := rand.New(rand.NewPCG(seed, 2))
				random.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
				for some := range slices.Chunk(shuffled, 1+int(seed%4/3)) {
					f.ingestAll([]proto.Message{spans(some...)})
					t.Log(some[0].TraceId[0], some[0].SpanId[0], len(some))
				}
				f.wantExport(erasedUser, 1, 2)
				f.wantExport(otherUser, 4)
				f.wantExport(keyOwner, 7)
				f.wantOwnerErased(1, 2, 4)
				f.eraseNow(&pb.EraseRequest{User: erasedUser})
				f.wantExport("", 4)
			})
		}
	}
}

func TestATraceShowsTheKeysOwnerOnlyIfNobodyElseIsNamed(t *testing.T) {
	t.Parallel()
	ofOwner := obj{"user.id": keyOwner, "metadata": `{"user_api_key_user_id": "` + keyOwner + `"}`}
	for want, root := range map[string]obj{erasedUser: {"enduser.id": erasedUser}, keyOwner: nil} {
		f := startForgetful(t)
		f.ingest(spans(testSpan(1, 1, 0, root), withAttributes(chatSpan(1, 2, 1, numbered(1), "a:one"), ofOwner)))
		if listed := f.listTraces(&pb.ListTracesRequest{}); len(listed) != 1 || listed[0].User != want {
			t.Errorf("got %v, want one trace of %s", listed, want)
		}
	}
}

func TestAnotherReportOfACallReplacesTheKeysOwner(t *testing.T) {
	t.Parallel()
	withAndWithoutMasking(t, func(t *testing.T, f *forgetful) {
		byProxy := func(n byte) {
			f.ingest(spans(withAttributes(proxySpan(n, 1, 0, int(n), keyOwner), obj{"gen_ai.response.id": fmt.Sprint("call", n)})))
		}
		byApplication := func(n int, userKey string) {
			f.record(obj{
				"session_key": fmt.Sprint("k", n), "session_metadata": obj{userKey: erasedUser}, "call_id": fmt.Sprint("call", n),
				"input": numbered(n), "output": "one",
			})
		}
		byApplication(1, "user_id")
		byProxy(1)
		byProxy(2)
		byProxy(3)
		f.wantCallsOfUser(keyOwner, 2)
		byApplication(2, "user_id")
		byApplication(3, "user")
		byProxy(4)
		f.wantCallsOfUser(keyOwner, 1)
		f.wantCallsOfUser(erasedUser, 3)
		f.wantExport(keyOwner, 4)
		f.wantOwnerErased(1, 2, 3)
	})
}

func TestALateSpanOfAProxyFollowsTheErasureOfItsNamedUser(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	calls := []*tracepb.Span{proxySpan(1, 2, 1, 1, keyOwner), proxySpan(2, 2, 0, 7, keyOwner)}
	f.ingest(spans(testSpan(1, 1, 0, obj{"user.id": erasedUser})), spans(calls...))
	f.wantOwnerErased(1)
	resend := func(late *tracepb.Span, wantRejected int64) {
		if rejected, text, err := f.tryExport(spans(append(calls, late)...)); err != nil || rejected != wantRejected {
			t.Errorf("rejected %d spans, want %d: %s, %v", rejected, wantRejected, text, err)
		}
		f.finishErasures()
	}
	resend(proxySpan(1, 3, 1, 2, keyOwner), 1)
	f.wantExport("", 1, 2)
	f.eraseNow(&pb.EraseRequest{User: erasedUser})
	resend(proxySpan(1, 4, 1, 3, otherUser), 3)
	f.wantExport("")
}

func TestTheSuccessorOfAnArchivedSessionHasTheNamedUser(t *testing.T) {
	t.Parallel()
	withAndWithoutMasking(t, func(t *testing.T, f *forgetful) {
		var ids []string
		for i, scope := range []obj{{}, {"user.id": erasedUser}, {}} {
			scope["session.id"] = "k"
			f.ingest(spans(withAttributes(proxySpan(byte(i+1), 1, 0, i+1, keyOwner), scope)))
			for _, s := range must[*pb.ListSessionsResponse](t)(f.ListSessions(f.ctx(), &pb.ListSessionsRequest{})).Sessions {
				if !slices.Contains(ids, s.Id) {
					ids = append(ids, s.Id)
					f.archiveNow(s.Id)
				}
			}
		}
		f.eraseNow(&pb.EraseRequest{User: keyOwner})
		for _, id := range ids[1:] {
			must[*pb.RestoreSessionResponse](t)(f.Restore(f.ctx(), &pb.RestoreSessionRequest{SessionId: id}))
		}
		f.wantExport(erasedUser, 2, 3)
	})
}

func TestANamedUsersErasureTakesTheArchivedPartThatHasOnlyTheKeysOwner(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.ingest(spans(withAttributes(proxySpan(1, 1, 0, 1, keyOwner), obj{"session.id": "k"})))
	earlier := f.listTraces(&pb.ListTracesRequest{})[0].SessionId
	f.archiveNow(earlier)
	f.runOf(erasedUser, "k")
	if receipt := f.wantErasure(); !slices.Contains(receipt.Sessions, earlier) {
		t.Errorf("the archived part is not among %v", receipt.Sessions)
	}
}
