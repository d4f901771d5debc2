//test:norace-file

package apitest

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A side call, such as a title or a moderation, repeats a user's words. Here every call of a capture has one, which shares
// no user, key, id or trace with it.
func TestAnErasureListsTheSideCallsOfEachCapture(t *testing.T) {
	t.Parallel()
	for name, files := range findCaptures(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			requests := readRequests(t, files)
			if !slices.Contains(usersIn(requests), "ada") {
				requests = copyForTwoUsers(t, requests)
			}
			wantGoneOrListed(t, "ada", append(requests, anonymousCopies(t, requests)...))
		})
	}
}

func anonymousCopies(t *testing.T, requests []proto.Message) (copies []proto.Message) {
	original := readOriginal(t, requests)
	for _, req := range requests {
		req = proto.Clone(req)
		original.rewrite(req, 8, func(text string) string { return original.users.replace(text, "") })
		editValues(req, delay)
		copies = append(copies, req)
	}
	return copies
}

// delay moves each time, because a report with the time and the content of a call is merged with it.
func delay(field protoreflect.Name, v any) any {
	if at, ok := v.(uint64); ok && strings.HasSuffix(string(field), "time_unix_nano") {
		return at + uint64(time.Minute)
	}
	return nil
}

// wantGoneOrListed checks that an erasure takes nobody else's words, and that its list leads to all of the user's that it leaves.
func wantGoneOrListed(t *testing.T, user string, requests []proto.Message) {
	f := startAfterCaptures(t)
	f.ingestAll(requests)
	_, before, _ := f.export()
	first := f.eraseNow(&pb.EraseRequest{User: userPrefix + user})
	_, left, _ := f.export()
	for id, n := range before {
		if users := usersIn([]*pb.Node{n}); len(users) > 0 && !slices.Contains(users, user) && !proto.Equal(n, left[id]) {
			t.Errorf("the erasure of %s changed or removed a record of %v: %.300v", user, users, n)
		}
	}
	if len(f.remains(secretPrefix+user)) == 0 {
		t.Fatal("the side calls were not stored, or were erased on a guess")
	}
	f.wantState(first.Erasure, "incomplete", 1)

	f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: first.Erasure, EraseAll: true}})
	if rows := f.remains(secretPrefix + user); len(rows) > 0 {
		t.Errorf("texts of %s were neither erased nor listed: %v", user, rows)
	}
	f.checkState()
}
