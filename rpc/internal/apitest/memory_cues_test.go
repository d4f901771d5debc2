package apitest

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

func withCues(key, text, cues string) *pb.PutMemoryRequest {
	return &pb.PutMemoryRequest{Key: key, Text: text, Metadata: map[string]string{"user": "ada", "cues": cues}}
}

func TestTheVectorOfAMemoryFollowsItsCues(t *testing.T) {
	t.Parallel()
	f := newFakeEmbedder(t)
	r := start(t, f.model("a"))
	batches := make(chan error, 100)
	r.server.Embedding.OnBatch = func(_ int, _ time.Duration, err error) { batches <- err }
	r.runEmbedding()
	put := func(cues string) {
		r.putMemory(withCues("k", "garden", cues))
		if err := <-batches; err != nil {
			t.Fatal(err)
		}
	}
	put("dog")
	r.wantRecalled(&pb.RecallRequest{Q: "puppy", User: "ada"}, "memory: garden")
	put("cat")
	r.wantRecalled(&pb.RecallRequest{Q: "puppy", User: "ada"})
	r.wantRecalled(&pb.RecallRequest{Q: "kitten", User: "ada"}, "memory: garden")
	put("poison") // the endpoint refuses it
	r.awaitVectors("a", 1, 0)
	r.wantRecalled(&pb.RecallRequest{Q: "kitten", User: "ada"})
}

func TestCuesAreMaskedQuarantinedExportedAndErased(t *testing.T) {
	t.Parallel()
	f := startForgetful(t, maskingHost(t))
	source := f.record(obj{"input": "Hello", "output": "Hi", "documents": []obj{{"source": "wiki", "text": "x"}}}).ResponseId
	put := withCues("", "Has a cat", "houseplants, "+dave)
	put.SourceIds = []string{source}
	m := f.putMemory(put)
	if repeat := f.putMemory(withCues("", "Has a cat", dave+", pets")); repeat.Id != m.Id || f.logged(dave) > 0 {
		t.Errorf("%d log entries have the masked cue, and the repeat of %v is %v", f.logged(dave), m, repeat)
	}
	req := &pb.RecallRequest{Q: "houseplants", User: "ada"}
	imported := startOtherCluster(t, fsm.FeatureLevel)
	imported.importFrom(f.rig)
	imported.wantRecalled(req, "memory: Has a cat")
	imported.createTenant("acme", nil)
	imported.adminOf("acme").wantRecalled(req)

	id := f.quarantineSource("wiki").Id
	f.wantRecalled(req)
	f.wantRecalled(&pb.RecallRequest{Q: "more", EarlierMessages: []string{req.Q}, User: "ada", Profile: true})
	must[*emptypb.Empty](t)(graphgrpc.NewQuarantineServiceClient(f.conn).Delete(f.ctx(), &pb.DeleteQuarantineRequest{Id: id}))
	f.wantRecalled(req, "memory: Has a cat")

	f.wantRecalled(&pb.RecallRequest{Q: "more", EarlierMessages: []string{"houseplants", "walrus"}, User: "ada"}, "memory: Has a cat")
	f.eraseNow(eraseUser("ada"))
	f.wantRecalled(req)
	if left := f.remains("houseplant", "walrus"); len(left) > 0 || f.logged("walrus") > 0 {
		t.Errorf("%q remain, and %d log entries have an earlier message", left, f.logged("walrus"))
	}
}

func TestAnEarlierMessageIsEmbeddedOnceForEachTenant(t *testing.T) {
	t.Parallel()
	f := newFakeEmbedder(t)
	r := start(t, f.model("a"))
	r.createTenant("acme", nil)
	acme := r.adminOf("acme")
	acme.remember("n/", "cat")
	r.remember("n/", "dog")
	r.runEmbedding()
	r.awaitVectors("a", 1, 0)
	r.wantRecalled(&pb.RecallRequest{Q: "puppy"}, "memory: dog")
	followUp := &pb.RecallRequest{Q: "more", EarlierMessages: []string{"puppy"}}
	r.wantRecalled(followUp, "memory: dog")
	own := f.count("puppy")
	acme.wantRecalled(followUp)
	if all := f.count("puppy"); own != 1 || all != 2 {
		t.Errorf("the message was embedded %d times for its tenant and %d times in all, want 1 and 2", own, all)
	}
}

func TestAnEarlierMessageThatAPluginRefusesIsIgnored(t *testing.T) {
	t.Parallel()
	f := newFakeEmbedder(t)
	r := start(t, f.model("a"), with(plugged(t, on("guard", func(_ context.Context, c *sdk.Call) error {
		for name, value := range c.Texts() {
			if c.Hook == sdk.BeforeQuery && strings.Contains(value, "forbidden") {
				return sdk.Refuse(name, "not allowed")
			}
		}
		return nil
	}))))
	r.remember("n/", "Owns a kayak")
	r.remember("n/", "Prefers oolong")
	reply := r.wantRecalled(&pb.RecallRequest{Q: "oolong", EarlierMessages: []string{"forbidden kayak"}}, "memory: Prefers oolong")
	warns := slices.ContainsFunc(reply.Warnings, func(w string) bool { return strings.Contains(w, "earlier message") })
	if !warns || f.count("forbidden kayak") > 0 {
		t.Errorf("the endpoint got the message %d times, and the warnings are %q", f.count("forbidden kayak"), reply.Warnings)
	}
}
