package spend

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
)

// The assumptions of an estimate.
const (
	bytesPerToken       = 4
	tokensPerAttachment = 1000
	defaultOutputTokens = 500
)

// attachment matches the Base64 of an image, a sound or a file, whose tokens do not follow from its length.
var attachment = regexp.MustCompile(`(?:;base64,|"data":")[A-Za-z0-9+/=]{100,}`)

// Totals are what a command has spent or, in a dry run, would spend.
type Totals struct {
	DryRun       bool  `json:"dry_run,omitempty"`
	Calls        int   `json:"calls"`
	Failed       int   `json:"failed_calls,omitempty"`
	Unpriced     int   `json:"unpriced_calls,omitempty"`
	Unrecorded   int   `json:"unrecorded_calls,omitempty"`
	InputTokens  int64 `json:"input_tokens"`
	OutputTokens int64 `json:"output_tokens"`
	// Estimated says that some call reported no tokens, and was charged its estimate.
	Estimated bool `json:"estimated,omitempty"`
	// Cost is nil if no call had a price.
	Cost     *float64 `json:"cost"`
	Currency string   `json:"currency,omitempty"`
}

// String returns the totals as one line.
func (t Totals) String() string {
	text := plural.Count(t.Calls, "model call")
	if t.Failed > 0 {
		text += fmt.Sprintf(", %d failed", t.Failed)
	}
	if t.DryRun {
		text = "dry run: " + text
	}
	estimated := ""
	if t.DryRun || t.Estimated {
		estimated = "estimated "
	}
	if tokens := t.InputTokens + t.OutputTokens; tokens > 0 {
		text += fmt.Sprintf(", %s%s", estimated, plural.Count(tokens, "token"))
	}
	if t.Cost != nil {
		text += strings.TrimSpace(fmt.Sprintf(", %scost %.6f %s", estimated, *t.Cost, t.Currency))
	}
	if t.Unpriced > 0 {
		text += fmt.Sprintf(", cost unknown for %d without a price", t.Unpriced)
	}
	return text
}

// Amount returns the cost of the calls that had a price.
func (t Totals) Amount() float64 { return *cmp.Or(t.Cost, new(0.0)) }

// A quote is the size of a call, with the server's price for it.
type quote struct {
	size  *pb.ListPricesRequest
	price *pb.PriceTable
}

// Totals returns what has been spent or planned so far.
func (c *Caller) Totals() Totals { return c.totals }

// Plan adds the estimate for some repetitions of a call to the totals of a dry run.
func (c *Caller) Plan(ctx context.Context, call Call, times int) error {
	expected, err := c.estimate(ctx, call)
	if err != nil || times == 0 {
		return err
	}
	c.totals.Calls += times
	c.add(expected, times)
	return nil
}

func (c *Caller) add(q quote, times int) {
	c.totals.InputTokens += int64(times) * q.size.CallPromptTokens
	c.totals.OutputTokens += int64(times) * q.size.CallCompletionTokens
	if q.price.CallCost == nil {
		c.totals.Unpriced += times
		return
	}
	c.totals.Cost = new(c.totals.Amount() + float64(times)*q.price.GetCallCost())
	c.totals.Currency = q.price.Currency
}

// estimate prices a call before it is made. It fails if --max-cost cannot be enforced.
func (c *Caller) estimate(ctx context.Context, call Call) (quote, error) {
	size, err := sizeOf(call)
	if err != nil {
		return quote{}, err
	}
	if account := c.options.Account; account != nil {
		if err := account.CheckModel(size.CallModel); err != nil {
			return quote{}, err
		}
	}
	size.CallHost = c.host
	price, err := c.usage.ListPrices(ctx, size)
	if err != nil {
		return quote{}, fmt.Errorf("reading the model's price: %w", err)
	}
	if price.CallCost == nil && c.options.MaxCost != nil {
		return quote{}, NoPriceError{Model: size.CallModel}
	}
	return quote{size: size, price: price}, nil
}

func sizeOf(call Call) (*pb.ListPricesRequest, error) {
	body, err := json.Marshal(call.Body)
	if err != nil {
		return nil, fmt.Errorf("encoding the model's request: %w", err)
	}
	var settings struct {
		Model           string
		ServiceTier     string  `json:"service_tier"`
		Limit           float64 `json:"max_tokens"`
		CompletionLimit float64 `json:"max_completion_tokens"`
	}
	_ = json.Unmarshal(body, &settings) // the endpoint reports a setting of the wrong type
	output := cmp.Or(call.OutputTokens, defaultOutputTokens)
	if limit := int64(cmp.Or(settings.CompletionLimit, settings.Limit)); limit > 0 {
		output = min(output, limit)
	}
	length := len(body)
	for _, at := range attachment.FindAllIndex(body, -1) {
		length += tokensPerAttachment*bytesPerToken - (at[1] - at[0])
	}
	return &pb.ListPricesRequest{
		CallModel: settings.Model, CallServiceTier: settings.ServiceTier,
		CallPromptTokens: int64(length / bytesPerToken), CallCompletionTokens: output,
	}, nil
}

// checkLimits assumes that the next call costs its estimate, or as much as the most expensive one so far.
func (c *Caller) checkLimits(expected quote) error {
	const roundingError = 1e-12
	if c.options.MaxCalls != nil && c.totals.Calls >= *c.options.MaxCalls {
		return fmt.Errorf("%w: --max-calls %d", ErrLimit, *c.options.MaxCalls)
	}
	next := max(expected.price.GetCallCost(), c.highestCost)
	if c.options.MaxCost != nil && c.totals.Amount()+next > *c.options.MaxCost+roundingError {
		return fmt.Errorf("%w: --max-cost %g, with %.6f spent and about %.6f for the next call",
			ErrLimit, *c.options.MaxCost, c.totals.Amount(), next)
	}
	return nil
}

// charge adds a call to the totals: by its reported tokens, or by its estimate if they or their price are unavailable.
func (c *Caller) charge(ctx context.Context, q quote, reply chat.Reply) {
	if tokens := reply.Tokens; tokens != nil && tokens.Prompt+tokens.Completion > 0 {
		q.size = proto.CloneOf(q.size)
		q.size.CallPromptTokens = tokens.Prompt
		q.size.CallCachedTokens = tokens.Cached
		q.size.CallCacheCreationTokens = tokens.CacheCreation
		q.size.CallCompletionTokens = tokens.Completion
		if price, err := c.usage.ListPrices(ctx, q.size); err == nil {
			q.price = price
		}
	} else {
		c.totals.Estimated = true
	}
	c.highestCost = max(c.highestCost, q.price.GetCallCost())
	c.add(q, 1)
}
