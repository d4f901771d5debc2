package mcp_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
)

// tryPastDeadlines repeats an idempotent call that ran out of time. A writer may have to wait for all others, which on a
// busy machine takes longer than the server allows one call.
func (a agent) tryPastDeadlines(tool string, arguments obj) (text string, err error) {
	for range 10 {
		text, err = a.try(tool, arguments)
		if err == nil || !strings.Contains(strings.ToLower(err.Error()), "deadline") {
			break
		}
	}
	return text, err
}

// Each request goes to the next node, as behind a load balancer without affinity.
func TestTwentyWritersThroughThreeNodesLoseNoUpdate(t *testing.T) {
	t.Parallel()
	args := []string{"--raft-timing", "wan"} // a busy machine must not cause elections
	c, err := cluster.NewCluster(cluster.Config{Binary: binary, Dir: t.TempDir(), Size: 3, Args: args})
	check(t, err)
	t.Cleanup(func() { check(t, c.Kill()) })
	check(t, c.Found(t.Context()))
	nodes := c.Addresses()
	var requests, creators atomic.Int32
	const writers, rounds = 20, 3
	var wg sync.WaitGroup
	var a agent
	var want []string
	for w := range writers {
		writer := connectHTTP(t, nodes[0]+"/mcp", func(r *http.Request) { r.URL.Host = nodes[int(requests.Add(1))%len(nodes)] })
		for i := range rounds {
			a, want = writer, append(want, fmt.Sprint(w, ".", i))
		}
		wg.Go(func() {
			try := func(tool string, arguments obj) string {
				text, err := writer.tryPastDeadlines(tool, arguments)
				if err != nil {
					t.Error(err)
				}
				return text
			}
			if try("create_entities", person("Ada")) != "[]" {
				creators.Add(1)
			}
			temporary := fmt.Sprint("temporary ", w)
			try("add_observations", observe("Ada", temporary))
			for i := range rounds {
				try("add_observations", observe("Ada", fmt.Sprint(w, ".", i)))
			}
			try("delete_observations", obj{"deletions": []obj{{"entityName": "Ada", "observations": []string{temporary}}}})
			try("create_relations", obj{"relations": []obj{{"from": "Ada", "to": fmt.Sprint(w), "relationType": "knows"}}})
		})
	}
	wg.Wait()
	g := decode[graph](t, a.call("read_graph", obj{}))
	if len(g.Entities) != 1 || creators.Load() != 1 || len(g.Relations) != writers ||
		!slices.Equal(slices.Sorted(slices.Values(g.Entities[0].Observations)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%d writers created the entity, and the graph is %v", creators.Load(), g)
	}
}

const listTools = `{"jsonrpc": "2.0", "id": 1, "method": "tools/list"}`

func wantStatus(t *testing.T, code int, url, body string, headers ...string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+url, strings.NewReader(body))
	check(t, err)
	r.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}}
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	r.Host = cmp.Or(r.Header.Get("Host"), r.Host)
	reply, err := http.DefaultClient.Do(r)
	check(t, err)
	defer reply.Body.Close()
	text, _ := io.ReadAll(reply.Body)
	if reply.StatusCode != code {
		t.Errorf("%s %v: got %d %.200s, want %d", url, headers, reply.StatusCode, text, code)
	}
	if code != http.StatusForbidden && decode[obj](t, string(text))["jsonrpc"] != "2.0" { // clients show no other reason
		t.Errorf("%s %v: %.200s is no JSON-RPC response", url, headers, text)
	}
}

func TestBadRequestsAreRefused(t *testing.T) {
	t.Parallel()
	url := startServer(t, "--http-allowed-hosts", "proxy.example") + "/mcp"
	wantStatus(t, 200, url, listTools, "Host", "proxy.example")
	wantStatus(t, 403, url, listTools, "Host", "other.example")
	wantStatus(t, 403, url, listTools, "Origin", "http://other.example")
	wantStatus(t, 400, url+"?namespaec=a", listTools)
	wantStatus(t, 404, url+"/sse", listTools)
	wantStatus(t, 400, url, "["+listTools+"]")
	wantStatus(t, 400, url, `{"a":`+strings.Repeat("[", 1000))
	wantStatus(t, 413, url, listTools+strings.Repeat(" ", 4<<20))

	a := connectHTTP(t, url, nil)
	a.refused("create_entities", person(""), "1 to 1024 bytes")
	a.refused("create_entities", person("big", strings.Repeat("x", 1_000_000)), "split it")
	a.refused("create_entities", obj{"entities": []obj{{"name": "Ada"}}}, "entityType")
	a.call("create_entities", person("Ada"))
	a.refused("add_observations", obj{"observations": []obj{
		{"entityName": "Ada", "contents": []string{"lost"}}, {"entityName": "Bob", "contents": []string{"x"}},
	}}, "Entity with name Bob not found")
	a.call("read_graph", obj{}, `{"entities":[{"name":"Ada","entityType":"person","observations":[]}],"relations":[]}`)
}

