package load

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// promptsPerSession is how many prompts a session of a [Growth] has.
const promptsPerSession = 1000

// A Growth fills an empty server with prompts, and measures the cost of calls at any size. Each prompt is derived from
// its number, so the Growth need not store them. It is not safe for concurrent use.
type Growth struct {
	bench  *bench
	filled int64
	// most is the server's peak observed memory, in bytes.
	most int64
}

// A CallCost is the latency of a call that one client makes repeatedly.
type CallCost struct {
	Call    string  `json:"call"`
	Latency Latency `json:"latency_ms"`
}

// sessionsPage is how many sessions a page of ListSessions has: no more than there are at the smaller size, so that both
// answers are of one length.
const sessionsPage = 10

// growthStreams is how many Import streams fill the server at once.
const growthStreams = 4

// NewGrowth connects to the server. It uses the options' address, size, server, warm-up and duration. The last two
// apply to each call that [Growth.Measure] measures.
func NewGrowth(ctx context.Context, o Options) (*Growth, error) {
	o.Workload = "write"
	o.Clients = growthStreams
	o.Connections = growthStreams
	if _, err := o.fill(); err != nil {
		return nil, err
	}
	g := &Growth{bench: &bench{Options: o}}
	return g, g.Connect(ctx, o.Address, o.Server)
}

// Connect switches to another server on the same data.
func (g *Growth) Connect(ctx context.Context, address string, server Meter) (err error) {
	g.Close()
	g.bench.Address = address
	g.bench.Server = server
	g.bench.target, err = dialTarget(ctx, g.bench.Options, growthStreams)
	return err
}

// Close ends the connections.
func (g *Growth) Close() {
	if g.bench.target != nil {
		g.bench.target.close()
		g.bench.target = nil
	}
}

// RSS returns the server's peak observed memory in bytes, or 0 if it is unknown.
func (g *Growth) RSS() int64 { return g.most }

// The kinds of numbered ids.
const (
	kindSession = iota + 1
	kindPrompt
	kindBelongs
	kindFollows
)

// numbered returns the n-th id of a kind. It is deterministic, and as random as an importer's UUID.
func numbered(kind int, n int64) id {
	var u id
	copy(u[:], appendHash(appendHash(nil, uint64(n)<<8|uint64(kind)), uint64(n)<<8|uint64(kind+64)))
	return u
}

func (g *Growth) prompt(n int64) acknowledged {
	return acknowledged{id: numbered(kindPrompt, n), session: int32(n / promptsPerSession), seed: uint64(n)}
}

// Fill imports sessions of a thousand prompts until the given total is reached. It returns the prompts per second.
func (g *Growth) Fill(ctx context.Context, prompts int64) (perSecond float64, err error) {
	b := g.bench
	first, last := g.filled/promptsPerSession, (prompts+promptsPerSession-1)/promptsPerSession
	if g.filled%promptsPerSession != 0 {
		return 0, fmt.Errorf("%d prompts fill no whole number of sessions of %d", g.filled, promptsPerSession)
	}
	for n := first; n < last; n++ {
		b.sessions = append(b.sessions, numbered(kindSession, n))
	}
	var next atomic.Int64
	next.Store(first)
	errs := make([]error, growthStreams)
	w := b.watch()
	var working sync.WaitGroup
	for i := range growthStreams {
		working.Go(func() { errs[i] = g.fillSessions(ctx, b.target.conns[i], &next, prompts) })
	}
	working.Wait()
	var used Result
	w.stop(&used)
	g.most = max(g.most, used.ServerRSS)
	if err := errors.Join(errs...); err != nil {
		return 0, fmt.Errorf("fill: %w", err)
	}
	perSecond = float64(prompts-g.filled) / used.Seconds
	g.filled = prompts
	return perSecond, nil
}

// fillSessions imports sessions one by one, each with the next free number.
func (g *Growth) fillSessions(ctx context.Context, c *conn, next *atomic.Int64, prompts int64) error {
	im := &growing{ended: make(chan error, 1)}
	s, err := c.open(methodImport, im)
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		session := next.Add(1) - 1
		if session*promptsPerSession >= prompts {
			break
		}
		if err := im.session(s, session, min(promptsPerSession, prompts-session*promptsPerSession), g.bench.Size); errors.Is(err, errEnded) {
			break // end reports the cause
		} else if err != nil {
			return err
		}
	}
	return s.finish(ctx, im.ended)
}

