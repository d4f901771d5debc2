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

// In each case the erased user has the markers 1 and 2, the other user 4, and an anonymous customer 7.
func TestAKeysOwnerIsNoUser(t *testing.T) {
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
				f.wantExport(keyOwner)
				f.eraseNow(&pb.EraseRequest{User: erasedUser})
				f.wantExport("", 4, 7)
				f.checkState()
			})
		}
	}
}

func TestATraceShowsTheKeysOwnerOnlyAsMetadata(t *testing.T) {
	t.Parallel()
	ofOwner := obj{"user.id": keyOwner, "metadata": `{"user_api_key_user_id": "` + keyOwner + `"}`}
	for want, root := range map[string]obj{erasedUser: {"enduser.id": erasedUser}, "": nil} {
		f := startForgetful(t)
		f.ingest(spans(testSpan(1, 1, 0, root), withAttributes(chatSpan(1, 2, 1, numbered(1), "a:one"), ofOwner)))
		if listed := f.listTraces(&pb.ListTracesRequest{}); len(listed) != 1 || listed[0].User != want {
			t.Errorf("got %v, want one trace of %q", listed, want)
		}
		f.web(nil).call("GET /v1/export", "").want(200, `"api_key_owner":"`+keyOwner+`"`)
	}
}

func TestAnAliasMakesTheOwnersOfPersonalKeysUsers(t *testing.T) {
	t.Parallel()
	for _, attributes := range []func(owner string) obj{
		func(owner string) obj { return obj{"metadata.user_api_key_user_id": owner} },
		func(owner string) obj {
			return obj{"user.id": owner, "metadata": `{"user_api_key_user_id": "` + owner + `"}`}
		},
	} {
		f := startForgetful(t)
		if err := f.setAliases(&pb.Aliases{User: []string{"user_api_key_user_id"}}); err != nil {
			t.Fatal(err)
		}
		for i, owner := range []string{erasedUser, otherUser} {
			f.ingest(spans(withAttributes(chatSpan(byte(i+1), 1, 0, numbered(i+1), "a:one"), attributes(owner))))
		}
		f.wantExport(erasedUser, 1)
		f.wantErasure(2)
	}
}

func TestALateSpanOfAProxyFollowsTheErasureOfItsUser(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	call := proxySpan(1, 2, 1, 1, keyOwner)
	f.ingest(spans(testSpan(1, 1, 0, obj{"user.id": erasedUser})), spans(call))
	f.eraseNow(&pb.EraseRequest{User: erasedUser})
	if rejected, text, err := f.tryExport(spans(call, proxySpan(1, 3, 1, 2, keyOwner))); err != nil || rejected != 2 {
		t.Errorf("rejected %d spans, want 2: %s, %v", rejected, text, err)
	}
	f.finishErasures()
	f.wantExport("")
}

// recordAsRelease9 stores a session with a marker as 0.9.0 did for a call that named only the owner of its key.
func (f *forgetful) recordAsRelease9(key string, marker int) (sessionID string) {
	metadata := obj{"user_id": keyOwner, "user_id_source": "api_key_owner"}
	return f.record(obj{"session_key": key, "session_metadata": metadata, "input": numbered(marker), "output": "one"}).SessionId
}

func TestAnOwnersSessionOfRelease9IsTheOwnersUntilAUserIsNamed(t *testing.T) {
	t.Parallel()
	withAndWithoutMasking(t, func(t *testing.T, f *forgetful) {
		f.recordAsRelease9("k", 1)
		f.recordAsRelease9("other", 7)
		f.wantExport(keyOwner, 1, 7)
		f.ingest(spans(withAttributes(proxySpan(1, 1, 0, 2, keyOwner), obj{"session.id": "k", "user.id": erasedUser})))
		f.wantExport(erasedUser, 1, 2)
		f.eraseNow(&pb.EraseRequest{User: keyOwner})
		f.wantExport("", 1, 2)
		f.checkState()
	})
}

func TestANamedUsersErasureTakesTheArchivedPartOfRelease9ThatHasOnlyTheKeysOwner(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	earlier := f.recordAsRelease9("k", 1)
	f.archiveNow(earlier)
	f.runOf(erasedUser, "k")
	if receipt := f.wantErasure(); !slices.Contains(receipt.Sessions, earlier) {
		t.Errorf("the archived part is not among %v", receipt.Sessions)
	}
}
