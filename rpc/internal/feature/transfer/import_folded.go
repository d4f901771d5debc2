package transfer

import (
	"context"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record/folded"
)

// markFolded marks the imported records that the daily totals count already.
func (s *Service) markFolded(ctx context.Context, nodes []*pb.Node) error {
	if len(nodes) == 0 {
		return nil
	}
	st, err := s.Engine.OpenCurrentSnapshot(ctx)
	if err != nil {
		return err
	}
	defer st.Close()
	return folded.MarkImported(st, nodes)
}
