package cluster_test

import (
	"crypto/rand"
	"os"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// A secure run proves nothing unless all three protections are really on, and the search for erased data still sees
// both the log and the tables.
func TestSecurityTurnsOnTLSKeysAndEncryption(t *testing.T) {
	ctx := t.Context()
	binary, err := cluster.Binary(ctx, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	security, err := cluster.NewSecurity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	node := cluster.New(cluster.Options{Binary: binary, DataDir: t.TempDir(), Security: security})
	if err := node.Start(ctx); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = node.Kill() }()
	canary := rand.Text()
	write := func(conn *grpc.ClientConn, err error) codes.Code {
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		request := &pb.CreateSessionRequest{Metadata: map[string]string{"canary": canary}}
		_, err = graphgrpc.NewMemoryGraphServiceClient(conn).CreateSession(ctx, request)
		return status.Code(err)
	}
	got := []codes.Code{
		write(cluster.Dial(node.Address())),
		write(cluster.Dial(node.Address(), grpc.WithTransportCredentials(credentials.NewTLS(security.ClientTLS())))),
		write(node.Dial()),
	}
	if want := []codes.Code{codes.Unavailable, codes.Unauthenticated, codes.OK}; !slices.Equal(got, want) {
		t.Errorf("in plaintext, without a key and with both: got %v, want %v", got, want)
	}
	if err := node.Stop(ctx); err != nil {
		t.Fatal(err)
	}

	found, err := remains.FindEncrypted(ctx, node.DataDir(), []string{canary}, security.EncryptionKey)
	inTable := func(path string) bool { return strings.HasSuffix(path, ".sst") }
	inLog := func(path string) bool { return strings.HasPrefix(path, "raft") }
	if err != nil || !slices.ContainsFunc(found[canary], inTable) || !slices.ContainsFunc(found[canary], inLog) {
		t.Errorf("with the key, the canary is found in %q, %v; want a table and the log", found[canary], err)
	}
	for _, path := range found[canary] {
		if raw, err := os.ReadFile(node.DataDir() + "/" + path); err != nil || strings.Contains(string(raw), canary) {
			t.Errorf("%s has the canary in plaintext, or cannot be read: %v", path, err)
		}
	}
}
