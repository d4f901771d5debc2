package apitest

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/receipt"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/apitest/fixture"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

const dave = "dave@example.com"

// changeUser enables a plugin that changes the metadata entry `user` of new sessions. Call it before the first request.
func (f *forgetful) changeUser(change func(c *sdk.Call, value string)) {
	f.server.Engine.Plugins = plugged(f.t, on("changer", func(_ context.Context, c *sdk.Call) error {
		if value := c.Value("metadata.user"); c.Hook == sdk.BeforeCreateSession && value != "" {
			change(c, value)
		}
		return nil
	}))
}

func maskUser(c *sdk.Call, _ string) { c.Set("metadata.user", "[mail]") }

// importAbout imports a session of a user, and returns its id.
func (f *forgetful) importAbout(user string, withoutPlugins bool) string {
	f.t.Helper()
	id := txn.NewID()
	node := &pb.Node{Id: id, NodeData: &pb.Node_Session{Session: &pb.Session{Id: id, IsActive: true, Metadata: map[string]string{"user": user}}}}
	must[*pb.ImportResponse](f.t)(f.importChunks(&pb.ImportRequest{Nodes: []*pb.Node{node}, WithoutPlugins: withoutPlugins}))
	return id
}

// exportSubject returns the sorted ids of the sessions that an export by subject has, and how many it could not match.
func (f *forgetful) exportSubject(key, value string) (ids []string, unmatched int64) {
	f.t.Helper()
	stream, err := f.transfer.Export(f.ctx(), &pb.ExportRequest{MetadataKey: key, MetadataValue: value})
	for err == nil {
		var m *pb.ExportResponse
		m, err = stream.Recv()
		unmatched += m.GetSessionsUnmatched()
		for _, n := range m.GetNodes() {
			if n.GetSession() != nil {
				ids = append(ids, n.Id)
			}
		}
	}
	if !errors.Is(err, io.EOF) {
		f.t.Fatal(err)
	}
	return slices.Sorted(slices.Values(ids)), unmatched
}

// eraseNow runs an erasure to its end and returns the receipt.
func (f *forgetful) eraseNow(req *pb.EraseRequest) receipt.Receipt {
	f.t.Helper()
	if must[float64](f.t)(f.server.Engine.Indexer.Progress(ownership.Consumer().Name)) == 0 {
		f.updateIndexes()
	}
	if req.User != "" {
		f.compareWithScan(subject.User, req.User)
	} else if req.MetadataKey != "" {
		f.compareWithScan(req.MetadataKey, req.MetadataValue)
	}
	e := must[*pb.Erasure](f.t)(f.Erase(f.ctx(), req))
	r, _, err := receipt.Open(f.work(e.ErasureId, f.worker.Graph, isDone).Receipt)
	if err != nil {
		f.t.Fatal(err)
	}
	return r
}

func TestASubjectIsFoundWhateverAPluginDid(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*sdk.Call, string){
		"mask":  maskUser,
		"token": func(c *sdk.Call, value string) { c.Set("metadata.user", "[mail:"+value[:1]+"]") },
		"drop":  func(c *sdk.Call, _ string) { c.Remove("metadata.user") },
		"rename": func(c *sdk.Call, value string) {
			c.Remove("metadata.user")
			c.Set("metadata.owner", value[:1])
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := startForgetful(t)
			f.changeUser(change)
			own := []string{f.about(dave), f.about(dave), f.about(dave), f.importAbout(dave, false)}
			other := f.about("eve@example.com")
			for _, id := range own {
				f.prompt(id, "zebra")
			}
			f.archiveNow(own[1])
			f.restoreNow(own[1])
			f.archiveNow(own[2])
			must[*pb.Session](t)(f.CloseSession(f.ctx(), &pb.CloseSessionRequest{SessionId: own[3]}))
			digest := subject.Digester{Key: f.log.Machine.Store().System().Key, Tenant: 1}.Digest("user", dave)
			replicated := slices.DeleteFunc(f.remains(digest), func(row string) bool { return strings.Contains(row, "derived row") })
			if len(f.remains(dave)) > 0 || len(replicated) != len(own) {
				t.Fatalf("the value is in %q, its digest in %q", f.remains(dave), f.remains(digest))
			}
			if strings.Contains(strings.Join(f.graphNow(), ""), digest) {
				t.Error("a read returns the digest")
			}
			slices.Sort(own)
			if got, unmatched := f.exportSubject("user", dave); !slices.Equal(got, own) || unmatched != 0 {
				t.Errorf("exported %q with %d unmatched, want %q", got, unmatched, own)
			}
			r := f.eraseNow(eraseUser(dave))
			if slices.Sort(r.Sessions); !slices.Equal(r.Sessions, own) || r.Unmatched != nil {
				t.Errorf("erased %q with unmatched %v, want %q", r.Sessions, r.Unmatched, own)
			}
			if left := f.remains("zebra", digest); len(left) > 0 {
				t.Errorf("left in %q", left)
			}
			if got, _ := f.exportSubject("user", "eve@example.com"); !slices.Equal(got, []string{other}) {
				t.Errorf("the other subject has %q, want %s", got, other)
			}
		})
	}
}

