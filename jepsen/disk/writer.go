package disk

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/oracle"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
)

var errRefused = errors.New("refused because the disk is full")

// write sends one write, and checks the form of a refusal. The write stays pending unless it was certainly not applied.
func (r *run) write(ctx context.Context, w *oracle.Writer) error {
	resent := w.Pending != nil
	err := w.Write(ctx, r.client)
	if status.Code(err) != codes.ResourceExhausted {
		return err
	}
	surely, err := refusedWell(err, r.node.DataDir())
	if err != nil {
		return err
	}
	if surely && !resent {
		w.Pending = nil
		r.refused.Add(1)
	}
	return errRefused
}

// refusedWell checks that a refusal states the reason, whether the write definitely had no effect, when to retry, and
// the data directory.
func refusedWell(err error, dataDir string) (surely bool, bad error) {
	s := status.Convert(err)
	info, retry := receive.Detail[errdetails.ErrorInfo](s), receive.Detail[errdetails.RetryInfo](s)
	if info.GetReason() != "DISK_RESERVE" || retry == nil || !strings.Contains(err.Error(), dataDir) {
		return false, fmt.Errorf("refused in a way that does not help: %w, %v, %v", err, info, retry)
	}
	return info.GetMetadata()["not_proposed"] == "true", nil
}
