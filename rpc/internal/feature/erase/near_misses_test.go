package erase_test

import (
	"cmp"
	"maps"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/erase/erasure"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

func TestNearMissesAreListedAndNotErased(t *testing.T) {
	for name, consumers := range map[string][]derived.Consumer{"index": {ownership.Consumer()}, "scan": nil} {
		t.Run(name, func(t *testing.T) {
			g := txntest.New(t, append(consumers, memory.Consumer())...)
			service := &erase.Service{Engine: g.Engine, Machine: g.Machine, Logger: g.Logger}
			const ada = "ada@example.com"
			want := storeNearMisses(t, g, ada)
			if err := g.Indexer.CatchUp(); err != nil {
				t.Fatal(err)
			}
			req := &pb.EraseRequest{User: ada}
			_, err := service.Erase(t.Context(), req)
			g.WantRefusal(err, graph.NotFound, "")
			if !strings.Contains(err.Error(), "near miss: memory") {
				t.Errorf("the refusal names no near miss: %v", err)
			}
			(&rig{Graph: g, t: t}).sessionOf(ada)
			preview := txntest.Must(service.Preview(t.Context(), &pb.PreviewErasureRequest{Erasure: req}))(t)
			if len(preview.Records) != 1 || len(preview.NearMisses) != len(want) {
				t.Errorf("got %v, want one session and the near misses %v", preview, want)
			}
			txntest.Must(service.Erase(t.Context(), req))(t)
			resolved := txntest.Must(service.Graph().Resolve(t.Context(), txntest.Must(service.Graph().All())(t)[0]))(t)
			got := map[string]string{}
			for _, r := range erasure.DraftOf(resolved).NearMisses {
				got[r.ID] = strings.TrimPrefix(r.Reason, "has the subject's value in ")
			}
			if !maps.Equal(got, want) || len(resolved.Sessions) != 1 || resolved.Memories != 0 {
				t.Errorf("got %v, want one session and the near misses %v", resolved, want)
			}
		})
	}
}

func TestNearMissesIncludeAnIntegerWrittenAsAFloat(t *testing.T) {
	g := txntest.New(t, ownership.Consumer())
	service := &erase.Service{Engine: g.Engine, Machine: g.Machine, Logger: g.Logger}
	for _, user := range []string{"1001", "1001.0", "1001.5", "10010", "11001.0"} {
		(&rig{Graph: g, t: t}).sessionOf(user)
	}
	if err := g.Indexer.CatchUp(); err != nil {
		t.Fatal(err)
	}
	preview := txntest.Must(service.Preview(t.Context(), &pb.PreviewErasureRequest{Erasure: &pb.EraseRequest{User: "1001"}}))(t)
	if len(preview.Records) != 1 || len(preview.NearMisses) != 1 {
		t.Errorf("got %v, want one session and one near miss", preview)
	}
}

func TestAnotherUnicodeFormIsANearMiss(t *testing.T) {
	cases := []struct{ asked, sent, stored, other string }{
		{"José", "Jose\u0301", "", "Jose"},
		{"Rene\u0301e", "RENÉE", "", "Renée2"},
		{"ada", "ａｄａ", "", "ａｄａｍ"},
		{"１００１", "1001", "", "10010"},
		{"ガク", "ｶﾞｸ", "", "カク"},
		{"민수", "\u1106\u1175\u11ab\u1109\u116e", "", "민서"},
		{"ليلى", "\u200fليلى", "", "ليل"},
		{"Νίκος", "ΝΊΚΟΣ", "", "Νίκο"},
		{"zoë@example.com", "zoe\u0308@example.com", "[mail]", "zoe@example.com"},
		{"kim@example.com", "kim＠example.com", "[mail]", "tim＠example.com"},
		{"090-1234-5678", "０９０－１２３４－５６７８", "[phone]", "０９０－１２３４－５６７９"},
	}
	for name, consumers := range map[string][]derived.Consumer{"index": {ownership.Consumer()}, "scan": nil} {
		t.Run(name, func(t *testing.T) {
			g := txntest.New(t, consumers...)
			service := &erase.Service{Engine: g.Engine, Machine: g.Machine, Logger: g.Logger}
			for _, c := range cases {
				storeSession(t, g, "user_id", c.asked, cmp.Or(c.stored, c.asked))
				storeSession(t, g, "user_id", c.other, cmp.Or(c.stored, c.other))
				want := storeSession(t, g, "user_id", c.sent, cmp.Or(c.stored, c.sent))
				if err := g.Indexer.CatchUp(); err != nil {
					t.Fatal(err)
				}
				preview := txntest.Must(service.Preview(t.Context(), &pb.PreviewErasureRequest{Erasure: &pb.EraseRequest{User: c.asked}}))(t)
				if len(preview.Records) != 1 || len(preview.NearMisses) != 1 || preview.NearMisses[0].Id != want {
					t.Errorf("%s: got %v, want one session and the near miss %s", c.asked, preview, want)
				}
			}
		})
	}
}

// storeSession stores a session with one metadata entry, whose value a plugin may have changed, and returns its id.
func storeSession(t *testing.T, g *txntest.Graph, key, sent, kept string) string {
	digester := txntest.Must(g.Digester(t.Context()))(t)
	s := &pb.Session{Id: txn.NewID(), IsActive: true, Metadata: map[string]string{key: kept}}
	create := &logpb.CreateSession{Session: s, SubjectDigests: digester.Changed(map[string]string{key: sent}, s.Metadata)}
	command := &logpb.Command{Operation: &logpb.Command_CreateSession{CreateSession: create}}
	txntest.Must(g.ProposeInternal(t.Context(), graph.DefaultTenant, command))(t)
	return s.Id
}

// storeNearMisses also stores records that only resemble one. It returns the place of the value by record id.
func storeNearMisses(t *testing.T, g *txntest.Graph, user string) map[string]string {
	masked := func(key, sent, kept string) string { return storeSession(t, g, key, sent, kept) }
	session := func(key, value string) string { return masked(key, value, value) }
	remember := func(key string, namespace ...string) string {
		memories := &memory.Service{Graph: g, Clock: g.Clock}
		return txntest.Must(memories.Put(t.Context(), &pb.PutMemoryRequest{Namespace: namespace, Key: key, Text: "x"}))(t).Id
	}
	session("customer", "n"+user)
	session("user_id", user+".au")
	masked("email", "bob@example.com", "[mail]")
	remember("k", "n"+user)
	return map[string]string{
		remember("k", "users", user):              "its namespace",
		remember("profile:" + user):               "its key",
		session("customer", user):                 `the metadata "customer"`,
		session("thread", "chat-"+user+"-1"):      `the metadata "thread"`,
		session("user_id", strings.ToUpper(user)): `the metadata "user_id"`,
		session(user, user):                       "its metadata",
		masked("email", user, "[mail]"):           `the metadata "email"`,
		masked("contact", user, "[mail]"):         `the metadata "contact"`,
	}
}
