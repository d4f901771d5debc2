//go:build linux

package operations

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/cluster"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/e2e/story"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/receive"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/remains"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

const (
	// memoryLimitMiB is small, so that the caches are full before memory is compared. That takes a run of minLevelRun.
	memoryLimitMiB = 256
	minLevelRun    = 20 * time.Minute
	maxGrowth      = 1.15
	sampleInterval = 30 * time.Second
)

// checkMemory compares the medians of two consecutive periods at the base load. The garbage collector holds resident
// memory near the limit, so a leak shows first in the live heap.
func (s *soak) checkMemory(t *testing.T) {
	type series struct{ resident, heap, goroutines []float64 }
	samples := make([]series, len(s.cluster.Nodes))
	count := max(2, int(scaled(12)/sampleInterval))
	ticks := time.Tick(scaled(12) / time.Duration(count))
	for range count {
		<-ticks
		for i, node := range s.cluster.Nodes {
			vitals := must(s.cluster.Vitals(t.Context(), node))(t)
			samples[i].resident = append(samples[i].resident, float64(vitals.Resident>>20))
			samples[i].heap = append(samples[i].heap, liveHeapMiB(t, node))
			samples[i].goroutines = append(samples[i].goroutines, float64(vitals.Goroutines))
		}
	}
	for i, node := range s.cluster.Nodes {
		compare := func(name string, values []float64) string {
			before := median(values[:count/2])
			after := median(values[count/2:])
			if *soakFor >= minLevelRun && after > before*maxGrowth {
				t.Errorf("%s: %s did not level off: %.0f", node.Name(), name, values)
			}
			return fmt.Sprintf("%s %.0f to %.0f", name, before, after)
		}
		peak := number(t, `VmHWM:\s+(\d+) kB`, readFile(t, fmt.Sprintf("/proc/%d/status", node.PID()))) / 1024
		if peak > memoryLimitMiB {
			t.Errorf("%s: resident memory reached %.0f MiB, want at most %d", node.Name(), peak, memoryLimitMiB)
		}
		s.row(t, "%s: %s MiB (peak %.0f), %s MiB, %s", node.Name(), compare("resident", samples[i].resident), peak,
			compare("live heap", samples[i].heap), compare("goroutines", samples[i].goroutines))
	}
	if *soakFor < minLevelRun {
		s.row(t, "growth is not checked in a run shorter than %v", minLevelRun)
	}
}

