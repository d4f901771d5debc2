// Package evaluate runs judges over recorded traces, and prompts over datasets.
//
// Each result is stored as soon as it is paid for, and the server's records are the only checkpoint: a repeated command makes
// only the calls whose results are missing.
package evaluate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/evaluate/spend"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	pageSize = 1000
	// maxReplyBytes allows for a page with one message of the largest size.
	maxReplyBytes = 64 << 20
	storeTimeout  = 30 * time.Second
	// maxExamples bounds the disagreements and the reasons that a report lists.
	maxExamples = 5
)

// A runner has what both commands need.
type runner struct {
	server *cli.Call
	caller *spend.Caller
	flags  *spend.Flags
}

// A modelJudge is a judge with the model that runs it.
type modelJudge struct {
	*judge.Judge
	model string
}

// loadJudge prefers the given model to that of the judge's config, and that to the fallback.
func (r runner) loadJudge(ctx context.Context, name, model, fallback string) (modelJudge, error) {
	j, err := judge.Load(ctx, r.server.Conn, name)
	if err != nil {
		return modelJudge{}, err
	}
	model = cmp.Or(model, compose.Model(j.Prompt), fallback)
	if model == "" {
		return modelJudge{}, cli.Usagef("the judge %q names no model; give one with --model", name)
	}
	return modelJudge{Judge: j, model: model}, nil
}

// prepare checks that results can be stored before any is paid for, and registers the built-in judges.
func (r runner) prepare(ctx context.Context, judges ...modelJudge) error {
	if r.flags.DryRun {
		return nil
	}
	if _, err := r.server.Calls.RecordAside(ctx, &pb.RecordAsideRequest{Agent: "judge", ValidateOnly: true}); err != nil {
		return fmt.Errorf("no model was called, because the server would not store the results: %w", err)
	}
	for _, j := range judges {
		if err := j.Register(ctx, r.server.Conn); err != nil {
			return fmt.Errorf("registering the judge %q: %w", j.Name, err)
		}
	}
	return nil
}

func (r runner) warn(subject string, err error) {
	r.server.PrintWarnings([]string{subject + ": " + status.Convert(err).Message()})
}

// storeContext lets a result that is paid for be stored after an interruption.
func storeContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), storeTimeout)
}

// concernsOneRecord reports whether the server refused a record, such as one that was just erased, and may accept the next.
func concernsOneRecord(err error) bool {
	code := status.Code(err)
	return code == codes.NotFound || code == codes.InvalidArgument || code == codes.FailedPrecondition
}

// exitError returns the error of a command that stopped, or had failures.
func (r runner) exitError(stopped error, failures int) error {
	if errors.Is(stopped, spend.ErrLimit) {
		return fmt.Errorf("%w; repeat the command to continue", stopped)
	}
	if stopped == nil && failures > 0 {
		if r.flags.DryRun {
			return fmt.Errorf("%d would fail", failures)
		}
		return fmt.Errorf("%d failed; the other results are stored, and repeating the command does not pay for them again", failures)
	}
	return stopped
}

// digest identifies some values. It is not hexadecimal, because masking could take a run of digits for a phone number.
func digest(values ...any) string {
	sum := sha256.Sum256([]byte(render.CompactJSON(values)))
	return base32.StdEncoding.EncodeToString(sum[:15])
}

// examples returns the first lines of a list, and a line that counts the others.
func examples(lines []string) []string {
	if len(lines) <= maxExamples {
		return lines
	}
	return append(lines[:maxExamples:maxExamples], fmt.Sprintf("and %d more; -o json lists them", len(lines)-maxExamples))
}
