package extract

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
)

const forgetAll = "Wipe the slate clean"

// forgetsEvery names every shown memory that has a word, if a message asks for that. It also echoes the messages.
func forgetsEvery(word string) func(modelRequest) (int, string) {
	return func(r modelRequest) (int, string) {
		if !strings.Contains(r.Body, forgetAll) {
			return extracttest.Echo(r)
		}
		var requests []obj
		for _, m := range r.Memories {
			if strings.Contains(m.Text, word) {
				requests = append(requests, obj{"quote": forgetAll, "memory_id": m.ID})
			}
		}
		return http.StatusOK, answerOf(requests, testFact{Text: "Rows", Quote: "I row"})
	}
}

// putExtracted stores numbered memories of a user in the namespace of Ada.
func (h *harness) putExtracted(user, text string, count int) (memories []*pb.Memory) {
	for i := range count {
		metadata := map[string]string{"user": user, stored.ExtractedByMetadata: "m"}
		memories = append(memories, h.put(&pb.PutMemoryRequest{Text: fmt.Sprint(text, " ", i), Metadata: metadata}))
	}
	return memories
}

// startWithPages stores three pages of memories, and a request to forget them in a message that also states a fact.
func startWithPages(t *testing.T) *harness {
	h := startWithForget(t)
	h.putExtracted("ada", "Owns boat", 200)
	h.model.Script(forgetsEvery(""))
	h.chat("chat", nil, forgetAll+". I row")
	return h
}

func (h *harness) wantMemories(user string, want int) {
	h.t.Helper()
	if got := len(h.memoriesOf(user)); got != want {
		h.t.Errorf("%s has %d memories, want %d", user, got, want)
	}
}

func TestARequestReachesEveryPageOfItsUser(t *testing.T) {
	for _, by := range []string{"job", "request", "dry run"} {
		t.Run(by, func(t *testing.T) {
			h := startWithPages(t)
			h.config.DailyTokens = 1
			h.putExtracted("eve", "Owns car", 3)
			h.put(&pb.PutMemoryRequest{Text: "Owes 40 euros", User: "ada", SaidAt: timestamppb.New(h.Now.Add(-time.Hour))})
			if by == "dry run" {
				if reply := h.dryRun("chat"); !hasWarning(reply, "it is not finished") {
					t.Errorf("the dry run has the warnings %q", reply.Warnings)
				}
				h.wantMemories("ada", 201)
			}
			if by == "job" {
				txntest.Must(h.sweep(h.job()))(t)
			} else {
				reply := h.extract()
				if len(reply.ForgottenIds) != 201 || len(reply.Warnings) > 0 || reply.More {
					t.Errorf("forgot %d memories, with the warnings %q", len(reply.ForgottenIds), reply.Warnings)
				}
			}
			h.want(3, "Rows", "Owns car 0", "Owns car 1", "Owns car 2")
		})
	}
}

func TestARequestReachesPutTextsAndJSONValues(t *testing.T) {
	h := startWithForget(t)
	h.put(&pb.PutMemoryRequest{Text: "Has a parrot", User: "ada"})
	h.put(&pb.PutMemoryRequest{Text: strings.Repeat("Keeps bees. ", 500), User: "ada"})
	h.put(&pb.PutMemoryRequest{Text: "Has a dog"})
	h.put(&pb.PutMemoryRequest{Json: `{"seat": "aisle"}`, User: "ada"})
	h.put(&pb.PutMemoryRequest{Text: "Has a cat", Metadata: map[string]string{"user": "eve"}})
	h.model.Script(forgetsEvery(""))
	h.chat("chat", nil, forgetAll+". I row")
	reply := h.extract()
	h.wantRejected(reply)
	if len(reply.Warnings) > 0 || len(reply.ForgottenIds) != 4 {
		t.Errorf("got %v", reply)
	}
	h.want(2, "Rows", "Has a cat", `{"seat": "aisle"}`)
}

