package mcp_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/extract/extracttest"
)

// Each fact of a world has a word of its own, which is in its statement, its memories and the answers that repeat it.
const (
	currentWord     = "kayaks"
	othersWord      = "falcons"
	sharedWord      = "glaciers"
	deletedWord     = "peanuts"
	forgottenWord   = "tattoos"
	quarantinedWord = "casinos"
	privateWord     = "clinics"
	supersededWord  = "Porto"
	lapsedWord      = "Tokyo"
)

// A world is a server on which two users share a namespace.
type world struct {
	t                    *testing.T
	address, user, other string
	model                *extracttest.Model
	// agent is bound to the user.
	agent agent
	facts map[string]fact
}

// A fact has the ids and the session keys of what states or repeats a word.
type fact struct{ memory, entity, prompt, laterAnswer, session, laterSession string }

func (w *world) send(path string, body obj) (status int, reply string) {
	w.t.Helper()
	data, err := json.Marshal(body)
	check(w.t, err)
	req, err := http.NewRequestWithContext(w.t.Context(), http.MethodPost, "http://"+w.address+path, strings.NewReader(string(data)))
	check(w.t, err)
	req.Header.Set("Content-Type", "application/json")
	res, err := http.DefaultClient.Do(req)
	check(w.t, err)
	defer func() { check(w.t, res.Body.Close()) }()
	data, err = io.ReadAll(res.Body)
	check(w.t, err)
	return res.StatusCode, string(data)
}

// post requires success, and returns a field of the reply.
func (w *world) post(path string, body obj, field string) string {
	w.t.Helper()
	status, reply := w.send(path, body)
	if status != http.StatusOK {
		w.t.Fatalf("%s: %d %s", path, status, reply)
	}
	return fmt.Sprint(decode[obj](w.t, reply)[field])
}

func (w *world) say(session string, metadata obj, text, answer string) (promptID string) {
	w.t.Helper()
	return w.post("/v1/calls", obj{"session_key": session, "session_metadata": metadata, "input": text, "output": answer}, "prompt_id")
}

// state records a statement, its memory and its entity, and a later answer whose call was given the memory.
func (w *world) state(user, word string, metadata obj) {
	w.t.Helper()
	f := fact{session: fmt.Sprint("chat-", len(w.facts)), laterSession: fmt.Sprint("later-", len(w.facts))}
	f.prompt = w.say(f.session, obj{"user_id": user}, "I travel for "+word, "Travel for "+word+" is fine.")
	sources := []string{f.prompt}
	if word == forgottenWord || word == sharedWord {
		w.post("/v1/memories/extract", obj{"session_key": f.session, "namespace": []string{"app"}}, "memories")
		_, found := w.send("/v1/memories/search", obj{"q": word})
		f.memory = decode[struct{ Memories []struct{ ID string } }](w.t, found).Memories[0].ID
	} else {
		f.memory = w.post("/v1/memories", obj{
			"namespace": []string{"app"}, "key": f.session, "user": user, "text": "Travel: " + word, "source_ids": sources, "metadata": metadata,
		}, "id")
	}
	if !slices.Contains([]string{forgottenWord, sharedWord, supersededWord}, word) {
		f.entity = w.post("/v1/memories", obj{
			"namespace": []string{"app", "mcp", "entities"}, "key": f.session, "user": user, "json": `{"travel": ["` + word + `"]}`,
			"source_ids": sources, "metadata": metadata,
		}, "id")
	}
	if word != sharedWord {
		block := "<recalled-context>\n[memory] Travel: " + word + "\n</recalled-context>"
		f.laterAnswer = w.post("/v1/calls", obj{
			"session_key": f.laterSession, "session_metadata": obj{"user_id": user}, "memory_ids": []string{f.memory},
			"input":  []obj{{"role": "system", "content": block}, {"role": "user", "content": "Where next?\n" + block}},
			"output": "Travel on, because of " + word,
		}, "response_id")
	}
	w.facts[word] = f
}

