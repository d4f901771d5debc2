package memory_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/graphapi/graphtest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/search"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

type rig struct {
	*calltest.Graph
	t       *testing.T
	service *memory.Service
}

func start(t *testing.T) *rig {
	return startOn(t, txntest.New(t, memory.Consumer(), search.Consumer(derived.DefaultStepBytes)))
}

func startOn(t *testing.T, g *txntest.Graph) *rig {
	searches := &search.Service{Graph: g, Clock: g.Clock, Scanning: make(chan struct{}, 1)}
	return &rig{Graph: calltest.On(t, g), t: t, service: &memory.Service{Graph: g, Search: searches, Clock: g.Clock}}
}

// memoryAt reads "namespace/…/key".
func memoryAt(path string) *pb.MemoryRef {
	parts := strings.Split(path, "/")
	return &pb.MemoryRef{Namespace: parts[:len(parts)-1], Key: parts[len(parts)-1]}
}

// putAt returns a put of a text, or of JSON if the value begins with a brace.
func putAt(path, value string, sources ...string) *pb.PutMemoryRequest {
	req := &pb.PutMemoryRequest{Namespace: memoryAt(path).Namespace, Key: memoryAt(path).Key, Text: value, SourceIds: sources}
	if strings.HasPrefix(value, "{") {
		req.Text, req.Json = "", value
	}
	return req
}

func (r *rig) putMemory(req *pb.PutMemoryRequest) *pb.Memory {
	r.t.Helper()
	return txntest.Must(r.service.Put(r.t.Context(), req))(r.t)
}

func (r *rig) remember(path, value string, sources ...string) *pb.Memory {
	r.t.Helper()
	return r.putMemory(putAt(path, value, sources...))
}

// wantMemories checks the values of a list, which it reads in pages of two.
func (r *rig) wantMemories(req *pb.ListMemoriesRequest, want ...string) {
	r.t.Helper()
	var got []string
	for req.Limit, req.PageToken = 2, ""; ; {
		page := txntest.Must(r.service.List(r.t.Context(), req))(r.t)
		for _, m := range page.Memories {
			got = append(got, graph.MemoryValue(m))
		}
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			break
		}
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("list %v: got %q, want %q", req, got, want)
	}
}

func TestCompareAndSetOfMemories(t *testing.T) {
	r := start(t)
	create := putAt("n/k", "one")
	create.IfVersion = proto.Int64(0)
	first := txntest.Must(r.service.Put(r.Keyed("a"), create))(t)
	if again := txntest.Must(r.service.Put(r.Keyed("a"), create))(t); !proto.Equal(first, again) {
		t.Errorf("a retry returns %v, want %v", again, first)
	}
	_, err := r.service.Put(r.t.Context(), create)
	r.WantRefusal(err, graph.Stale, "")
	second := r.remember("n/k", "two")
	if second.Id != first.Id || !proto.Equal(second.CreatedAt, first.CreatedAt) || !second.UpdatedAt.AsTime().After(first.UpdatedAt.AsTime()) {
		t.Errorf("a put replaces %v by %v", first, second)
	}
	txntest.Must(r.service.Delete(r.t.Context(), memoryAt("n/k")))(t)
	_, err = r.service.Delete(r.t.Context(), memoryAt("n/k"))
	r.WantRefusal(err, graph.NotFound, "")
	r.remember("n/k", "three")
	stale := &pb.MemoryRef{Namespace: first.Namespace, Key: "k", IfVersion: &first.Version}
	for _, batch := range []*pb.BatchMemoriesRequest{{Checks: []*pb.MemoryRef{stale}}, {Deletes: []*pb.MemoryRef{stale}}, {Checks: []*pb.MemoryRef{memoryAt("n/absent")}}} {
		batch.Puts = []*pb.PutMemoryRequest{putAt("n/other", "lost")}
		_, err = r.service.Batch(r.t.Context(), batch)
		r.WantRefusal(err, graph.Stale, "MEMORY_CHANGED")
	}
	r.wantMemories(&pb.ListMemoriesRequest{}, "three")
}

