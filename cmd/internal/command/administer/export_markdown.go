package administer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/transcript"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

// Values of the flag --format.
const (
	formatJSONL    = "jsonl"
	formatMarkdown = "markdown"
)

func (f ExportFlags) checkFormat(table string) error {
	switch {
	case f.format == formatJSONL:
		return nil
	case f.format != formatMarkdown:
		return cli.Usagef("--format %q is unknown; use jsonl or markdown, or --table for Parquet and CSV", f.format)
	case table != "":
		return cli.Usagef("--table takes its format from the file extension, and not from --format")
	case f.user == "" && f.subject == "" && len(f.sessions) == 0:
		return cli.Usagef("--format markdown is for one person: add --user, --subject or --session")
	}
	return nil
}

// writeMarkdown writes an export as a transcript.
func (f ExportFlags) writeMarkdown(ctx context.Context, c *cli.Call, req *pb.ExportRequest, w io.Writer) (done exportTotals, err error) {
	dir := ""
	files := &exportedFiles{traces: graphgrpc.NewTraceServiceClient(c.Conn), byID: map[string]*pb.Media{}}
	if f.hasFile() {
		files.dir = filesDirectory(f.file)
		dir = filepath.Dir(f.file)
	}
	spool, remove, err := temporaryFile(dir, ".memory-graph-session-*")
	if err != nil {
		return done, fmt.Errorf("buffer a session in a temporary file: %w", err)
	}
	defer func() { err = errors.Join(err, remove()) }()
	text := transcript.New(w, spool, "Data of "+cmp.Or(f.user, f.subject, "the selected sessions"))
	text.FilesOf = func(nodeID string) ([]transcript.File, error) { return files.list(ctx, nodeID) }
	done, err = receiveExport(ctx, c, req, func(m *pb.ExportResponse, _ string) error { return text.Add(m.Nodes, m.SharedSessionIds) })
	if err != nil {
		return done, err
	}
	if err := text.Close(); err != nil {
		return done, fmt.Errorf("write the export: %w", err)
	}
	if text.SessionsOmitted > 0 {
		fmt.Fprintf(c.Stderr, "omitted: %s without messages; --format jsonl has spans and checkpoints too\n",
			plural.Count(text.SessionsOmitted, "session"))
	}
	done.summary = fmt.Sprintf("%s, %d %s, %s", plural.Count(text.Conversations, "conversation"),
		text.Memories, plural.Choose(text.Memories, "memory", "memories"), plural.Count(text.Scores, "score"))
	count := plural.Count(len(files.byID), "file")
	switch {
	case len(files.byID) == 0:
	case files.dir == "":
		fmt.Fprintf(c.Stderr, "omitted: %s of messages; with -o FILE they are saved beside it\n", count)
	default:
		done.summary += fmt.Sprintf(", and %s in %s", count, files.dir)
		return done, files.save(ctx)
	}
	return done, nil
}
