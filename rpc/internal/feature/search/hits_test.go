//test:norace-file

package search_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// obj is a JSON object.
type obj = map[string]any

type rig struct {
	*calltest.Graph
	service *search.Service
}

func start(t *testing.T) *rig {
	g := calltest.New(t, search.Consumer(derived.DefaultStepBytes))
	return &rig{Graph: g, service: &search.Service{Graph: g.Engine, Clock: g.Clock, Progress: g.Indexer.Progress, Scanning: g.Scanning}}
}

func (r *rig) trySearch(req *pb.SearchRequest) (*pb.SearchResponse, error) {
	return r.service.Search(r.T.Context(), proto.CloneOf(req))
}

// searchAll returns the hits of all pages.
func (r *rig) searchAll(req *pb.SearchRequest) []*pb.SearchHit {
	r.T.Helper()
	page := txntest.Must(r.trySearch(req))(r.T)
	if page.NextPageToken == "" {
		return page.Hits
	}
	next := proto.CloneOf(req)
	next.PageToken = page.NextPageToken
	return append(page.Hits, r.searchAll(next)...)
}

func (r *rig) wantSnippets(req *pb.SearchRequest, want ...string) {
	r.T.Helper()
	graphtest.WantSnippets(r.T, req, r.searchAll(req), want...)
}

// addTexts stores prompts in a new session. The one at index i is days[i] days old, or else from now.
func (r *rig) addTexts(texts []string, days ...int) {
	r.T.Helper()
	session := r.Session().Id
	batch := &pb.BatchCreateNodesRequest{}
	for i, text := range texts {
		p := &pb.PromptNode{SessionId: session, Content: text}
		if i < len(days) {
			p.Timestamp = timestamppb.New(time.Date(2025, time.June, 30-days[i], 0, 0, 0, 0, time.UTC))
		}
		batch.Nodes = append(batch.Nodes, &pb.Node{NodeData: &pb.Node_Prompt{Prompt: p}})
	}
	txntest.Must(r.BatchCreateNodes(r.T.Context(), batch))(r.T)
}

func TestSnippetsMarkTheMatches(t *testing.T) {
	t.Parallel()
	r := start(t)
	for _, text := range []string{"🚀 <b>Cafés</b> are open", "私は東京都に住む", "call get_weather", "to be or not to be",
		strings.Repeat("one ", 99) + "zebra" + strings.Repeat(" two", 99)} {
		r.Prompt(r.Session().Id, text)
	}
	r.wantSnippets(&pb.SearchRequest{Q: "the CAFE"}, "🚀 <b>[Cafés]</b> are open")
	r.wantSnippets(&pb.SearchRequest{Q: "東京都"}, "私は[東京都]に住む")
	r.wantSnippets(&pb.SearchRequest{Q: "getWeather"}, "call [get_weather]")
	r.wantSnippets(&pb.SearchRequest{Q: "weather"}, "call get_[weather]")
	r.wantSnippets(&pb.SearchRequest{Q: `"are open"`}, "🚀 <b>Cafés</b> [are open]")
	r.wantSnippets(&pb.SearchRequest{Q: "zebras"}, "…"+strings.Repeat("one ", 9)+"[zebra]"+strings.Repeat(" two", 39)+"…")
	for _, q := range []string{"", "unknown", "get_nothing", `"be not"`, "-zebra", `" ( * AND -`} {
		r.wantSnippets(&pb.SearchRequest{Q: q})
	}
}

func TestRankingUsesNeighborsSpeakersAndDates(t *testing.T) {
	t.Parallel()
	r := start(t)
	add := func(session, speaker, text string, month time.Month) {
		p := &pb.PromptNode{SessionId: session, Content: text, Timestamp: timestamppb.New(time.Date(2025, month, 9, 0, 0, 0, 0, time.UTC))}
		p.Metadata = &pb.PromptMetadata{Custom: map[string]string{"name": speaker}}
		txntest.Must(r.CreateNode(t.Context(), &pb.CreateNodeRequest{Node: &pb.Node{NodeData: &pb.Node_Prompt{Prompt: p}}}))(t)
	}
	talk := r.Session().Id
	add(talk, "Ada", "Which pet do you have?", time.January)
	add(talk, "Bob", "A tortoise.", time.January)
	add(r.Session().Id, "Ada Lovelace", "hiking north", time.May)
	add(r.Session().Id, "Bob", "hiking south", time.June)
	add(r.Session().Id, "Eve", "hiking west", time.July)
	r.wantSnippets(&pb.SearchRequest{Q: "pet"}, "Which [pet] do you have?")
	r.wantSnippets(&pb.SearchRequest{Q: "pet food"}, "Which [pet] do you have?")
	r.wantSnippets(&pb.SearchRequest{Q: "What kind of pet does Bob own?"}, "Which [pet] do you have?", "A tortoise.")
	r.wantSnippets(&pb.SearchRequest{Q: "What kind of pet does Bob own?", MatchesOnly: true}, "Which [pet] do you have?")
	r.wantSnippets(&pb.SearchRequest{Q: "ada lovelace's hike"}, "[hiking] north", "[hiking] west", "[hiking] south")
	r.wantSnippets(&pb.SearchRequest{Q: "hike in June 2025"}, "[hiking] south", "[hiking] west", "[hiking] north")
}

