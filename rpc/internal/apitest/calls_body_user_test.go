package apitest

import (
	"fmt"
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
)

// Both are addresses, so that they mask alike.
const (
	bodyUser  = "relay@example.com"
	namedUser = "ada@example.com"
)

// recordWithUsers records a new call in the session k. Either user may be empty.
func (r *rig) recordWithUsers(named, inBody string) *pb.RecordCallResponse {
	r.t.Helper()
	input := obj{"user": inBody, "messages": []any{obj{"role": "user", "content": "My zebra is old."}}}
	call := obj{"session_key": "k", "call_id": txn.NewID(), "input": input, "output": "Noted."}
	if named != "" {
		call["session_metadata"] = obj{"user": named}
	}
	return r.record(call)
}

func (r *rig) wantCallsOfUser(user string, calls int) {
	r.t.Helper()
	r.web(nil).call("GET /v1/usage?user="+user, "").want(200, fmt.Sprintf(`"calls":"%d"`, calls))
}

func (f *forgetful) wantSessionsOfUser(user string, want ...string) {
	f.t.Helper()
	slices.Sort(want)
	if got, unmatched := f.exportSubject("user", user); !slices.Equal(got, want) || unmatched != 0 {
		f.t.Errorf("%s: exported %q with %d unmatched, want %q", user, got, unmatched, want)
	}
}

func withAndWithoutMasking(t *testing.T, test func(*testing.T, *forgetful)) {
	for _, masked := range []bool{false, true} {
		t.Run(fmt.Sprint("masked=", masked), func(t *testing.T) {
			f := startForgetful(t, extractingWith(extracttest.New(t)))
			if masked {
				f.redact()
			}
			test(t, f)
		})
	}
}

//test:norace
func TestANamedUserReplacesTheBodyUserOfItsCall(t *testing.T) {
	t.Parallel()
	withAndWithoutMasking(t, func(t *testing.T, f *forgetful) {
		id := f.recordWithUsers("", bodyUser).SessionId
		f.wantCallsOfUser(bodyUser, 1)
		f.web(nil).call("GET /v1/recall?q=zebra&user="+bodyUser, "").want(200, "is old")
		for _, users := range [][2]string{{namedUser, bodyUser}, {"", bodyUser}, {bodyUser, namedUser}} {
			if got := f.recordWithUsers(users[0], users[1]).Warnings; len(got) > 0 {
				t.Errorf("%q: got the warnings %v", users, got)
			}
		}
		f.wantCallsOfUser(namedUser, 4)
		f.wantCallsOfUser(bodyUser, 0)
		f.web(nil).call("GET /v1/recall?q=zebra&user="+namedUser, "").want(200, "is old")
		f.web(nil).call("POST /v1/memories/extract", `{"session_key": "k", "namespace": ["{user}"]}`).want(200).without("several")
		f.wantSessionsOfUser(namedUser, id)
		f.wantSessionsOfUser(bodyUser, id)
		f.recordWithUsers(dave, bodyUser)
		f.wantCallsOfUser(namedUser, 6) // with the call of the extraction
	})
}

//test:norace
func TestABodyUserStaysUnlessOneCallStatesBoth(t *testing.T) {
	t.Parallel()
	withAndWithoutMasking(t, func(t *testing.T, f *forgetful) {
		f.recordWithUsers("", bodyUser)
		if got := f.recordWithUsers(namedUser, "").Warnings; len(got) != 1 {
			t.Errorf("got the warnings %v, want second_user", got)
		}
		f.recordWithUsers(namedUser, dave)
		f.wantCallsOfUser(bodyUser, 3)
		f.recordWithUsers(namedUser, bodyUser)
		f.wantCallsOfUser(namedUser, 4)
	})
}

//test:norace
func TestAReplacedBodyUserIsFollowedAcrossArchives(t *testing.T) {
	t.Parallel()
	for _, erased := range []string{namedUser, bodyUser} {
		test := func(t *testing.T, f *forgetful) {
			var own []string
			for _, named := range []string{"", "", namedUser, ""} {
				id := f.recordWithUsers(named, bodyUser).SessionId
				f.archiveNow(id)
				own = append(own, id)
			}
			other := f.recordWithUsers(dave, "").SessionId
			f.wantCallsOfUser(namedUser, 2)
			f.wantSessionsOfUser(erased, own...)
			if got := f.eraseNow(&pb.EraseRequest{User: erased}).Sessions; len(got) != len(own) {
				t.Errorf("%s: erased %q, want %q", erased, got, own)
			}
			f.wantSessionsOfUser(bodyUser)
			f.wantSessionsOfUser(dave, other)
		}
		t.Run(erased, func(t *testing.T) { withAndWithoutMasking(t, test) })
	}
}

func TestABodyUserDoesNotSplitAConversationWithoutAKey(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"user", "user_id"} {
		r := start(t)
		messages := []any{obj{"role": "user", "content": "Hi"}, obj{"role": "assistant", "content": "Hello"}, obj{"role": "user", "content": "Bye"}}
		r.record(obj{"input": obj{"user": bodyUser, "messages": messages[:1]}, "output": "Hello"})
		r.record(obj{"input": obj{"user": bodyUser, "messages": messages}, "output": "Goodbye", "session_metadata": obj{key: namedUser}})
		r.wantCallsOfUser(namedUser, 2)
	}
}

func TestAReplacedBodyUserIsNoSecondUserAfterAnImport(t *testing.T) {
	t.Parallel()
	for _, isShared := range []bool{false, true} {
		source, target := startForgetful(t), startForgetful(t)
		id := source.recordWithUsers("", bodyUser).SessionId
		source.recordWithUsers(namedUser, bodyUser)
		if isShared {
			source.recordWithUsers(dave, "")
		}
		target.importFrom(source.rig)
		export := target.web(nil).call("POST /v1/export", `{"user": "`+namedUser+`"}`)
		recall := target.web(nil).call("GET /v1/recall?q=zebra&user="+namedUser, "")
		if isShared {
			export.want(200, id).without("is old")
			recall.want(200).without("is old")
		} else {
			export.want(200, "is old")
			recall.want(200, "is old")
		}
		if got := target.previewUser(namedUser).Records; len(got) != 1 || got[0].Exported == isShared {
			t.Errorf("shared=%v: the dry run lists %v", isShared, got)
		}
		if _, unmatched := target.exportSubject("user", bodyUser); unmatched != 1 {
			t.Errorf("shared=%v: %d sessions are unmatched for the replaced user, want 1", isShared, unmatched)
		}
	}
}