// end makes each fact what its word says.
func (w *world) end() {
	w.t.Helper()
	w.say(w.facts[sharedWord].session, obj{"user_id": w.other}, "Hello", "Hello")
	w.post("/v1/memories/batch", obj{"deletes": []obj{{"id": w.facts[deletedWord].memory}, {"id": w.facts[deletedWord].entity}}}, "")
	for _, id := range []string{w.facts[quarantinedWord].memory, w.facts[quarantinedWord].entity} {
		w.post("/v1/quarantines", obj{"node_id": id, "reason": "wrong"}, "id")
	}
	w.say(w.facts[privateWord].session, obj{"memory": "off"}, "Hello", "Hello")
	w.post("/v1/memories", obj{"namespace": []string{"app"}, "text": "Stays at home", "supersedes": w.facts[supersededWord].memory}, "id")
	const request = "Please forget that I travel for " + forgottenWord
	w.model.Script(func(r extracttest.Request) (int, string) {
		id := ""
		for _, m := range r.Memories {
			if strings.Contains(m.Text, forgottenWord) {
				id = m.ID
			}
		}
		return http.StatusOK, fmt.Sprintf(`{"facts": [], "forget": [{"quote": %q, "memory_id": %q}]}`, request, id)
	})
	w.say("request", obj{"user_id": w.user}, request, "Done.")
	forgotten := w.post("/v1/memories/extract", obj{"session_key": "request", "namespace": []string{"app"}}, "forgotten_ids")
	if !strings.Contains(forgotten, w.facts[forgottenWord].memory) {
		w.t.Fatalf("the request has forgotten %s", forgotten)
	}
}

// tool returns the result or the error of a tool, which the model reads too.
func (w *world) tool(name string, arguments obj) string {
	text, err := w.agent.try(name, arguments)
	if err != nil {
		return err.Error() + "\n"
	}
	return strings.Join(strings.Fields(text), " ") + "\n"
}

// each joins the replies for all facts.
func (w *world) each(read func(word string, f fact) string) (replies string) {
	for _, word := range slices.Sorted(maps.Keys(w.facts)) {
		replies += read(word, w.facts[word])
	}
	return replies
}

func (w *world) recall(options obj) string {
	return w.each(func(word string, _ fact) string {
		body := obj{"q": "travel " + word, "user": w.user, "limit": 100, "max_chars": 100_000, "min_relevance": 0}
		maps.Copy(body, options)
		return w.post("/v1/recall", body, "text") + "\n"
	})
}

// reads has every read that feeds a model. Each row asks for every fact.
func (w *world) reads() map[string]func() string {
	return map[string]func() string{
		"plain recall":          func() string { return w.recall(nil) },
		"recall with fill":      func() string { return w.recall(obj{"fill": true}) },
		"recall in a namespace": func() string { return w.recall(obj{"namespace": []string{"app"}}) },
		"profile":               func() string { return w.recall(obj{"profile": true, "recent_messages": true}) },
		"hook": func() string {
			return w.each(func(word string, _ fact) string {
				return wantCommand(w.t, 0, "", `{"prompt": "`+word+`"}`, "mcp", "hook", "--address", w.address, "--metadata", "user_id="+w.user)
			})
		},
		"resource": func() string {
			result, err := w.agent.ReadResource(w.t.Context(), &sdk.ReadResourceParams{URI: "memory://knowledge-graph"})
			check(w.t, err)
			return result.Contents[0].Text
		},
		"recall": func() string {
			return w.each(func(word string, _ fact) string { return w.tool("recall", obj{"query": word, "min_relevance": 0}) })
		},
		"list_memories": func() string { return w.tool("list_memories", obj{}) + w.tool("list_memories", obj{"user": w.other}) },
		"get_session": func() string {
			return w.each(func(_ string, f fact) string {
				return w.tool("get_session", obj{"session": f.session}) + w.tool("get_session", obj{"session": f.laterSession}) +
					w.tool("get_session", obj{"session": f.session, "user": w.other})
			})
		},
		"why": func() string {
			return w.each(func(_ string, f fact) (replies string) {
				for _, id := range []string{f.memory, f.entity, f.prompt, f.laterAnswer} {
					replies += w.tool("why", obj{"id": id}) + w.tool("why", obj{"id": id, "downstream": true})
				}
				return replies
			})
		},
		"read_graph":   func() string { return w.tool("read_graph", obj{}) },
		"search_nodes": func() string { return w.tool("search_nodes", obj{"query": "travel"}) },
		"open_nodes": func() string {
			return w.each(func(_ string, f fact) string { return w.tool("open_nodes", obj{"names": []string{f.session}}) })
		},
	}
}

