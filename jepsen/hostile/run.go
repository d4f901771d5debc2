package hostile

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/malformed"
)

// Config configures a run.
type Config struct {
	// Conn is the connection to the server, which must have no other clients.
	Conn *grpc.ClientConn
	// Seed determines the messages, and Messages is their number.
	Seed     uint64
	Messages int
	// Report is called for each message that got a wrong response.
	Report func(error)
}

// Report is what a run did.
type Report struct {
	Sent, Accepted int
	Codes          map[codes.Code]int
}

// Run sends messages one by one, and checks each answer and that a refusal changes nothing. It returns an error only if
// the server does not answer.
func Run(ctx context.Context, c Config) (Report, error) {
	report, err := malformed.Run(ctx, c.Conn, c.Seed, c.Messages, c.Report)
	return Report(report), err
}

// Storm sends messages from many callers at once, which cancel or abandon some calls. It reports the answers that blame
// the server.
func Storm(ctx context.Context, dial func() (*grpc.ClientConn, error), seed uint64, callers, each int, report func(error)) error {
	_, err := malformed.Storm(ctx, dial, seed, callers, each, report)
	return err
}
