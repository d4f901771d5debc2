package embedding

// This file finds the prompts that wait for the local model: those without a vector in the sessions that have a user. A
// session without a user costs one read, however many prompts it has.

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/fsm/store"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

// A promptFinder finds the waiting prompts of one snapshot.
type promptFinder struct {
	view  *store.View
	model uint64
	// withUser caches hasUser by session.
	withUser map[graph.Position]bool
	found    []graph.Position
	// rows counts the sessions and prompts that were read.
	rows int
}

func (j *Job) newPromptFinder(view *store.View) *promptFinder {
	return &promptFinder{view: view, model: j.Client.model, withUser: map[graph.Position]bool{}}
}

func (f *promptFinder) hasUser(session graph.Position) (bool, error) {
	if has, known := f.withUser[session]; known {
		return has, nil
	}
	f.rows++
	n, err := stored.Decode(f.view.NodeAt(session))
	f.withUser[session] = subject.HasUserKey(n.GetSession().GetMetadata())
	return f.withUser[session], err
}

func (f *promptFinder) lacksVector(prompt graph.Position) (bool, error) {
	f.rows++
	v, found, err := f.view.Vector(prompt)
	return err == nil && (!found || v.Model != f.model), err
}

func (f *promptFinder) addPrompt(at graph.Position) error {
	lacks, err := f.lacksVector(at)
	if lacks {
		f.found = append(f.found, at)
	}
	return err
}

func (f *promptFinder) addSession(at graph.Position) error {
	if has, err := f.hasUser(at); err != nil || !has {
		return err
	}
	for e, err := range f.view.Walk(graph.Walk{Session: at, Type: stored.PromptType}) {
		if err == nil {
			err = f.addPrompt(e.Position)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addLinked adds the prompt at the end of a walk's first edge: the one that an answer responds to, or that a prompt
// follows. The job may have skipped it, because only an experiment or the application had sent it until then.
func (f *promptFinder) addLinked(w graph.EdgeWalk) error {
	for e, err := range f.view.Edges(w) {
		if err != nil {
			return err
		}
		return f.addPrompt(e.To)
	}
	return nil
}

// scan adds the prompts of some sessions, and returns the rest of the walk or nil.
func (f *promptFinder) scan(sessions graph.Walk) (*graph.Walk, error) {
	for e, err := range f.view.Walk(sessions) {
		if err == nil {
			err = f.addSession(e.Position)
		}
		if err != nil {
			return nil, err
		}
		if f.rows >= maxScanRows {
			sessions.From = &e.Place
			return &sessions, nil
		}
	}
	return nil, nil
}

// addChange adds the prompts that a change may have left without a vector.
func (f *promptFinder) addChange(c derived.Change) error {
	if c.New == nil {
		return nil
	}
	switch c.New.Type {
	case stored.SessionType:
		return f.addChangedSession(c)
	case stored.PromptType, stored.ResponseType:
		if has, err := f.hasUser(c.New.Session); err != nil || !has {
			return err
		}
		if c.New.Type == stored.PromptType {
			return f.addPrompt(c.Position)
		}
		return f.addLinked(graph.EdgeWalk{Node: c.Position, Type: respondsTo})
	default:
		return nil
	}
}

// addChangedSession adds the prompts of a session that has gained a user. It also adds those of a restored session,
// because they were hidden when they were created.
func (f *promptFinder) addChangedSession(c derived.Change) error {
	n, err := c.New.Node()
	if err != nil {
		return err
	}
	f.withUser[c.Position] = subject.HasUserKey(n.GetSession().GetMetadata())
	if c.Old == nil || !f.withUser[c.Position] {
		return nil
	}
	old, err := c.Old.Node()
	if err != nil {
		return err
	}
	wasSearched := c.Old.State != graph.SessionArchived && subject.HasUserKey(old.GetSession().GetMetadata())
	if wasSearched {
		return nil
	}
	return f.addSession(c.Position)
}

// queuePrompts queues the prompts that some changes of a tenant have left without a vector.
func (j *Job) queuePrompts(tx *derived.Tx, changes []derived.Change) {
	if !j.prompts.isOpen() {
		return
	}
	f := j.newPromptFinder(tx.Snapshot().View(tx.Tenant))
	for _, c := range changes {
		if err := f.addChange(c); err != nil { // the job's scan meets it again, and reports it
			j.prompts.add(tx.Tenant, waitingPrompts{scan: scanOfSessions()})
			break
		}
	}
	j.prompts.add(tx.Tenant, waitingPrompts{positions: f.found})
}

// readIfWaiting returns nil unless a node is a prompt without a vector, in a session with a user.
func (f *promptFinder) readIfWaiting(at graph.Position) (*pb.Node, error) {
	if lacks, err := f.lacksVector(at); err != nil || !lacks {
		return nil, err
	}
	n, err := stored.Decode(f.view.NodeAt(at))
	if err != nil || n.GetPrompt() == nil {
		return nil, err
	}
	if has, err := f.hasUser(n.Record.Session); err != nil || !has {
		return nil, err
	}
	return n.Node, nil
}
