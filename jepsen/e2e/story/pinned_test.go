package story

import (
	"crypto/sha256"
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/samples"
)

var (
	update    = flag.Bool("update", false, "rewrite the pinned graphs")
	dumpDir   = flag.String("dump", "", "write the text of each pinned graph to this directory")
	onCluster = flag.Bool("cluster", false, "record the pinned graphs through three nodes in turn")
)

const (
	quickSeeds  = 3
	pinnedSeeds = 20
	// pinnedWays counts the first ways in, so that a new one changes no pin.
	pinnedWays = 17
	rpcDir     = "../../../rpc"
)

// A recording sends some traffic to an empty tenant.
type recording struct {
	name string
	send func(*server)
}

func TestPinnedGraphsOfCaptures(t *testing.T) {
	var recordings []recording
	add := func(path string, files []string) {
		send := func(s *server) { s.sendCapture(files) }
		recordings = append(recordings, recording{fixtureName(path), send})
	}
	for _, expected := range glob("internal/apitest/testdata/otlp*/*/expected.json") {
		dir := filepath.Dir(expected)
		files := must(filepath.Glob(filepath.Join(dir, "[0-9]*")))
		add(dir, files)
		add(dir+"-reversed", reversed(files))
	}
	for _, file := range glob("internal/apitest/testdata/otlp*/*.pb") {
		add(file, []string{file})
	}
	checkPins(t, "captures", recordings)
}

func TestPinnedGraphsOfImports(t *testing.T) {
	files := glob(
		"internal/apitest/testdata/import/langfuse.json", "internal/apitest/testdata/import/traffic.jsonl",
		"importer/testdata/shapes/langfuse.json",
		"importer/testdata/shapes/langfuse-observations.jsonl", "importer/testdata/shapes/langsmith.jsonl",
		"importer/testdata/tools/otlp-*.jsonl", "importer/testdata/tools/proxy-log-*.jsonl",
		"importer/testdata/tools/responses-api-log.jsonl", "importer/testdata/misread/responses-chain*.jsonl",
	)
	checkPins(t, "imports", each(files, func(file string) recording {
		return recording{fixtureName(file), func(s *server) { s.command("import", file) }}
	}))
}

func TestPinnedGraphsOfConversations(t *testing.T) {
	checkPins(t, "conversations", conversationRecordings(samples.Fixtures(t, "support.json")))
}

func TestPinnedGraphsOfTauBench(t *testing.T) {
	checkPins(t, "tau-bench", conversationRecordings(samples.Published(t, "tau-bench", "historical_trajectories", "gpt-4o-airline.json")))
}

func TestPinnedGraphsOfStories(t *testing.T) { checkPins(t, "stories", storyRecordings(1, quickSeeds)) }

func TestPinnedGraphsOfMoreStories(t *testing.T) {
	if *moreSeeds < pinnedSeeds && !*update {
		t.Skipf("make story SEEDS=%d runs this test", pinnedSeeds)
	}
	checkPins(t, "more-stories", storyRecordings(quickSeeds+1, pinnedSeeds))
}

// storyRecordings sends the conversations of some seeds, with fixed dates and without the events.
func storyRecordings(first, last int) (recordings []recording) {
	for seed := first; seed <= last; seed++ {
		recordings = append(recordings, recording{fmt.Sprintf("seed-%02d", seed), func(s *server) {
			epoch := time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)
			ways := each(waysIn[:pinnedWays], func(way wayIn) wayIn {
				way.lacks = append(slices.Clip(way.lacks), Check) // the pinned traffic has none
				return way
			})
			w := &world{story: generateFor(seed, ways), epoch: epoch, owners: map[string]*session{}}
			for _, step := range w.story.Steps {
				for _, c := range step.Conversations {
					s.deliver(w.newSession(c).unsent, c.Has(Split))
				}
			}
		}})
	}
	return recordings
}

func glob(patterns ...string) (files []string) {
	for _, pattern := range patterns {
		files = append(files, must(filepath.Glob(filepath.Join(rpcDir, pattern)))...)
	}
	return files
}

func fixtureName(path string) string {
	return filepath.Base(filepath.Dir(path)) + "." + filepath.Base(path)
}

func reversed[T any](items []T) []T {
	items = slices.Clone(items)
	slices.Reverse(items)
	return items
}

// sendCapture posts files with names such as 001.traces.pb.
func (s *server) sendCapture(files []string) {
	for _, file := range files {
		signal := strings.Split(filepath.Base(file), ".")[1]
		s.isProtobuf = filepath.Ext(file) == ".pb"
		s.call("POST", "/v1/"+signal, string(must(os.ReadFile(file))))
	}
	s.isProtobuf = false
}