// writes has the other tools. Each row aims at what the other user has stored.
func (w *world) writes() map[string][]obj {
	f := w.facts[othersWord]
	return map[string][]obj{
		"remember": {
			{"text": "Sails", "key": f.session}, {"text": "Sails", "supersedes": f.memory},
			{"text": "Sails", "source_ids": []string{f.prompt}}, {"text": "Sails", "metadata": obj{"user": w.other}},
		},
		"forget":              {{"id": f.memory}, {"id": f.entity}, {"key": f.session}},
		"create_entities":     {person(f.session, "Sails")},
		"create_relations":    {othersRelation()},
		"add_observations":    {observe(f.session, "Rows")},
		"delete_entities":     {{"entityNames": []string{f.session, "Bob"}}},
		"delete_observations": {{"deletions": []obj{{"entityName": f.session, "observations": []string{othersWord}}}}},
		"delete_relations":    {othersRelation()},
	}
}

func othersRelation() obj {
	return obj{"relations": []obj{{"from": "Bob", "to": "Birds", "relationType": "keeps"}}}
}

// entryBoundary separates the lines of a block, and the objects of a list.
var entryBoundary = regexp.MustCompile(`\n|\\n|\}, \{`)

func wantOnlyCurrent(t *testing.T, name, replies string) {
	t.Helper()
	for _, entry := range entryBoundary.Split(replies, -1) {
		has := func(word string) bool { return strings.Contains(entry, word) }
		if slices.ContainsFunc([]string{othersWord, sharedWord, deletedWord, forgottenWord, quarantinedWord, privateWord}, has) {
			t.Errorf("%s shows %s", name, entry)
		}
		if (has(supersededWord) || has(lapsedWord)) && !has("superseded") {
			t.Errorf("%s does not mark %s", name, entry)
		}
	}
}

func newWorld(t *testing.T, user, other string, masks bool) *world {
	w := &world{t: t, user: user, other: other, model: extracttest.New(t), facts: map[string]fact{}}
	w.address = startServer(t, "--extraction-url", w.model.URL, "--extraction-model", "m", "--extraction-forget")
	if masks {
		wantCommand(t, 0, "pii_redactor", "", "plugin", "enable", "pii_redactor", "--address", w.address)
	}
	w.agent = w.connect(user)
	w.state(other, othersWord, nil)
	w.state(user, lapsedWord, obj{"valid_until": "2020-01-01T00:00:00Z"})
	for _, word := range []string{currentWord, sharedWord, deletedWord, forgottenWord, quarantinedWord, privateWord, supersededWord} {
		w.state(user, word, nil)
	}
	return w
}

func (w *world) connect(user string) agent {
	return connectHTTP(w.t, w.address+"/mcp?namespace=app&metadata.user_id="+url.QueryEscape(user), nil)
}

