package improve

// This file links imported items to their source calls and traces, so that an erasure finds them.

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	"github.com/globalbusinessadvisors/llm-memory-graph/graph/plural"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/client"
)

// keyRefuseErased is the header by which the server refuses to store an erased item again.
const keyRefuseErased = "memory-graph-refuse-erased"

func isErasedItem(err error) bool { return cli.ReasonOf(status.Convert(err)) == "ITEM_ERASED" }

func hasSource(item *pb.DatasetItem) bool { return item.SourceResponseId+item.SourceTraceId != "" }

// chatDigest identifies an item's line in the format `chat`, whatever its key order and escapes.
func chatDigest(item *pb.DatasetItem) [sha256.Size]byte {
	line := render.CompactJSON(exportedLine(item, "chat"))
	var value any
	if json.Unmarshal([]byte(line), &value) == nil {
		line = render.CompactJSON(value)
	}
	return sha256.Sum256([]byte(line))
}

// findChatSources gives each chat row the source of the oldest stored item that is exported as that row. The format
// has no field for a source, because it is the input of fine-tuning.
func findChatSources(ctx context.Context, c *cli.Call, items []fileItem) error {
	rows := map[[sha256.Size]byte][]fileItem{}
	for _, item := range items {
		if item.isChat && !hasSource(item.DatasetItem) {
			digest := chatDigest(item.DatasetItem)
			rows[digest] = append(rows[digest], item)
		}
	}
	if len(rows) == 0 {
		return nil
	}
	all := &pb.ListDatasetItemsRequest{IncludeArchived: true, AsJson: true, Limit: itemsPerPage}
	for page, err := range client.Pages(ctx, datasets(c).ListItems, all) {
		for _, original := range page.GetItems() {
			if !hasSource(original) {
				continue
			}
			digest := chatDigest(original)
			for _, row := range rows[digest] {
				row.SourceResponseId = original.SourceResponseId
				row.SourceTraceId = original.SourceTraceId
				row.SourceSpanId = original.SourceSpanId
			}
			delete(rows, digest)
		}
		if err != nil || len(rows) == 0 {
			return err
		}
	}
	return nil
}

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
	ctx = metadata.AppendToOutgoingContext(ctx, keyRefuseErased, "true")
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
