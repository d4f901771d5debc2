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
	// maxSlowdown limits how much longer a text of 32 times the length may take. Linear time gives 32, and quadratic
	// time 1024.
	maxSlowdown = 300
	// budget limits the CPU time for 1 KiB of text. An efficient plugin needs about 1 % of it.
	budget = 10 * time.Millisecond
)

// Check tests the requirements that apply to every plugin, and reports all violations:
//
//   - the metadata that a module reports matches its plugin.json;
//   - unusual records, sent concurrently, are accepted or refused: no hook fails, changes a fixed field or quotes its
//     input in a refusal, and after-hooks change nothing;
//   - each hook handles 1 KiB of text in at most 10 ms of CPU time;
//   - run time is linear in the length of the text.
//
// It measures the CPU time of the whole process, so do not run it in parallel with other tests.
func Check(ctx context.Context, source plugin.Source, config json.RawMessage) error {
	if err := plugin.CheckMetadata(source.Metadata()); err != nil {
		return fmt.Errorf("metadata: %w", err)
	}
	return withPlugin(ctx, source, config, func(p sdk.Plugin) error {
		problems := []error{checkReportedMetadata(ctx, p), checkNoise(ctx, p)}
		for _, hook := range p.Metadata().Hooks {
			if err := checkTime(ctx, p, hook); err != nil {
				problems = append(problems, fmt.Errorf("%s: %w", hook, err))
			}
		}
		return errors.Join(problems...)
	})
}

func checkReportedMetadata(ctx context.Context, p sdk.Plugin) error {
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
	if declared := p.Metadata(); !reflect.DeepEqual(normalized(*own), normalized(declared)) {
		return fmt.Errorf("the module reports %+v, but plugin.json has %+v", *own, declared)
	}
	return nil
}

// normalized returns m with its schema parsed, so that comparisons ignore JSON formatting.
func normalized(m sdk.Metadata) any {
	var schema any
	if len(m.ConfigSchema) > 0 && json.Unmarshal(m.ConfigSchema, &schema) != nil {
		return m
	}
	m.ConfigSchema = nil
	return []any{m, schema}
}

func checkNoise(ctx context.Context, p sdk.Plugin) error {
	var (
		workers  sync.WaitGroup
		mu       sync.Mutex
		problems error
	)
	for seed := range uint64(noiseWorkers) {
		workers.Go(func() {
			random := rand.New(rand.NewPCG(seed, 0))
			for n := range noiseCalls {
				call := noise(random, p.Metadata().Hooks)
				if err := checkCall(ctx, p, call); err != nil {
					mu.Lock()
					problems = errors.Join(problems, fmt.Errorf("noise %d of %d, %s: %w", n, seed, call.Hook, err))
					mu.Unlock()
					return
				}
			}
		})
	}
	workers.Wait()
	return problems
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

// noise returns a call with random, unusual field values.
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

// typeOf returns a typical record type for a hook.
func typeOf(hook sdk.Hook) string {
	operation := hook.Operation()
	about := operation[strings.LastIndexByte(operation, '_')+1:]
	if about == "node" {
		return sdk.TypePrompt
	}
	return about
}

// checkTime compares the CPU time for a long text with that for a short one. It uses the best of several runs, to
// exclude other load on the machine.
func checkTime(ctx context.Context, p sdk.Plugin, hook sdk.Hook) error {
	const short = 8 << 10
	best := func(size int) (time.Duration, error) {
		text := strings.Repeat("a@1-", size/4)
		least := time.Duration(1<<63 - 1)
		for range 5 {
			call := &sdk.Call{Hook: hook, Type: typeOf(hook), Fields: []sdk.Field{{Name: "content", Value: text}}}
			start := cpuTime()
			var refusal *sdk.Refusal
			if err := Hook(ctx, p, call); err != nil && !errors.As(err, &refusal) {
				return 0, fmt.Errorf("a text of %d bytes: %w", size, err)
			}
			least = min(least, cpuTime()-start)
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
	shortTime, err := best(short)
	if err != nil {
		return err
	}
	longTime, err := best(32 * short)
	if err != nil {
		return err
	}
	if longTime > maxSlowdown*shortTime {
		return fmt.Errorf("a text of %d bytes takes %s, one 32 times as long %s: the time grows quadratically", short, shortTime, longTime)
	}
	return nil
}