func TestSearchFindsDocumentsAndFiltersByLabels(t *testing.T) {
	t.Parallel()
	r := start(t)
	call := func(name, environment string, tags ...string) {
		tool := obj{"id": name, "type": "function", "function": obj{"name": "find", "arguments": "zebra tool " + name}}
		r.Record(obj{
			"session_key": "k", "input": "zebra prompt " + name, "environment": environment, "release": "r" + name, "tags": tags,
			"output":    obj{"role": "assistant", "content": "zebra response " + name, "tool_calls": []any{tool}},
			"documents": []any{obj{"source": "stripes" + name, "text": "zebra document " + name}},
		})
	}
	call("1", "staging", "a", "b")
	call("2", "production", "a")
	documents := []pb.NodeType{stored.DocumentType}
	for _, c := range []struct {
		req  *pb.SearchRequest
		want string
	}{
		{&pb.SearchRequest{}, "prompt 1,prompt 2,response 1,response 2,tool 1,tool 2"},
		{&pb.SearchRequest{Types: documents}, "document 1,document 2"},
		{&pb.SearchRequest{Environment: "staging"}, "prompt 1,response 1,tool 1"},
		{&pb.SearchRequest{Release: "r2", Tags: []string{"a"}}, "prompt 2,response 2,tool 2"},
		{&pb.SearchRequest{Tags: []string{"a", "b"}, Types: documents}, "document 1"},
		{&pb.SearchRequest{Environment: "production", Tags: []string{"b"}}, ""},
	} {
		var got []string
		c.req.Q = "zebra"
		for _, h := range r.searchAll(c.req) {
			got = append(got, strings.TrimPrefix(h.Snippet, "zebra "))
		}
		slices.Sort(got)
		if strings.Join(got, ",") != c.want {
			t.Errorf("%v: got %q, want %s", c.req, got, c.want)
		}
	}
	r.wantSnippets(&pb.SearchRequest{Q: "stripes2", Types: documents}, "[stripes2]")
	_, err := r.trySearch(&pb.SearchRequest{Q: "zebra", Tags: slices.Repeat([]string{"a"}, 17)})
	graphtest.WantReason(t, err, graph.Invalid, "", "at most 16")
}

func TestAPhraseOfCommonWordsReadsABoundedNumberOfNodes(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.addTexts([]string{"red apple, in a longer text that ranks last"})
	request := &pb.SearchRequest{Q: `"red apple"`}
	stored := 0
	nodesRead := func(size int) (count int) {
		for ; stored < size; stored += 600 {
			r.addTexts(slices.Repeat([]string{"apple red"}, 600))
		}
		r.searchAll(&pb.SearchRequest{Q: "pear"}) // waits for the index
		_, rows, err := r.Engine.OpenDerived(t.Context(), search.Name)
		if err != nil {
			t.Fatal(err)
		}
		defer rows.Close()
		options := search.Options{Bounded: true, Accept: func(*pb.Node) bool {
			count++
			return true
		}}
		if _, _, err := search.Search(t.Context(), rows, request, options); err != nil {
			t.Fatal(err)
		}
		return count
	}
	small := nodesRead(1200)
	first := txntest.Must(r.trySearch(request))(t)
	if len(first.Hits) > 0 || len(first.Warnings) != 1 || first.NextPageToken == "" {
		t.Errorf("the first page is %v, want only a warning and a token", first)
	}
	r.wantSnippets(request, "[red apple], in a longer text that ranks last")
	large := nodesRead(12_000)
	if small == 0 || large > small {
		t.Errorf("read %d nodes of 1,200 and %d of 12,000, want no more", small, large)
	}
}