// growing is one stream of a Growth.
type growing struct {
	out   chunk
	ended chan error
}

func (*growing) message([]byte) error { return nil }

func (im *growing) end(err error) { im.ended <- err }

// session sends a session with its prompts.
func (im *growing) session(s *stream, session, prompts int64, size int) error {
	const each = 250 // so that session, prompts and edges are no more than a chunk takes
	start := time.Unix(1_700_000_000, 0)
	u := numbered(kindSession, session)
	first := session * promptsPerSession
	for from := first; from < first+prompts; from += each {
		to := min(from+each, first+prompts)
		im.out.reset(size)
		at := func(n int64) time.Time { return start.Add(time.Duration(n) * time.Millisecond) }
		if from == first {
			im.out.session(u, at(first))
		}
		for n := from; n < to; n++ {
			im.out.prompt(numbered(kindPrompt, n), u, uint64(n), at(n))
		}
		for n := from; n < to; n++ {
			p := numbered(kindPrompt, n)
			im.out.edge(numbered(kindBelongs, n), p, u, pb.EdgeType_EDGE_TYPE_BELONGS_TO, at(n))
			if n > first {
				im.out.edge(numbered(kindFollows, n), p, numbered(kindPrompt, n-1), pb.EdgeType_EDGE_TYPE_FOLLOWS, at(n))
			}
		}
		if err := s.write(im.out.message(), importAhead); err != nil {
			return err
		}
	}
	return nil
}

// Settle waits up to two minutes for the server to become idle.
func (g *Growth) Settle(ctx context.Context) {
	const (
		most = 120 // polls, one per second
		idle = 50 * time.Millisecond
	)
	before := usage(g.bench.Server).CPU
	for range most {
		await(ctx, time.Now().Add(time.Second))
		now := usage(g.bench.Server).CPU
		if ctx.Err() != nil || now-before < idle {
			return
		}
		before = now
	}
}

// Measure times the calls of one client to randomly chosen records.
func (g *Growth) Measure(ctx context.Context) ([]CallCost, error) {
	b := g.bench
	random := b.random()
	pick := func() acknowledged { return g.prompt(random.Int64N(g.filled)) }
	var costs []CallCost
	for _, c := range []struct {
		call   string
		script script
	}{
		{"GetNode", &getter{pick: pick, size: b.Size}},
		{"GetEdges", &edger{pick: pick}},
		{"AddPrompt", b.newWriter()},
		{"Query of a session", &pager{random: random, sessions: b.sessions, limit: pageLimit}},
		{"Query of all", &pager{limit: pageLimit}},
		{"ListSessions", &lister{limit: sessionsPage}},
	} {
		if err := b.measure(ctx, []script{c.script}); err != nil {
			return nil, fmt.Errorf("%s: %w", c.call, err)
		}
		g.most = max(g.most, b.result.ServerRSS)
		costs = append(costs, CallCost{Call: c.call, Latency: b.result.Latency})
	}
	return costs, nil
}

// A Held is the data that a Growth has stored in the server.
type Held struct {
	Nodes, Edges int64
	// Content and IDs are bytes: of all contents, and of the ids of nodes and edges as clients write them.
	Content, IDs int64
}

// Held counts what was written.
func (g *Growth) Held() Held {
	sessions, added := int64(len(g.bench.sessions)), acknowledgedBy(g.bench.ledgers)
	prompts := g.filled + added
	h := Held{Nodes: prompts + sessions, Edges: 2*prompts - sessions}
	h.Content = prompts * int64(g.bench.Size)
	h.IDs = (h.Nodes + h.Edges) * idTextBytes
	return h
}

// ReadBack reads back and compares all acknowledged writes, and returns their number.
func (g *Growth) ReadBack(ctx context.Context) (int64, error) {
	all := &ledger{size: g.bench.Size, sessions: g.bench.sessions}
	var scripts []script
	const parts = 8
	for i := range int64(parts) {
		scripts = append(scripts, &reader{ledger: all, prompt: g.prompt, at: g.filled * i / parts, end: g.filled * (i + 1) / parts})
	}
	if err := g.bench.target.exhaust(ctx, scripts); err != nil {
		return 0, err
	}
	count, err := g.bench.target.readBack(ctx, g.bench.ledgers)
	return g.filled + count, err
}

// Acknowledged is how many prompts the server has acknowledged.
func (g *Growth) Acknowledged() int64 { return g.filled + acknowledgedBy(g.bench.ledgers) }