func TestCredentialsRolesAndTenantsApply(t *testing.T) {
	t.Parallel()
	const operator = "operator-key-0123456789abcdef0123456789"
	keys := filepath.Join(t.TempDir(), "keys")
	check(t, os.WriteFile(keys, []byte(operator), 0o600))
	address := startServer(t, "--api-keys-file", keys)
	admin := func(part string, args ...string) string {
		return wantCommand(t, 0, part, "", append(args, "--address", address, "--api-key-file", keys, "-o", "json")...)
	}
	as := func(key, tenant string) agent {
		return connectHTTP(t, address+"/mcp?tools=memory,investigate", func(r *http.Request) {
			r.Header.Set("Authorization", "Bearer "+key)
			r.Header.Set("Idempotency-Key", "the same for every call")
			if tenant != "" {
				r.Header.Set("Memory-Graph-Tenant", tenant)
			}
		})
	}
	newKey := func(role string) string {
		out := admin("", "key", "create", "--tenant", "acme", "--role", role)
		return decode[struct{ Key string }](t, out[strings.Index(out, "{"):strings.LastIndex(out, "}")+1]).Key
	}
	wantStatus(t, 401, address+"/mcp", listTools)
	wantStatus(t, 401, address+"/mcp", listTools, "Authorization", "Bearer wrong")
	admin("", "tenant", "create", "acme")
	writer, readerKey := as(newKey("writer"), ""), newKey("reader")
	writer.call("create_entities", person("Ada"))
	writer.call("add_observations", observe("Ada", "confidential"))
	reader := as(readerKey, "")
	reader.call("recall", obj{"query": "confidential"}, "confidential")
	reader.call("search", obj{"q": "confidential"}, "confidential")
	as(operator, "").call("search", obj{"q": "confidential"}, "\n{}\n")
	reader.refused("delete_entities", obj{"entityNames": []string{"Ada"}}, "PermissionDenied")
	wantStatus(t, 403, address+"/mcp", listTools, "Authorization", "Bearer "+readerKey, "Memory-Graph-Tenant", "default")
	as(operator, "").call("read_graph", obj{}, `"entities":[]`)
	resource, err := as(operator, "acme").ReadResource(t.Context(), &sdk.ReadResourceParams{URI: "memory://knowledge-graph"})
	check(t, err)
	if !strings.Contains(resource.Contents[0].Text, "confidential") || resource.CacheScope != "private" {
		t.Errorf("got the resource %q with cache scope %q", resource.Contents[0].Text, resource.CacheScope)
	}
}

func TestALargeGraphIsReadWholeInBoundedPages(t *testing.T) {
	t.Parallel()
	a := connectHTTP(t, startServer(t)+"/mcp", nil)
	var want, got []string
	var edges []obj
	for i := range 1000 {
		want = append(want, fmt.Sprint(i, strings.Repeat("é\"", 40)))
		edges = append(edges, obj{"from": "Ada", "to": want[i][:20+len(fmt.Sprint(i))+1], "relationType": "knows"})
	}
	a.call("create_entities", person("Ada", want...))
	a.call("create_relations", obj{"relations": edges})
	a.call("create_relations", obj{"relations": []obj{{"from": "Bob", "to": "Ada", "relationType": "knows"}}})
	relations := 0
	for page := (graph{Truncated: "start"}); page.Truncated != ""; {
		text, err := a.try("open_nodes", obj{"names": []string{"Ada"}, "offset": page.NextOffset})
		if check(t, err); len(text) > 61_000 {
			t.Errorf("a page has %d bytes", len(text))
		}
		page = decode[graph](t, text)
		for _, e := range page.Entities {
			got = append(got, e.Observations...)
		}
		relations += len(page.Relations)
	}
	if !slices.Equal(got, want) || relations != 1001 {
		t.Errorf("got %d observations and %d relations", len(got), relations)
	}
	a.call("delete_entities", obj{"entityNames": []string{"Ada"}})
	a.call("create_entities", person("long", strings.Repeat("\x01", 100_000)))
	if text := a.call("read_graph", obj{}, "more bytes]", `"relations":[]`); len(text) > 60_000 {
		t.Errorf("a long observation gives %d bytes", len(text))
	}
}

