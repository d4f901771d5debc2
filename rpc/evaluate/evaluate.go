// Package evaluate runs judges over recorded traces, and prompts over datasets. It also replays recorded calls.
//
// The commands, the console and the job for score rules all call it, with a connection and [Options]. It prints nothing. A function
// that stops early returns both its report and an error.
//
// Each result is stored as soon as it is paid for, and the server's records are the only checkpoint: a repeated run makes
// only the calls whose results are missing.
package evaluate

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/scoring"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/judge"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/replay"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

const (
	pageSize = 1000
	// maxReplyBytes allows for a page with one message of the largest size.
	maxReplyBytes = 64 << 20
	storeTimeout  = 30 * time.Second
)

// The types of the internal packages that callers name.
type (
	Options      = spend.Options
	Endpoint     = spend.Endpoint
	Totals       = spend.Totals
	Warning      = spend.Warning
	UsageError   = spend.UsageError
	NoPriceError = spend.NoPriceError

	Replayer     = replay.Replayer
	PromptChange = replay.PromptChange
	Edit         = replay.Edit
	TestOptions  = replay.TestOptions
	ReplayReport = replay.Comparison
	TestReport   = replay.Report
	Reach        = replay.Reach

	Conditions = judge.Conditions
)

// ValidateCheck returns an error if the text and the config of a prompt are those of a check that cannot run.
func ValidateCheck(ctx context.Context, name, text, config string) error {
	return judge.ValidateCheck(ctx, name, text, config)
}

// A Kind says what a judge reads, and whether it needs a model.
type Kind int

// The kinds of judges.
const (
	OfAnswers Kind = iota
	OfSessions
	Check
)

// KindOf returns the kind of a judge whose prompt has some variables.
func KindOf(variables []string) Kind {
	switch {
	case slices.Contains(variables, judge.CheckVariable):
		return Check
	case slices.Contains(variables, judge.ConversationVariable):
		return OfSessions
	}
	return OfAnswers
}

// ReadsSessions reports whether a name is that of a usable judge of conversations.
func ReadsSessions(ctx context.Context, conn grpc.ClientConnInterface, name string) bool {
	j, err := judge.Load(ctx, conn, name)
	return err == nil && j.ReadsSessions()
}

// ErrNoEndpoint means that a judge needs a model, and the options name no endpoint.
var ErrNoEndpoint = errors.New("no model endpoint")

// ErrEndpoint means that the endpoint is unreachable, refuses the key or the model, or keeps failing.
var ErrEndpoint = spend.ErrEndpoint

// NewReplayer returns a replayer for one replay or test of a call. call has all pages of its context.
func NewReplayer(conn grpc.ClientConnInterface, options Options, call *pb.GetContextResponse) *Replayer {
	return replay.New(conn, options, call)
}

// A runner has what the runs over traces and over datasets share.
type runner struct {
	conn    grpc.ClientConnInterface
	calls   graphgrpc.CallServiceClient
	caller  *spend.Caller
	options Options
}

func newRunner(conn grpc.ClientConnInterface, options Options) runner {
	return runner{conn: conn, calls: graphgrpc.NewCallServiceClient(conn), caller: spend.NewCaller(conn, options), options: options}
}

// A modelJudge is a judge with the model that runs it.
type modelJudge struct {
	*judge.Judge
	model string
}

// loadJudge prefers the given model to that of the judge's config, and that to the fallback.
func (r runner) loadJudge(ctx context.Context, name, model, fallback string) (modelJudge, error) {
	j, err := judge.Load(ctx, r.conn, name)
	if err != nil {
		return modelJudge{}, err
	}
	if j.IsCheck() {
		return modelJudge{Judge: j, model: scoring.NoModel}, nil
	}
	hasEndpoint := r.options.Endpoint != nil || r.options.Account != nil
	if !hasEndpoint && !r.options.DryRun {
		return modelJudge{}, ErrNoEndpoint
	}
	model = cmp.Or(model, compose.Model(j.Prompt), fallback)
	if model == "" {
		return modelJudge{}, spend.Usagef("the judge %q names no model; give one with --model", name)
	}
	return modelJudge{Judge: j, model: model}, nil
}

// prepare checks that results can be stored before any is paid for, and registers the built-in judges.
func (r runner) prepare(ctx context.Context, judges ...modelJudge) error {
	if r.options.DryRun {
		return nil
	}
	if _, err := r.calls.RecordAside(ctx, &pb.RecordAsideRequest{Agent: "judge", ValidateOnly: true}); err != nil {
		return fmt.Errorf("no model was called, because the server would not store the results: %w", err)
	}
	for _, j := range judges {
		if err := j.Register(ctx, r.conn); err != nil {
			return fmt.Errorf("registering the judge %q: %w", j.Name, err)
		}
	}
	return nil
}

func (r runner) warn(subject string, err error) {
	r.caller.Warn(Warning{Text: subject + ": " + status.Convert(err).Message()})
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

// finalError returns the error of a run that stopped, or had failures.
func (r runner) finalError(stopped error, failures int) error {
	if errors.Is(stopped, spend.ErrLimit) {
		return fmt.Errorf("%w; start it again to continue", stopped)
	}
	if stopped == nil && failures > 0 {
		if r.options.DryRun {
			return fmt.Errorf("%d would fail", failures)
		}
		return fmt.Errorf("%d failed; the other results are stored, and starting it again does not pay for them twice", failures)
	}
	return stopped
}

// digest identifies some values. It is not hexadecimal, because masking could take a run of digits for a phone number.
func digest(values ...any) string {
	sum := sha256.Sum256([]byte(compose.JSON(values)))
	return base32.StdEncoding.EncodeToString(sum[:15])
}
