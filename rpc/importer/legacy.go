package importer

import (
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"maps"
	"slices"
	"strconv"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/otlp"
)

// Release 0.1.0 derived the id of a session without a key from a mapping version, the SHA-256 of the file and the
// session's index in it. These lists are frozen.
func legacyLogMappings() []string { return []string{"1", "sharegpt/1", "anthropic/1", "gemini/1"} }

func legacyMappings() []string {
	return append(legacyLogMappings(), "claude-code/1", "pi-mono/1", "openhands/1", "who-and-when/1", "oasst/1", "toolbench/1",
		"intercode/1", "taskmaster/1", "inspect-ai/1", "autogen/1", "langfuse/1", "adk/1", "gemini-cli/1")
}

// legacyNote begins the notes about what release 0.1.0 imported.
const legacyNote = "was imported by an earlier release and is left as it is"

// A legacyImport is the part of a file that release 0.1.0 imported.
type legacyImport struct {
	// whole is true if it is the entire file. Otherwise it is the lines before end, to which more were appended.
	whole bool
	end   input.LineOffset
	// source is the import_source of its sessions; empty if there is no such import.
	source string
}

// findLegacyImport looks for sessions that release 0.1.0 made of the file or, for a log, of its first lines. It also
// returns the digest of the file. A file that cannot be read to its end has no such sessions, and no digest.
func findLegacyImport(
	s *records.StoredGraph, source input.File, l input.Layout,
) (found legacyImport, digest string, err error) {
	text, closer, err := source.Text(nil)
	if err != nil {
		return found, "", err
	}
	defer func() { err = errors.Join(err, closer.Close()) }()
	p := &legacyProbe{stored: s}
	sum, at := sha256.New(), input.LineOffset{}
	for more := true; more; {
		part, err := text.ReadSlice('\n')
		sum.Write(part)
		at.Bytes += int64(len(part))
		switch {
		case errors.Is(err, io.EOF):
			more = false
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return found, "", nil // reading the file reports the error
		case err == nil && l.Lines:
			at.Lines++
			if err := p.add(legacyImport{end: at}, hex.EncodeToString(sum.Sum(nil)), legacyLogMappings(), 0); err != nil {
				return found, "", err
			}
		}
	}
	// The first sessions may have been deleted since, so later ones are tried too.
	const minSessionBytes = 16
	digest = hex.EncodeToString(sum.Sum(nil))
	for index := int64(0); index <= at.Bytes/minSessionBytes; index += max(1, index/2) {
		if err := p.add(legacyImport{whole: true}, digest, legacyMappings(), index); err != nil {
			return found, "", err
		}
	}
	err = p.flush()
	return p.found, digest, err
}

// A legacyProbe looks up session ids in batches, and keeps the last candidate that exists.
type legacyProbe struct {
	stored     *records.StoredGraph
	ids        []string
	candidates []legacyImport
	found      legacyImport
}

func (p *legacyProbe) add(candidate legacyImport, digest string, mappings []string, index int64) error {
	if len(p.ids)+len(mappings) > records.LookupBatch {
		if err := p.flush(); err != nil {
			return err
		}
	}
	candidate.source = digest[:16]
	for _, mapping := range mappings {
		p.ids = append(p.ids, records.DeriveID(mapping, "session", digest, strconv.FormatInt(index, 10)))
		p.candidates = append(p.candidates, candidate)
	}
	return nil
}

func (p *legacyProbe) flush() error {
	sessions, err := p.stored.Sessions(p.ids)
	for i, id := range p.ids {
		if sessions[id] != nil {
			p.found = p.candidates[i]
		}
	}
	p.ids, p.candidates = nil, nil
	return err
}

