// Package malformed generates invalid requests for every method of the API and for OTLP, and checks the answers.
//
// It calls administrative methods too, so the server must be the test's own. No request has a field for an address
// that the server would contact.
package malformed

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/budget"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/rawcall"
	graphpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// Report counts the requests of a run.
type Report struct {
	Sent, Accepted int
	Codes          map[codes.Code]int
}

// refresh is the number of messages after which the fixture is recreated, because most of it will have been deleted.
const refresh = 100

// Run sends random messages one by one to a server that nothing else uses, and reports each wrong answer.
func Run(ctx context.Context, conn *grpc.ClientConn, seed uint64, messages int, report func(error)) (Report, error) {
	r := newRun(conn)
	for i := 0; i < messages && !budget.Spent(ctx); i++ {
		method := methods()[i%len(methods())]
		var bodies [][]byte
		problem, err := r.check(ctx, method, i, func() ([][]byte, *maker) {
			m := newMaker(seed, uint64(i), r.known.all())
			bodies = m.bodies(method, r.known)
			return bodies, m
		})
		what := fmt.Sprintf("message %d of seed %d, %s %s", i, seed, method.name(), shown(bodies))
		if err != nil {
			return r.report, fmt.Errorf("%s: %w", what, err)
		}
		if problem != nil {
			report(fmt.Errorf("%s: %w", what, problem))
		}
	}
	return r.report, nil
}

type run struct {
	conn   *grpc.ClientConn
	graph  graphgrpc.MemoryGraphServiceClient
	known  fixture
	last   footprint
	report Report
}

func newRun(conn *grpc.ClientConn) *run {
	return &run{conn: conn, graph: rawcall.NewClient(conn), report: Report{Codes: map[codes.Code]int{}}}
}

// bodies returns the messages of one call: one, unless the method accepts a stream.
func (m *maker) bodies(method method, r fixture) [][]byte {
	n := 1
	if method.desc.IsStreamingClient() {
		n = m.IntN(4)
	}
	var all [][]byte
	for range n {
		switch m.IntN(10) {
		case 0:
			all = append(all, m.garbage())
		case 1:
			all = append(all, m.spoil(method.input, m.message(method.input)))
		case 2:
			all = append(all, m.spoil(method.input, m.bend(method, r)))
		case 3, 4, 5:
			all = append(all, m.message(method.input))
		default:
			all = append(all, m.bend(method, r))
		}
	}
	return all
}

// shown formats messages as hex, and truncates large ones. The seed and the number reproduce the rest.
func shown(bodies [][]byte) string {
	const most = 300
	text := ""
	for _, b := range bodies {
		text += fmt.Sprintf("[%d bytes %x] ", len(b), b[:min(most, len(b))])
	}
	return text
}

var errChanged = errors.New("the request was refused and changed the graph")

// A request returns the messages of a call for the current fixture, and the maker of its headers, if any.
type request func() ([][]byte, *maker)

// check sends the request with a number, and returns what the server did wrong as problem. An earlier erasure may change
// the graph in the background, so a change counts only if it happens again on a new fixture.
func (r *run) check(ctx context.Context, method method, number int, next request) (problem, err error) {
	var code codes.Code
	for attempt := range 2 {
		if number%refresh == 0 || attempt > 0 {
			if err := r.learn(ctx); err != nil {
				return nil, err
			}
		}
		code, problem, err = r.try(ctx, method, next)
		if !errors.Is(problem, errChanged) {
			break
		}
	}
	r.report.Sent++
	r.report.Codes[code]++
	r.report.Accepted = r.report.Codes[codes.OK]
	return problem, err
}

func (r *run) try(ctx context.Context, method method, next request) (code codes.Code, problem, err error) {
	bodies, m := next()
	limited, hurried, cancel := m.headers(ctx)
	defer cancel()
	a := method.send(limited, r.conn, bodies...)
	problem = judge(method, bodies, hurried, a)
	if a.code() == codes.DeadlineExceeded {
		return a.code(), problem, r.learn(ctx) // it may still take effect, but before these writes
	}
	before := r.last
	r.last, err = r.footprint(ctx)
	if err != nil {
		return a.code(), nil, err
	}
	if a.err != nil && len(bodies) == 1 && r.last != before { // a stream keeps the messages before the refused one
		problem = errors.Join(problem, fmt.Errorf("%w from %+v to %+v", errChanged, before, r.last))
	}
	if problem != nil {
		problem = fmt.Errorf("%w; the answer: %.500v", problem, a.err)
	}
	return a.code(), problem, nil
}

// footprint is the state that a refused call must not change: the counts, and the last event, whose id has a revision.
type footprint struct {
	nodes, edges, sessions, active int64
	event                          string
}

func (r *run) footprint(ctx context.Context) (footprint, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	counts, err := r.graph.GetMetrics(ctx, &emptypb.Empty{})
	if err != nil {
		return footprint{}, fmt.Errorf("counts: %w", err)
	}
	stream, err := r.graph.StreamEvents(ctx, &graphpb.StreamEventsRequest{})
	if err != nil {
		return footprint{}, fmt.Errorf("last event: %w", err)
	}
	header, err := stream.Header()
	if err != nil || len(header.Get("memory-graph-last-event")) != 1 {
		return footprint{}, fmt.Errorf("last event: headers %v: %w", header, err)
	}
	return footprint{
		counts.GetTotalNodes(), counts.GetTotalEdges(), counts.GetTotalSessions(), counts.GetActiveSessions(),
		header.Get("memory-graph-last-event")[0],
	}, nil
}

// learn creates one record of each kind, and keeps their ids as the fixture.
func (r *run) learn(ctx context.Context) (err error) {
	r.known, err = newFixture(ctx, r.conn)
	if err != nil {
		return err
	}
	r.last, err = r.footprint(ctx)
	r.known["event"] = r.last.event
	return err
}
