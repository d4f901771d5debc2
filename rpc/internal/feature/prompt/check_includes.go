package prompt

// This file refuses the writes after which a labelled version could not include its prompts.

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// checkIncludes checks the labels of this prompt, and those of the others if they may include it.
func (e *edit) checkIncludes() error {
	if err := e.checkLabelled(e.PromptHead); err != nil {
		return err
	}
	if e.node.Node == nil && e.deleted == nil { // a new prompt cannot break another
		return nil
	}
	for n, err := range stored.Walk(e.view, graph.Walk{Type: stored.PromptHeadType}) {
		if other := n.GetRecording().GetPromptHead(); err == nil && other.GetName() != e.Name {
			err = e.checkLabelled(other)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkLabelled refuses the plan if a labelled version would not resolve, unless it had that label and that fault before.
func (e *edit) checkLabelled(h *pb.PromptHead) error {
	for _, l := range h.GetLabels() {
		req := &pb.PromptRequest{Name: h.Name, Label: &l.Label}
		_, fault := getResolved(req, e.planned)
		if fault == nil {
			continue
		}
		if !errors.Is(fault, graph.Precondition) {
			return fault
		}
		before, err := getResolved(req, StoredIn(e.view))
		if err == nil || before.GetVersion() != l.ToVersion {
			message := fmt.Sprintf("this would break version %d of %q, which has the label %q: %v", l.ToVersion, h.Name, l.Label, fault)
			return &graph.Error{Kind: graph.Precondition, Reason: reasonUnresolved, Message: message}
		}
	}
	return nil
}

// getResolved returns nil if a request selects no version.
func getResolved(req *pb.PromptRequest, source Source) (*pb.Prompt, error) {
	p, err := source(req)
	if p == nil || err != nil {
		return nil, err
	}
	return p, Resolve(p, source)
}

// planned is the [Source] of the prompts as they will be after the plan.
func (e *edit) planned(req *pb.PromptRequest) (*pb.Prompt, error) {
	if req.Name == e.Name {
		number := cmp.Or(req.GetVersion(), labelled(e.PromptHead, req.GetLabel()))
		if e.created != nil && number == e.created.Recording.PromptVersion.Number {
			return describe(e.created, e.PromptHead), nil
		}
		req = &pb.PromptRequest{Name: req.Name, Version: &number}
	}
	p, err := StoredIn(e.view)(req)
	if slices.Contains(e.deleted, p.GetId()) {
		return nil, err
	}
	return p, err
}