// earlierSessions returns the sessions that earlier releases made of the spans of some graphs. s may be nil.
func earlierSessions(s *records.StoredGraph, graphs []Graph) (map[string]*records.StoredSession, error) {
	if s == nil {
		return nil, nil
	}
	wanted := map[string]bool{}
	all := map[string]*records.StoredSession{}
	for _, g := range graphs {
		for _, e := range g.events {
			for _, id := range e.Earlier {
				wanted[id] = true
			}
		}
	}
	for ids := range slices.Chunk(slices.Collect(maps.Keys(wanted)), batchChats) {
		found, err := s.Sessions(ids)
		if err != nil {
			return nil, err
		}
		maps.Copy(all, found)
	}
	return all, s.Load(all)
}

// splitImported separates the events of the traces that earlier sessions have. It calls found for each such session.
func splitImported(events []records.Event, earlier map[string]*records.StoredSession, found func(id string)) (fresh, known []records.Event) {
	marks := map[string]bool{}
	imported := map[string]bool{}
	seen := map[string]bool{}
	for _, e := range events {
		for _, id := range e.Earlier {
			s := earlier[id]
			if s != nil && (s.Archived || len(s.Nodes) == 0) { // it is archived, so its traces are unknown
				imported[e.Trace] = true
			}
			if s == nil || seen[id] {
				continue
			}
			seen[id] = true
			found(id)
			for _, n := range s.Nodes {
				marks[n.Mark] = true
			}
		}
	}
	if len(seen) == 0 {
		return events, nil
	}
	calls := map[string]*tracepb.Span{}
	for _, e := range events {
		if marks[e.Mark] {
			imported[e.Trace] = true
			calls[otlp.CallID(e.Span)] = e.Span
		}
	}
	delete(calls, "")
	for _, e := range events { // a call that two traces report has the mark of only one
		if !imported[e.Trace] {
			s := calls[otlp.CallID(e.Span)]
			imported[e.Trace] = s != nil && s.StartTimeUnixNano <= e.Span.EndTimeUnixNano &&
				e.Span.StartTimeUnixNano <= s.EndTimeUnixNano
		}
	}
	for _, e := range events {
		if imported[e.Trace] {
			known = append(known, e)
		} else {
			fresh = append(fresh, e)
		}
	}
	return fresh, known
}

// misreadSessions returns the ids that release 0.2.0 gave to the fragments that it made of the current item: an ADK
// session without an application name, or a conversation whose messages are in envelopes (Grok, OpenCode).
func misreadSessions(s *records.Builder, row formatRow, it *input.Item) (ids []string) {
	add := func(identity ...string) { ids = append(ids, records.DeriveID("1", "session", identity...)) }
	if row.name == FormatADK && it.Fields.Either("appName") == nil {
		add(records.ContentIdentity(records.ItemDigest(s.Identities.Text), 0, 0)...)
	}
	if _, isChat := row.format.(conversation.Format); !isChat {
		return ids
	}
	if id := it.Fields.Object("info").Value("id"); id != "" {
		add("key", id, records.Sum([]byte(jsonvalue.Compact(jsonvalue.FirstFields(it.Fields["messages"])["info"]))))
	}
	if conversation.EnvelopeKey(jsonvalue.FirstFields(it.Fields["responses"])) != "" {
		for _, raw := range jsonvalue.Elements(it.Fields["responses"]) {
			add(records.ContentIdentity(records.ItemDigest(raw), 0, 0)...)
		}
	}
	return ids[:min(len(ids), records.LookupBatch)]
}

// skipMisread reports an item of which an earlier release has stored fragments, because importing it would double them.
func (r *reader) skipMisread(row formatRow, it *input.Item) (bool, error) {
	if r.stored == nil {
		return false, nil
	}
	found, err := r.stored.Sessions(misreadSessions(r.out, row, it))
	if len(found) == 0 {
		return false, err
	}
	first := found[slices.Min(slices.Collect(maps.Keys(found)))]
	r.misread, r.unchecked = true, true
	r.problem(it.Where, "%s, although it was misread; to import it anew, first delete session %s and those whose %s is %.16s",
		legacyNote, first.ID, records.SourceKey, cmp.Or(first.Source, r.out.FileDigest()))
	return true, nil
}
