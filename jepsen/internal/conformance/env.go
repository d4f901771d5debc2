package conformance

import (
	"context"
	"crypto/tls"
	"hash/fnv"
	"path/filepath"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/httpclient"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// streamTimeout ends any stream that a case left open, so that a silent server fails one case and not the whole run.
const streamTimeout = 5 * time.Minute

// Target is the server, or the nodes of the cluster, that the cases run against.
type Target struct {
	// Addresses are the gRPC addresses; a case may use any of them.
	Addresses []string
	// MetricsAddresses are the HTTP addresses, in the same order.
	MetricsAddresses []string
	// Binary is the server to start for cases that need their own.
	Binary string
	// InMemory is set if the servers lose their data on restart.
	InMemory bool
	// Size is the number of nodes of a case's own server; 0 means one.
	Size int
	// Through says which nodes of a cluster are called.
	Through Through
	// Brief leaves out the cases that need a server of their own.
	Brief bool
	// HTTP makes the calls over HTTP/JSON; nil for gRPC.
	HTTP *httpclient.Client
	// Key is an operator key, for servers that require one.
	Key string
	// TLS is the client's configuration for the API and the metrics port; nil for plaintext.
	TLS *tls.Config
	// Except names the cases that do not apply to the server's configuration, each with the reason.
	Except map[string]string
}

// Env holds the clients and addresses that a case uses.
type Env struct {
	// Graph is the service under test. Each reply is checked against the common rules.
	Graph graphgrpc.MemoryGraphServiceClient
	// Transfer is the import and export service, checked against the same rules.
	Transfer graphgrpc.GraphTransferServiceClient
	// Conn is the connection of both.
	Conn *grpc.ClientConn
	// Raw is an unchecked connection to the same node, for requests that no correct client sends.
	Raw *grpc.ClientConn
	// MetricsAddress is the HTTP address of the same node.
	MetricsAddress string

	target Target
	calls  *callLog
}

// newEnv connects one case to one node of the target, the same one in every run, or to all of them.
func newEnv(t *testing.T, target Target, calls *callLog) *Env {
	t.Helper()
	return connect(t, target, target.Addresses, target.MetricsAddresses, calls)
}

func connect(t *testing.T, target Target, addresses, metrics []string, calls *callLog) *Env {
	t.Helper()
	sum := fnv.New32a()
	_, _ = sum.Write([]byte(t.Name()))
	at := int(sum.Sum32() % uint32(len(addresses)))
	rules, spread := &rules{t: t, calls: calls}, &spread{}
	if target.Through == Random {
		spread.open(t, addresses, target.dialOptions())
	}
	dial := func(unary grpc.UnaryClientInterceptor, stream grpc.StreamClientInterceptor) (*grpc.ClientConn, error) {
		options := []grpc.DialOption{grpc.WithChainUnaryInterceptor(unary, spread.unary), grpc.WithChainStreamInterceptor(stream, spread.stream)}
		if h := target.HTTP; h != nil {
			options = append(options, grpc.WithChainUnaryInterceptor(h.Unary), grpc.WithChainStreamInterceptor(h.Stream))
		}
		return cluster.Dial(addresses[at], append(options, target.dialOptions()...)...)
	}
	conn, err := dial(rules.unary, rules.stream)
	if err != nil {
		t.Fatal(err)
	}
	raw, err := dial(calls.unary, calls.stream)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = conn.Close()
		_ = raw.Close()
	})
	return &Env{
		Graph:          graphgrpc.NewMemoryGraphServiceClient(conn),
		Transfer:       graphgrpc.NewGraphTransferServiceClient(conn),
		Conn:           conn,
		Raw:            raw,
		MetricsAddress: metrics[at],
		target:         target,
		calls:          calls,
	}
}

// unchecked returns the service without the common rules, for requests that the transport rejects before any handler.
func (e *Env) unchecked() graphgrpc.MemoryGraphServiceClient {
	return graphgrpc.NewMemoryGraphServiceClient(e.Raw)
}

// Server is a process or a cluster that belongs to one case.
type Server struct {
	*Env
	process process
}

// process controls a case's own server.
type process interface {
	// Start waits until the server is ready, and returns its addresses.
	Start(t *testing.T, target Target) (addresses, metrics []string)
	Stop(ctx context.Context) error
	Kill() error
	Logs() string
}

// lone is a single-node server.
type lone struct{ *cluster.Node }

// Start implements process.
func (l lone) Start(t *testing.T, _ Target) (addresses, metrics []string) {
	t.Helper()
	if err := l.Node.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return []string{l.Address()}, []string{l.MetricsAddress()}
}

// own starts a server for this case alone; it ends with the case.
func (e *Env) own(t *testing.T, args ...string) *Server {
	t.Helper()
	if e.target.Brief {
		t.Skip("the case has a server of its own: left out of the brief table")
	}
	s := &Server{process: newProcess(t, e.target, args)}
	s.start(t, e)
	return s
}

// newProcess prepares a server of the kind of target, and stops it when the test ends.
func newProcess(t *testing.T, target Target, args []string) process {
	t.Helper()
	var p process
	if target.Size > 1 {
		p = newSeveral(t, target, args)
	} else {
		p = lone{cluster.New(cluster.Options{
			Binary:   target.Binary,
			DataDir:  filepath.Join(t.TempDir(), "data"),
			InMemory: target.InMemory,
			Args:     args,
		})}
	}
	t.Cleanup(func() {
		// An instrumented server writes its coverage counters when it stops gracefully.
		if err := p.Stop(detached(t)); err != nil {
			t.Errorf("end of the server: %v", err)
		}
		if t.Failed() {
			t.Logf("server printed:\n%s", p.Logs())
		}
	})
	return p
}

func (s *Server) start(t *testing.T, from *Env) {
	t.Helper()
	addresses, metrics := s.process.Start(t, from.target)
	s.Env = connect(t, from.target, addresses, metrics, from.calls)
}

// restart stops the server gracefully and starts it again on the same data directory.
func (s *Server) restart(t *testing.T) {
	t.Helper()
	if err := s.process.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.start(t, s.Env)
}

// crash kills the server and starts it again on the same data directory.
func (s *Server) crash(t *testing.T) {
	t.Helper()
	if err := s.process.Kill(); err != nil {
		t.Fatal(err)
	}
	s.start(t, s.Env)
}

// open returns a context for a stream. It ends with the test, or after streamTimeout.
func open(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), streamTimeout)
	t.Cleanup(cancel)
	return ctx
}

// detached returns the test's context without its cancellation, for use in cleanups.
func detached(t *testing.T) context.Context {
	return context.WithoutCancel(t.Context())
}

// with adds request metadata.
func with(ctx context.Context, pairs ...string) context.Context {
	return metadata.AppendToOutgoingContext(ctx, pairs...)
}

// keyed adds an idempotency key.
func keyed(ctx context.Context, key string) context.Context {
	return with(ctx, "idempotency-key", key)
}

// eventually polls until the claim holds: the server does not signal the end of background work.
func eventually(t *testing.T, claim string, holds func() bool) {
	t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	ctx := open(t)
	for !holds() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			t.Fatalf("still not so after %v: %s", streamTimeout, claim)
		}
	}
}