func TestMaskedValuesWithoutADigestAreReported(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.importAbout("[mail]", true)
	f.importAbout("[mail:kbhdoafepjglcmni]", true)
	f.about("[admin]")
	_, err := f.Erase(f.ctx(), eraseUser(dave))
	if status.Code(err) != codes.NotFound || fixture.InfoOf(err).GetReason() != "SUBJECT_MASKED" || !strings.Contains(err.Error(), `key "user"`) {
		t.Errorf("with no match: %v", err)
	}
	if _, unmatched := f.exportSubject("team", "search"); unmatched != 0 {
		t.Errorf("%d sessions are unmatched for a key that none has", unmatched)
	}
	f.about(dave)
	if got, unmatched := f.exportSubject("user", dave); len(got) != 1 || unmatched != 2 {
		t.Errorf("exported %q with %d unmatched, want 1 and 2", got, unmatched)
	}
	f.worker.Depot = &shelfOfBackups{}
	r := f.eraseNow(eraseUser(dave))
	shown := must[*pb.Erasure](t)(f.ErasureServiceClient.Show(f.ctx(), &pb.ShowErasureRequest{ErasureId: r.Erasure}))
	if u := r.Unmatched; u == nil || u.Key != "user" || u.Sessions != 2 || shown.UnmatchedKey != "user" || shown.SessionsUnmatched != 2 {
		t.Errorf("the receipt reports %+v, Show %v", u, shown)
	}
}

// Feature level 1 stored no subject digests.
func TestMaskedSessionsWithoutSubjectDigestsAreUnmatched(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	f.changeUser(func(c *sdk.Call, value string) {
		if value == dave {
			maskUser(c, value)
		}
	})
	f.storeWithout(func() {
		f.about(dave)
		f.importAbout(dave, false)
		f.about("bob")
	}, "CreateSession.subject_digests", "Import.subject_digests")
	if r := f.eraseNow(eraseUser("bob")); r.Unmatched == nil || r.Unmatched.Sessions != 2 {
		t.Errorf("the receipt reports %+v, want 2 unmatched sessions", r.Unmatched)
	}

	// An installed module may have dropped the key from any session of level 1.
	f.storeWithout(func() { f.session() }, "CreateSession.subject_digests")
	set, err := fsm.EncodeCommand(&logpb.Command{Operation: &logpb.Command_SetPlugin{SetPlugin: &logpb.SetPlugin{Setting: &logpb.PluginSetting{
		Name: "module", Digest: strings.Repeat("a", 64), OnError: "refuse", Config: []byte("{}"), Hooks: []string{string(sdk.BeforeCreateSession)},
	}}}})
	if err = errors.Join(err, f.log.Apply(set).Err); err != nil {
		t.Fatal(err)
	}
	if _, unmatched := f.exportSubject("user", dave); unmatched != 3 {
		t.Errorf("%d sessions are unmatched, want 3", unmatched)
	}
}
