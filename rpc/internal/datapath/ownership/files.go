package ownership

// This file holds the files of a subject for the time of a search. Ada sends a photo of her passport, and the application
// passes it to a moderation call that names no user. That call has none of her words, but the same bytes or URL.

import (
	"cmp"
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	chat "github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	// maxFiles bounds the files of one subject. Further ones count as unsearched.
	maxFiles = 10_000
	// Samples come from the first sampledBytes of a file, which the first piece of an upload has.
	sampledBytes = 256 << 10
	// sampleBytes is enough for a phrase even if many of its characters in base64 are no letters.
	sampleBytes = 96
)

// A file is rare unless it is common: the application's own, or sent by commonSpeakers others.
type file struct {
	// sent is when the subject first had it.
	sent     moment
	speakers speakers
	isCommon bool
}

func isRare(f *file) bool { return !f.isCommon }

// A fileSet has the files of one subject.
type fileSet struct {
	byID map[string]*file
	// bySample has them by samples: phrases of their id and of their base64. So the scan for phrases finds the records that
	// may have a file, and only those are hashed. Both alphabets of base64 give the same phrases.
	bySample map[uint64][]*file
}

// A fileReader reads the files of one subject.
type fileReader struct{ *finder }

// readFiles returns the files of the subject's prompts and answers, and her uploads.
func (f fileReader) readFiles() fileSet {
	set := fileSet{byID: map[string]*file{}, bySample: map[uint64][]*file{}}
	for _, found := range f.All {
		if found.Type != stored.SessionType || !found.Exported() {
			continue
		}
		s := f.session(found.ID)
		if stored.IsEvicted(s.archive) {
			add := withChunks(func(n *pb.Node, read stored.Source) { f.addFiles(set, n, s, read) })
			f.eachMember(s, func(n stored.Node) { add(n.Node) })
			continue
		}
		for n := range f.members(s, stored.PromptType, stored.ResponseType, stored.MessageType, stored.MediaType) {
			f.addFiles(set, n.Node, s, stored.In(f.st.Graph))
		}
	}
	return set
}

// addFiles adds the files of a member of one of the subject's sessions.
func (f fileReader) addFiles(set fileSet, n *pb.Node, in *session, read stored.Source) {
	isInstruction := chat.Role(n.GetRecording().GetRole()).IsInstruction()
	add := func(id string, data []byte) {
		if !set.add(id, data, file{sent: momentOf(n, in), isCommon: isInstruction}) {
			f.Unsearched++
		}
	}
	if piece := n.GetRecording().GetMedia(); piece != nil && piece.Index == 0 {
		add(piece.MediaId, piece.Data)
	}
	if n.Type != stored.PromptType && n.Type != stored.ResponseType && !isInstruction {
		return
	}
	parts, err := recorded.FilePartsFrom(read, n)
	f.ok(err)
	for _, p := range parts {
		_, data, err := p.Read(recorded.Uploads(f.st.Graph))
		if !errors.Is(err, chat.ErrNoFile) {
			f.ok(err)
		}
		if len(data) > 0 || p.UploadID() != "" {
			add(stored.FileID(p, data), data)
		} else if reference := p.Reference(); reference != "" {
			add(reference, nil)
		}
	}
}

// add reports false if the set is full. data is the file or its beginning. It is nil for an upload that is missing, and for
// a file whose id is its URL or a provider's id.
func (set fileSet) add(id string, data []byte, use file) bool {
	known := set.byID[id]
	if known == nil && len(set.byID) == maxFiles {
		return false
	}
	if known == nil {
		known = &use
		set.byID[id] = known
	}
	known.isCommon = known.isCommon || use.isCommon
	if use.sent.time < known.sent.time {
		known.sent = use.sent
	}
	plainID, _, _ := strings.Cut(id, "&") // JSON may escape that character with letters
	for _, text := range append(samplesOf(data), plainID) {
		sample := lettersOf(text)
		if sample.phraseCount() == 0 {
			continue
		}
		hash := sample.hashAt(sample.phraseCount() - 1) // many URLs share their beginning
		if !slices.Contains(set.bySample[hash], known) {
			set.bySample[hash] = append(set.bySample[hash], known)
		}
	}
	return true
}

// samplesOf returns two stretches of a file's base64, because the end of a chunk may cut one. They avoid the header, which
// many files share, unless the file is tiny.
func samplesOf(data []byte) (samples []string) {
	last := max(min(len(data), sampledBytes)-sampleBytes, 0)
	for _, at := range []int{last / 2, last} {
		at -= at % 3 // base64 encodes three bytes at a time
		samples = append(samples, base64.StdEncoding.EncodeToString(data[at:min(at+sampleBytes, len(data))]))
	}
	return samples
}

// hasSample reports whether a phrase is a sample of a rare file.
func (set fileSet) hasSample(hash uint64) bool {
	return slices.ContainsFunc(set.bySample[hash], isRare)
}

// withChunks returns a visitor for the members of an archive that passes each to visit, once its chunks have been read. They
// are in order of creation, so the chunks of a node directly precede it, or follow it if they were added later.
func withChunks(visit func(*pb.Node, stored.Source)) func(*pb.Node) {
	const maxChunks = 2 * graph.MaxContextBytes / graph.MaxContentBytes
	chunks := map[string]*pb.Node{}
	waiting := map[string]*pb.Node{} // by a chunk that each lacks
	read := func(id string) (*pb.Node, error) { return chunks[id], nil }
	return func(n *pb.Node) {
		if n.Type == stored.ChunkType {
			if len(chunks) == maxChunks { // no node has so many, so they are those of interrupted messages
				clear(chunks)
			}
			id := n.Id
			chunks[id] = n
			n = waiting[id]
			delete(waiting, id)
		}
		var ids []string
		for _, a := range n.GetRecording().GetAttachments() {
			ids = append(ids, a.ChunkIds...)
		}
		if at := slices.IndexFunc(ids, func(id string) bool { return chunks[id] == nil }); at >= 0 {
			waiting[ids[at]] = n
			return
		}
		if n != nil {
			n.SessionId = cmp.Or(n.SessionId, n.GetPrompt().GetSessionId()) // an archive has it only once
			visit(n, read)
		}
		for _, id := range ids {
			delete(chunks, id)
		}
	}
}
