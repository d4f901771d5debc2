package load

import (
	"context"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An acknowledged is a prompt whose write was acknowledged. It takes 28 bytes, because its content can be regenerated.
type acknowledged struct {
	id      id
	session int32
	seed    uint64
}

// A ledger holds one client's acknowledged writes. It has a single writer.
type ledger struct {
	size     int
	sessions []id
	written  []acknowledged
}

// The limit for one BatchGetNodes: a reply has at most 4 MiB.
const (
	maxReadBack      = 1000
	readBackBytes    = 2 << 20
	readBackOverhead = 256
)

// check compares what was read back with what was acknowledged, in its order.
func (l *ledger) check(want []acknowledged, reply []byte) error {
	var got pb.BatchGetNodesResponse
	if err := proto.Unmarshal(reply, &got); err != nil {
		return fmt.Errorf("read back: %w", err)
	}
	if len(got.Nodes) != len(want) {
		return fmt.Errorf("read back: of %d acknowledged prompts from %s on, %d are there", len(want), want[0].id, len(got.Nodes))
	}
	var text []byte
	for i, w := range want {
		n := got.Nodes[i]
		text = appendText(text[:0], w.seed, l.size)
		p := n.GetPrompt()
		switch {
		case n.Id != w.id.String() || p.GetId() != n.Id:
			return fmt.Errorf("read back: %s where %s was acknowledged", n.Id, w.id)
		case p.SessionId != l.sessions[w.session].String():
			return fmt.Errorf("read back: %s is in session %s, not %s", n.Id, p.SessionId, l.sessions[w.session])
		case p.Content != string(text):
			return fmt.Errorf("read back: %s has another content than was written", n.Id)
		}
	}
	return nil
}

// A reader reads the prompts from number at up to end back, part by part.
type reader struct {
	ledger  *ledger
	prompt  func(n int64) acknowledged
	at, end int64
	part    []acknowledged
}

func (r *reader) next(b []byte) (method, []byte) {
	r.part = r.part[:0]
	for i := range min(maxReadBack, max(1, readBackBytes/int64(r.ledger.size+readBackOverhead)), r.end-r.at) {
		r.part = append(r.part, r.prompt(r.at+i))
		b = appendIDField(b, 1, r.part[i].id)
	}
	return methodBatchGet, b
}

func (r *reader) took(reply []byte) error {
	if err := r.ledger.check(r.part, reply); err != nil {
		return err
	}
	r.at += int64(len(r.part))
	return nil
}

func (r *reader) operations() int64 { return int64(len(r.part)) }

func (r *reader) more() bool { return r.at < r.end }

// readBack reads back and compares all acknowledged writes, and returns their number.
func (t *target) readBack(ctx context.Context, ledgers []*ledger) (count int64, err error) {
	var scripts []script
	for _, l := range ledgers {
		if n := int64(len(l.written)); n > 0 {
			scripts = append(scripts, &reader{ledger: l, prompt: func(n int64) acknowledged { return l.written[n] }, end: n})
		}
	}
	const atOnce = 8
	for part := range slices.Chunk(scripts, atOnce) {
		if err := t.exhaust(ctx, part); err != nil {
			return 0, err
		}
	}
	for _, s := range scripts {
		count += s.(*reader).at
	}
	return count, nil
}

func acknowledgedBy(ledgers []*ledger) (count int64) {
	for _, l := range ledgers {
		count += int64(len(l.written))
	}
	return count
}
