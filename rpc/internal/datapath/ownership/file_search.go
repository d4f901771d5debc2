package ownership

// This file finds the records that have a file of a subject, byte for byte. Only a record without a user is listed: another
// user may have the same form or leaflet by herself.

import (
	"maps"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	chat "github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxSampledChunks bounds the chunks that wait. Finding the node of a chunk takes a walk of its session, which they share.
const maxSampledChunks = 256

// hasFiles reports whether any subject has a file.
func (s *quoteScan) hasFiles() bool {
	return slices.ContainsFunc(s.subjects, func(q *quoteFinder) bool { return len(q.files.byID) > 0 })
}

// mayHaveFile reports whether the current record has a sample of a rare file.
func (s *quoteScan) mayHaveFile() bool {
	if !s.hasFiles() {
		return false
	}
	for at := s.filter.next(s.text, 0); at < s.text.phraseCount(); at = s.filter.next(s.text, at+1) {
		hash := s.text.hashAt(at)
		if slices.ContainsFunc(s.subjects, func(q *quoteFinder) bool { return q.files.hasSample(hash) }) {
			return true
		}
	}
	return false
}

// readFilesOf compares the files of the current record, which is live. A chunk has only a part of them, so it waits.
func (s *quoteScan) readFilesOf(n *pb.Node, in *session) {
	switch {
	case n.Type != stored.MediaType && !s.mayHaveFile():
	case n.Type == stored.ChunkType:
		s.sampledChunks[n.Id] = in
		if len(s.sampledChunks) == maxSampledChunks {
			s.readSampledChunks()
		}
	default:
		s.compareFiles(n, in, stored.In(s.reader.st.Graph), s.subjects)
	}
}

// readSampledChunks compares the files of the nodes whose chunks wait.
func (s *quoteScan) readSampledChunks() {
	sessions := map[string]*session{}
	for _, in := range s.sampledChunks {
		sessions[in.id] = in
	}
	isSampled := func(a *pb.Attachment) bool {
		return slices.ContainsFunc(a.ChunkIds, func(id string) bool { return s.sampledChunks[id] != nil })
	}
	for _, id := range slices.Sorted(maps.Keys(sessions)) {
		for n := range s.reader.members(sessions[id], stored.PromptType, stored.ResponseType, stored.ToolType, stored.MessageType) {
			if slices.ContainsFunc(n.GetRecording().GetAttachments(), isSampled) {
				s.compareFiles(n.Node, sessions[id], stored.In(s.reader.st.Graph), s.subjects)
			}
		}
	}
	clear(s.sampledChunks)
}

// compareFiles keeps a record for each subject whose file it has, unless it names a user or is that subject's own.
func (s *quoteScan) compareFiles(n *pb.Node, in *session, read stored.Source, subjects []*quoteFinder) {
	c := candidate{Node: n, session: in, moment: momentOf(n, in)}
	subjects = slices.DeleteFunc(slices.Clone(subjects), func(q *quoteFinder) bool { return len(q.files.byID) == 0 || q.owns(c) })
	isUploadOfItem := n.Type == stored.MediaType && in.id == "" // it goes with its dataset item, which refers to it
	if len(subjects) == 0 || isUploadOfItem {
		return
	}
	ids, err := fileIDs(read, n)
	s.reader.ok(err)
	c.speaker, c.hasUser = s.speakerOf(c)
	for _, q := range subjects {
		found := quote{id: n.Id, sessionID: in.id, kind: n.Type, moment: c.moment}
		for id := range ids {
			if f := q.files.byID[id]; f != nil {
				f.countUse(c)
				found.files = append(found.files, f)
			}
		}
		if !c.hasUser && q.isQuote(found) {
			s.keep(q, found)
		}
	}
}

// countUse notes that a record has a file. A visitor counts only well before the subject, because a call that is made for
// her may have a session key too.
func (f *file) countUse(c candidate) {
	if !f.isCommon && c.speaker != 0 && (c.hasUser || c.isWellBefore(f.sent)) {
		f.isCommon = !f.speakers.add(c.speaker)
	}
}

// fileIDs returns the ids of the files of a record. A span, a memory or a tool may hold one in any form, so each word in
// the characters of base64 counts as a file, and as the id of an upload. Any word may be a URL.
func fileIDs(read stored.Source, n *pb.Node) (map[string]bool, error) {
	ids := map[string]bool{}
	if piece := n.GetRecording().GetMedia(); piece != nil {
		ids[piece.MediaId] = true
		return ids, nil
	}
	parts, err := recorded.FilePartsFrom(read, n)
	if err != nil {
		return nil, err
	}
	texts, err := textsOf(read, n)
	for _, text := range texts {
		for word := range strings.FieldsFuncSeq(text, isOutsideURL) {
			ids[word] = true
		}
		for word := range strings.FieldsFuncSeq(text, isOutsideBase64) {
			if len(word) >= phraseLength {
				ids[word] = true
				parts = append(parts, chat.Part{Data: word})
			}
		}
	}
	for _, p := range parts {
		if data, isInline := p.Bytes(); isInline || p.UploadID() != "" {
			ids[stored.FileID(p, data)] = true
		} else {
			ids[p.Reference()] = true
		}
	}
	return ids, err
}

func isOutsideURL(r rune) bool { return r <= ' ' || strings.ContainsRune(`"'<>\`, r) }

func isOutsideBase64(r rune) bool {
	isAlphanumeric := r < rune(len(asciiLetters)) && asciiLetters[r] != '_'
	return !isAlphanumeric && r != '+' && r != '/' && r != '-' && r != '_'
}

// textsOf returns the whole texts of a record, and the data of a checkpoint.
func textsOf(read stored.Source, n *pb.Node) (texts []string, _ error) {
	r := n.GetRecording()
	texts = append(texts, string(r.GetCheckpoint().GetData()), string(r.GetBlob().GetData()))
	for _, path := range stored.KindOf(n.Type).Text {
		_ = stored.EditValues(n, path, func(text *string) error { // it returns no error
			texts = append(texts, *text)
			return nil
		})
	}
	for _, field := range graph.TextFields() {
		whole, err := read.Attachment(n, field)
		if err != nil {
			return nil, err
		}
		texts = append(texts, whole)
	}
	return texts, nil
}

// dropUploadsOf removes from quotes the uploads that would be erased with work, a set of calls and spans in a session. Those
// are the uploads of a trace that has no other call or span.
func (q *quoteFinder) dropUploadsOf(s *session, work, quotes map[string]bool) {
	gone := maps.Clone(work)
	scoreFinder{q.finder}.addAttached(s, gone)
	for n := range q.members(s, stored.MediaType) {
		if gone[n.Id] {
			delete(quotes, n.Id)
		}
	}
}
