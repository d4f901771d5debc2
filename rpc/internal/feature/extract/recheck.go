package extract

// This file asks the model once more before an answer costs a fact, if that answer may be a mistake.

import (
	"context"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// recheckSeparator follows the id of the first call in the id of the second. A later attempt thereby finds both answers,
// and does not ask a third time.
const recheckSeparator = "-recheck-"

const contradictionNote = `

An earlier answer listed the same statement both as a fact and as something to forget. Decide whether the user really asks ` +
	`to forget it, and put it into only one of the two lists.`

const pinNote = `

An earlier answer would end a pinned memory, which the assistant must otherwise always respect. Name a memory only if the ` +
	`user's words really apply to it.`

// isRecheck reports whether the attempt's next or latest call is the second one about a doubtful answer.
func (a *attempt) isRecheck() bool { return a.recheckNote != "" }

// recheck replaces an answer that contradicts itself, or would end a pinned memory, with a second one. If that call
// fails, the first answer stays.
func (a *attempt) recheck(ctx context.Context) error {
	if a.doubted != nil { // an earlier attempt has recorded both answers
		return a.keepUnconfirmedPins()
	}
	contradicts, pins, err := a.findDoubts()
	if contradicts {
		a.recheckNote += contradictionNote
	}
	if len(pins) > 0 {
		a.recheckNote += pinNote
	}
	if err != nil || !a.isRecheck() {
		return err
	}
	first := a.output
	memories, err := a.memoriesToShow(a.t, a.batch, first.shown, textsAndValues)
	if err != nil {
		return err
	}
	err = a.call(ctx, memories)
	if err == nil {
		a.doubted = &first
		return a.keepUnconfirmedPins()
	}
	a.output = first
	if !a.hasCallFailed(err) {
		return err
	}
	a.warn("the model call " + a.CallId + " has failed, so the doubtful answer that it was to check decides")
	return nil
}

// hasCallFailed reports whether an error of a further call is the call's own, and not caused by a shutdown or the log.
func (a *attempt) hasCallFailed(err error) bool { return refused(err) && a.stop.Err() == nil }

// findDoubts reports whether the answer contradicts itself, and which pinned memories it would forget or supersede.
func (a *attempt) findDoubts() (contradicts bool, pins []string, err error) {
	if len(a.facts)+len(a.requests) == 0 {
		return false, nil, nil
	}
	err = a.t.View(func(st *txn.Snapshot) error {
		nodes := stored.NewCache(st.Graph)
		for _, f := range a.facts {
			if !slices.Contains(a.shown, string(f.Supersedes)) || quoted(a.ownPassages(), f.Quote) == nil {
				continue
			}
			old := stored.Memory(nodes.Node(string(f.Supersedes)))
			if old.GetPinned() && f.mayReplace(old) && !a.session.isPrivate() && normalize(old.Text) != normalize(f.Text) {
				pins = appendNew(pins, old.Id)
			}
		}
		for _, request := range a.requests {
			source := quoted(a.passages, request.Quote)
			rejected, err := a.checkRequest(st, request, source)
			if err != nil {
				return err
			}
			if rejected != nil {
				continue
			}
			named := stored.Memory(nodes.Node(request.MemoryID))
			contradicts = contradicts || a.contradictsFacts(request, source, named)
			if named.GetPinned() {
				pins = appendNew(pins, named.Id)
			}
		}
		return nodes.Err
	})
	return contradicts, pins, err
}

// keepUnconfirmedPins removes from the second answer what would end a pinned memory that the first did not name.
func (a *attempt) keepUnconfirmedPins() error {
	_, pins, err := a.findDoubts()
	for _, id := range pins {
		if a.doubted.names(id) {
			continue
		}
		a.warn("pinned memory " + id + " stays, because only one of the model's two answers would end it")
		a.requests = slices.DeleteFunc(a.requests, func(request forgetRequest) bool { return request.MemoryID == id })
		for i, f := range a.facts {
			if string(f.Supersedes) == id {
				a.facts[i].Supersedes = ""
			}
		}
	}
	return err
}

// names reports whether an answer would forget or supersede a memory.
func (o output) names(id string) bool {
	return slices.ContainsFunc(o.requests, func(request forgetRequest) bool { return request.MemoryID == id }) ||
		slices.ContainsFunc(o.facts, func(f fact) bool { return string(f.Supersedes) == id })
}

// firstCallID returns the id of the batch's latest call that was no recheck.
func (b *batch) firstCallID() string {
	id, _, _ := strings.Cut(b.CallId, recheckSeparator)
	return id
}
