// Package usage keeps the rollups behind UsageService as derived data, and answers its queries.
//
// Its rows are a function of the current graph. They hold agents and templates only by position, and only the ranks of
// sessions depend on prices, so a price edit or a rename needs no rebuild. DESIGN.md has the layout, and
// says which files have what.
package usage

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/usage/prices"
)

// format is the version of the rows. Do not raise it: reads would wait for a rebuild (jepsen/e2e/compat/DESIGN.md).
const format = 12

// The kinds of derived rows.
const (
	kindContribution = 0x20 // session, node → contribution
	kindSession      = 0x21 // session → header
	kindSessionHour  = 0x22 // session, hour, cell → totals
	kindHour         = 0x23 // projection, metadata key, hour, cell, metadata value → totals
	kindDay          = 0x24 // the same by UTC day
	kindTerm         = 0x25 // term, ^started, ^session → count
	kindSpanTime     = 0x26 // session, time, node of a span or a score
	kindTime         = 0x27 // class, time, node → session, contribution
	kindRank         = 0x28 // ranking, day, value, node → time
	kindScore        = 0x29 // session, call or 0, score → contribution
	kindScoreTarget  = 0x2a // session, digest of a response id or a trace id, score
	kindTrace        = 0x2b // trace → row
	kindTraceTime    = 0x2c // start, root node → row
	kindTracePart    = 0x2d // trace, part, entry; grouped by trace
	kindTraceTotal   = 0x2e // trace, day, cell → totals; grouped by trace
	kindSessionTrace = 0x2f // session, trace → count
	kindStepTime     = 0x30 // start, node → step
	kindSessionTotal = 0x31 // session → ranks, and totals by rate
	kindSessionRank  = 0x32 // digest of the prices, order, rank, session
	kindCallDay      = 0x33 // key of call metadata, day, value, cell → totals
	kindScoreTime    = 0x34 // name, clock, time, score → session, contribution
	kindInputs       = 0x35 // session, scored call → its id, documents and memories
	kindPassages     = 0x36 // session, message with recalled passages
	kindLate         = 0x3e // day of arrival, day of start → count
	kindTraceHour    = 0x3f // hour, cell with the labels of traces → totals
)

// Widths of buckets, in nanoseconds.
const (
	millisecond = int64(time.Millisecond)
	hour        = int64(time.Hour)
	day         = 24 * hour
)

// bucketOf returns the number of the bucket that holds t.
func bucketOf(t, width int64) int64 {
	if t%width < 0 {
		return t/width - 1
	}
	return t / width
}

// bucketStart returns the first instant of a bucket, limited to what int64 holds.
func bucketStart(bucket, width int64) int64 {
	switch {
	case bucket < math.MinInt64/width:
		return math.MinInt64
	case bucket > math.MaxInt64/width:
		return math.MaxInt64
	}
	return bucket * width
}

// A cell is one combination of the dimensions that every rollup has. tool is empty for model calls.
type cell struct {
	model, tool     string
	agent, template graph.Position
	// tags is a sorted list of texts, encoded so that cells are comparable.
	environment, release, tags string
	// prompt is the managed prompt that the call names. It takes the place of template.
	prompt name
	// A score has the cell of its call, with its own name, label and kind.
	score, label string
	isAside      bool
	application
	outcome
	billing
}

// An application is what the cells of marked nodes have since feature level 6. Other cells keep their earlier encoding.
type application struct {
	isMarked bool
	// requestedModel is empty unless it differs from the model or has a date. See [cell.requested].
	service, requestedModel string
}

// markedFlag is the bit above the kind of an encoded cell that says that an application follows.
const markedFlag = 1 << 6

// An outcome is how a call or a tool invocation ended. failure is the group of its error, and empty unless it failed.
type outcome struct{ finishReason, failure, cacheCause string }

// billing is what the price of a call depends on, apart from its model and day. It is zero for a tool invocation.
type billing struct {
	kind callKind
	// size is the prices.TierSize of the input.
	size        int64
	serviceTier string
	host        string
	statesCost  bool
	media       prices.Media
}