func TestAMemoryLeadsToItsSession(t *testing.T) {
	t.Parallel()
	address := startServer(t)
	wantCommand(t, 0, "", `{"session_key": "first", "session_metadata": {"user": "ada"}, "input": "I am allergic to peanuts", "output": "`+
		strings.Repeat("Noted. ", 20_000)+`"}`, "record", "--address", address)
	a, other := connectHTTP(t, address+"/mcp?namespace=users/ada&metadata.user=ada", nil), connectHTTP(t, address+"/mcp?namespace=users/bob", nil)
	text := a.call("get_session", obj{"session": "first"}, "more bytes]")
	session := decode[struct {
		ID    string `json:"session_id"`
		Turns []struct{ ID, Role string }
	}](t, text)
	if len(session.Turns) != 2 || session.Turns[0].Role != "user" || len(text) > 60_000 {
		t.Fatalf("got the turns %v in %d bytes", session.Turns, len(text))
	}
	a.call("get_session", obj{"session": session.ID}, "allergic")
	a.refused("get_session", obj{"session": "second"}, "no session has")

	old := decode[obj](t, a.call("remember", obj{"text": "Avoids peanuts", "source_ids": []string{session.Turns[0].ID}}))["id"].(string)
	a.call("why", obj{"id": old}, "derived_from", "I am allergic to peanuts")
	a.call("why", obj{"id": session.Turns[0].ID, "downstream": true}, old)
	a.call("recall", obj{"query": "peanuts"}, "Avoids peanuts", old, session.ID)
	other.call("recall", obj{"query": "peanuts"}, `"items":[]`)
	a.call("remember", obj{"text": "Eats peanuts now", "key": "diet", "supersedes": old})
	a.call("forget", obj{"key": "diet"})
	a.call("recall", obj{"query": "peanuts", "memories_only": true}, `"items":[]`)
	a.call("forget", obj{"id": old})
	a.refused("forget", obj{"id": old}, "NotFound")

	a.call("create_entities", person("Ada", "plays\nchess"))
	a.call("recall", obj{"query": "chess"}, "plays")
	other.call("read_graph", obj{}, `"entities":[]`)
	connectHTTP(t, address+"/mcp?namespace=users/ada", nil).call("add_observations", observe("Ada", "drinks tea"))
	wantCommand(t, 0, "drinks tea", "", "memory", "list", "--metadata", "user=ada", "-o", "json", "--address", address)
}

func TestRelationsAreFoundByNamesThatAreMasked(t *testing.T) {
	const ada, bob = "ada@example.com", "bob@example.com"
	address := startServer(t)
	a := connectHTTP(t, address+"/mcp", nil)
	relations := func(ends ...string) obj {
		var all []obj
		for ; len(ends) > 0; ends = ends[2:] {
			all = append(all, obj{"from": ends[0], "to": ends[1], "relationType": "knows"})
		}
		return obj{"relations": all}
	}
	wantRelations := func(tool string, arguments obj, want int) {
		t.Helper()
		if text := a.call(tool, arguments); strings.Count(text, "knows") != want {
			t.Errorf("%s: want %d relations in %s", tool, want, text)
		}
	}
	a.call("create_entities", person(ada))
	a.call("create_entities", person("Eve"))
	wantCommand(t, 0, "pii_redactor", "", "plugin", "enable", "pii_redactor", "--address", address)
	a.refused("create_entities", person(bob), "cannot be masked")
	a.call("create_relations", relations(ada, "Eve", bob, "Eve"))
	wantRelations("open_nodes", obj{"names": []string{ada}}, 1)
	a.refused("delete_relations", relations("[mail]", "Eve"), "2 relations")
	a.call("delete_entities", obj{"entityNames": []string{ada}})
	wantRelations("read_graph", obj{}, 1)
	a.call("delete_relations", relations(ada, "Eve"))
	wantRelations("read_graph", obj{}, 1)
	a.call("delete_relations", relations("[mail]", "Eve"))
	a.call("create_relations", relations(ada, bob))
	a.refused("delete_entities", obj{"entityNames": []string{ada}}, "cannot be matched")
	a.call("delete_entities", obj{"entityNames": []string{ada, bob}})
	wantRelations("read_graph", obj{}, 0)
	a.call("add_observations", observe("Eve", "writes to "+bob))
	a.refused("delete_observations", obj{"deletions": []obj{{"entityName": "Eve", "observations": []string{"writes to " + bob}}}}, "is masked")
}

type recalledItems struct {
	Items []struct{ ID, Kind, Observation string }
}