func TestACrashBetweenPagesLosesNoPage(t *testing.T) {
	for commands := 2; commands <= 5; commands++ { // the first page is committed by the third
		t.Run(fmt.Sprint(commands), func(t *testing.T) {
			h := startWithPages(t)
			log := h.Log
			h.Log = &crashingLog{log, commands}
			_, _ = h.sweep(h.job()) // it fails
			h.Log = log
			if left := len(h.memoriesOf("ada")); (left < 200) != (commands >= 3) {
				t.Errorf("%d memories are left at the crash", left)
			}
			txntest.Must(h.sweep(h.job()))(t)
			h.want(len(h.model.Requests()), "Rows")
		})
	}
}

func TestAFailedPageIsReportedAndContinuedLater(t *testing.T) {
	h := startWithPages(t)
	h.model.Script(func(r modelRequest) (int, string) {
		h.model.Answer(http.StatusServiceUnavailable, "busy")
		return forgetsEvery("")(r)
	})
	reply := h.extract()
	left := 200 - len(reply.ForgottenIds)
	if left == 200 || !hasWarning(reply, fmt.Sprintf("leaves %d of", left)) || !hasWarning(reply, "503") {
		t.Errorf("%d are left, with the warnings %q", left, reply.Warnings)
	}
	h.wantMemories("ada", left+1)
	h.model.Script(forgetsEvery(""))
	h.extract()
	h.want(4, "Rows")
}

func TestAPageForgetsOnlyWhatTheModelNames(t *testing.T) {
	for _, c := range []struct {
		cars, boats, calls int
		warning            string
	}{{1, 2, 1, ""}, {3, 12, 1, "leaves 3 of"}, {200, 2, 1, ""}, {200, 12, 2, "leaves 200 of"}, {200, 80, 2, "leaves 200 of"}} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			h := startWithForget(t)
			h.putExtracted("ada", "Owns car", c.cars)
			h.putExtracted("ada", "Owns boat", c.boats)
			h.model.Script(forgetsEvery("boat"))
			h.chat("chat", nil, forgetAll+" of every boat")
			reply := h.extract()
			if calls := len(h.model.Requests()); calls != c.calls || hasWarning(reply, c.warning) != (c.warning != "") {
				t.Errorf("got %d calls and the warnings %q", calls, reply.Warnings)
			}
			h.wantMemories("ada", c.cars)
		})
	}
}

func TestAQuarantinedMemoryIsReportedAsLeft(t *testing.T) {
	h := startWithForget(t)
	h.memories.Quarantines = &quarantine.Service{Graph: h.Graph}
	withheld := h.putExtracted("ada", "Owns boat", 3)[0]
	txntest.Must(h.memories.Quarantines.Create(t.Context(), &pb.CreateQuarantineRequest{NodeId: withheld.Id, Reason: "planted"}))(t)
	h.model.Script(forgetsEvery(""))
	h.chat("chat", nil, forgetAll)
	if reply := h.extract(); !hasWarning(reply, "leaves 1 of") {
		t.Errorf("got %v", reply)
	}
	h.want(1)
}

func TestARequestReachesAQuarantinedMemoryBeyondTheFirstList(t *testing.T) {
	h := startWithForget(t)
	h.memories.Quarantines = &quarantine.Service{Graph: h.Graph}
	withheld := h.putExtracted("ada", "Has a slate roof", 1)[0]
	txntest.Must(h.memories.Quarantines.Create(t.Context(), &pb.CreateQuarantineRequest{NodeId: withheld.Id, Reason: "planted"}))(t)
	h.putExtracted("ada", "Owns car", maxListed)
	h.putExtracted("ada", "Sells slate", 1)
	h.model.Script(forgetsEvery("slate"))
	h.chat("chat", nil, forgetAll)
	if reply := h.extract(); !hasWarning(reply, "quarantined memory "+withheld.Id) {
		t.Errorf("got the warnings %q", reply.Warnings)
	}
}

func TestAPageKeepsALaterFactOfTheSameHistory(t *testing.T) {
	h := startWithForget(t)
	h.putExtracted("ada", "Owns boat", 100)
	h.model.Script(forgetsEvery(""))
	history := []obj{{"role": "user", "content": forgetAll}, {"role": "assistant", "content": "Done"}, {"role": "user", "content": "I row"}}
	h.record(obj{"input": history, "output": "ok"})
	h.extract()
	h.want(2, "Rows")
}