// mediaFlag is the bit above markedFlag, and says that the media of a cell follow its host.
const mediaFlag = 1 << 7

type callKind byte

const (
	chatCall callKind = iota
	embeddingCall
	rerankCall
	callScore
	sessionScore // a score without a call
	otherFailure // a failed span that is no call or tool invocation; its label is its name
	numCallKinds = callScore
)

func (c *cell) setLabels(labels *pb.Labels) {
	var tags []byte
	for _, tag := range slices.Compact(slices.Sorted(slices.Values(labels.GetTags()))) {
		if tag != "" {
			tags = appendText(tags, tag)
		}
	}
	c.environment = labels.GetEnvironment()
	c.release = labels.GetRelease()
	c.tags = string(tags)
}

// setSpanLabels sets the labels and the application of a span.
func (c *cell) setSpanLabels(s *pb.StoredSpan) {
	c.setLabels(s.Labels)
	c.application = application{isMarked: s.Service != nil, service: s.GetService()}
}

// isClientAside reports whether a cell is that of an aside other than extraction's.
func (c *cell) isClientAside() bool {
	return c.isAside && c.environment == stored.ExperimentEnvironment
}

// tagList returns the tags, or the empty tag if there are none.
func (c cell) tagList() (tags []string) {
	for d := (decoder{rest: []byte(c.tags)}); len(d.rest) > 0; {
		tags = append(tags, d.text())
	}
	if tags == nil {
		return []string{""}
	}
	return tags
}

func (c cell) append(b []byte) []byte {
	b = appendNumber(appendNumber(appendText(appendText(b, c.model), c.tool), int64(c.agent)), int64(c.template))
	b = appendText(appendText(appendText(b, c.environment), c.release), c.tags)
	for _, text := range [...]string{c.prompt.name, c.prompt.version, c.score, c.label, c.finishReason, c.failure, c.cacheCause} {
		b = appendText(b, text)
	}
	kind := int64(c.kind) << 2
	if c.isAside {
		kind |= 2
	}
	if c.statesCost {
		kind |= 1
	}
	if c.media != "" {
		kind |= mediaFlag
	}
	if c.isMarked {
		b = appendText(appendText(appendNumber(b, kind|markedFlag), c.service), c.requestedModel)
	} else {
		b = appendNumber(b, kind)
	}
	b = appendText(appendText(appendNumber(b, c.size), c.serviceTier), c.host)
	if c.media != "" {
		b = appendText(b, string(c.media))
	}
	return b
}

// A projection is a rollup's choice of dimensions. Most queries need few, and whole cells can be as many as the calls.
type projection byte

const (
	wholeCells projection = iota
	withoutAgentsAndTemplates
	withoutToolNames
	withOutcomes // not kept for metadata keys
	numProjections
)

func (c cell) project(p projection) cell {
	if p == wholeCells {
		return c
	}
	c.tags = ""
	if c.kind == otherFailure {
		c.label = ""
	}
	if p != withOutcomes {
		c.release = ""
		c.outcome = outcome{}
	}
	if p != withoutToolNames {
		c.agent = 0
		c.template = 0
		c.prompt = name{}
	}
	if p != withoutAgentsAndTemplates && c.tool != "" {
		c.tool = "*"
	}
	return c
}

// appendRollup appends the prefix of the rows of a rollup.
func appendRollup(b []byte, p projection, metadataKey string) []byte {
	return appendText(append(b, byte(p)), metadataKey)
}

func appendText(b []byte, s string) []byte { return append(appendNumber(b, int64(len(s))), s...) }

// appendOrdered appends 8 bytes that sort as n does.
func appendOrdered(b []byte, n int64) []byte {
	return binary.BigEndian.AppendUint64(b, uint64(n)^1<<63)
}

func sessionKey(session graph.Position) []byte { return appendOrdered(nil, int64(session)) }

func nodeKey(session, node graph.Position) []byte {
	return appendOrdered(sessionKey(session), int64(node))
}

func spanTimeKey(session graph.Position, time int64) []byte {
	return appendOrdered(sessionKey(session), time)
}

