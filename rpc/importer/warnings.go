package importer

// This file decides which differences between an item and its records deserve a warning.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/formats/agents"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/split"
)

const (
	// A loss is substantial from minLostPercent of an item's text and minLostBytes on.
	minLostPercent, minLostBytes = 15, 30
	// maxWarnings bounds the distinct warnings of a file.
	maxWarnings = 100
)

var (
	// callKeys are members that only a tool call has.
	callKeys = []string{"arguments", "args", "tool_name", "toolName", "function_name", "tool_input", "tool_calls", "toolCalls"}
	// descriptiveKeys hold text about a conversation and not of it. Keys are spelled as by jsonvalue.PlainKey.
	descriptiveKeys = strings.Fields(`title aititle customtitle tags labels headers useragent cwd responseformat logprobs
		citations annotations contentreferences frames attrs reference references groundtruth ideal expected expectedoutput
		expectedanswer traceback stack`)
	// annotationKeys do too, except in members that are named like the text of a message or a tool call.
	annotationKeys = strings.Fields(`name topic subject category url path summary metadata meta info tools function functions
		availabletools toolconfig tooldefinitions`)
	messageKeys = slices.Concat(conversation.ContentKeys, conversation.AnswerKeys, callKeys)
	// dataKeys hold what a user or a tool wrote. Token counts and tool calls in there are data.
	dataKeys = strings.Fields(`content text value parts tools functions observation tooluseresult`)
	// keepsEmptySessions are the formats of programs that also save a session in which nothing was said.
	keepsEmptySessions = []Format{FormatChatGPT, FormatClaudeCode, FormatCodex, FormatCopilotCLI, FormatGeminiCLI, FormatPiMono}
	// omittedKeys are the members that a format's reader knows, and keeps as metadata or omits by design.
	omittedKeys = map[Format]string{
		FormatBFCL:       "initialconfig",
		FormatChatGPT:    "metadata",
		FormatClaudeAI:   "displaycontent summaries",
		FormatClaudeCode: "tooluseresult",
		FormatCodex:      "totaltokenusage replacementhistory",
		FormatCopilotChat: "agent variabledata renderedusermessage renderedglobalcontext edits followups " +
			"invocationmessage pasttensemessage inputstate",
		FormatCopilotCLI: "transformedcontent detailedcontent tooltelemetry intentionsummary",
		FormatGeminiCLI:  "description resultdisplay",
		FormatOpenWebUI:  "followups statushistory",
		FormatTaskmaster: "instructions scenario",
		FormatToolBench:  "trainmessages comparecandidates",
	}
)

// has reports whether any key of the path is in the list.
func (p *keyPath) has(keys []string) bool {
	return slices.ContainsFunc(strings.Split(p.name, "."), func(key string) bool {
		return slices.Contains(keys, jsonvalue.PlainKey(strings.TrimRight(key, "[]")))
	})
}

func (p *keyPath) isDescriptive() bool {
	_, key := jsonvalue.LastKeys(p.name)
	return p.has(descriptiveKeys) || p.has(annotationKeys) && !split.InColumns(key, messageKeys)
}

// A finding is a warning about an item. Those of a file with the same kind are reported once.
type finding struct {
	kind, text, where string
	repeats           int
}

func (v *inventory) findings() (all []finding) {
	add := func(kind, format string, args ...any) {
		all = append(all, finding{kind: format + kind, text: fmt.Sprintf(format, args...)})
	}
	omitted := strings.Fields(omittedKeys[v.format])
	lost, short, lostBytes, total := v.lostText(omitted)
	losesMuch := lostBytes >= minLostBytes && 100*lostBytes >= minLostPercent*total
	manyAreBlank := v.blank > 0 && 4*v.blank >= v.usable
	switch {
	case v.usable+v.blank+lostBytes == 0 && slices.Contains(keepsEmptySessions, v.format):
	case v.usable == 0:
		keys := cmp.Or(heaviest(lost), heaviest(short))
		if keys != "" {
			keys = "; keys that were not understood: " + keys
		}
		add(keys, "no prompt or answer has text%s", keys)
	case losesMuch, lostBytes > 0 && manyAreBlank:
		add(heaviest(lost), "about %d%% of the text is in no prompt, response or tool call, at most in metadata; "+
			"keys that were not understood: %s", max(1, 100*lostBytes/total), heaviest(lost))
	case v.blank >= v.usable && len(short) > 0:
		add("", "%d %s empty; keys that may not have been understood: %s", v.blank,
			plural.Choose(v.blank, "prompt or answer is", "prompts or answers are"), heaviest(short))
	case v.rawAnswers > 0:
		add("", `an answer is an object with a "role" inside, in no known form; it is stored as JSON text`)
	}
	unused, calls := map[*keyPath]int{}, map[*keyPath]int{}
	for _, p := range v.paths {
		irrelevant := p.counts == nil && !p.isCall
		if irrelevant || p.has(dataKeys) || p.has(omitted) {
			continue
		}
		unreadCall := p.isCall && v.calls == 0
		if unreadCall && strings.Contains(p.name, "[]") && !p.isDescriptive() {
			calls[p] = -len(p.name)
		} else if !p.has(callKeys) && v.isUnused(p) {
			unused[p] = len(p.counts)
		}
	}
	if keys := heaviest(unused); keys != "" {
		add(keys, "token counts were not used, so usage and cost lack them: %s", keys)
	}
	if keys := heaviest(calls); keys != "" {
		add(keys, "no tool call was stored; keys that were not understood: %s", keys)
	}
	if v.repeated != "" {
		add("", "tool call %q is stored twice, once without its result: two messages state it", records.CutLong(v.repeated))
	}
	return all
}

