package fsm_test

import (
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func appendAudit(retention uint64, chains ...string) *logpb.Command {
	op := &logpb.AppendAudit{Retention: retention}
	for _, chain := range chains {
		op.Records = append(op.Records, &pb.AuditRecord{
			Chain: chain, CredentialId: "key-1", Role: "admin", Tenant: "default", TenantId: 1, Method: "Export", Outcome: "NOT_FOUND",
			Reason: "NOT_FOUND", Ids: []string{"name=a"}, IdsTruncated: true, Parameters: []string{"days=1"}, Suppressed: 2, CallId: "c",
			CalledAt: graph.Timestamp(epoch), NodeId: "n1", ClientAddress: "::1",
		})
	}
	return &logpb.Command{Operation: &logpb.Command_AppendAudit{AppendAudit: op}}
}

func setReadAuditing(on bool) *logpb.Command {
	return &logpb.Command{Operation: &logpb.Command_SetReadAuditing{SetReadAuditing: &logpb.SetReadAuditing{Tenant: 1, Enabled: on}}}
}

func signed(credential string, c *logpb.Command) *logpb.Command {
	c.CredentialId = credential
	return c
}

func (w *world) auditChain(chain string) (records []*pb.AuditRecord) {
	snap := w.m.Store().Snapshot()
	defer snap.Close()
	for r, err := range snap.AuditRecords(chain, 0, math.MaxUint64, false) {
		if err != nil {
			w.t.Fatalf("%v", err)
		}
		records = append(records, r)
	}
	return records
}

func TestAuditChainsExpireSeparatelyAndSurviveABackup(t *testing.T) {
	w := newWorld(t)
	if r := w.do(appendAudit(0, "admin"))[0]; r.Err == nil {
		t.Error("a record was appended at feature level 1")
	}
	w.must(raise(2))
	w.must(setReadAuditing(true))
	w.must(appendAudit(3, "admin", "data"))
	for range 4 {
		w.do(appendAudit(0, "refusal", "refusal", "refusal", "refusal"), appendAudit(0, "data"))
		w.clean("while records expire")
	}
	for chain, want := range map[string][]uint64{"admin": {1}, "data": {12, 17, 22}, "refusal": {19, 20, 21}} {
		var got []uint64
		for _, r := range w.auditChain(chain) {
			got = append(got, r.Sequence)
		}
		if !slices.Equal(got, want) {
			t.Errorf("chain %s retains %v, want %v", chain, got, want)
		}
	}
	m, err := restored(t, w.full(), backup.Until{})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := withoutRaft(rows(t, m.Store())), withoutRaft(rows(t, w.m.Store())); !slices.Equal(got, want) || fsm.Digest(m.Store().System()) != w.digest() {
		t.Errorf("restored rows:\n%q\nwant\n%q", got, want)
	}
}

// rehash computes the hash as docs/reference/rules/security.md describes it, with the protobuf library.
func rehash(t *testing.T, r *pb.AuditRecord) {
	r.Hash = ""
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	r.Hash = fmt.Sprintf("%x", sha256.Sum256(encoded))
}

func TestCheckNamesTheFirstBrokenAuditRecord(t *testing.T) {
	type state struct {
		*store.Batch
		head    *logpb.AuditHead
		records []*pb.AuditRecord
	}
	remove := func(s state, after uint64) {
		if err := s.ExpireAudit(&pb.AuditChain{Name: "admin", ExpiredSequence: after}, 1); err != nil {
			t.Fatal(err)
		}
	}
	for want, tamper := range map[string]func(state){
		"2 of chain \"admin\" does not match its hash": func(s state) { s.records[1].Role = "reader"; s.PutAudit(s.head, s.records[1]) },
		"3 of chain \"admin\" does not follow record 2": func(s state) {
			s.records[1].Role = "reader"
			rehash(t, s.records[1])
			s.PutAudit(s.head, s.records[1])
		},
		"4 of chain \"admin\" does not have the hash": func(s state) {
			s.records[3].Role = "reader"
			rehash(t, s.records[3])
			s.PutAudit(s.head, s.records[3])
		},
		"2 of chain \"admin\" is the oldest":            func(s state) { remove(s, 0) },
		"3 of chain \"admin\" does not follow record 1": func(s state) { remove(s, 1) },
		"4 of chain \"admin\" is missing":               func(s state) { remove(s, 3) },
		"1 of chain \"admin\" is beyond the end":        func(s state) { s.PutAudit(&logpb.AuditHead{}) },
	} {
		w := newWorld(t)
		w.do(raise(2), appendAudit(0, "admin", "admin", "admin", "admin"))
		s := state{records: w.auditChain("admin"), Batch: w.m.Store().Begin()}
		var err error
		if s.head, err = s.AuditHead(); err != nil {
			t.Fatal(err)
		}
		tamper(s)
		if err := s.Commit(); err != nil {
			t.Fatal(err)
		}
		if got := w.findings(); len(got) != 1 || !strings.HasPrefix(got[0], "audit: audit record "+want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestHIPAAPolicyAndReadAuditingExcludeTheirRace(t *testing.T) {
	hipaa := func() *logpb.Command { return setPolicy(&logpb.RetentionPolicy{Name: "a", Days: 1, Level: "hipaa"}) }
	for _, order := range [][]*logpb.Command{{hipaa(), setReadAuditing(false)}, {setReadAuditing(false), hipaa()}} {
		w := newWorld(t)
		w.do(raise(2), setReadAuditing(true))
		if r := w.do(order...); r[0].Err != nil || r[1].Err == nil {
			t.Errorf("%v: got %v and %v, want only the second to be refused", order, r[0].Err, r[1].Err)
		}
	}
}

// The previous release drops the field as unknown, also when a client sends it.
func TestWrittenByIsNotStoredAtLevel1(t *testing.T) {
	digest := func(writer string) [32]byte {
		session, prompt, nodes, edges := createSession("s1"), aPrompt("p1", "s1"), importedNodes(), importedEdges()
		session.GetCreateSession().Session.WrittenBy, prompt.WrittenBy = writer, writer
		nodes[0].GetSession().WrittenBy, nodes[1].WrittenBy, edges[0].WrittenBy = writer, writer, writer
		w := newWorld(t)
		for _, c := range []*logpb.Command{session, createNodes(prompt), importing(nodes, edges)} {
			w.must(signed(writer, c))
		}
		return w.digest()
	}
	if digest("key-1") != digest("") {
		t.Error("the credential changes the state at feature level 1")
	}
}
