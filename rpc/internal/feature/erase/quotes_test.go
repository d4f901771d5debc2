package erase_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

// instant returns the time that lies some time after a fixed one.
func instant(after time.Duration) string {
	return time.Date(2026, 1, 10, 12, 0, 0, 0, time.UTC).Add(after).Format(time.RFC3339)
}

// sayAt records a call in a session of its own, some time after a fixed instant, and returns the id of its response.
func sayAt(g *calltest.Graph, user string, after time.Duration, input, output string) string {
	call := obj{"session_key": txn.NewID(), "input": input, "output": output, "start_time": instant(after)}
	if user != "" {
		call["session_metadata"] = obj{"user_id": user}
	}
	return g.Record(call).ResponseId
}

func findUsers(tb testing.TB, st *txn.Snapshot, users ...string) (all []*ownership.Findings) {
	for _, user := range users {
		s := txntest.Must(ownership.Named(txntest.Must(ownership.Open(st))(tb), subject.User, user))(tb)
		all = append(all, txntest.Must(ownership.Find(st, s))(tb))
	}
	return all
}

func TestWhichRecordsQuoteASubject(t *testing.T) {
	const (
		question = "My landlord in Coimbra kept the deposit, can I sue?"
		answer   = "Send a registered letter first, and then go to the small claims court of your district."
		common   = "How do I reset my account password?"
		chinese  = "我母亲下周在昆明做手术，需要准备什么？"
		week     = 7 * 24 * time.Hour
	)
	g := calltest.New(t)
	for i, user := range []string{"cleo", "dan", "eve"} {
		sayAt(g, user, time.Duration(i+1)*time.Hour, common, "Ok.")
	}
	sayAt(g, "ada", 0, question, answer)
	sayAt(g, "ada", 0, common, "Ok.")
	sayAt(g, "ada", 0, chinese, "Ok.")
	sayAt(g, "bob", 0, "How long does a sourdough starter last?", "Ok.")
	ofBob := sayAt(g, "", time.Second, "Title: How long does a sourdough starter last?", "Ok.")
	cases := []struct {
		user   string
		after  time.Duration
		input  string
		listed bool
	}{
		{"", time.Second, "Title: " + strings.ToUpper(question), true},
		{"job", time.Second, "Check: landlord in Coimbra kept the deposit", true},
		{"", time.Second, `{"q": "\u6211\u6bcd亲下周在昆明做手术\n需要准备什么"}`, true},
		{"job", week, "Sum up: " + question + " / " + answer, true},
		{"", time.Hour, "Later: " + question, true},
		{"", week, "Much later: " + answer, true},
		{"", week, "Much later: " + question, false},
		{"kim", time.Hour, question, false},
		{"", time.Second, "About a landlord in Coimbra", false},
		{"", time.Second, common, false},
	}
	var ids []string
	for _, c := range cases {
		ids = append(ids, sayAt(g, c.user, c.after, c.input, "Ok."))
	}
	st := txntest.Must(g.BeginRead(t.Context()))(t)
	defer st.Close()
	found := findUsers(t, st, "ada", "bob")
	if !txntest.Must(ownership.QuoteSearch{}.Run(t.Context(), st, found...))(t) {
		t.Error("the search stopped early")
	}
	for i, c := range cases {
		f := found[0].ByID[ids[i]]
		if (f != nil) != c.listed || f != nil && f.Action != ownership.Review || found[1].ByID[ids[i]] != nil {
			t.Errorf("%+v: got %+v", c, f)
		}
	}
	if found[0].ByID[ofBob] != nil || found[1].ByID[ofBob] == nil {
		t.Error("the title of Bob's chat is not listed for him alone")
	}
	late := ownership.QuoteSearch{Deadline: time.Unix(1, 0)}
	if txntest.Must(late.Run(t.Context(), st, findUsers(t, st, "ada")...))(t) {
		t.Error("a search after its deadline reports that it is complete")
	}
}

// BenchmarkQuoteSearch searches 10,000 calls of about 1 kB with a common template, for users with five sessions each.
func BenchmarkQuoteSearch(b *testing.B) {
	const calls, sessionsPerUser = 10_000, 5
	random := rand.New(rand.NewPCG(1, 1))
	vocabulary := rand.NewZipf(random, 1.1, 2, 20_000)
	text := func(words int) string {
		var all []string
		for range words {
			all = append(all, fmt.Sprintf("%x", vocabulary.Uint64()*40503%(1<<20)))
		}
		return strings.Join(all, " ")
	}
	g := calltest.New(b)
	var users []string
	for i := range calls {
		users = append(users, fmt.Sprint("user", i%(calls/sessionsPerUser)))
		sayAt(g, users[i], time.Duration(i)*time.Minute, "Answer the customer politely, from what you know. Question: "+text(30), text(120))
	}
	st := txntest.Must(g.BeginRead(b.Context()))(b)
	defer st.Close()
	for _, waiting := range []int{1, 100} {
		found := findUsers(b, st, users[:waiting]...)
		b.Run(fmt.Sprint("erasures=", waiting), func(b *testing.B) {
			for b.Loop() {
				txntest.Must(ownership.QuoteSearch{}.Run(b.Context(), st, found...))(b)
			}
			b.ReportMetric(float64(b.Elapsed().Microseconds())/float64(b.N*calls), "µs/call")
		})
	}
}
