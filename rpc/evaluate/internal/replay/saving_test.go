package replay

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A mockModel gives the same sequence of verdicts for a variant, in whichever order variants are replayed.
type mockModel struct {
	seed    uint64
	sources int
	guilty  []string
	// These are the shares of bad answers with and without a guilty source, and of undecided ones.
	with, without, failing float64
}

func (m mockModel) replay(v *variant) (sample, error) {
	draw := crc32.ChecksumIEEE(fmt.Append(nil, slices.Sorted(slices.Values(v.Without)), len(v.Answers)))
	random := rand.New(rand.NewPCG(m.seed, uint64(draw)))
	if random.Float64() < m.failing {
		return sample{Verdict: undecided}, nil
	}
	share := m.without
	if slices.ContainsFunc(m.guilty, func(key string) bool { return !slices.Contains(v.Without, key) }) {
		share = m.with
	}
	return sample{Verdict: badIf(random.Float64() < share)}, nil
}

// test returns the verdict and the number of replays. An exhaustive test begins with the oldest source, and completes each variant.
func (m mockModel) test(exhaustive bool) (result string, replays int) {
	e := &experiment{replays: defaultReplays, mayDouble: true}
	for i := range m.sources {
		e.keys = append(e.keys, fmt.Sprint(i))
	}
	if !exhaustive {
		slices.Reverse(e.keys)
	}
	e.replay = func(v *variant) (sample, error) {
		for {
			s, err := m.replay(v)
			replays++
			next := *v
			next.add(s)
			if !exhaustive || next.Decided == e.replays || 2*next.Undecided > e.replays {
				return s, err
			}
			*v = next
		}
	}
	got, _ := e.run() // the mock returns no error
	var causes []string
	for _, c := range e.causes {
		causes = append(causes, fmt.Sprintln(c.key, c.with.Bad, c.with.Decided, c.without.Bad, c.without.Decided))
	}
	slices.Sort(causes)
	slices.Sort(e.undecided)
	return fmt.Sprintln(got, causes, e.undecided, e.insignificantDrop), replays
}

func TestRulingOutEarlyChangesNoVerdict(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	pick := func(shares ...float64) float64 { return shares[random.IntN(len(shares))] }
	outcomes := map[string]int{}
	saved := 0
	for seed := range uint64(2000) {
		m := mockModel{seed: seed, sources: 1 + random.IntN(12), with: pick(1, 0.9, 0.6), without: pick(0, 0.1, 0.4, 1), failing: pick(0, 0, 0.3)}
		for range random.IntN(3) {
			m.guilty = append(m.guilty, fmt.Sprint(random.IntN(m.sources)))
		}
		want, all := m.test(true)
		got, fewer := m.test(false)
		if got != want || fewer > all {
			t.Fatalf("%+v: got %q after %d replays, want %q after at most %d", m, got, fewer, want, all)
		}
		outcomes[strings.Fields(got)[0]]++
		saved += all - fewer
	}
	if len(outcomes) < 5 || saved == 0 {
		t.Errorf("the tests saved %d replays, and had the outcomes %v", saved, outcomes)
	}
}

func TestTheNewestToolResultIsTestedFirst(t *testing.T) {
	var sources []*pb.ContextSource
	for i, kind := range []string{"document", "document", "tool_result", "tool_result"} {
		sources = append(sources, &pb.ContextSource{Key: fmt.Sprint(i), Kind: kind, Located: true})
	}
	if got, err := keysToTest(sources, nil); err != nil || strings.Join(got, "") != "3201" {
		t.Errorf("got %v, %v", got, err)
	}
}

// failedCalls returns the number of earlier tool results for each call of tau-bench whose tool failed.
func failedCalls(b *testing.B) (sources []int) {
	data, err := os.ReadFile(samples.Published(b, "tau-bench", "historical_trajectories", "gpt-4o-airline.json"))
	if err != nil {
		b.Fatal(err)
	}
	type message struct{ Role, Content string }
	var runs []struct{ Traj []message }
	if err := json.Unmarshal(data, &runs); err != nil {
		b.Fatal(err)
	}
	for _, run := range runs {
		for i, result := range slices.DeleteFunc(run.Traj, func(m message) bool { return m.Role != "tool" }) {
			if i > 0 && strings.HasPrefix(result.Content, "Error") {
				sources = append(sources, i)
			}
		}
	}
	return sources
}

func BenchmarkReplaysOfFailedCalls(b *testing.B) {
	calls := failedCalls(b)
	for _, shares := range [][2]float64{{1, 0}, {0.9, 0.1}, {0.7, 0.1}, {1, 1}} {
		b.Run(fmt.Sprintf("with=%g,without=%g", shares[0], shares[1]), func(b *testing.B) {
			var before, after int
			for i, sources := range calls {
				m := mockModel{seed: uint64(i), sources: sources, guilty: []string{fmt.Sprint(i % sources)}, with: shares[0], without: shares[1]}
				want, all := m.test(true)
				got, fewer := m.test(false)
				if got != want {
					b.Fatalf("%+v: got %q, want %q", m, got, want)
				}
				before += all
				after += fewer
			}
			b.ReportMetric(float64(len(calls)), "calls")
			b.ReportMetric(float64(before), "exhaustive-replays")
			b.ReportMetric(float64(after), "replays")
		})
	}
}