// conversationRecordings sends the first conversations of a file in tau-bench's format as calls, in several ways.
func conversationRecordings(file string) (recordings []recording) {
	var conversations []struct{ Traj []object }
	check(json.Unmarshal(must(os.ReadFile(file)), &conversations))
	var keyed, keyless []object
	for n, c := range conversations[:min(len(conversations), 4)] {
		for i, m := range c.Traj {
			if m.text("role") == "assistant" {
				keyed = append(keyed, object{"model": "m", "input": c.Traj[:i], "output": m, "session_key": fmt.Sprint("task-", n)})
				keyless = append(keyless, object{"model": "m", "input": c.Traj[:i], "output": m})
			}
		}
	}
	add := func(name string, calls []object) {
		log := each(calls, func(c object) object {
			return object{"session_id": c["session_key"], "request": object{"model": "m", "messages": c["input"]}, "response": c["output"]}
		})
		recordings = append(recordings,
			recording{name + "-calls", func(s *server) { viaCalls.send(s, calls) }},
			recording{name + "-batch", func(s *server) { viaBatch.send(s, calls) }},
			recording{name + "-import", func(s *server) { viaFile.send(s, log) }})
	}
	add("keyed", keyed)
	add("keyed-reversed", reversed(keyed))
	add("keyless", keyless)
	add("keyless-reversed", reversed(keyless))
	return recordings
}

// checkPins compares the replies and the export of each recording with its line in a golden file.
func checkPins(t *testing.T, group string, recordings []recording) {
	t.Parallel()
	s := &server{ctx: t.Context(), binary: serverBinary(t), dir: t.TempDir(), vault: t.TempDir(), client: &http.Client{}}
	defer s.kill()
	if *onCluster {
		s.startCluster()
	} else {
		s.startNode(s.tempDir(), "--search", "off")
	}
	var got []string
	for i, r := range recordings {
		text := s.record(fmt.Sprint("tenant-", i), r)
		digest := sha256.Sum256([]byte(text))
		got = append(got, fmt.Sprintf("%s sessions=%d nodes=%d edges=%d %x\n", r.name,
			strings.Count(text, `"session":{`), strings.Count(text, `{"node":`), strings.Count(text, `{"edge":`), digest[:8]))
		if *dumpDir != "" {
			check(os.MkdirAll(*dumpDir, 0o700))
			check(os.WriteFile(filepath.Join(*dumpDir, group+"."+r.name+".txt"), []byte(text), 0o600))
		}
	}
	golden := filepath.Join("testdata", "pinned", group+".txt")
	if *update {
		check(os.WriteFile(golden, []byte(strings.Join(got, "")), 0o600))
	}
	if diff := cmp.Diff(string(must(os.ReadFile(golden))), strings.Join(got, "")); diff != "" {
		t.Errorf("graphs changed; DESIGN.md shows how to compare them (-want +got):\n%s", diff)
	}
}

// record runs a recording in a new tenant, and returns the normalized export and replies.
func (s *server) record(tenant string, r recording) string {
	began := time.Now()
	s.tenant = ""
	s.post("/v1/tenants", object{"name": tenant})
	s.tenant = tenant
	var replies []string
	s.onReply = func(reply string) { replies = append(replies, reply) }
	r.send(s)
	s.onReply = nil
	n := normalizer{began: began, numbers: map[string]int{}}
	for line := range strings.Lines(s.call("GET", "/v1/export", "")) {
		message := decode(line)
		for _, kind := range []string{"node", "edge"} {
			for _, record := range message.list(kind + "s") {
				n.add(encode(object{kind: record}))
			}
		}
	}
	for _, reply := range replies {
		if json.Valid([]byte(reply)) {
			n.add(encode(decode(reply)))
		} else {
			n.add(fmt.Sprintf("%q", reply))
		}
	}
	return n.text.String()
}

var (
	// generated matches ids, tokens, and digests under the cluster's random key.
	generated = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|"continuation_token":"[^"]+"|` +
		`"[\w+/]+==?"|"(question|answer|user|latest)":"([\w+/]{8})+"`)
	timestamp = regexp.MustCompile(`20\d\d-\d\d-\d\dT[\d:.]+Z`)
	// varying matches the fields that depend on background writes or on the clock.
	varying    = regexp.MustCompile(`"(revision|time_delta_ms)":"-?\d+"`)
	lookupKeys = regexp.MustCompile(`"keys":\[[^]]*\]`)
)

// A normalizer numbers the generated values as they first appear, and hides the times that the server's clock gave.
type normalizer struct {
	began   time.Time
	numbers map[string]int
	text    strings.Builder
}

func (n *normalizer) add(line string) {
	line = timestamp.ReplaceAllStringFunc(line, func(value string) string {
		if at, err := time.Parse(time.RFC3339Nano, value); err == nil && at.After(n.began.Add(-time.Minute)) {
			return "now"
		}
		return value
	})
	if strings.Contains(line, `"timestamp":"now"`) { // an undated call has a key for each time bucket near its arrival
		line = lookupKeys.ReplaceAllString(line, `"keys"`)
	}
	line = strings.ReplaceAll(line, `,"arrived_at":"now"`, "") // it differs from created_at only by the clock
	line = varying.ReplaceAllString(line, `"$1"`)
	line = generated.ReplaceAllStringFunc(line, func(value string) string {
		if n.numbers[value] == 0 {
			n.numbers[value] = len(n.numbers) + 1
		}
		return fmt.Sprint("#", n.numbers[value])
	})
	n.text.WriteString(line + "\n")
}
