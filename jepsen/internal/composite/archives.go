package composite

import (
	"context"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/check"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/history"
	"github.com/globalbusinessadvisors/llm-memory-graph/jepsen/internal/workload"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// archives is the workload that archives and restores sessions, and sometimes erases one. It has one client, so no
// other client moves these sessions.
type archives struct {
	live, erased []*trackedSession
	// due is the time of the next erasure, and wrote the time of the last write.
	due, wrote time.Time
	// left is true once a session was archived. Until then, an attempt may take the longer of firstTimeout and moveWithin.
	left         bool
	firstTimeout time.Duration
}

// A trackedSession is a session with its texts, which occur nowhere else.
type trackedSession struct {
	id    string
	texts []string
	// away is true if the last successful move archived the session.
	away bool
}

const (
	// The number of live sessions, and the time between erasures. An erasure makes every node rewrite its data.
	archiveSessions, eraseEvery = 6, 15 * time.Second
	// moveWithin bounds one attempt to archive or restore while the vault may fail, and finalMoveWithin one while it is
	// healthy.
	moveWithin, finalMoveWithin = 700 * time.Millisecond, 30 * time.Second
	// timeoutStep is added to the timeout of each attempt until one succeeds: archival is several sequential writes,
	// and on a busy machine each takes 250 ms.
	timeoutStep = 100 * time.Millisecond
	// writeEvery is the longest pause between writes, because availability is checked for each second.
	writeEvery = 250 * time.Millisecond
	// restoreWithin bounds the final restore of all sessions. It is longer than the nodes' backoff from a failed vault.
	restoreWithin = 45 * time.Second
	// pollInterval is the time between checks of whether erasures are done.
	pollInterval = 200 * time.Millisecond
	// textBytes is the number of random bytes in a text.
	textBytes = 24
)

func (s *archives) open(context.Context, *client) error {
	s.due = time.Now().Add(eraseEvery / 3)
	return nil
}

func (s *archives) step(ctx context.Context, c *client) error {
	// Archive first: a run that archived nothing proves nothing.
	if len(s.live) > 0 && !s.left && time.Since(s.wrote) < writeEvery {
		s.firstTimeout = min(s.firstTimeout+timeoutStep, finalMoveWithin)
		_, err := s.move(ctx, c, check.ArchiveAway, s.live[0], max(moveWithin, s.firstTimeout))
		return err
	}
	if len(s.live) < archiveSessions {
		return s.begin(ctx, c)
	}
	at := c.random.IntN(len(s.live))
	k := s.live[at]
	if time.Now().After(s.due) {
		s.due = time.Now().Add(eraseEvery)
		s.live = slices.Delete(s.live, at, at+1)
		s.erased = append(s.erased, k)
		// A retry would be refused, but its text would stay in the log for a while.
		c.undecided = slices.DeleteFunc(c.undecided, func(w call) bool {
			record, ok := w.Value.(check.ArchiveRecord)
			return ok && record.Session == k.id
		})
		_, err := s.move(ctx, c, check.ArchiveErase, k, moveWithin)
		return err
	}
	var err error
	switch n := c.random.IntN(100); {
	case time.Since(s.wrote) > writeEvery:
		here := slices.IndexFunc(s.live, func(k *trackedSession) bool { return !k.away })
		if here < 0 {
			return s.begin(ctx, c)
		}
		err = s.add(ctx, c, s.live[here])
	case n < 40:
		_, err = s.move(ctx, c, check.ArchiveAway, k, moveWithin)
	case n < 70:
		_, err = s.move(ctx, c, check.ArchiveBack, k, moveWithin)
	case n < 95:
		_, err = c.read(ctx, s.readCall(k, "", false))
	default: // the session may be archived: then the write must be refused and have no effect
		err = s.add(ctx, c, k)
	}
	return err
}

// begin creates a session with one record.
func (s *archives) begin(ctx context.Context, c *client) error {
	id, err := c.session(ctx)
	if err != nil {
		return err
	}
	k := &trackedSession{id: id}
	s.live = append(s.live, k)
	return s.add(ctx, c, k)
}

// add adds a record to a session. An archived session may refuse it.
func (s *archives) add(ctx context.Context, c *client, k *trackedSession) error {
	return s.put(ctx, c, check.ArchiveAdd, k, codes.FailedPrecondition)
}

func (s *archives) put(ctx context.Context, c *client, f string, k *trackedSession, refusals ...codes.Code) error {
	record := check.ArchiveRecord{ID: c.unique(), Session: k.id, Text: c.text()}
	k.texts = append(k.texts, record.Text)
	node := promptNode(record.ID, k.id)
	node.GetPrompt().Content = record.Text
	_, err := c.write(ctx, call{
		What:     history.What{F: f, Value: record, RPC: "CreateNode"},
		refusals: refusals,
		do:       send(graph.CreateNode, &pb.CreateNodeRequest{Node: node}),
	})
	s.wrote = time.Now() // after the reply, or slow writes would leave no step for archival
	return err
}

// text returns a unique random text, which compression leaves intact.
func (c *client) text() string {
	var random []byte
	for len(random) < textBytes {
		random = binary.BigEndian.AppendUint64(random, c.random.Uint64())
	}
	return base64.RawURLEncoding.EncodeToString(random)
}

// move makes one attempt to archive, restore or erase a session. It is not retried later, because each such call
// resumes where the previous one stopped.
func (s *archives) move(ctx context.Context, c *client, f string, k *trackedSession, within time.Duration) (answer, error) {
	w := call{
		What: history.What{F: f, Value: k.id, Node: c.node()},
		// The session was never archived, or another move is still in progress.
		refusals: []codes.Code{codes.NotFound, codes.FailedPrecondition, codes.Aborted},
		within:   within,
	}
	switch f {
	case check.ArchiveAway:
		w.RPC, w.over = "Archive", func(ctx context.Context, to grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			return graphgrpc.NewArchiveServiceClient(to).Archive(ctx, &pb.ArchiveSessionRequest{SessionId: k.id}, o...)
		}
	case check.ArchiveBack:
		w.RPC, w.over = "Restore", func(ctx context.Context, to grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			return graphgrpc.NewArchiveServiceClient(to).Restore(ctx, &pb.RestoreSessionRequest{SessionId: k.id}, o...)
		}
	case check.ArchiveErase:
		w.RPC, w.over = "Erase", func(ctx context.Context, to grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
			return graphgrpc.NewErasureServiceClient(to).Erase(ctx, &pb.EraseRequest{SessionId: k.id}, o...)
		}
	default:
		panic("composite: nobody moves a session by " + f)
	}
	pending := c.worker.Call(w.What)
	_, a := c.call(ctx, w.Node, nil, w)
	a.Type = pending.Wrote(history.Reply{Revision: a.revision}, a.err)
	if a.Type == history.OK {
		k.away = f == check.ArchiveAway
		s.left = s.left || k.away
	}
	return a, unexpected(w.What, a.err, w.refusals)
}

// moveUntilDone repeats a move until it succeeds or there is nothing to move.
func (s *archives) moveUntilDone(ctx context.Context, c *client, f string, k *trackedSession) error {
	for {
		a, err := s.move(ctx, c, f, k, finalMoveWithin)
		if err != nil || a.err == nil || status.Code(a.err) == codes.NotFound {
			return err
		}
		if ended := workload.Pause(ctx, pollInterval); ended != nil {
			return fmt.Errorf("%s of session %s: %w: %w", f, k.id, ended, a.err)
		}
	}
}

// readCall returns a query for a session's prompts.
func (s *archives) readCall(k *trackedSession, address string, final bool) call {
	return call{
		What:     history.What{F: check.ArchiveRead, Node: address, RPC: "Query"},
		refusals: []codes.Code{codes.NotFound}, // it was erased
		do: func(ctx context.Context, g graph, o ...grpc.CallOption) (any, error) {
			kind := pb.NodeType_NODE_TYPE_PROMPT
			page, err := g.Query(ctx, &pb.QueryRequest{SessionId: &k.id, NodeType: &kind, Limit: maxPage}, o...)
			seen := check.ArchiveAnswer{Session: k.id, Records: []check.ArchiveRecord{}, Final: final}
			for _, n := range page.GetNodes() {
				seen.Records = append(seen.Records, check.ArchiveRecord{ID: n.GetId(), Session: n.GetSessionId(), Text: n.GetPrompt().GetContent()})
			}
			return seen, err
		},
	}
}

// last restores every session and completes every erasure before it queries the first node.
func (s *archives) last(ctx context.Context, c *client, address string) error {
	if address == c.load.config.Addresses()[0] {
		if len(s.erased) == 0 && len(s.live) > 0 { // a short run must test an erasure too
			s.live, s.erased = s.live[1:], s.live[:1:1]
		}
		// On a slow machine the vault's outages can interrupt every attempt. That archival must now complete.
		if !s.left && len(s.live) > 0 {
			if err := s.moveUntilDone(ctx, c, check.ArchiveAway, s.live[0]); err != nil {
				return err
			}
		}
		if err := errors.Join(s.restoreAll(ctx, c), s.search(ctx, c)); err != nil {
			return err
		}
	}
	for _, k := range slices.Concat(s.live, s.erased) {
		if err := c.ask(ctx, s.readCall(k, address, true)); err != nil {
			return err
		}
	}
	return nil
}

// restoreAll restores all sessions and adds a record to each, because a restored session must accept writes. If one
// cannot be restored, the checker finds it missing in the final reads.
func (s *archives) restoreAll(ctx context.Context, c *client) error {
	within, cancel := context.WithTimeout(ctx, restoreWithin)
	defer cancel()
	for _, k := range s.live {
		err := s.moveUntilDone(within, c, check.ArchiveBack, k)
		if err != nil && within.Err() != nil {
			continue
		}
		if err == nil {
			err = s.put(ctx, c, check.ArchiveLast, k)
		}
		if err == nil {
			err = c.mustDecide(ctx)
		}
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// mustDecide is like decide, but a refusal is an error.
func (c *client) mustDecide(ctx context.Context) error {
	for ; len(c.undecided) > 0; c.undecided = c.undecided[1:] {
		w := c.undecided[0]
		if err := c.until(ctx, w); err != nil {
			return unexpected(w.What, err, nil)
		}
	}
	return nil
}

// search waits until all erasures are done, and searches the disks for remains of the erased sessions.
func (s *archives) search(ctx context.Context, c *client) error {
	traces := check.ArchiveTraces{Erased: []string{}}
	for _, k := range s.erased {
		if err := s.moveUntilDone(ctx, c, check.ArchiveErase, k); err != nil {
			return err
		}
		traces.Erased = append(traces.Erased, k.id)
	}
	for err := c.erasures(ctx); err != nil; err = c.erasures(ctx) {
		if ended := workload.Pause(ctx, pollInterval); ended != nil {
			return fmt.Errorf("wait until all erasures are done: %w: %w", ended, err)
		}
	}
	if c.load.config.Search == nil {
		c.worker.Call(history.What{F: check.ArchiveSearch}).Answered(history.Reply{Value: traces}, nil)
		return nil
	}
	there, err := s.controlSession(ctx, c)
	if err != nil {
		return err
	}
	traces.There = there.id
	pending := c.worker.Call(history.What{F: check.ArchiveSearch})
	err = c.load.search(ctx, append(slices.Clone(s.erased), there), &traces)
	pending.Answered(history.Reply{Value: traces}, err)
	return err
}

// controlSession creates a session that the search must find on every disk. Each node's log has its text, because it
// was just written and every node has returned it. The vault has all of it. These calls are not recorded.
func (s *archives) controlSession(ctx context.Context, c *client) (*trackedSession, error) {
	id, err := c.session(ctx)
	if err != nil {
		return nil, err
	}
	k := &trackedSession{id: id, texts: []string{c.text()}}
	err = c.must(ctx, "AddPrompt", send(graph.AddPrompt, &pb.AddPromptRequest{SessionId: id, Content: k.texts[0]}))
	for _, address := range c.load.config.Addresses() {
		if err == nil {
			err = c.askUnrecorded(ctx, s.readCall(k, address, false))
		}
	}
	if err != nil {
		return nil, err
	}
	return k, c.must(ctx, "Archive", func(ctx context.Context, _ graph, o ...grpc.CallOption) (any, error) {
		to, err := c.load.connect(c.node())
		if err == nil {
			_, err = graphgrpc.NewArchiveServiceClient(to).Archive(ctx, &pb.ArchiveSessionRequest{SessionId: id}, o...)
		}
		return nil, err
	})
}

// askUnrecorded is like ask, but records nothing in the history.
func (c *client) askUnrecorded(ctx context.Context, q call) error {
	for {
		_, a := c.call(ctx, q.Node, nil, q)
		if !isTransient(a.err) {
			return unexpected(q.What, a.err, nil)
		}
		if ended := workload.Pause(ctx, retryDelay); ended != nil {
			return fmt.Errorf("%s: %w: %w", q.RPC, ended, a.err)
		}
	}
}

// erasures returns an error that says what an unfinished erasure waits for, or nil if all have ended.
func (c *client) erasures(ctx context.Context) error {
	list := func(ctx context.Context, to grpc.ClientConnInterface, o ...grpc.CallOption) (any, error) {
		all, err := graphgrpc.NewErasureServiceClient(to).List(ctx, &pb.ListErasuresRequest{}, o...)
		for _, e := range all.GetErasures() {
			if e.GetFinishedAt() == nil {
				return nil, status.Errorf(codes.Unavailable, "erasure %s is %s: %s", e.GetErasureId(), e.GetState(), e.GetProblem())
			}
		}
		return nil, err
	}
	_, a := c.call(ctx, c.node(), nil, call{over: list})
	return a.err
}

// search searches all disks for the sessions' texts and ids.
func (l *Load) search(ctx context.Context, sessions []*trackedSession, into *check.ArchiveTraces) error {
	of := map[string]string{} // session ids, by search string
	var texts, ids []string
	for _, k := range sessions {
		ids = append(ids, k.id)
		texts = append(texts, k.texts...)
		of[k.id] = k.id
		for _, text := range k.texts {
			of[text] = k.id
		}
	}
	disks, err := l.config.Search(ctx, texts, ids)
	into.Files = map[string][]string{}
	for disk, found := range disks {
		into.Disks = append(into.Disks, disk)
		for text, files := range found {
			for _, file := range files {
				into.Files[of[text]] = append(into.Files[of[text]], disk+"/"+file)
			}
		}
	}
	for _, files := range into.Files {
		slices.Sort(files)
	}
	slices.Sort(into.Disks)
	return err
}
