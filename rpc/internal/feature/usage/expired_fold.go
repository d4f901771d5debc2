package usage

// This file folds a session into the daily totals, which are replicated. They name their dimensions and counters, so that
// the layout of derived rows stays free to change. Those names, and the bins of histograms, are stored.

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"math"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/folded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
)

var counterNames = [numCounters]string{
	count: "count", failures: "failures", durationSum: "duration_ms", withoutTokens: "without_tokens", promptTokens: "prompt",
	completionTokens: "completion", totalTokens: "total", uncachedTokens: "uncached", cachedTokens: "cached",
	cacheCreationTokens: "cache_creation", reasoningTokens: "reasoning", firstTokenSum: "first_token_ms",
	statedMicros: "stated_micros", statedRemainder: "stated_remainder", lostTokens: "lost", rewrittenTokens: "rewritten",
	numericScores: "numeric_scores", scoreUnits: "score_units", hourCacheTokens: "hour_cache", hourRewrittenTokens: "hour_rewritten",
	outOfRange: "out_of_range", abandonments: "abandoned", pauses: "paused", webSearches: "web_searches",
	billedSteps:                     "billed_steps",
	mediaCounts + prices.AudioInput: "audio_input", mediaCounts + prices.CachedAudioInput: "cached_audio_input",
	mediaCounts + prices.ImageInput: "image_input", mediaCounts + prices.CachedImageInput: "cached_image_input",
	mediaCounts + prices.AudioOutput: "audio_output", mediaCounts + prices.ImageOutput: "image_output",
	mediaCounts + prices.Milliseconds: "audio_ms", mediaCounts + prices.Characters: "characters", mediaCounts + prices.Images: "images",
}

var kindNames = []string{
	chatCall: "chat", embeddingCall: "embedding", rerankCall: "rerank", callScore: "call_score", sessionScore: "session_score",
	otherFailure: "other_failure",
}

const (
	// expiredError replaces the group of an error, which may name a user.
	expiredError = "(expired)"
	// uncountedKind is the kind of the total that counts the sessions which expired without being added.
	uncountedKind = "uncounted_sessions"
	// maxFoldedBytes bounds the totals that one session changes, so that they fit into the command that deletes it.
	maxFoldedBytes = 6 << 20
	// maxDigestNodes bounds the digest nodes in that command. Each node adds up to 1,000 rows.
	maxDigestNodes = 32
)

// dailyPrefix begins the lookup key of a total. Its day and a digest of its dimensions follow.
const dailyPrefix = "days:"

// uncountedDay sorts before all days that a timestamp can have.
const uncountedDay = -1 << 23

func dailyKey(dayBucket int64) []byte {
	return append([]byte(dailyPrefix), binary.BigEndian.AppendUint32(nil, uint32(dayBucket-uncountedDay))[1:]...)
}

// namedTexts returns the dimensions of a cell that a daily total has as they are.
func (c *cell) namedTexts() map[string]*string {
	return map[string]*string{
		"model": &c.model, "tool": &c.tool, "environment": &c.environment, "release": &c.release, "prompt": &c.prompt.name,
		"prompt_version": &c.prompt.version, "score": &c.score, "label": &c.label, "finish_reason": &c.finishReason,
		"error": &c.failure, "cache_cause": &c.cacheCause, "service_tier": &c.serviceTier, "host": &c.host,
		"service": &c.service, "requested_model": &c.requestedModel, "media": (*string)(&c.media),
	}
}

func (r *Reader) dimensionsOf(c cell) (map[string]string, error) {
	agent, _, err := nodeAt(r.View, c.agent)
	template, _, otherErr := nodeAt(r.View, c.template)
	dimensions := map[string]string{
		"kind": kindNames[c.kind], "agent_id": agent.GetId(), "template_id": template.GetId(),
		"size": strconv.FormatInt(c.size, 10), "states_cost": strconv.FormatBool(c.statesCost),
	}
	if c.isClientAside() { // extraction is known by its agent, also in calls that were stored without `aside`
		dimensions["aside"] = "true"
	}
	if c.isMarked {
		dimensions["marked"] = "true"
	}
	if c.failure != "" {
		c.failure = expiredError
	}
	if c.kind == otherFailure { // the name of a span may also name a user
		c.label = ""
	}
	for name, text := range c.namedTexts() {
		dimensions[name] = *text
	}
	maps.DeleteFunc(dimensions, func(_, value string) bool { return value == "" })
	return dimensions, cmp.Or(err, otherErr)
}