// liveHeapMiB requests a heap profile only to make the node collect its garbage.
func liveHeapMiB(t *testing.T, node *cluster.Node) float64 {
	_, _, err := receive.Page(bounded(t), node.MetricsAddress(), "/debug/pprof/heap?gc=1")
	check(t, err)
	_, metrics, err := receive.Page(bounded(t), node.MetricsAddress(), "/metrics")
	check(t, err)
	return number(t, `\ngo_memstats_heap_alloc_bytes (\S+)`, metrics) / (1 << 20)
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

// checkStored fails for every call that a node lacks.
func (s *soak) checkStored(t *testing.T) {
	result := s.traffic.audit(t, s.cluster, s.phases, s.dir)
	for _, l := range result.losses() {
		t.Error(result.explain(l))
	}
	s.audited = result.String()
}

func (s *soak) checkDigests(t *testing.T) {
	s.run(t, "", "cluster", "jobs", "pause", "archival")
	check(t, s.cluster.AwaitWhole(bounded(t)))
	check(t, s.cluster.AwaitSameDigest(bounded(t)))
}

func totalsOf(rows ...*pb.UsageRow) (sum story.Totals) {
	for _, row := range rows {
		sum.Calls += int(row.GetCalls())
		sum.Failed += int(row.GetFailedCalls())
		sum.Prompt += int(row.GetPromptTokens())
		sum.Cached += int(row.GetCachedTokens())
		sum.Completion += int(row.GetCompletionTokens())
		sum.Tools += int(row.GetToolCalls())
	}
	return sum
}

// checkCalls compares a node's list of calls, its usage by conversation and its rollups with what was sent. It returns
// the calls that the node lacks, and fails for any other difference.
func (tr *traffic) checkCalls(t *testing.T, usage graphgrpc.UsageServiceClient) (missing []callID) {
	const sessionKey = "metadata.session_key"
	bySession := must(usage.Usage(bounded(t), &pb.UsageRequest{GroupBy: []string{"session", sessionKey}, Limit: 100_000}))(t)
	rollup := must(usage.Usage(bounded(t), &pb.UsageRequest{}))(t)
	if got, want := totalsOf(rollup.Total), totalsOf(bySession.Rows...); got != want || len(rollup.Warnings) > 0 {
		t.Errorf("the total is %+v with the warnings %q, and the sessions add up to %+v", got, rollup.Warnings, want)
	}
	keys := map[string]string{}
	rows := map[string][]*pb.UsageRow{}
	for _, row := range bySession.Rows {
		key := row.Group[sessionKey]
		keys[row.Group["session"]] = key
		rows[key] = append(rows[key], row)
	}
	found := findings{}
	listed := map[string][]int{}
	request := &pb.ListCallsRequest{Limit: 1000}
	for more := true; more; more = request.PageToken != "" {
		page := must(usage.ListCalls(bounded(t), request))(t)
		request.PageToken = page.NextPageToken
		for _, call := range page.Calls {
			key := keys[call.SessionId]
			listed[key] = append(listed[key], int(call.CompletionTokens))
			if tr.sessions[key] == nil {
				found.add("calls outside the conversations", "%v", call)
			}
		}
	}
	for key, session := range tr.sessions {
		if !tr.retired[session.User] {
			found.compare(session, listed[key], totalsOf(rows[key]...))
		} else if len(rows[key]) > 0 {
			found.add("conversations of erased users", "%s of %s by %s", key, session.User, session.Way)
		}
	}
	for _, call := range tr.calls() {
		if !slices.Contains(listed[call.Key], call.Tokens) {
			missing = append(missing, call)
		}
	}
	for kind, all := range found {
		t.Errorf("%d %s, such as %q", len(all), kind, all[:min(len(all), 5)])
	}
	return missing
}

// findings has the instances of each kind of error.
type findings map[string][]string

func (f findings) add(kind, format string, args ...any) {
	f[kind] = append(f[kind], fmt.Sprintf(format, args...))
}

// compare takes the completion tokens of a conversation's listed calls, and checks only those.
func (f findings) compare(session *sentSession, listed []int, got story.Totals) {
	var stored []*story.Call
	for _, call := range session.Calls() {
		if slices.Contains(listed, call.Completion) {
			stored = append(stored, call)
		}
	}
	if len(listed) > len(stored) {
		f.add("conversations of "+session.Way+" with extra calls", "%s: %v", session.Key, listed)
	}
	want := story.Sum(stored...)
	want.Cost = 0 // the models have no prices
	want.Lost = 0 // the story's pauses are not played
	if len(stored) < len(session.Calls()) {
		want.Tools = got.Tools // a tool's span or a later history may have arrived without the call
	}
	if got != want {
		f.add("wrong totals of "+session.Way, "%s: got %+v, want %+v", session.Key, got, want)
	}
}

// checkDisks also searches for a user who was not erased, to show that the search can read the encrypted files.
func (s *soak) checkDisks(t *testing.T) {
	kept := userName(0)
	users := append(slices.Collect(maps.Keys(s.traffic.retired)), kept)
	left := 0
	for _, node := range s.cluster.Nodes {
		files, err := remains.FindEncrypted(t.Context(), node.DataDir(), users, s.security.EncryptionKey)
		if err != nil || len(files[kept]) == 0 {
			t.Errorf("%s: the search did not find %s, who was not erased: %v", node.Name(), kept, err)
		}
		delete(files, kept)
		if len(files) > 0 {
			t.Errorf("%s has erased users: %v", node.Name(), files)
		}
		left += len(files)
	}
	archives := must(remains.Find(t.Context(), s.dir+"/vault", s.erasedSessions))(t)
	if len(archives) > 0 {
		t.Errorf("the vault has erased sessions: %v", archives)
	}
	s.row(t, "%d remains of %d erased users", left+len(archives), len(s.traffic.retired))
}