// lostText weighs the texts that no record has by their path: those of three words or more, and the short ones.
func (v *inventory) lostText(omitted []string) (lost, short map[*keyPath]int, lostBytes, total int) {
	if v.unmatched == 0 && v.blank == 0 && v.usable > 0 {
		return nil, nil, 0, 0
	}
	lost = map[*keyPath]int{}
	short = map[*keyPath]int{}
	for _, t := range v.texts {
		switch {
		case v.isStored(t):
			total += t.weight
		case t.samples != nil:
			lost[t.path] += t.weight
		default:
			short[t.path] += t.weight
		}
	}
	isKnown := func(p *keyPath, _ int) bool { return p.isDescriptive() || p.has(omitted) }
	maps.DeleteFunc(lost, isKnown)
	maps.DeleteFunc(short, func(p *keyPath, _ int) bool {
		_, key := jsonvalue.LastKeys(p.name)
		isID := jsonvalue.ContainsAny(p.name+".", ".id.", "_id.", "Id.", "ID.", "uuid.")
		if isKnown(p, 0) || isID {
			return true
		}
		return conversation.UsualKeys[key] != "" || split.InColumns(key, conversation.RoleKeys) ||
			jsonvalue.ContainsAny(key, "object", "status", "reason", "version", "fingerprint", "time", "updated")
	})
	for _, weight := range lost {
		lostBytes += weight
	}
	return lost, short, lostBytes, total + lostBytes
}

// isUnused reports whether a quarter of the tokens under a path are in no response. A count that is neither
// input nor output may be a share of those, so it matters only if no count was stored.
func (v *inventory) isUnused(p *keyPath) bool {
	parent, key := jsonvalue.LastKeys(p.name)
	isMain := jsonvalue.ContainsAny(key, "input", "output", "prompt", "completion", "response", "generated",
		"tokensin", "tokensout") &&
		!jsonvalue.ContainsAny(parent+key, "cache", "reasoning", "detail", "audio", "tool")
	var all, unused float64
	for n := range p.counts {
		all += float64(max(n, 1))
		if !v.counts[n] {
			unused += float64(max(n, 1))
		}
	}
	// A reader may have added a small count that the file states apart.
	isIncluded := slices.ContainsFunc(v.totals[1:3], func(stored int64) bool {
		return all <= float64(stored) && float64(stored) <= 1.25*all
	})
	isMissing := unused > 0 && 4*unused >= all && !isIncluded
	matters := isMain || v.totals[0] == 0
	return p.counts[-1] || isMissing && matters
}

// heaviest names the three paths with the most weight.
func heaviest(weights map[*keyPath]int) string {
	paths := slices.SortedFunc(maps.Keys(weights), func(a, b *keyPath) int {
		return cmp.Or(weights[b]-weights[a], strings.Compare(a.name, b.name))
	})
	var names []string
	for _, p := range paths[:min(len(paths), 3)] {
		names = append(names, strconv.Quote(strings.TrimLeft(p.name, ".[]")))
	}
	slices.Sort(names)
	return strings.Join(names, ", ")
}

// observe adds a top-level value of the file to the inventory.
func (r *reader) observe(it *input.Item) {
	isBookkeeping := r.inventory.format == FormatClaudeCode && agents.IsClaudeBookkeeping(it)
	if !r.unchecked && !isBookkeeping {
		r.inventory.addValue(make([]byte, 0, 256), it.Raw, 0)
	}
}

// checkItem ends the inventory of the values that were read since its last call.
func (r *reader) checkItem(where string) {
	v := r.inventory
	r.inventory = newInventory()
	stillBeingWritten := v.usable == 0 && r.source.growing && r.wholeFile
	if r.unchecked || v.sessions == 0 || stillBeingWritten {
		return
	}
	if v.usable == 0 {
		r.emptyItems += int64(v.items)
	}
	for _, f := range v.findings() {
		f.where = where
		r.addFinding(f)
	}
}

func (r *reader) addFinding(f finding) {
	at := slices.IndexFunc(r.findings, func(known finding) bool { return known.kind == f.kind })
	switch {
	case r.strict:
		r.warn(f.where, f.text)
	case at >= 0:
		r.findings[at].repeats++
	case len(r.findings) < maxWarnings:
		r.findings = append(r.findings, f)
	}
}

// reportFindings reports the warnings of the file.
func (r *reader) reportFindings() {
	for _, f := range r.findings {
		if f.repeats > 0 {
			f.text += fmt.Sprintf(" (likewise %d more in this file)", f.repeats)
		}
		if r.warn != nil {
			r.warn(f.where, f.text)
		}
	}
}
