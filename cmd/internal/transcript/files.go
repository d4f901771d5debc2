package transcript

// This file links a message to its photos, documents and audio.

import (
	"cmp"
	"encoding/json"
	"net/url"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// A File is a file of a message.
type File struct {
	Name string
	// Path is relative to the transcript, with slashes. It is empty if the file does not come with the transcript.
	Path    string
	IsImage bool
}

// mayHaveFiles spares the lookup for a message of only text and reasoning.
func (w *Writer) mayHaveFiles(n *pb.Node, text string) bool {
	for _, a := range n.GetRecording().GetAttachments() {
		if a.Field == "parts" && !w.hasOnlyTextParts(a.ChunkIds) {
			return true
		}
	}
	return strings.Contains(text, "@@@langfuseMedia:")
}

// hasOnlyTextParts reads the parts of a message from their chunks. It returns false if they are long or unreadable.
func (w *Writer) hasOnlyTextParts(chunkIDs []string) bool {
	if len(chunkIDs) != 1 {
		return false
	}
	type part struct{ Kind string }
	var layout struct{ Parts []part }
	chunk := w.load(w.group.chunks[chunkIDs[0]])
	if err := json.Unmarshal([]byte(chunk.GetRecording().GetText()), &layout); err != nil {
		return false
	}
	return !slices.ContainsFunc(layout.Parts, func(p part) bool { return p.Kind != "text" && p.Kind != "reasoning" })
}

func (w *Writer) files(n *pb.Node, text string) []File {
	if w.FilesOf == nil || w.err != nil || !w.mayHaveFiles(n, text) {
		return nil
	}
	files, err := w.FilesOf(n.Id)
	w.err = cmp.Or(w.err, err)
	return files
}

func (w *Writer) writeFile(f File) {
	target := (&url.URL{Path: f.Path}).EscapedPath()
	target = strings.NewReplacer("(", "%28", ")", "%29", "&", "%26", ":", "%3A").Replace(target)
	switch {
	case f.Path == "":
		w.printf("\nFile, not included: %s\n", inline(f.Name))
	case f.IsImage:
		w.printf("\n[![%s](%s)](%[2]s)\n", inline(f.Name), target)
	default:
		w.printf("\nFile: [%s](%s)\n", inline(f.Name), target)
	}
}
