package hostile

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/malformed"
)

// Config says what is sent where.
type Config struct {
	// Conn is the server, of which nobody else asks anything meanwhile.
	Conn *grpc.ClientConn
	// Seed and Messages: which messages, and how many.
	Seed     uint64
	Messages int
	// Report hears of each message that was not answered as it should have been.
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

// Storm sends messages from many callers at once, which cancel or abandon some calls. It reports the answers that blame the server.
func Storm(ctx context.Context, dial func() (*grpc.ClientConn, error), seed uint64, callers, each int, report func(error)) error {
	_, err := malformed.Storm(ctx, dial, seed, callers, each, report)
	return err
}
