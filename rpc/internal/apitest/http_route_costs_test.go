package apitest

import (
	"cmp"
	"fmt"
	"html"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// costRows is the number of items in each request, and of rows behind each read. It is well above every bound.
const costRows = 20

// auditedWrite is the commits of a write with an audit record before and after it.
const auditedWrite = 3

// A costMeter counts what a request asks of the leader: commits and read indexes.
type costMeter struct {
	*webClient
	log *fixture.Log
	// lines are the requests that have been measured.
	lines []string
	// extraReads is how many further read indexes the next request may take.
	extraReads int
}

func (m *costMeter) counts() (commits, readIndexes int) {
	m.log.Set(func() {
		commits = len(m.log.Applied)
		readIndexes = len(m.log.Stale)
	})
	return commits, readIndexes
}

// measure sends a request, which may take two read indexes and maxCommits.
func (m *costMeter) measure(maxCommits int, line, body string, headers ...string) webReply {
	m.t.Helper()
	commitsBefore, readIndexesBefore := m.counts()
	reply := m.call(line, body, headers...)
	commits, readIndexes := m.counts()
	commits -= commitsBefore
	readIndexes -= readIndexesBefore
	maxReads := 2 + m.extraReads
	m.extraReads = 0
	if commits > maxCommits || readIndexes > maxReads {
		m.t.Errorf("%s %.100q took %d commits and %d read indexes, want at most %d and %d", line, body, commits, readIndexes, maxCommits, maxReads)
	}
	if reply.StatusCode >= 400 {
		m.t.Errorf("%s: %d %.300s", line, reply.StatusCode, reply.text)
	}
	m.lines = append(m.lines, line)
	return reply
}

func (m *costMeter) send(maxCommits int, line string, body obj) webReply {
	m.t.Helper()
	return m.measure(maxCommits, line, message.JSONText(body))
}

func (m *costMeter) export(maxCommits int, path string, request proto.Message) {
	m.t.Helper()
	m.measure(maxCommits, "POST "+path, string(must[[]byte](m.t)(proto.Marshal(request))), "Content-Type", "application/x-protobuf")
}

func (m *costMeter) tool(maxCommits int, name string, arguments obj) {
	m.t.Helper()
	body := message.JSONText(obj{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": obj{"name": name, "arguments": arguments}})
	reply := m.measure(maxCommits, "POST /mcp", body, "Content-Type", "application/json", "Accept", "application/json, text/event-stream")
	reply.want(200, `"result"`).without(`"isError":true`)
}

// eachRow returns costRows values. Their names are r1, r2 and so on.
func eachRow[T any](value func(i byte, name string) T) (all []T) {
	for i := byte(1); i <= costRows; i++ {
		all = append(all, value(i, fmt.Sprint("r", i)))
	}
	return all
}

// Each commit and read index is a round trip to the leader, so their number must not grow with the rows of a request.
//
//test:norace
func TestEveryRouteHasBoundedRoundTrips(t *testing.T) {
	t.Parallel()
	r := start(t, withScoreRules(t))
	m := &costMeter{webClient: r.browser(), log: r.log}
	m.writeTraces()
	ids := m.writeRecords()
	m.writeGraph(ids)
	m.useMCP()
	m.readAPI(ids)
	m.readLangfuse()
	m.readConsole()
	m.deleteRecords(ids)

	for _, route := range publishedRoutes(t) {
		pattern := regexp.MustCompile("^" + pathVariable.ReplaceAllString(route, "[^/]+") + `(\?|$)`)
		if !unmeasuredRoutes.MatchString(route) && !slices.ContainsFunc(m.lines, pattern.MatchString) {
			t.Errorf("%s is not measured", route)
		}
	}
}

var (
	pathVariable = regexp.MustCompile(`\{[^}]+\}`)
	// These administer the server, never end, or wait for an outside service.
	unmeasuredRoutes = regexp.MustCompile(
		`/(cluster|plugins|keys|tenants|audit|backups|registry|retention|archive|restore|hold|erasures|erasure-key|encryption|events|extract|alerts)` +
			`|/score-labels:fold`) // it needs what retention leaves
)

func publishedRoutes(t *testing.T) (routes []string) {
	rules := string(must[[]byte](t)(os.ReadFile("../../../proto/openapi/gateway.yaml")))
	// Additional bindings reach the same handler.
	for _, rule := range regexp.MustCompile(`selector: \S+\s+(get|post|put|patch|delete): "?([^", \n]+)`).FindAllStringSubmatch(rules, -1) {
		routes = append(routes, strings.ToUpper(rule[1])+" "+rule[2])
	}
	if len(routes) < 100 {
		t.Fatalf("found only %d routes", len(routes))
	}
	return routes
}

func (m *costMeter) writeTraces() {
	m.send(2, "POST /v1/calls:aside", obj{"agent": "judge", "model": "m"})
	m.send(1, "POST /v1/calls:batch", obj{"calls": eachRow(func(_ byte, name string) obj {
		return obj{"session_key": name, "input": "peanuts " + name, "output": "ok", "call_id": name, "documents": []obj{{"source": "faq", "text": "peanuts"}}}
	})})
	m.export(2, "/v1/traces", spans(eachRow(func(i byte, name string) *tracepb.Span { return chatSpan(i, 2, 1, "early "+name, "ok") })...))
	m.export(4, "/v1/traces", spans(eachRow(func(i byte, name string) *tracepb.Span { return keySpan(i, 1, 0, name) })...))
	logs := eachRow(func(i byte, name string) proto.Message { return messageLogs(100+i, 1, name)[0] })
	for _, more := range logs[1:] {
		proto.Merge(logs[0], more)
	}
	m.export(2, "/v1/logs", logs[0])
	events := eachRow(func(_ byte, name string) []obj {
		return []obj{
			langfuseEvent("trace-create", 0, obj{"id": name, "sessionId": "chat"}),
			langfuseEvent("generation-create", 1, obj{"id": "g" + name, "traceId": name, "model": "m", "input": name, "output": "a"}),
			langfuseEvent("score-create", 2, obj{"id": "s" + name, "traceId": name, "name": "good", "value": 0}),
		}
	})
	m.send(4, "POST /api/public/ingestion", obj{"batch": slices.Concat(events...)}).want(207, `"errors":[]`)
	m.send(4, "POST /api/public/ingestion", obj{"batch": eachRow(func(_ byte, name string) obj {
		return langfuseEvent("generation-update", 3, obj{"id": "g" + name, "output": "b"})
	})}).want(207, `"errors":[]`)
}

// writeRecords returns values for the variables of paths, by the variable or by the path up to it.
func (m *costMeter) writeRecords() map[string]string {
	ids := map[string]string{"{trace_id}": strings.Repeat("01", 16), "{dataset}": "set", "{name}": "r1"}
	var history []any
	for _, name := range eachRow(func(_ byte, name string) string { return name }) {
		history = append(history, "question "+name)
		call := m.send(1, "POST /v1/calls", obj{"session_key": "long", "input": say(history...), "output": "answer " + name})
		history = append(history, "answer "+name)
		ids["{other_response_id}"] = ids["{response_id}"]
		ids["{response_id}"] = call.field("response_id")
		ids["{node_id}"] = call.field("response_id")
		ids["{session_id}"] = call.field("session_id")
		m.send(1, "POST /v1/datasets", obj{"name": "set"})
		m.send(1, "POST /v1/datasets", obj{"name": name})
		m.send(1, "POST /v1/dataset-items", obj{"dataset": "set", "id": name, "source_response_id": call.field("response_id")})
		m.send(auditedWrite, "POST /v1/prompts", obj{"name": "r1", "text": name, "labels": []string{"production"}})
		m.send(auditedWrite, "POST /v1/prompts", obj{"name": name, "text": name})
	}
	m.send(1, "POST /v1/datasets/r1/items", obj{"ids": eachRow(func(_ byte, name string) string { return name })})
	ids["/v1/dataset-items/{id}"] = "r1"
	m.send(auditedWrite, "POST /v1/prompt/labels", obj{"name": "r1", "version": 1, "labels": []string{"old"}})
	for _, run := range []string{"baseline", "candidate", "run"} {
		results := eachRow(func(_ byte, name string) obj {
			return obj{"item_id": name, "call_ids": []string{name}, "scores": obj{"good": 1}}
		})
		reply := m.send(2, "POST /v1/dataset-runs", obj{"run": obj{"dataset": "set", "name": run}, "items": results})
		ids["{"+run+"}"] = reply.matches(`"id":\s*"([^"]+)"`)[0]
	}
	m.send(1, "POST /v1/scores/batch", obj{"scores": eachRow(func(_ byte, name string) obj { return obj{"call_id": name, "name": "good", "value": 0} })})
	ids["/v1/scores/{id}"] = m.send(1, "POST /v1/scores", obj{"call_id": "r1", "name": "fast", "value": 1}).field("id")
	ann := []string{"ann"}
	m.send(1, "POST /v1/memories/batch", obj{"puts": eachRow(func(_ byte, name string) obj {
		return obj{"namespace": ann, "key": name, "text": "likes peanuts " + name}
	})})
	m.send(1, "POST /v1/memories/batch-get", obj{"session_key": "long", "refs": eachRow(func(_ byte, name string) obj { return obj{"namespace": ann, "key": name} })})
	ids["/v1/memories/{id}"] = m.send(1, "POST /v1/memories", obj{"namespace": ann, "text": "likes tea"}).field("id")
	m.send(1, "POST /v1/recall", obj{"q": "peanuts"})
	ids["/v1/quarantines/{id}"] = m.send(auditedWrite, "POST /v1/quarantines", obj{"source": "faq", "reason": "wrong"}).matches(`"id":\s*"([^"]+)"`)[0]
	m.send(0, "POST /v1/recall/check", obj{"node_ids": eachRow(func(byte, string) string { return txn.NewID() })})
	m.send(0, "POST /v1/quarantines/check", obj{"node_ids": eachRow(func(byte, string) string { return txn.NewID() })})
	m.send(1, "POST /v1/checkpoints", obj{"thread": "t", "records": eachRow(func(_ byte, name string) obj { return obj{"checkpoint_id": name} })})
	m.send(0, "POST /v1/checkpoints/list", obj{"thread": "t"})
	m.send(0, "POST /v1/checkpoints/blobs", obj{"thread": "t"})
	m.send(auditedWrite, "POST /v1/prices", obj{"prices": eachRow(func(_ byte, name string) obj { return obj{"model": name, "input": 1, "output": 1} })})
	m.send(auditedWrite, "POST /v1/aliases", obj{})
	m.send(auditedWrite, "POST /v1/score-definitions", obj{"name": "r1"})
	m.extraReads = 3 // the check of a rule reads the judge's two labels, its definition and one trace
	m.send(auditedWrite, "POST /v1/score-rules", obj{"name": "r1", "judge": "relevance", "model": "m"})
	m.send(0, "POST /v1/erasure-preview", obj{"erasure": obj{"user": "ann"}})
	id, upload := m.announce("r1", "text/plain", "a file")
	m.measure(1, upload, "a file", "Content-Type", "text/plain")
	m.lines = append(m.lines, "POST /v1/media") // the upload has called it
	ids["{media_id}"] = id
	return ids
}

func (m *costMeter) writeGraph(ids map[string]string) {
	session := m.send(1, "POST /v1/sessions", obj{}).field("id")
	prompt := m.send(1, "POST /v1/sessions/"+session+"/prompts", obj{"content": "Hi"}).field("id")
	response := m.send(1, "POST /v1/prompts/"+prompt+"/responses", obj{"content": "Hello", "token_usage": obj{}}).field("id")
	m.send(1, "POST /v1/responses/"+response+"/tool-invocations", obj{"tool_name": "find"})
	template := m.send(1, "POST /v1/templates", obj{"name": "t", "template_text": "Hi"}).field("id")
	m.send(1, "POST /v1/templates/"+template+"/instantiate", obj{"session_id": session})
	agent := m.send(1, "POST /v1/nodes", obj{"agent": obj{"name": "a"}}).field("id")
	m.send(1, "PUT /v1/nodes/"+agent, obj{"agent": obj{"name": "b"}})
	ids["{edge_id}"] = m.send(1, "POST /v1/edges", obj{"from_node_id": prompt, "to_node_id": agent, "type": "EDGE_TYPE_HANDLED_BY"}).field("id")
	agents := func(_ byte, name string) obj { return obj{"id": txn.NewID(), "agent": obj{"name": name}} }
	m.send(1, "POST /v1/nodes:batchCreate", obj{"nodes": eachRow(agents)})
	m.send(0, "POST /v1/nodes:batchGet", obj{"node_ids": eachRow(func(byte, string) string { return agent })})
	m.send(1, "POST /v1/import", obj{"nodes": eachRow(agents)})
	m.send(1, "POST /v1/sessions/"+session+"/close", obj{})
}

func (m *costMeter) useMCP() {
	names := eachRow(func(_ byte, name string) string { return name })
	relations := obj{"relations": eachRow(func(_ byte, name string) obj { return obj{"from": "r1", "to": name, "relationType": "knows"} })}
	m.tool(1, "create_entities", obj{"entities": eachRow(func(_ byte, name string) obj { return obj{"name": name, "entityType": "person", "observations": names} })})
	m.tool(1, "create_relations", relations)
	m.tool(1, "add_observations", obj{"observations": eachRow(func(_ byte, name string) obj { return obj{"entityName": name, "contents": []string{"new"}} })})
	m.tool(0, "read_graph", obj{})
	m.tool(0, "open_nodes", obj{"names": names})
	m.tool(0, "search_nodes", obj{"query": "person"})
	m.tool(1, "remember", obj{"text": "likes coffee"})
	m.tool(1, "recall", obj{"query": "peanuts"})
	m.tool(0, "list_memories", obj{})
	m.tool(0, "get_session", obj{"session": "long"})
	m.tool(0, "why", obj{"id": "r1", "user": "ann"})
	m.tool(1, "delete_observations", obj{"deletions": eachRow(func(_ byte, name string) obj { return obj{"entityName": name, "observations": names} })})
	m.tool(1, "delete_relations", relations)
	m.tool(1, "delete_entities", obj{"entityNames": names})
}

// withValues fills in the variables of a route and its required parameters.
func withValues(route string, ids map[string]string) string {
	_, path, _ := strings.Cut(route, " ")
	query := map[string]string{
		"/v1/search": "?q=peanuts", "/v1/resolve": "?ref=long", "/v1/prompt": "?name=r1", "/v1/prompt/versions": "?name=r1",
		"/v1/dataset-items": "?dataset=set", "/v1/dataset-runs": "?dataset=set", "/v1/score-sources": "?name=good&below=1",
		"/v1/media": "?response_id=" + ids["{response_id}"],
	}
	return pathVariable.ReplaceAllStringFunc(route, func(name string) string { return cmp.Or(ids[path], ids[name]) }) + query[path]
}

func (m *costMeter) readAPI(ids map[string]string) {
	for _, route := range publishedRoutes(m.t) {
		if strings.HasPrefix(route, "GET ") && !unmeasuredRoutes.MatchString(route) {
			m.measure(0, withValues(route, ids), "")
		}
	}
}

func (m *costMeter) readLangfuse() {
	for path := range strings.FieldsSeq(`traces traces/r1 observations v2/observations observations/gr1 sessions sessions/chat scores v2/scores
		v3/scores v2/prompts v2/prompts/r1 v2/datasets v2/datasets/set dataset-items?datasetName=set datasets/set/runs datasets/set/runs/run
		experiments?fromStartTime=2020-01-01T00:00:00Z experiment-items?fromStartTime=2020-01-01T00:00:00Z`) {
		m.measure(0, "GET /api/public/"+path, "")
	}
}

// readConsole follows the links of the console to one page of each kind.
func (m *costMeter) readConsole() {
	link := regexp.MustCompile(`href="(?:/ui/)?(([a-z-]+[/?]?)[^"#:]*)["#]`)
	seen := map[string]bool{"static/": true, "cluster": true}
	for queue := []string{"/ui/", "/ui/sessions/long", "/ui/search?q=peanuts"}; len(queue) > 0; queue = queue[1:] {
		for _, found := range link.FindAllStringSubmatch(m.measure(0, "GET "+queue[0], "").text, -1) {
			if !seen[found[2]] {
				seen[found[2]] = true
				queue = append(queue, "/ui/"+html.UnescapeString(found[1]))
			}
		}
	}
	if len(seen) < 15 {
		m.t.Errorf("found only the pages %v", seen)
	}
}

func (m *costMeter) deleteRecords(ids map[string]string) {
	m.send(1, "POST /v1/checkpoints/delete", obj{"thread": "t"})
	for _, route := range slices.Backward(publishedRoutes(m.t)) {
		if strings.HasPrefix(route, "DELETE ") && !unmeasuredRoutes.MatchString(route) {
			m.measure(auditedWrite, withValues(route, ids), "", keyCascade, "true")
		}
	}
}
