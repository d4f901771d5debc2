// Package spend makes the model calls of the commands that spend the user's money.
//
// It calls only the endpoint that the user or the operator names. It prices each call with the server's prices, enforces --max-calls and
// --max-cost, waits as Retry-After asks, reports progress on standard error, and records each call on the server.
package spend

import (
	"cmp"
	"fmt"
	"math"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

const (
	urlVariable     = "MEMORY_GRAPH_MODEL_URL"
	keyVariable     = "MEMORY_GRAPH_MODEL_KEY"
	keyFileVariable = "MEMORY_GRAPH_MODEL_KEY_FILE"

	defaultTimeout = 2 * time.Minute
	maxReplyBytes  = 16 << 20
)

// Flags are the flags of every command that calls a model.
type Flags struct {
	// Model is empty unless --model is given. The command puts it into its requests.
	Model string
	// DryRun asks the command to call [Caller.Plan] instead of [Caller.Complete], and to store nothing.
	DryRun bool
	// Account replaces the endpoint and the limits when the server runs a command's code.
	Account Account
	// OnProgress, if not nil, receives all progress instead of standard error.
	OnProgress func(text string, spent Totals)

	url, keyFile string
	timeout      time.Duration
	maxCalls     int
	maxCost      float64
	changed      func(flag string) bool
}

// Add adds the flags to a command. modelHelp describes --model.
func (f *Flags) Add(cmd *cobra.Command, modelHelp string) {
	set := cmd.Flags()
	set.StringVar(&f.url, "model-url", "", "OpenAI-compatible endpoint to call, such as https://api.openai.com/v1 (environment "+urlVariable+")")
	set.StringVar(&f.Model, "model", "", modelHelp)
	set.StringVar(&f.keyFile, "model-key-file", "", "file with the endpoint's key (environment "+keyFileVariable+", or set the key in "+keyVariable+")")
	set.DurationVar(&f.timeout, "model-timeout", defaultTimeout, "time limit for one model call")
	set.BoolVar(&f.DryRun, "dry-run", false, "show the number of model calls and their estimated cost, and make none")
	set.IntVar(&f.maxCalls, "max-calls", 0, "stop after this many model calls, retries included (default no limit)")
	set.Float64Var(&f.maxCost, "max-cost", 0, "stop before the cost would exceed this amount, in the currency of the prices (default no limit)")
	_ = cmd.MarkFlagFilename("model-key-file")
	f.changed = set.Changed
}

func (f *Flags) given(flag string) bool { return f.changed != nil && f.changed(flag) }

// Open checks the flags and returns a caller, which must be closed. A dry run needs no endpoint.
func (f *Flags) Open(c *cli.Call) (*Caller, error) {
	address := cmp.Or(f.url, c.Getenv(urlVariable))
	caller := &Caller{server: c, flags: f, totals: Totals{DryRun: f.DryRun}, raisedLimits: map[string]int64{}}
	switch {
	case f.Account != nil:
		caller.client = f.Account
		caller.host = f.Account.Host()
		return caller, nil
	case f.timeout <= 0:
		return nil, cli.Usagef("--model-timeout must be positive")
	case f.maxCalls < 0:
		return nil, cli.Usagef("--max-calls must not be negative")
	case f.maxCost < 0 || math.IsNaN(f.maxCost):
		return nil, cli.Usagef("--max-cost must be a number, and not negative")
	case address == "" && f.DryRun:
		return caller, nil
	case address == "":
		return nil, cli.Usagef("name an OpenAI-compatible endpoint with --model-url or %s, such as https://api.openai.com/v1", urlVariable)
	}
	key, err := f.readKey(c.Program)
	if err != nil {
		return nil, cli.Usagef("the model's key: %w", err)
	}
	caller.client, err = chat.New(outbound.Config{
		Name: "model endpoint", URL: address, Key: key, Timeout: f.timeout, MaxReplyBytes: maxReplyBytes,
	})
	if err != nil {
		return nil, cli.Usagef("--model-url: %w", err)
	}
	if parsed, err := url.Parse(address); err == nil {
		caller.host = parsed.Scheme + "://" + parsed.Host
	}
	return caller, nil
}

// keySource names the settings that hold the endpoint's key.
func (f *Flags) keySource() string {
	if f.Account != nil {
		return "the server's EVALUATION_API_KEY or --evaluation-api-key-file"
	}
	return keyVariable + " or --model-key-file"
}

// readKey takes the key from the flag's file, else from the variable with the key, else from the variable with a file.
func (f *Flags) readKey(p *cli.Program) (outbound.Key, error) {
	file := f.keyFile
	if file == "" && p.Getenv(keyVariable) == "" {
		file = p.Getenv(keyFileVariable)
	}
	if file == "" {
		return outbound.NewKey(p.Getenv(keyVariable))
	}
	file, err := p.ExpandPath(file)
	if err != nil {
		return outbound.Key{}, err
	}
	keys, err := setting.ReadAPIKeys(file)
	if err != nil {
		return outbound.Key{}, err
	}
	if len(keys) != 1 {
		return outbound.Key{}, fmt.Errorf("%s must hold one key, and holds %d", file, len(keys))
	}
	return outbound.NewKey(keys[0])
}