func TestListsOfMemories(t *testing.T) {
	r := start(t)
	a, b, c := `{"n": 9007199254740993,  "tea": {"kind": "green"}}`, `{"n":9007199254740992,"tags":["x",1.0]}`, `{"n":1e2,"day":"2026-03-01"}`
	for _, m := range [][2]string{{"u/ada/prefs/1", a}, {"u/ada/2", b}, {"u/adam/prefs/3", c}, {"u/4", "green tea"}, {"5", "root"}} {
		r.remember(m[0], m[1])
	}
	for filter, want := range map[string][]string{
		`{"n": 9007199254740993}`: {a}, `{"n": {"$gte": 100, "$lt": 9007199254740993}}`: {b, c}, `{"tea": {"kind": "gr\u0065en"}}`: {a},
		`{"tags": ["x", 1]}`: {b}, `{"tea": null}`: {b, c}, `{"tea": {"$ne": {"kind":"green"}}}`: {b, c}, `{"day": {"$gt": "2026"}}`: {c}, `{"tea": {}}`: {a},
	} {
		r.wantMemories(&pb.ListMemoriesRequest{Filter: filter}, want...)
	}
	r.wantMemories(&pb.ListMemoriesRequest{Namespace: []string{"u", "ada"}}, a, b)
	r.wantMemories(&pb.ListMemoriesRequest{Offset: 1}, b, c, "green tea", "root")
	r.wantMemories(&pb.ListMemoriesRequest{Namespace: []string{"u"}, NewestFirst: true}, "green tea", c, b, a)
	r.wantMemories(&pb.ListMemoriesRequest{Q: "green"}, "green tea", a)
	r.wantMemories(&pb.ListMemoriesRequest{Q: "green", Offset: 1}, a)
	r.wantMemories(&pb.ListMemoriesRequest{Q: "green", Namespace: []string{"u", "ada"}}, a)
	for want, req := range map[string]*pb.ListNamespacesRequest{
		"[] [u] [u ada] [u ada prefs] [u adam prefs] 0": {}, "[u ada] [u ada prefs] 0": {Prefix: []string{"u", "ada"}}, "[u] [u ada] 3": {Offset: 1, Limit: 2},
		"[u ada] [u adam] 0": {Prefix: []string{"*", "*"}, Suffix: []string{"prefs"}, MaxDepth: 2}, "[] [u] 0": {MaxDepth: 1},
	} {
		reply, got := txntest.Must(r.service.ListNamespaces(r.t.Context(), req))(t), ""
		for _, n := range reply.Namespaces {
			got += fmt.Sprint(n.Elements) + " "
		}
		if got += fmt.Sprint(reply.NextOffset); got != want {
			t.Errorf("namespaces %v: got %s, want %s", req, got, want)
		}
	}
}

func TestMemoriesExpire(t *testing.T) {
	r := start(t)
	pass := func(d time.Duration) { r.Now = r.Now.Add(d) }
	for _, path := range []string{"a/gone", "b/refreshed", "c/reused"} {
		put := putAt(path, path)
		put.TtlSeconds = 3600
		r.putMemory(put)
	}
	pass(40 * time.Minute)
	txntest.Must(r.service.Batch(r.t.Context(), &pb.BatchMemoriesRequest{Refreshes: []*pb.MemoryRef{memoryAt("b/refreshed"), memoryAt("absent")}}))(t)
	pass(40 * time.Minute)
	if _, err := r.service.Get(r.t.Context(), memoryAt("a/gone")); !errors.Is(err, graph.NotFound) {
		t.Errorf("get of an expired memory: %v", err)
	}
	r.wantMemories(&pb.ListMemoriesRequest{Q: "gone"})
	if got := txntest.Must(r.service.ListNamespaces(r.t.Context(), &pb.ListNamespacesRequest{}))(t); len(got.Namespaces) != 1 {
		t.Errorf("namespaces: %v", got)
	}
	r.putMemory(&pb.PutMemoryRequest{Namespace: []string{"c"}, Key: "reused", Text: "new", IfVersion: proto.Int64(0)})
	r.wantMemories(&pb.ListMemoriesRequest{}, "b/refreshed", "new")
	if err := r.service.Expire(t.Context()); err != nil || r.Count(memory.Type) != 2 {
		t.Errorf("after the expiry: %d memories, %v", r.Count(memory.Type), err)
	}
}

func TestASuccessorWithoutMetadataInheritsIt(t *testing.T) {
	r := start(t)
	ada, bob := map[string]string{"user": "ada"}, map[string]string{"user": "bob"}
	put := func(text, supersedes string, metadata map[string]string) *pb.Memory {
		return r.putMemory(&pb.PutMemoryRequest{Namespace: []string{"team"}, Text: text, Supersedes: supersedes, Metadata: metadata})
	}
	old := put("Salary is 50k", "", map[string]string{"user": "ada", "quote": "I earn 50k", "extracted_by": "m"})
	next := put("Salary is 60k", old.Id, nil)
	if !maps.Equal(next.Metadata, ada) {
		t.Errorf("the successor has the metadata %v", next.Metadata)
	}
	r.wantRecalled(&pb.RecallRequest{Q: "salary", Metadata: ada}, "Salary is 60k")
	r.wantRecalled(&pb.RecallRequest{Q: "salary", Namespace: old.Namespace, Metadata: bob})
	named := put("Salary is 70k", next.Id, map[string]string{"app": "hr"})
	named = put("Salary is 80k", named.Id, map[string]string{"team": "sales"})
	if !maps.Equal(named.Metadata, map[string]string{"team": "sales", "user": "ada"}) {
		t.Errorf("a successor with metadata of its own has %v", named.Metadata)
	}
}

