package apitest

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/backup"
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// historic is a server whose log can be followed.
func historic(t *testing.T) (*rig, graphgrpc.BackupServiceClient) {
	t.Helper()
	log := fixture.NewLog(t)
	r := startOn(t, log, func(c *rpc.Config) { c.NodeID, c.History = "n1-00000001", log })
	return r, graphgrpc.NewBackupServiceClient(r.conn)
}

// fullBackup is a full backup by the API.
func fullBackup(t *testing.T, c graphgrpc.BackupServiceClient) (*pb.BackupHeader, []byte) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), callTimeout)
	defer cancel()
	stream, err := c.Create(ctx, &pb.CreateBackupRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var h *pb.BackupHeader
	var text []byte
	for {
		m, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return h, text
		}
		if err != nil {
			t.Fatal(err)
		}
		if m.Header != nil {
			if h != nil || len(text) > 0 {
				t.Error("the header does not come first, or twice")
			}
			h = m.Header
		}
		text = append(text, m.Chunk...)
	}
}

func loaded(t *testing.T, text []byte) *fsm.Machine {
	t.Helper()
	in, err := backup.NewReader(bytes.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	s := store.OpenMemory()
	if _, err := backup.Load(in, s, nil); err != nil {
		t.Fatal(err)
	}
	return fsm.New(s)
}

func (r *rig) digest() [32]byte { return fsm.Digest(r.log.Machine.Store().System()) }

func TestABackupAndTheLogBehindItMakeTheState(t *testing.T) {
	t.Parallel()
	r, c := historic(t)
	session := r.session().Id
	for range 30 {
		r.prompt(session, "what")
	}
	h, text := fullBackup(t, c)
	if h.NodeId != "n1-00000001" || h.CreatedBy != "1.2.3" || h.Lineage != txn.FormatLineage(fixture.Lineage) || h.Kind != pb.BackupKind_BACKUP_KIND_FULL {
		t.Errorf("header %v", h)
	}
	m := loaded(t, text)
	if fsm.Digest(m.Store().System()) != r.digest() {
		t.Fatal("the backup has another state than the server")
	}

	ctx := r.ctx()
	stream, err := c.Follow(ctx, &pb.FollowBackupRequest{ClusterId: h.ClusterId, Lineage: h.Lineage, AfterRevision: h.Revision})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Header(); err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		r.prompt(session, "more")
		for done := false; !done; {
			reply, err := stream.Recv()
			if err != nil {
				t.Fatal(err)
			}
			for _, e := range reply.Entries {
				m.Apply([]fsm.LogEntry{{Index: e.Revision, Data: e.Data}})
				digest := fsm.Digest(m.Store().System())
				if done = len(e.Digest) > 0; done && !bytes.Equal(e.Digest, digest[:]) {
					t.Fatalf("entry %d: another digest", i)
				}
			}
		}
	}
	if fsm.Digest(m.Store().System()) != r.digest() {
		t.Error("the entries lead to another state")
	}
}

func TestFollowEndsWithWhatWasThere(t *testing.T) {
	t.Parallel()
	r, c := historic(t)
	h, _ := fullBackup(t, c)
	r.prompt(r.session().Id, "what")
	stream, err := c.Follow(r.ctx(), &pb.FollowBackupRequest{ClusterId: h.ClusterId, Lineage: h.Lineage, AfterRevision: h.Revision, UntilNow: true})
	entries := 0
	for err == nil {
		var reply *pb.FollowBackupResponse
		reply, err = stream.Recv()
		entries += len(reply.GetEntries())
	}
	if !errors.Is(err, io.EOF) || entries != 2 {
		t.Errorf("%d entries, %v", entries, err)
	}
}

func TestFollowRefusesWhatItCannotGive(t *testing.T) {
	t.Parallel()
	r, c := historic(t)
	for range 5 {
		r.session()
	}
	h, _ := fullBackup(t, c)
	r.log.Set(func() { r.log.Applied = slices.Delete(r.log.Applied, 0, 3) })
	for _, tt := range []struct {
		name   string
		change func(*pb.FollowBackupRequest)
		code   codes.Code
		reason string
	}{
		{"a log that was cut", func(f *pb.FollowBackupRequest) { f.AfterRevision = 2 }, codes.OutOfRange, "LOG_COMPACTED"},
		{"a revision to come", func(f *pb.FollowBackupRequest) { f.AfterRevision++ }, codes.OutOfRange, "REVISION_NOT_YET"},
		{"another lineage", func(f *pb.FollowBackupRequest) { f.Lineage = "00000001" }, codes.FailedPrecondition, "LINEAGE_CHANGED"},
		{"another cluster", func(f *pb.FollowBackupRequest) { f.ClusterId = "other" }, codes.FailedPrecondition, "OTHER_CLUSTER"},
	} {
		req := &pb.FollowBackupRequest{ClusterId: h.ClusterId, Lineage: h.Lineage, AfterRevision: h.Revision}
		tt.change(req)
		stream, err := c.Follow(r.ctx(), req)
		if err == nil {
			_, err = stream.Recv()
		}
		if status.Code(err) != tt.code || fixture.InfoOf(err).GetReason() != tt.reason {
			t.Errorf("%s: got %v, want %v %s", tt.name, err, tt.code, tt.reason)
		}
	}
	bare := start(t)
	stream, err := graphgrpc.NewBackupServiceClient(bare.conn).Follow(bare.ctx(), &pb.FollowBackupRequest{})
	if err == nil {
		_, err = stream.Recv()
	}
	if fixture.InfoOf(err).GetReason() != "NO_LOG" {
		t.Errorf("a server without a log: got %v", err)
	}
}

// babble is text that does not compress well.
func babble(seed uint64, bytes int) string {
	text := make([]byte, bytes)
	chance := rand.New(rand.NewPCG(seed, 1))
	for i := range text {
		text[i] = byte(' ' + chance.IntN(90))
	}
	return string(text)
}