func TestForgetDeletesWhatWasRecalled(t *testing.T) {
	t.Parallel()
	address := startServer(t)
	a, guest := connectHTTP(t, address+"/mcp", nil), connectHTTP(t, address+"/mcp?metadata.user=bob", nil)
	recall := func(query, kind string) string {
		t.Helper()
		item := decode[recalledItems](t, a.call("recall", obj{"query": query}, `"kind":"`+kind+`"`)).Items[0]
		return item.ID
	}
	long := strings.Repeat("é", 300)
	facts := []string{"Ada is allergic to shellfish", "Plays the oboe " + long, long + " tuba", long + " banjo"}
	for i := range 80 {
		facts = append(facts, fmt.Sprint("Ada attended meeting ", i))
	}
	a.call("create_entities", person("Ada", facts...))
	a.call("create_entities", person("Eve", "likes tea", "likes chess"))
	a.call("create_relations", obj{"relations": []obj{{"from": "Ada", "to": "Eve", "relationType": "knows"}}})
	guest.call("add_observations", observe("Ada", "Owns a kayak"))

	added := decode[recalledItems](t, guest.call("recall", obj{"query": "kayak"}, `"kind":"observation"`)).Items[0].ID
	guest.call("forget", obj{"id": added}, "Observation deleted")
	guest.call("list_memories", obj{}, `"memories":[]`)
	for _, query := range []string{"Is Ada allergic to shellfish?", "oboe", "chess"} {
		id := recall(query, "observation")
		a.call("why", obj{"id": id})
		a.call("forget", obj{"id": id}, "Observation deleted")
		a.refused("forget", obj{"id": id}, "")
	}
	a.refused("forget", obj{"id": recall("tuba", "observation")}, "nothing was deleted") // two begin alike
	a.refused("remember", obj{"text": "x", "supersedes": recall("tuba", "observation")}, "names an observation")
	g := decode[graph](t, a.call("read_graph", obj{}))
	if !slices.Equal(g.Entities[0].Observations, facts[2:]) || !slices.Equal(g.Entities[1].Observations, []string{"likes tea"}) || len(g.Relations) != 1 {
		t.Errorf("the graph is %v", g)
	}
	for _, item := range decode[recalledItems](t, a.call("recall", obj{"query": "person"})).Items {
		if strings.HasSuffix(item.ID, "#") { // Ada, who is not shown whole
			a.refused("forget", obj{"id": item.ID}, "nothing was deleted")
		} else {
			a.call("forget", obj{"id": item.ID}, "Entity")
		}
	}
	if g = decode[graph](t, a.call("read_graph", obj{})); len(g.Entities) != 1 || len(g.Relations) != 0 {
		t.Errorf("without Eve, the graph is %v", g)
	}
}

func TestAnAgentListsPinsAndIsNotEchoed(t *testing.T) {
	t.Parallel()
	address := startServer(t)
	a, bob := connectHTTP(t, address+"/mcp?namespace=shop&metadata.user=ada", nil), connectHTTP(t, address+"/mcp?namespace=shop&metadata.user=bob", nil)
	tools, err := a.ListTools(t.Context(), nil)
	check(t, err)
	for _, tool := range tools.Tools {
		destroys := tool.Name == "remember" || tool.Name == "forget" || strings.HasPrefix(tool.Name, "delete_")
		if *tool.Annotations.DestructiveHint != destroys {
			t.Errorf("%s: destructiveHint is %v", tool.Name, !destroys)
		}
	}
	bob.call("remember", obj{"text": "The locker code is 7741", "pinned": true})
	a.call("remember", obj{"text": "Is vegan", "key": "diet", "pinned": true, "supersedes": nil, "metadata": nil, "source_ids": nil})
	a.call("remember", obj{"text": "Plays chess", "key": nil, "pinned": nil, "ttl_seconds": nil})
	a.refused("remember", obj{"text": nil}, "text")
	if items := decode[recalledItems](t, a.call("recall", obj{"query": "locker code", "limit": nil}, "vegan", `"pinned":true`)).Items; len(items) != 1 {
		t.Errorf("recalled %v", items)
	}
	a.call("recall", obj{"query": "weather", "fill": true}, "vegan", "chess")
	token := decode[obj](t, a.call("list_memories", obj{"limit": 1, "page_token": nil}, "Plays chess"))["next_page_token"]
	if page := a.call("list_memories", obj{"page_token": token}, `"key":"diet"`); strings.Contains(page, "locker") {
		t.Errorf("the list has another user's memory: %s", page)
	}

	var texts []string
	var edges []obj
	for i := range 200 {
		texts, edges = append(texts, fmt.Sprint("fact ", i)), append(edges, obj{"from": "Ada", "to": fmt.Sprint(i), "relationType": "knows"})
	}
	a.call("create_entities", person("Eve"))
	for tool, arguments := range map[string]obj{
		"create_entities": person("Ada", texts...), "add_observations": observe("Eve", texts...), "create_relations": {"relations": edges},
	} {
		result, err := a.CallTool(t.Context(), &sdk.CallToolParams{Name: tool, Arguments: arguments})
		check(t, err)
		if text, _ := json.Marshal(result); len(text) > 1500 || !strings.Contains(string(text), "Stored 200 ") {
			t.Errorf("%s returns %s", tool, text)
		}
	}
	a.call("open_nodes", obj{"names": []string{"Ada"}, "offset": nil}, "fact 199", `"to":"199"`)
}