// appendPlace appends the sort key of a session, so that the newest comes first.
func appendPlace(b []byte, p graph.Place) []byte {
	return appendOrdered(appendOrdered(b, ^p.Time), ^int64(p.Position))
}

// A term is a property under which sessions are indexed. No term is a prefix of another.
type term string

const (
	anySession       term = "*"
	noRemnantsTerm   term = "!"
	continuesTerm    term = ">"
	failureTerm      term = "f"
	otherFailureTerm term = "F"
	dayTermStart     term = "d"
)

func modelTerm(name string) term          { return term(appendText([]byte("m"), name)) }
func toolTerm(name string) term           { return term(appendText([]byte("o"), name)) }
func environmentTerm(name string) term    { return term(appendText([]byte("e"), name)) }
func releaseTerm(name string) term        { return term(appendText([]byte("r"), name)) }
func serviceTerm(name string) term        { return term(appendText([]byte("v"), name)) }
func tagTerm(name string) term            { return term(appendText([]byte("g"), name)) }
func promptTerm(name string) term         { return term(appendText([]byte("p"), name)) }
func scoreTerm(name string) term          { return term(appendText([]byte("s"), name)) }
func unlistedTerm(digest string) term     { return term(appendText([]byte("u"), digest)) }
func agentTerm(at graph.Position) term    { return term(appendNumber([]byte("a"), int64(at))) }
func templateTerm(at graph.Position) term { return term(appendNumber([]byte("t"), int64(at))) }
func dayTerm(bucket int64) term           { return term(appendOrdered([]byte(dayTermStart), bucket)) }

func labelTerm(score, label string) term {
	return term(appendText(appendText([]byte("l"), score), label))
}

// metadataTerm returns the term of a metadata entry. It holds a digest, because an entry may have 16 KiB.
func metadataTerm(key, value string) term {
	sum := sha256.Sum256(append(appendText(nil, key), value...))
	return "k" + term(sum[:16])
}

var errCorrupt = fmt.Errorf("usage row: %w", store.ErrDamaged)

// A decoder reads keys and values. After an error it returns zeros.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) take(n int64) []byte {
	if n < 0 || n > int64(len(d.rest)) {
		d.rest, d.err = nil, errCorrupt
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) number() int64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.rest, d.err = nil, errCorrupt
		return 0
	}
	d.rest = d.rest[size:]
	return int64(n)
}

func (d *decoder) ordered() int64 {
	if b := d.take(8); b != nil {
		return int64(binary.BigEndian.Uint64(b) ^ 1<<63)
	}
	return 0
}

func (d *decoder) text() string { return string(d.take(d.number())) }

func (d *decoder) cell() cell {
	c := cell{model: d.text(), tool: d.text(), agent: graph.Position(d.number()), template: graph.Position(d.number())}
	c.environment = d.text()
	c.release = d.text()
	c.tags = d.text()
	c.prompt = name{d.text(), d.text()}
	c.score = d.text()
	c.label = d.text()
	c.outcome = outcome{d.text(), d.text(), d.text()}
	kind := d.number()
	hasMedia := kind&mediaFlag != 0
	kind &^= mediaFlag
	if kind&markedFlag != 0 {
		kind &^= markedFlag
		c.application = application{isMarked: true, service: d.text(), requestedModel: d.text()}
	}
	if kind < 0 || kind>>2 > int64(otherFailure) {
		kind = 0
		d.rest = nil
		d.err = errCorrupt
	}
	c.isAside = kind&2 != 0
	c.billing = billing{kind: callKind(kind >> 2), statesCost: kind&1 != 0, size: d.number(), serviceTier: d.text(), host: d.text()}
	if hasMedia {
		c.media = prices.Media(d.text())
	}
	return c
}

// histogram appends the next histogram to h.
func (d *decoder) histogram(h histogram) histogram {
	for n := d.number(); n > 0 && d.err == nil; n-- {
		h = append(h, bin{d.number(), d.number()})
	}
	return h
}

// A name is the name of an agent, or the name and version of a template.
type name struct{ name, version string }
