package search

import (
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// searchIn stores a session for each text, under a metadata key, and returns a search for sessions.
func searchIn(t *testing.T, key string, texts ...string) func(q, order string) *pb.SearchResponse {
	g := txntest.New(t, Consumer(derived.DefaultStepBytes))
	for _, text := range texts {
		create := &logpb.CreateSession{Session: &pb.Session{Id: txn.NewID(), IsActive: true, Metadata: map[string]string{key: text}}}
		command := &logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: create}}
		txntest.Must(g.ProposeInternal(t.Context(), graph.DefaultTenant, command))(t)
	}
	service := &Service{Graph: g, Clock: g.Clock, Scanning: make(chan struct{}, 1)}
	return func(q, order string) *pb.SearchResponse {
		req := &pb.SearchRequest{Q: q, OrderBy: order, Types: []pb.NodeType{sessionType}}
		return txntest.Must(service.Search(t.Context(), req))(t)
	}
}

func TestWhatIsTypedIsFoundInEveryOrder(t *testing.T) {
	for text, queries := range map[string][]string{
		"error in pkg/__init__.py line 3":              {"__init__.py", "pkg/__init__.py", "pkg/__init__", "__init__"},
		"see app/_layout.tsx and _lib/x.js":            {"_layout.tsx", "app/_layout.tsx", "_lib/x.js"},
		"open /srv/app/billing/gen.py":                 {"/srv/app/bill*", "app/bill*", "/srv/app/billing/*", "app/bill*/gen.py", "/srv/app"},
		"GET https://api.shop.example/v2/orders/88123": {"https://api.shop.example/v2/ord*", "orders/881*"},
		"image sha256:9f86d081884c7d659a2feaa0c55ad01": {"sha256:9f86d081884c", "image sha256:9f86d08"},
		"the job did crash at 2025-03-09T11:22:33Z":    {"11:22:33", "11:22", "22:33", "T11:22", "2025-03-09T11:22:33", "did the job crash at 11:22:33?"},
		"at 2025-03-09T11:22:33.123Z in W2378/lines":   {"11:22:33", "2378/lines"},
		"libfoo 3.14.159 on python3.11 with oauth2":    {"v3.14.159", "python", "OAuth", "oauth", "python3", "libfoo -python"},
		"ran ls -la /var/log":                          {`"ls -la /var/log"`},
	} {
		search := searchIn(t, "title", text)
		for _, q := range queries {
			for _, order := range []string{"", newestFirst, oldestFirst} {
				if reply := search(q, order); len(reply.Hits) != 1 || len(reply.Hits[0].Highlights) == 0 || len(reply.Warnings) > 0 {
					t.Errorf("%s by %q in %q = %v, want a highlighted hit", q, order, text, reply)
				}
			}
		}
	}
}

func TestOrderByTimeStillRequiresTheWholeLiteral(t *testing.T) {
	search := searchIn(t, "title", "billing/app and app/x", "at 11:22:34 or 33", "at 111:22:33", "orders/123 of 12", "pythonic 3.14.15")
	for _, q := range []string{"app/bill*", "11:22:33", "orders/12", "v3.14.159"} {
		if hits := search(q, newestFirst).Hits; len(hits) > 0 {
			t.Errorf("%s finds %v", q, hits)
		}
	}
}

func TestAnAnswerThatAnExclusionEmptiedSaysSo(t *testing.T) {
	search := searchIn(t, "title", "ls -la /var/log", "git commit -m fix", "rm -rf build", "git status")
	for q, want := range map[string]string{
		"ls -la /var/log": `"-la"`, "commit -m fix": `"-m"`, "rm -rf build": `"-rf"`, "-rf": `"-rf"`, `status -"git status"`: `"-git status"`,
		"zebra -la": "", "git -commit": "",
	} {
		for _, order := range []string{"", newestFirst} {
			got := strings.Join(search(q, order).Warnings, "\n")
			if (got == "") != (want == "") || want != "" && !(strings.Contains(got, want) && strings.Contains(got, "quotes")) {
				t.Errorf("%s by %q warns %q, want a warning about %q", q, order, got, want)
			}
		}
	}
}

func TestAnEmptySearchForSessionsWarnsOfMaskedKeys(t *testing.T) {
	for key, want := range map[string]int{"[mail]": 1, "ticket-1": 0} {
		if got := searchIn(t, "session_key", key)("z@example.com", "").Warnings; len(got) != want {
			t.Errorf("with the key %s the warnings are %q, want %d", key, got, want)
		}
	}
}