func TestBadMemoriesAreRefused(t *testing.T) {
	t.Parallel()
	r := start(t)
	for field, req := range map[string]*pb.PutMemoryRequest{
		"text": {}, "json": putAt("k", "{"), "namespace[1]": putAt("a//k", "x"), "namespace": putAt(strings.Repeat("a/", 17), "x"),
		"key": putAt(strings.Repeat("k", 1025), "x"), "ttl_seconds": {Text: "x", TtlSeconds: -1}, "expires_at": {Text: "x", ExpiresAt: graph.Timestamp(1)},
		"metadata": {Text: "x", Metadata: map[string]string{txn.AddressEntry: "x"}},
	} {
		_, err := r.service.Put(t.Context(), req)
		graphtest.WantRefusal(t, err, graph.Invalid, "", field)
	}
	_, err := r.service.Batch(t.Context(), &pb.BatchMemoriesRequest{Puts: []*pb.PutMemoryRequest{putAt("k", "x"), putAt("k", "y")}})
	graphtest.WantRefusal(t, err, graph.Invalid, "", "puts[1].key")
	for _, filter := range []string{`[]`, `{"a": {"$in": 1}}`, `{"a": {"$gt": null}}`} {
		_, err = r.service.List(t.Context(), &pb.ListMemoriesRequest{Filter: filter})
		graphtest.WantRefusal(t, err, graph.Invalid, "", "filter")
	}
	_, err = r.service.Put(t.Context(), putAt("k", "x", "missing"))
	if !errors.Is(err, graph.NotFound) {
		t.Errorf("a missing source: %v", err)
	}
	r.wantMemories(&pb.ListMemoriesRequest{})
}

func TestAPutWithoutAUserKeepsThatOfTheMemoryItReplaces(t *testing.T) {
	t.Parallel()
	r := start(t)
	said := map[string]string{}
	for _, user := range []string{"ada", "bob", ""} {
		req := &pb.RecordCallRequest{
			SessionKey: "chat of " + user, SessionMetadata: map[string]string{"user_id": user},
			Input: structpb.NewStringValue("I drink tea"), Output: structpb.NewStringValue("ok"),
		}
		said[user] = txntest.Must((&calls.Service{Graph: r.Graph.Graph}).RecordCall(t.Context(), req))(t).PromptId
	}
	for name, c := range map[string]struct {
		metadata map[string]string
		sources  []string
		want     string
	}{
		"nothing":            {want: "ada"},
		"other metadata":     {metadata: map[string]string{"topic": "drinks"}, want: "ada"},
		"her source":         {sources: []string{said["ada"]}, want: "ada"},
		"anonymous source":   {sources: []string{said[""]}, want: "ada"},
		"another's source":   {sources: []string{said["ada"], said["bob"]}},
		"explicitly no user": {metadata: map[string]string{"user_id": ""}},
	} {
		for _, supersedes := range []bool{false, true} {
			key := fmt.Sprint(name, supersedes)
			old := r.putMemory(&pb.PutMemoryRequest{Key: key, Text: "tea", Metadata: map[string]string{"user_id": "ada", "valid_until": "2030-01-01T00:00:00Z"}})
			req := &pb.PutMemoryRequest{Key: key, Text: "coffee", Metadata: c.metadata, SourceIds: c.sources}
			if supersedes {
				req.Supersedes = old.Id
			}
			m := r.putMemory(req)
			warns := strings.Contains(m.String(), "user_dropped")
			if m.Metadata["user_id"] != c.want || warns != (c.want == "") || m.Metadata["valid_until"] != "" || m.Metadata["topic"] != c.metadata["topic"] {
				t.Errorf("%s: got %v, want the user %q and no end", key, m, c.want)
			}
		}
	}
	if listed := txntest.Must(r.service.List(t.Context(), &pb.ListMemoriesRequest{}))(t).String(); strings.Contains(listed, "user_dropped") {
		t.Errorf("the list is %s, want the memories without their warnings", listed)
	}
}