// cellWith is the inverse of dimensionsOf. The kind must be known.
func (r *Reader) cellWith(dimensions map[string]string) (c cell, err error) {
	for name, text := range c.namedTexts() {
		*text = dimensions[name]
	}
	c.kind = callKind(slices.Index(kindNames, dimensions["kind"]))
	c.size, _ = strconv.ParseInt(dimensions["size"], 10, 64) // 0 if it is absent
	c.isMarked = dimensions["marked"] == "true"
	c.statesCost = dimensions["states_cost"] == "true"
	for name, at := range map[string]*graph.Position{"agent_id": &c.agent, "template_id": &c.template} {
		if id := dimensions[name]; id != "" && err == nil {
			var rec graph.NodeRecord
			rec, _, err = r.View.NodeByID(id)
			*at = rec.Position
		}
	}
	agent, otherErr := r.nameAt(c.agent)
	c.isAside = dimensions["aside"] == "true" || agent.name == stored.ExtractionService
	return c, cmp.Or(err, otherErr)
}

func totalsIn(d *pb.DailyTotal) *totals {
	read := func(bins map[uint32]int64) (h histogram) {
		for _, index := range slices.Sorted(maps.Keys(bins)) {
			h = append(h, bin{int64(index), bins[index]})
		}
		return h
	}
	t := &totals{durations: read(d.Durations), firstTokens: read(d.FirstTokens)}
	for i, name := range counterNames {
		t.counters[i] = d.Counters[name]
	}
	return t
}

func addTo(d *pb.DailyTotal, hourBucket int64, more *totals) {
	write := func(h histogram) map[uint32]int64 {
		bins := map[uint32]int64{}
		for _, b := range h {
			bins[uint32(b.index)] = b.count
		}
		return bins
	}
	t := totalsIn(d)
	t.add(more, 1)
	d.FirstHour, d.LastHour = min(d.FirstHour, hourBucket), max(d.LastHour, hourBucket)
	d.Durations, d.FirstTokens = write(t.durations), write(t.firstTokens)
	d.Counters = map[string]int64{}
	for i, n := range t.counters {
		if n != 0 {
			d.Counters[counterNames[i]] = n
		}
	}
}

// A fold plans additions to the daily totals.
type fold struct {
	*Reader
	writes *logpb.WriteRecords
	byKey  map[string]*pb.Node
	labels map[scoreLabel]labelUse
}

func (r *Reader) newFold() *fold {
	return &fold{Reader: r, writes: &logpb.WriteRecords{}, byKey: map[string]*pb.Node{}, labels: map[scoreLabel]labelUse{}}
}

func emptyTotal(dimensions map[string]string) *pb.DailyTotal {
	return &pb.DailyTotal{FirstHour: math.MaxInt64, LastHour: math.MinInt64, Dimensions: dimensions}
}

func totalKey(dayBucket int64, dimensions map[string]string) []byte {
	return append(dailyKey(dayBucket), stored.PlainKey(string(graph.Encode(emptyTotal(dimensions))))...)[:graph.LookupKeyBytes]
}

// total returns the planned version of a total. Two concurrent folds may each create one, and readers add both.
func (f *fold) total(dayBucket int64, dimensions map[string]string) (*pb.Node, error) {
	key := totalKey(dayBucket, dimensions)
	if planned := f.byKey[string(key)]; planned != nil {
		return planned, nil
	}
	total := &pb.Node{Id: txn.NewID(), Type: stored.DailyTotalType, Recording: &pb.Recording{
		Keys: [][]byte{key}, Kind: &pb.Recording_DailyTotal{DailyTotal: emptyTotal(dimensions)},
	}}
	write := txn.Create(total)
	for n, err := range stored.Lookup(f.View, key) {
		if err != nil {
			return nil, err
		}
		if n.Type == stored.DailyTotalType {
			total = n.Node
			write = txn.Replace(total)
			f.writes.Nodes = append(f.writes.Nodes, &logpb.NodeCondition{Id: n.Id, Digest: graph.NodeDigest(n.Record)})
			break
		}
	}
	f.writes.Writes = append(f.writes.Writes, write)
	f.byKey[string(key)] = total
	return total, nil
}

