package txn

import (
	"cmp"
	"context"
	"iter"
	"maps"

	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
)

// newSessions yields the sessions that a command creates, by id.
func newSessions(c *logpb.Command) iter.Seq2[string, *pb.Session] {
	return func(yield func(string, *pb.Session) bool) {
		if s := c.GetCreateSession().GetSession(); s != nil && !yield(s.Id, s) {
			return
		}
		for _, n := range c.GetImport().GetNodes() {
			if s := n.GetSession(); s != nil && !yield(cmp.Or(s.Id, n.Id), s) {
				return
			}
		}
	}
}

// SentMetadata copies the metadata of the sessions that a command creates, by session id. Call it before the hooks.
func SentMetadata(c *logpb.Command) (sent map[string]map[string]string) {
	for id, s := range newSessions(c) {
		if sent == nil {
			sent = map[string]map[string]string{}
		}
		if _, repeated := sent[id]; !repeated { // the first record creates the session
			sent[id] = maps.Clone(s.Metadata)
		}
	}
	return sent
}

// AddSubjectDigests adds the subject digests of its new sessions to a command that has passed the hooks, before those
// that an import has already.
func (w *Write) AddSubjectDigests(ctx context.Context, c *logpb.Command, sent map[string]map[string]string) error {
	if len(sent) == 0 {
		return nil
	}
	if err := w.engine.AwaitBootstrap(ctx); err != nil {
		return err
	}
	d := subject.Digester{Key: w.engine.Machine.Store().System().Key, Tenant: w.tenant}
	digests := map[string][]byte{}
	for id, s := range newSessions(c) {
		if digests[id] == nil {
			digests[id] = []byte(subject.Join(string(d.Changed(sent[id], s.Metadata)), string(c.GetImport().GetSubjectDigests()[id])))
		}
	}
	if create := c.GetCreateSession(); create != nil {
		create.SubjectDigests = digests[create.Session.Id]
	} else {
		c.GetImport().SubjectDigests = digests
	}
	return nil
}
