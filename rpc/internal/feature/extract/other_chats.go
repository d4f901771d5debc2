package extract

// This file applies a request to forget to the user's older messages that are not extracted yet. Whenever such messages
// are extracted, the request is sent with them. The request itself therefore waits for no other chat, and is not lost
// if that chat is under a legal hold or fails.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/panics"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/subject"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

// The reply to a request waits otherChatsWait for the user's other chats, or 1/otherChatsShare of its deadline if that is longer.
const (
	otherChatsWait  = 2 * time.Second
	otherChatsShare = 15
)

const unseenStatementInstructions = `
If no memory and no message has what the user asks to forget, add one entry whose "memory_id" and "statement" are null.`

const laterRequestInstructions = `

A message marked "from_another_chat" is one in which the user later asked to forget something. List no fact from it. Add an ` +
	`entry to "forget" only if it names what an earlier message or a memory states. A word such as "that" in it refers to its own chat.`

func isFromAnotherChat(p passage) bool { return p.FromAnotherChat }

func (b *batch) hasLaterRequests() bool { return slices.ContainsFunc(b.passages, isFromAnotherChat) }

// ownPassages returns the passages that the batch extracts facts from.
func (b *batch) ownPassages() []passage {
	return slices.DeleteFunc(slices.Clone(b.passages), isFromAnotherChat)
}

// addLaterRequests inserts, in the order of time, the user's accepted requests to forget that are newer than a passage.
func (a *attempt) addLaterRequests(st *txn.Snapshot) error {
	if !a.config.Forget || len(a.passages) == 0 || a.isPage() {
		return nil
	}
	user, err := soleUser(st, a.session.Node.Node)
	if err != nil {
		return err
	}
	requests, err := memory.RequestsToForget(st, user, graph.Time(a.passages[0].prompt))
	if err != nil {
		return err
	}
	withheld := a.Memories.Quarantined(st)
	for _, prompt := range requests {
		if !withheld.Allows(prompt.Id) {
			continue
		}
		text, err := ownWords(st, prompt)
		if err != nil {
			return err
		}
		text = withheld.DocumentsOf(prompt.SessionId).Blank(text)
		refusal, err := a.t.ScreenText(prompt.Node, "extraction", &text)
		if err != nil {
			return err
		}
		if refusal != nil || a.requestBytes+len(text) > maxBatchBytes {
			a.warn("the request to forget in message " + prompt.Id + " is not applied to older messages: it does not fit, or a plugin refuses it")
			continue
		}
		a.insertRequest(passage{Date: dateOf(graph.Time(prompt.Node)), Text: text, FromAnotherChat: true, prompt: prompt.Node})
	}
	return withheld.Err()
}

func (b *batch) insertRequest(request passage) {
	at := slices.IndexFunc(b.passages, func(p passage) bool { return graph.Time(p.prompt) >= graph.Time(request.prompt) })
	if at < 0 {
		at = len(b.passages)
	}
	request.letters = lettersOf(request.Text)
	b.passages = slices.Insert(b.passages, at, request)
	b.requestBytes += len(request.Text)
}

// userName returns the user of a session as it is stored, which may be masked, or "".
func (s *session) userName() (name string) {
	for _, key := range subject.UserKeys() {
		value, _, _ := subject.Split(s.metadata[key])
		name = cmp.Or(name, value)
	}
	return name
}

// findOtherChats returns the other sessions of the user that are neither archived nor private, newest first. Their rule
// may be nil.
func (a *attempt) findOtherChats(ctx context.Context) (chats []dueSession, _ error) {
	name := a.session.userName()
	if name == "" {
		return nil, nil
	}
	read, err := selection.Open(ctx, a.Graph, a.Sessions, selection.Metadata{subject.User: name})
	if err != nil {
		return nil, err
	}
	defer read.Close()
	st := read.State
	user, err := soleUser(st, a.session.Node.Node)
	if err != nil || len(user) == 0 {
		return nil, err
	}
	for n, err := range stored.Walk(read.Scope, graph.Walk{Type: stored.SessionType}) {
		if err != nil {
			return nil, err
		}
		state, _, stateErr := st.Graph.Session(n.Record.Position)
		owner, ownerErr := soleUser(st, n.Node)
		metadata, resolveErr := st.Digester().Resolve(st.Graph, n.Node)
		isPrivate, privateErr := stored.IsPrivateChat(st.Graph, n.Id, n.GetSession())
		if err := cmp.Or(stateErr, ownerErr, resolveErr, privateErr); err != nil {
			return nil, err
		}
		isOwn := len(owner) > 0 && !owner.Differ(user) // the names of other users may be masked alike
		if isOwn && n.Id != a.session.Id && state.State != graph.SessionArchived && !isPrivate {
			matching, _ := ruleFor(a.rules, a.tenantName, st, metadata)
			chats = append(chats, dueSession{id: n.Id, updated: state.Updated, rule: matching, onlyBeforeRequests: true})
		}
	}
	return chats, nil
}

// updatedAfter returns the ids of the chats that may have a message after a time.
func updatedAfter(chats []dueSession, instant int64) (ids []string) {
	for _, chat := range chats {
		if chat.updated > instant {
			ids = append(ids, chat.id)
		}
	}
	return ids
}

// runOf returns the run for a session that a rule matches.
func (x *Extractor) runOf(stop context.Context, tenantName string, d dueSession) *run {
	r := x.newRun(stop, d.id, d.rule.namespace)
	r.tenantName = tenantName
	r.promptName = d.rule.promptName
	r.onlyBeforeRequests = d.onlyBeforeRequests
	return r
}

// awaitOtherChats extracts the older messages of the chats that a request to forget concerns. It continues in the background
// if the reply is due first.
func (r *run) awaitOtherChats(ctx context.Context) {
	if len(r.chatsToRead) == 0 {
		return
	}
	wait := otherChatsWait
	if deadline, limited := ctx.Deadline(); limited {
		left := time.Until(deadline)
		wait = min(max(wait, left/otherChatsShare), left/2)
	}
	done := make(chan error, 1)
	background := txn.ForTenant(r.Stop, txn.TenantOf(ctx))
	r.background.Go(func() {
		err := panics.Catch(func() error { return r.readOtherChats(background) })
		panics.Log(r.Logger, err)
		done <- err
	})
	select {
	case err := <-done:
		if err != nil {
			r.warn("the request to forget reaches older messages only once they can be extracted: " + err.Error())
		}
	case <-time.After(wait):
		r.warn("the request to forget is still being applied to the user's other chats")
	}
}

// readOtherChats returns the last failure. It ends early only if no model call can succeed.
func (r *run) readOtherChats(ctx context.Context) (failure error) {
	for _, chat := range r.chatsToRead {
		other := r.runOf(ctx, r.tenantName, chat)
		var err error
		for more := true; more && ctx.Err() == nil; {
			more, err = other.step(ctx, false)
		}
		if err == nil || errors.Is(err, graph.NotFound) {
			continue
		}
		failure = fmt.Errorf("session %s: %w", chat.id, err)
		r.Logger.Warn("a request to forget has not reached another chat of its user yet", "error", failure)
		if txn.HasReason(err, reasonUnavailable, reasonBudget) {
			break
		}
	}
	return failure
}
