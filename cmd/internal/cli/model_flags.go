package cli

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/setting"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

const (
	modelURLVariable     = "MEMORY_GRAPH_MODEL_URL"
	modelKeyVariable     = "MEMORY_GRAPH_MODEL_KEY"
	modelKeyFileVariable = "MEMORY_GRAPH_MODEL_KEY_FILE"

	defaultModelTimeout = 2 * time.Minute
	maxModelReplyBytes  = 16 << 20
	// progressInterval is the least time between two lines of progress.
	progressInterval = 2 * time.Second
)

var errNoEndpoint = Usagef("name an OpenAI-compatible endpoint with --model-url or %s, such as https://api.openai.com/v1 or "+
	"http://127.0.0.1:11434/v1 for Ollama, and put its key in %s. The server's own endpoint (--evaluation-url) serves only the console "+
	"and the rules of score watch", modelURLVariable, modelKeyVariable)

// ModelFlags are the flags of every command that calls a model.
type ModelFlags struct {
	// MayCallNone lets the command start without an endpoint. It returns [evaluate.ErrNoEndpoint] if it needs one.
	MayCallNone bool

	model, url, keyFile string
	dryRun              bool
	timeout             time.Duration
	maxCalls            int
	maxCost             float64
	changed             func(flag string) bool
}

// Add adds the flags to a command. modelHelp describes --model.
func (f *ModelFlags) Add(cmd *cobra.Command, modelHelp string) {
	set := cmd.Flags()
	set.StringVar(&f.url, "model-url", "", "OpenAI-compatible endpoint to call, such as https://api.openai.com/v1 (environment "+modelURLVariable+")")
	set.StringVar(&f.model, "model", "", modelHelp)
	set.StringVar(&f.keyFile, "model-key-file", "",
		"file with the endpoint's key (environment "+modelKeyFileVariable+", or set the key in "+modelKeyVariable+")")
	set.DurationVar(&f.timeout, "model-timeout", defaultModelTimeout, "time limit for one model call")
	set.BoolVar(&f.dryRun, "dry-run", false, "show the number of model calls and their estimated cost, and make none")
	set.IntVar(&f.maxCalls, "max-calls", 0, "stop after this many model calls, retries included (default no limit)")
	set.Float64Var(&f.maxCost, "max-cost", 0, "stop before the cost would exceed this amount, in the currency of the prices (default no limit)")
	_ = cmd.MarkFlagFilename("model-key-file")
	f.changed = set.Changed
}

// Run checks the flags, and calls run with their options. Warnings and progress go to standard error.
func (f *ModelFlags) Run(c *Call, run func(evaluate.Options) error) error {
	o := evaluate.Options{
		Model: f.model, DryRun: f.dryRun, OnProgress: c.progressPrinter(),
		OnWarning: func(w evaluate.Warning) { c.PrintWarnings([]string{w.String()}) },
		OnNotice:  func(text string) { fmt.Fprintln(c.Stderr, render.Sanitize(text)) },
	}
	if f.changed("max-calls") {
		o.MaxCalls = &f.maxCalls
	}
	if f.changed("max-cost") {
		o.MaxCost = &f.maxCost
	}
	var err error
	o.Endpoint, err = f.open(c)
	if err != nil {
		return err
	}
	if o.Endpoint != nil {
		defer o.Endpoint.Close()
	}
	err = run(o)
	if errors.Is(err, evaluate.ErrNoEndpoint) {
		return errNoEndpoint
	}
	if _, isUsage := errors.AsType[evaluate.UsageError](err); isUsage {
		return UsageError{err}
	}
	if unpriced, ok := errors.AsType[evaluate.NoPriceError](err); ok {
		return fmt.Errorf("%w; use --max-calls, or run: memory-graph price set %s INPUT_PRICE OUTPUT_PRICE", err, render.ShellQuote(unpriced.Model))
	}
	return err
}

// ShowReport prints the report of an evaluation, which one that stopped early has too, and returns its error.
func ShowReport[R any](c *Call, report *R, err error, text func(*R) string) error {
	if report == nil {
		return err
	}
	return cmp.Or(err, c.Out.ShowValue(report, func() string { return text(report) }))
}

func (c *Call) progressPrinter() func(string, evaluate.Totals) {
	var last time.Time
	return func(step string, spent evaluate.Totals) {
		if time.Since(last) >= progressInterval {
			last = time.Now()
			fmt.Fprintf(c.Stderr, "%s (%s)\n", render.Sanitize(step), spent)
		}
	}
}

// open returns nil if no endpoint is named, and the command may need none.
func (f *ModelFlags) open(c *Call) (*evaluate.Endpoint, error) {
	address := cmp.Or(f.url, c.Getenv(modelURLVariable))
	switch {
	case f.timeout <= 0:
		return nil, Usagef("--model-timeout must be positive")
	case f.maxCalls < 0:
		return nil, Usagef("--max-calls must not be negative")
	case f.maxCost < 0 || math.IsNaN(f.maxCost):
		return nil, Usagef("--max-cost must be a number, and not negative")
	case address == "" && (f.dryRun || f.MayCallNone):
		return nil, nil
	case address == "":
		return nil, errNoEndpoint
	}
	key, err := f.readKey(c.Program)
	if err != nil {
		return nil, Usagef("the model's key: %w", err)
	}
	client, err := chat.New(outbound.Config{
		Name: "model endpoint", URL: address, Key: key, Timeout: f.timeout, MaxReplyBytes: maxModelReplyBytes,
	})
	if err != nil {
		return nil, Usagef("--model-url: %w", err)
	}
	endpoint := &evaluate.Endpoint{Client: client, KeySource: modelKeyVariable + " or --model-key-file"}
	if parsed, err := url.Parse(address); err == nil {
		endpoint.Host = parsed.Scheme + "://" + parsed.Host
	}
	return endpoint, nil
}

// readKey takes the key from the flag's file, else from the variable with the key, else from the variable with a file.
func (f *ModelFlags) readKey(p *Program) (outbound.Key, error) {
	file := f.keyFile
	if file == "" && p.Getenv(modelKeyVariable) == "" {
		file = p.Getenv(modelKeyFileVariable)
	}
	if file == "" {
		return outbound.NewKey(p.Getenv(modelKeyVariable))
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
