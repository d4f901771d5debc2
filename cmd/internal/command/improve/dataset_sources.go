package improve

// This file links imported items to their source calls and traces, so that an erasure finds them.

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer"
)

func isErasedItem(err error) bool { return cli.ReasonOf(status.Convert(err)) == "ITEM_ERASED" }

func hasSource(item *pb.DatasetItem) bool { return item.SourceResponseId+item.SourceTraceId != "" }

// putItems stores the items that were not erased, warns of missing sources, and returns the number of items whose
// source exists.
func (m *merge) putItems(ctx context.Context, items []fileItem) (linked int, _ error) {
	var missing, erased []string
	defer func() {
		if len(erased) > 0 {
			fmt.Fprintf(m.Stderr, "warning: left out %d of %s, whose item or source was erased (first: %s). "+
				"Remove such rows from the file and its copies\n", len(erased), plural.Count(len(items), "row"), erased[0])
		}
		if len(missing) > 0 {
			fmt.Fprintf(m.Stderr, "warning: the source of %d of %s is not in this cluster (first: %s), and may have been erased. "+
				"They are stored, and an erasure of their user may miss them. If that user was erased, "+
				"delete each with: memory-graph dataset delete DATASET --item ID\n",
				len(missing), plural.Count(len(items), "row"), missing[0])
		}
	}()
	ctx = importer.WithErased(ctx, m.includeErased)
	for _, item := range items {
		namesSource := hasSource(item.DatasetItem)
		found, err := m.putItem(ctx, item)
		switch {
		case isErasedItem(err):
			erased = append(erased, fmt.Sprintf("item %q in %s", item.Id, item.where))
		case err != nil:
			fmt.Fprintf(m.Stderr, "stopped at %s; the rows before it are stored\n", item.where)
			return 0, err
		case found:
			linked++
		case namesSource:
			missing = append(missing, fmt.Sprintf("item %q in %s", item.Id, item.where))
		}
	}
	return linked, nil
}

// putItem stores an item without the sources that the server refuses, and reports whether any of its sources exists.
func (m *merge) putItem(ctx context.Context, row fileItem) (found bool, err error) {
	item := row.DatasetItem
	if m.reduce(row) {
		err = m.put(ctx, item)
	}
	if item.SourceResponseId != "" && status.Code(err) == codes.NotFound {
		item.SourceResponseId = ""
		err = m.put(ctx, item)
	}
	if item.SourceTraceId != "" && cli.ReasonOf(status.Convert(err)) == "SESSION_ERASED" {
		item.SourceTraceId = ""
		err = m.put(ctx, item)
	}
	if err != nil || item.SourceResponseId != "" || item.SourceTraceId == "" {
		return item.SourceResponseId != "", err
	}
	// The server accepts an unknown trace, which may arrive later.
	trace := &pb.GetTraceRequest{TraceId: item.SourceTraceId, PageSize: 1, WithoutContent: true}
	_, err = graphgrpc.NewTraceServiceClient(m.Conn).GetTrace(ctx, trace)
	if status.Code(err) == codes.NotFound {
		return false, nil
	}
	return true, err
}
