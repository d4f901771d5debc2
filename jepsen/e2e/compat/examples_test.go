package compat

import (
	"crypto/sha256"
	"encoding/base64"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// recordExamples has a release fill dir/node and dir/vault with every kind of record, and returns the variables of
// values.txt. The sample covers the two weeks before now, so a default time range finds records on any date.
func recordExamples(t *testing.T, release program, dir string) map[string]any {
	createVault(t, dir)
	args := slices.Concat(vaultArgs(dir), expiryArgs, forgettingArgs(t), evaluationArgs(t), []string{"--sample"})
	node := release.startNode(t, dir+"/node", args...)
	client := release.at(node.Address())
	a := api{address: node.Address()}

	recordUser(t, a, "erased")
	client.run(t, "erase", "subject", erasedSubject)
	client.run(t, "tenant", "create", "acme", "--max-bytes", "1GiB")
	client.run(t, "key", "create", "--tenant", "acme", "--role", "reader")
	recordPriceTiers(t, client)
	client.run(t, "price", "defaults", "on")
	recordDeskSettings(t, client)
	expireSession(t, client, "At noon.")
	recordGatewayCalls(t, a)
	recordUser(t, a, "ada")
	graph := populate(t, a.address, "first")
	client.run(t, "archive", "hold", graph.session, "--reason", "case 12")

	live := shop{t, a, "ada"}
	paths := live.record()
	_, reply := a.try(t, "POST", "/api/public/ingestion", `{"batch": [{"id": "1", "type": "span-create",
		"timestamp": "2026-09-01T12:00:01Z", "body": {"id": "payment", "traceId": "events-ada", "name": "pay"}}]}`)
	expectJSON(t, "the observation", reply, `{"successes": [{}]}`)
	media := paths[slices.IndexFunc(paths, func(path string) bool { return strings.HasPrefix(path, "/v1/media/") })]
	call := live.get("/v1/responses/refund-USER/context")
	live.recordLab()
	recordKioskSettings(t, client)
	live.recordKiosk()
	live.recordHotel()
	live.recordForgetting()
	client.run(t, "cluster", "jobs", "pause", "evaluation") // each copy would store its own progress
	setScoreRule(t, a, 0.5)
	archived := shop{t, a, "archived"}
	archived.recordSession()
	archivedCall := archived.get("/v1/responses/refund-USER/context")
	client.run(t, "archive", "now", field(archivedCall, "session_id").(string))

	first := func(path, member string) any { return list(live.get(path), member)[0] }
	variables := map[string]any{
		"session":           field(call, "session_id"),
		"response":          field(call, "response_id"),
		"trace":             field(call, "trace_id"),
		"archived":          field(archivedCall, "session_id"),
		"archived_response": field(archivedCall, "response_id"),
		"archived_trace":    field(archivedCall, "trace_id"),
		"graph_session":     graph.session,
		"prompt":            graph.prompt,
		"failed_trace":      recordFailures(t, a),
		"digest":            recordCheckpoint(t, a),
		"media":             strings.TrimPrefix(media, "/v1/media/"),
		"memory":            field(first("/v1/memories?namespace=users&namespace=USER", "memories"), "id"),
		"template":          field(first("/v1/nodes?node_type=NODE_TYPE_TEMPLATE", "nodes"), "id"),
		"quarantine":        field(first("/v1/quarantines", "quarantines"), "id"),
		"erasure":           field(first("/v1/erasures", "erasures"), "erasure_id"),
		"run":               field(first("/v1/dataset-runs?dataset=cases-USER", "runs"), "id"),
		"dataset":           field(live.get("/v1/datasets/support-basics"), "id"),
		"edge":              field(list(live.get("/v1/traces?with_graph=true"), "graph", "edges")[0], "id"),
		"recently":          time.Now().UTC().AddDate(0, 0, -2).Format(time.RFC3339),
	}
	must(t, node.Stop(t.Context()))
	return variables
}

// createVault prepares dir for vaultArgs.
func createVault(t *testing.T, dir string) {
	writeFile(t, dir+"/archive.key", strings.Repeat("0123456789abcdef", 4))
	must(t, os.Mkdir(dir+"/vault", 0o700))
}

// recordGatewayCalls calls models that have list prices, at each kind of host.
// They are old, so that their prices do not affect the comparison of the last two weeks.
func recordGatewayCalls(t *testing.T, a api) {
	const call = `{"session_key": "gateways", "model": %q, "host": %q, "input": "Who is %[1]s at %[2]s?", "output": "A model.",
		"start_time": "2026-09-01T12:00:00Z", "end_time": "2026-09-01T12:00:01Z",
		"metadata": {"team": "a"}, "usage": {"prompt_tokens": 1000, "completion_tokens": 100}}`
	for _, model := range []string{"gpt-4o", "deepseek-chat"} {
		for _, host := range []string{"", "openrouter.ai", "llm.example.com", "localhost:4000"} {
			a.post(t, "/v1/calls", call, model, host)
		}
		for _, prefix := range []string{"azure/", "ollama/", "litellm_proxy/"} {
			a.post(t, "/v1/calls", call, prefix+model, "")
		}
	}
}

// recordFailures stores a session for each kind of span, in which only that span fails. It returns the last trace's id.
func recordFailures(t *testing.T, a api) (traceID string) {
	for _, kind := range []string{"LLM", "TOOL", "EMBEDDING", "CHAIN", "RETRIEVER"} {
		key := "failed-" + kind
		sendSpan(t, a, span{key, modelSpan, rootSpan}, "gen_ai.operation.name", "chat", "session.id", key,
			"gen_ai.prompt", "Does "+kind+" work?", "gen_ai.completion", "Trying "+kind)
		failed := span{key, toolSpan, rootSpan}
		export := failed.export("openinference.span.kind", kind, "session.id", key, "input.value", "Try it", "tool.name", "lookup")
		const status = `"status": {"code": 2, "message": "timeout"}, `
		a.send(t, "POST", "/v1/traces", strings.Replace(export, `"attributes"`, status+`"attributes"`, 1))
		sendSpan(t, a, span{key, rootSpan, ""}, "openinference.span.kind", "CHAIN", "session.id", key)
		traceID = failed.traceID()
	}
	return traceID
}

// recordCheckpoint returns the digest of its blob.
func recordCheckpoint(t *testing.T, a api) string {
	blob := []byte("state")
	sum := sha256.Sum256(append(make([]byte, 4), blob...)) // the prefix counts its references
	digest := base64.StdEncoding.EncodeToString(sum[:16])
	a.post(t, "/v1/checkpoints", `{"thread": "thread-ada", "records": [{"checkpoint_id": "1", "data": %[1]q, "refs": [%[2]q]}],
		"blobs": [{"digest": %[2]q, "data": %[1]q}]}`, base64.StdEncoding.EncodeToString(blob), digest)
	return digest
}
