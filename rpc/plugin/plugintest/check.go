package plugintest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

const (
	noiseCalls   = 300
	noiseWorkers = 3
	// slowest is how much longer a text of 32 times the length may take: 32 times when the time grows with the length, 1024 when it grows
	// with its square.
	slowest = 300
	// budget is what a text of 1 KiB may take of the processor. A good plugin takes a hundredth of it.
	budget = 10 * time.Millisecond
)

// Check tries what holds for all plugins, whatever they are for, and returns all that does not:
//
//   - what a module says of itself is what its plugin.json says;
//   - odd records, at once from several sides, pass or are refused: nothing fails, no fixed field is changed, nothing is changed afterwards,
//     and no reason repeats what it was given;
//   - a text of 1 KiB takes no more than 10 ms of the processor, in each hook;
//   - the time for a text grows with its length, not with its square.
//
// It measures what the whole process takes of the processor: run it beside no other test.
func Check(ctx context.Context, source plugin.Source, config json.RawMessage) error {
	if err := plugin.CheckMetadata(source.Metadata()); err != nil {
		return fmt.Errorf("metadata: %w", err)
	}
	return with(ctx, source, config, func(p sdk.Plugin) error {
		wrong := []error{checkOwn(ctx, p), checkNoise(ctx, p)}
		for _, hook := range p.Metadata().Hooks {
			if err := checkTime(ctx, p, hook); err != nil {
				wrong = append(wrong, fmt.Errorf("%s: %w", hook, err))
			}
		}
		return errors.Join(wrong...)
	})
}

func checkOwn(ctx context.Context, p sdk.Plugin) error {
	m, ok := p.(interface {
		Own(context.Context) (*sdk.Metadata, error)
	})
	if !ok {
		return nil
	}
	own, err := m.Own(ctx)
	if err != nil || own == nil {
		return err
	}
	if said := p.Metadata(); !reflect.DeepEqual(normal(*own), normal(said)) {
		return fmt.Errorf("the module reports %+v, but plugin.json has %+v", *own, said)
	}
	return nil
}

// normal is m with its schema in one way of writing.
func normal(m sdk.Metadata) any {
	var schema any
	if len(m.ConfigSchema) > 0 && json.Unmarshal(m.ConfigSchema, &schema) != nil {
		return m
	}
	m.ConfigSchema = nil
	return []any{m, schema}
}

func checkNoise(ctx context.Context, p sdk.Plugin) error {
	var (
		workers sync.WaitGroup
		mu      sync.Mutex
		wrong   error
	)
	for seed := range uint64(noiseWorkers) {
		workers.Go(func() {
			random := rand.New(rand.NewPCG(seed, 0))
			for n := range noiseCalls {
				call := noise(random, p.Metadata().Hooks)
				if err := checkCall(ctx, p, call); err != nil {
					mu.Lock()
					wrong = errors.Join(wrong, fmt.Errorf("noise %d of %d, %s: %w", n, seed, call.Hook, err))
					mu.Unlock()
					return
				}
			}
		})
	}
	workers.Wait()
	return wrong
}

func checkCall(ctx context.Context, p sdk.Plugin, call *sdk.Call) error {
	before := slices.Clone(call.Fields)
	err := Hook(ctx, p, call)
	var refusal *sdk.Refusal
	if errors.As(err, &refusal) {
		if !call.Hook.Before() {
			return fmt.Errorf("refused in an after-hook: %w", err)
		}
		for _, f := range before {
			if len(f.Value) >= 24 && strings.Contains(refusal.Reason, f.Value) {
				return fmt.Errorf("the reason repeats the %s, and will be logged", f.Name)
			}
		}
		return nil
	}
	if err != nil {
		return err
	}
	for _, c := range call.Changes() {
		switch {
		case !call.Hook.Before():
			return fmt.Errorf("changed %s in an after-hook", c.Name)
		case slices.ContainsFunc(before, func(f sdk.Field) bool { return f.Fixed && f.Name == c.Name }):
			return fmt.Errorf("changed %s, which is immutable", c.Name)
		case c.Name != "" && !utf8.ValidString(c.Value):
			return fmt.Errorf("changed %s to invalid UTF-8", c.Name)
		}
	}
	return nil
}

// noise is a record that nobody would write, but somebody might send.
func noise(random *rand.Rand, hooks []sdk.Hook) *sdk.Call {
	call := &sdk.Call{Hook: hooks[random.IntN(len(hooks))], Tenant: "default", Node: "n1", ID: "r1"}
	types := []string{
		sdk.TypeSession, sdk.TypePrompt, sdk.TypeResponse, sdk.TypeToolInvocation, sdk.TypeAgent, sdk.TypeTemplate, sdk.TypeEdge, sdk.TypeQuery, "", "thing",
	}
	call.Type = types[random.IntN(len(types))]
	names := []string{"content", "metadata.custom.a", "metadata.custom.", "parameters", "capabilities[0]", "session_id", "created_at", "name", "ü"}
	for _, name := range names[:random.IntN(len(names)+1)] {
		call.Fields = append(call.Fields, sdk.Field{Name: name, Value: oddText(random), Fixed: name == "session_id" || name == "created_at"})
	}
	return call
}

func oddText(random *rand.Rand) string {
	pieces := []string{
		"", " ", "\x00", "\n", "\r\n", "a", "0", "-1", "1e999", "null", "{", "[", `"`, `\`, "%s", "{{name}}", "<script>", "' OR 1=1", "@", "://", "sk-", "-----BEGIN",
		"ß", "e\u0301", "中文", "שלום", "\u202e", "\ufeff", "\u200b", "👩‍👩‍👧", "\U0010ffff", "\ufffd", "4111111111111111", "a@b.c", "+49 30 1234567",
	}
	var b strings.Builder
	for range random.IntN(8) {
		b.WriteString(strings.Repeat(pieces[random.IntN(len(pieces))], 1<<random.IntN(10)))
	}
	return b.String()
}

// typeOf is what a hook is about; nodes are mostly prompts.
func typeOf(hook sdk.Hook) string {
	operation := hook.Operation()
	about := operation[strings.LastIndexByte(operation, '_')+1:]
	if about == "node" {
		return sdk.TypePrompt
	}
	return about
}

// checkTime compares the time of the processor for a long text with that for a short one, each at its best of several times: what else the
// machine does is in neither.
func checkTime(ctx context.Context, p sdk.Plugin, hook sdk.Hook) error {
	const short = 8 << 10
	best := func(size int) (time.Duration, error) {
		text := strings.Repeat("a@1-", size/4)
		least := time.Duration(1<<63 - 1)
		for range 5 {
			call := &sdk.Call{Hook: hook, Type: typeOf(hook), Fields: []sdk.Field{{Name: "content", Value: text}}}
			start := worked()
			var refusal *sdk.Refusal
			if err := Hook(ctx, p, call); err != nil && !errors.As(err, &refusal) {
				return 0, fmt.Errorf("a text of %d bytes: %w", size, err)
			}
			least = min(least, worked()-start)
		}
		return max(least, 50*time.Microsecond), nil
	}
	usual, err := best(1 << 10)
	if err != nil {
		return err
	}
	if usual > budget {
		return fmt.Errorf("a text of 1 KiB takes %v of CPU time, at most %v: every call waits for it", usual, budget)
	}
	few, err := best(short)
	if err != nil {
		return err
	}
	many, err := best(32 * short)
	if err != nil {
		return err
	}
	if many > slowest*few {
		return fmt.Errorf("a text of %d bytes takes %s, one 32 times as long %s: the time grows quadratically", short, few, many)
	}
	return nil
}
