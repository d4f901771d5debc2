//test:norace-file

package apitest

import (
	"fmt"
	"html"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func TestTheGraphOfASessionHasPages(t *testing.T) {
	t.Parallel()
	r := start(t)
	var history []any
	for i := range 25 {
		history = append(history, fmt.Sprintf("question %d.", i), fmt.Sprintf("a:answer %d.", i))
	}
	address := "sessions/" + r.turn("k", history...).SessionId + "/graph"
	w := r.browser()
	first := w.page(address, "answer 9.", "other page").without("answer 10.", "Earlier")
	later := html.UnescapeString(first.matches(`rel="next" href="/ui/([^"]+)"`)[0])
	w.page(later, "answer 10.", "answer 19.", "Earlier", "Later").without("answer 9.", "answer 20.")
	w.page(first.matches(`href="(sessions/[^"]+/graph\?at=[^"]+)"`)[0], "answer 10.", "origin").without("answer 9.")
	w.page("sessions/k/graph", "answer 0.")
	w.call("GET /ui/"+address+"?page=x", "").want(400)
}

func TestTheGraphOfASessionLinksToAFailureOnAnotherPage(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	for i := range 15 {
		w.record(obj{"session_key": "k", "input": fmt.Sprint("question ", i), "output": "ok"})
	}
	const link = `href="([^"]*)">\d failures? in the whole session`
	w.record(obj{"session_key": "k", "input": "walnut", "error": "overloaded"})
	w.page(w.page("sessions/k/graph").without("walnut").matches(link)[0], "failed marked origin")
	w.record(obj{"session_key": "k", "input": "almond", "error": "overloaded"})
	w.page(w.page("sessions/k/graph").matches(link)[0], "2 traces").wantNuts("walnut almond")
}

func TestTheGraphOfASessionNamesAHandOff(t *testing.T) {
	t.Parallel()
	w := start(t).browser()
	call := w.record(obj{"session_key": "k", "input": "refund", "output": "", "agent": "triage"})
	agent := must[*pb.Node](t)(w.CreateNode(w.ctx(), &pb.CreateNodeRequest{Node: &pb.Node{
		Type: pb.NodeType_NODE_TYPE_AGENT, NodeData: &pb.Node_Agent{Agent: &pb.AgentNode{Name: "billing", Role: "r"}},
	}}))
	w.call("POST /v1/edges", message.JSONText(obj{"from_node_id": call.ResponseId, "to_node_id": agent.Id, "type": "EDGE_TYPE_TRANSFERS_TO"})).want(200)
	w.page("sessions/k/graph", "Hands off to billing").without("No text")
}

func TestTheGraphOfASessionHasTheMemoriesOfARecallBlock(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.remember("ada/food", "Avoids peanuts")
	block := r.block("peanuts", "ada")
	for key, input := range map[string][]any{"system": {"s:" + block, "q", "a:r"}, "prompt": {block + " q", "a:r"}} {
		r.browser().page("sessions/"+r.turn(key, input...).SessionId+"/graph", ">recalled<", "ada/food")
	}
}

func TestTheGraphOfASessionFollowsArchivalAndErasure(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	archived := f.recordScoredCalls("k", 2)
	live := f.turn("live", "question", "a:answer")
	w := f.web(nil)
	edge := obj{"from_node_id": live.ResponseId, "to_node_id": archived.ResponseId, "type": "EDGE_TYPE_REFERENCES"}
	w.call("POST /v1/edges", message.JSONText(edge)).want(200)
	graphOf := func(call *pb.RecordCallResponse) string { return "GET /ui/sessions/" + call.SessionId + "/graph" }
	w.call(graphOf(live), "").want(200, "REFERENCES", "other session")
	f.archiveNow(archived.SessionId)
	w.call(graphOf(archived), "").want(200, "This session is archived").without("zebra")
	w.call(graphOf(live), "").want(200, "REFERENCES", ">archived<").without("zebra", `class="dotted"`)
	must[*pb.Erasure](t)(f.Erase(f.ctx(), &pb.EraseRequest{User: "ada"}))
	f.finishErasures()
	w.call(graphOf(archived), "").want(404)
	w.call(graphOf(live), "").want(200, "answer").without("REFERENCES", archived.SessionId, archived.ResponseId)
}