func TestEveryReadThatFeedsAModelHasOnlyTheUsersCurrentWords(t *testing.T) {
	t.Parallel()
	for name, masks := range map[string]bool{"plain users": false, "masked users": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, "ada@example.com", "bob@example.com", masks)
			reads, writes := w.reads(), w.writes()
			for tool, err := range w.agent.Tools(t.Context(), nil) {
				check(t, err)
				if reads[tool.Name] == nil && writes[tool.Name] == nil {
					t.Errorf("the tool %s has no row", tool.Name)
				}
			}
			for name, read := range reads {
				replies := read()
				for _, word := range []string{deletedWord, quarantinedWord, privateWord} {
					if !strings.Contains(replies, word) {
						t.Errorf("%s lacks %s while that fact holds", name, word)
					}
				}
			}
			w.end()
			for name, read := range reads {
				replies := read()
				wantOnlyCurrent(t, name, replies)
				if !strings.Contains(replies, currentWord) {
					t.Errorf("%s lacks the current fact", name)
				}
			}
			other := w.connect(w.other)
			other.call("create_relations", othersRelation())
			before := other.call("list_memories", obj{}, othersWord, "keeps")
			for name, calls := range writes {
				for _, arguments := range calls {
					wantOnlyCurrent(t, name, w.tool(name, arguments))
					if after := other.call("list_memories", obj{}); after != before {
						t.Fatalf("%s %v has changed the other user's memories from %s to %s", name, arguments, before, after)
					}
				}
			}
			w.agent.call("add_observations", observe(w.facts[othersWord].session, "Hikes"))
			w.agent.call("read_graph", obj{}, "Hikes")
		})
	}
}

func TestAReadWithoutAUserHasOnlyWhatHasNone(t *testing.T) {
	t.Parallel()
	w := newWorld(t, "ada", "bob", false)
	w.say("anonymous", nil, "I travel by train", "Fine.")
	w.post("/v1/memories", obj{"text": "Travel needs a ticket"}, "id")
	connectHTTP(t, w.address+"/mcp?metadata.user=bob", nil).call("create_entities", person("Bob", othersWord))
	w.agent = connectHTTP(t, w.address+"/mcp", nil)
	w.agent.call("recall", obj{"query": "travel", "min_relevance": 0}, "by train", "a ticket")
	w.agent.call("list_memories", obj{"limit": 1}, "a ticket")
	w.agent.call("get_session", obj{"session": "anonymous"}, "by train")
	w.agent.call("why", obj{"id": w.facts[currentWord].memory, "user": "ada"}, currentWord)
	replies := w.recall(obj{"user": nil, "fill": true}) + w.tool("list_memories", obj{}) + w.tool("read_graph", obj{}) +
		w.reads()["recall"]() + w.reads()["why"]() + wantCommand(t, 0, "a ticket", `{"prompt": "travel ticket"}`, "mcp", "hook", "--address", w.address)
	for _, scope := range []string{"", "?namespace=app"} {
		w.agent = connectHTTP(t, w.address+"/mcp"+scope, nil)
		replies += w.each(func(_ string, f fact) string { return w.tool("get_session", obj{"session": f.session}) })
	}
	for word := range w.facts {
		if strings.Contains(replies, word) {
			t.Errorf("a read without a user has %s", word)
		}
	}
}

func TestAnEmptyUserIsRefused(t *testing.T) {
	t.Parallel()
	w := &world{t: t, address: startServer(t)}
	for _, tt := range []struct {
		path string
		body obj
	}{
		{"/v1/recall", obj{"q": "tea", "namespace": []string{"users"}, "user": ""}},
		{"/v1/recall?user=", obj{"q": "tea"}},
		{"/v1/recall", obj{"q": "tea", "metadata": obj{"user_id": ""}}},
		{"/v1/recall/check", obj{"metadata": obj{"user": ""}}},
		{"/v1/memories/search", obj{"user": ""}},
		{"/mcp?metadata.user_id=", obj{"jsonrpc": "2.0", "id": 1, "method": "ping"}},
	} {
		if status, reply := w.send(tt.path, tt.body); status != http.StatusBadRequest || !strings.Contains(reply, "empty") {
			t.Errorf("%v: got %d %s", tt, status, reply)
		}
	}
	wantCommand(t, 1, "is empty", `{"prompt": "tea"}`, "mcp", "hook", "--metadata", "user_id=", "--address", w.address)
	wantCommand(t, 2, "is empty", "", "mcp", "--metadata", "user=", "--address", w.address)
}
