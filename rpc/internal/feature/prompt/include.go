package prompt

// This file replaces references to other prompts, which have Langfuse's syntax, with the text of those prompts.

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// Limits of a prompt with the prompts that it includes. The first also bounds the depth.
const (
	maxReferences    = 50
	maxResolvedBytes = 4 << 20
)

const reasonUnresolved = "PROMPT_UNRESOLVED"

// ReferencePattern matches a reference to another prompt. rpc/evaluate/internal/compose has a copy.
var ReferencePattern = regexp.MustCompile(`@@@langfusePrompt:name=([^|\n]{1,256})\|(version|label)=([\w.-]{1,64})@@@`)

// A Source returns the version that a request selects, as it is stored, or nil if there is none.
type Source func(*pb.PromptRequest) (*pb.Prompt, error)

// StoredIn returns the source of the prompts in a snapshot.
func StoredIn(v graph.View) Source {
	return func(req *pb.PromptRequest) (*pb.Prompt, error) {
		p, err := get(v, req)
		if errors.Is(err, graph.NotFound) {
			return nil, nil
		}
		return p, err
	}
}

// Resolve replaces the references in p, which need not be stored, and updates its messages and variables. If a reference
// cannot be replaced, the error is of the kind [graph.Precondition]. An error of the source is returned as it is.
func Resolve(p *pb.Prompt, source Source) error {
	if !ReferencePattern.MatchString(p.Text) {
		return nil
	}
	r := &resolver{source: source}
	text, err := r.expand(p, nil)
	if err != nil {
		return err
	}
	if p.Type == "chat" {
		p.Messages, err = parseMessages(text)
	}
	if err != nil {
		return unresolved([]*pb.Prompt{p}, "other prompts, and is not valid with their text: %v", err)
	}
	p.Text = text
	p.Variables = Variables(text)
	return nil
}

// A resolver counts what one prompt has included so far.
type resolver struct {
	source            Source
	references, bytes int
}

// expand returns the text of p without references. outer has the prompts that led to p, outermost first.
func (r *resolver) expand(p *pb.Prompt, outer []*pb.Prompt) (expanded string, err error) {
	r.bytes += len(p.Text)
	path := append(slices.Clip(outer), p)
	expanded = ReferencePattern.ReplaceAllStringFunc(p.Text, func(reference string) (text string) {
		if err == nil {
			text, err = r.include(reference, path)
		}
		if p.Type == "chat" { // the reference is inside a JSON string
			quoted := jsonText(text)
			return quoted[1 : len(quoted)-1]
		}
		return text
	})
	return expanded, err
}

// include returns the text for a reference in the last prompt of path.
func (r *resolver) include(reference string, path []*pb.Prompt) (string, error) {
	r.references++
	if r.references > maxReferences || r.bytes > maxResolvedBytes {
		return "", unresolved(path[:1], "more than %d prompts or 4 MiB", maxReferences)
	}
	match := ReferencePattern.FindStringSubmatch(reference)
	name, selector, value := match[1], match[2], match[3]
	if path[len(path)-1].Type == "chat" {
		_ = json.Unmarshal([]byte(`"`+name+`"`), &name) // a name that is no JSON string stays as it is
	}
	req := &pb.PromptRequest{Name: name, Label: &value}
	if selector == "version" {
		number, err := strconv.ParseInt(value, 10, 32)
		if err != nil {
			return "", unresolved(path, "%q with the version %q, which is not a whole number", name, value)
		}
		req = &pb.PromptRequest{Name: name, Version: new(int32(number))}
	}
	if checkName("name", name) != nil {
		return "", unresolved(path, "%q, which is not a valid name", name)
	}
	p, err := r.source(req)
	switch {
	case err != nil:
		return "", err
	case p == nil:
		return "", unresolved(path, "%q with the %s %s, which does not exist", name, selector, value)
	case p.Type != "text":
		return "", unresolved(path, "%q, which is not a text prompt", name)
	case slices.ContainsFunc(path, func(outer *pb.Prompt) bool { return outer.Id == p.Id }):
		return "", unresolved(path, "%q, so that prompt includes itself", name)
	}
	return r.expand(p, path)
}

// unresolved returns an error that names the prompts of path, and then what the last of them includes.
func unresolved(path []*pb.Prompt, format string, args ...any) error {
	var message strings.Builder
	fmt.Fprintf(&message, "the prompt %q includes ", path[0].Name)
	for _, p := range path[1:] {
		fmt.Fprintf(&message, "%q, which includes ", p.Name)
	}
	fmt.Fprintf(&message, format, args...)
	return &graph.Error{Kind: graph.Precondition, Reason: reasonUnresolved, Message: message.String()}
}
