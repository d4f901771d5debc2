package administer

// This file saves the files of a Markdown export in a directory beside it: ada.md has ada-files.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/savedfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/transcript"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// exportedFiles collects the files of a transcript. It downloads them afterwards, because an export must be read quickly.
type exportedFiles struct {
	traces graphgrpc.TraceServiceClient
	// dir is empty for an export to standard output.
	dir  string
	byID map[string]*pb.Media
}

// filesDirectory returns an unused name beside a file, because an existing directory may have another person's files.
func filesDirectory(file string) string {
	stem := strings.TrimSuffix(file, ".gz")
	stem = strings.TrimSuffix(stem, filepath.Ext(stem)) + "-files"
	dir := stem
	for n := 2; ; n++ {
		if _, err := os.Lstat(dir); err != nil {
			return dir
		}
		dir = fmt.Sprint(stem, "-", n)
	}
}

// list returns the files of a message.
func (e *exportedFiles) list(ctx context.Context, nodeID string) (files []transcript.File, _ error) {
	reply, err := e.traces.ListMedia(ctx, &pb.ListMediaRequest{NodeId: nodeID})
	if err != nil {
		return nil, fmt.Errorf("list the files of message %s: %w", nodeID, err)
	}
	for _, m := range reply.Media {
		f := transcript.File{Name: cmp.Or(m.Reference, m.Filename)}
		if m.MediaId != "" {
			e.byID[m.MediaId] = cmp.Or(e.byID[m.MediaId], m)
		}
		isIncluded := m.MediaId != "" && e.dir != ""
		if isIncluded {
			f.Path = path.Join(filepath.Base(e.dir), savedfile.Name(e.byID[m.MediaId]))
			f.IsImage = slices.Contains([]string{"image/png", "image/jpeg", "image/gif", "image/webp"}, m.ContentType)
		}
		files = append(files, f)
	}
	return files, nil
}

// save downloads all files, or none.
func (e *exportedFiles) save(ctx context.Context) error {
	if err := os.Mkdir(e.dir, 0o700); err != nil {
		return fmt.Errorf("create the directory of the export's files: %w", err)
	}
	for _, m := range e.byID {
		if err := savedfile.Save(ctx, e.traces, e.dir, m); err != nil {
			return errors.Join(err, os.RemoveAll(e.dir))
		}
	}
	return nil
}