// addSession adds the hour rows of a session to the totals. It reads them from the index, or takes paged if the reader
// has no index.
func (f *fold) addSession(ctx context.Context, at graph.Position, paged []hourRow) error {
	var t totals
	add := func(row hourRow) (bool, error) {
		d := decoder{rest: row.key}
		hourBucket := d.ordered()
		c := d.cell()
		if d.err != nil {
			return false, d.err
		}
		if err := t.decode(row.value); err != nil {
			return false, err
		}
		return true, f.addHour(ctx, hourBucket, c, &t)
	}
	if f.Rows != nil {
		return f.eachHourRow(at, add)
	}
	for _, row := range paged {
		if _, err := add(row); err != nil {
			return err
		}
	}
	return nil
}

func (f *fold) addHour(ctx context.Context, hourBucket int64, c cell, t *totals) error {
	dayBucket := bucketOf(hourBucket, day/hour)
	label := scoreLabel{score: c.score, label: c.label}
	use, err := f.useOf(ctx, label)
	if err != nil {
		return err
	}
	if use == freeText {
		c.label = otherLabel
	}
	dimensions, err := f.dimensionsOf(c)
	total, otherErr := f.total(dayBucket, dimensions)
	if err := cmp.Or(err, otherErr); err != nil {
		return err
	}
	if use == sharedLabel {
		stored.AddKey(total, label.sharedKey())
	}
	addTo(total.Recording.GetDailyTotal(), hourBucket, t)
	return nil
}

func (f *fold) addUncounted(s *pb.Session) error {
	total, err := f.total(uncountedDay, map[string]string{"kind": uncountedKind})
	if err == nil {
		addTo(total.Recording.GetDailyTotal(), bucketOf(s.UpdatedAt.AsTime().UnixNano(), hour), new(single(false, 0, false)))
	}
	return err
}

// addDigests adds as many of a session's digests as fit into the command, and returns the others.
func (f *fold) addDigests(at graph.Position) ([]*logpb.RecordWrite, error) {
	digests, err := folded.Digests(f.state, at)
	size := proto.Size(f.writes)
	for i, write := range digests {
		size += proto.Size(write)
		if i == maxDigestNodes || size > maxFoldedBytes {
			return digests[i:], err
		}
		f.writes.Writes = append(f.writes.Writes, write)
	}
	return nil, err
}

// Fold returns the writes that add a session to the daily totals, for the command that deletes it. They are refused if a
// live session is written to meanwhile. later has the digests of a large session that must follow that command.
func (u *Service) Fold(ctx context.Context, sessionID string) (writes *logpb.WriteRecords, later []*logpb.RecordWrite, err error) {
	plan := func(r *Reader, paged []hourRow) error {
		session, at, err := r.sessionByID(sessionID)
		if err != nil {
			return err
		}
		f := r.newFold()
		state, _, err := r.View.Session(at)
		if err != nil {
			return err
		}
		isUncounted, err := lacksRemnants(r.View, at, sessionID)
		if err != nil {
			return err
		}
		if err := f.addSession(ctx, at, paged); err != nil {
			return err
		}
		if proto.Size(f.writes) > maxFoldedBytes {
			f = r.newFold()
			isUncounted = true
		} else {
			later, err = f.addDigests(at)
		}
		if err != nil {
			return err
		}
		writes = f.writes
		if state.State != graph.SessionArchived {
			writes.Sessions = []*logpb.SessionCondition{{Id: sessionID, Updated: state.Updated}}
		}
		if isUncounted {
			return f.addUncounted(session)
		}
		return nil
	}
	err = u.foldFromPage(ctx, sessionID, plan)
	if errors.Is(err, errNeedsIndex) {
		err = u.read(ctx, func(_ *txn.Snapshot, r *Reader) error { return plan(r, nil) })
	}
	return writes, later, err
}
