package usage

// This file reports the archived sessions whose remnants are missing.

import (
	"cmp"
	"context"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/selection"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// maxLackingRead bounds the sessions without remnants that one reply considers.
const maxLackingRead = 100

// warnings returns the warnings about masked or unlisted values. It adds another if the selection may cover archived
// sessions that lack their remnants.
func (r *Reader) warnings(ctx context.Context, sessionID string, metadata selection.Metadata, from int64) ([]string, error) {
	read, lacking := 0, 0
	visit := func(place graph.Place, s *pb.Session) (bool, error) {
		lacks, err := lacksRemnants(r.View, place.Position, s.Id)
		archive, otherErr := r.View.Archive(place.Position)
		if lacks && stored.IsEvicted(archive) && s.UpdatedAt.AsTime().UnixNano()+hour >= from { // a client's clock may be ahead
			lacking++
		}
		read++
		return read <= maxLackingRead, cmp.Or(err, otherErr)
	}
	var unlisted []string
	var err error
	if sessionID == "" {
		unlisted, err = r.unlistedWarnings(ctx, metadata, from, AllCauses)
		if err != nil {
			return nil, err
		}
		filter := &SessionFilter{labels: []term{noRemnantsTerm}, metadata: metadata, started: allTime, active: allTime}
		err = r.eachSession(ctx, filter, nil, visit)
	} else if s, at, missing := r.sessionByID(sessionID); missing == nil {
		_, err = visit(graph.Place{Position: at}, s)
	}
	all := append(r.lookup.Warnings(), unlisted...)
	number := strconv.Itoa(lacking)
	if read > maxLackingRead {
		number = "over " + strconv.Itoa(maxLackingRead)
	} else if lacking == 0 {
		return all, err
	}
	return append(all, "the result may lack the calls of archived sessions ("+number+") whose facts are only in the "+
		"vault; the job `archival` reads them"), err
}

// ArchivedModel is a [recorded.Annotator]. It keeps the model that a response without a recording takes from its prompt.
func ArchivedModel(v graph.View) recorded.Annotator {
	d := newDeriver(v)
	return func(n stored.Node, kept *pb.Node) error {
		if r := kept.GetResponse(); r.GetMetadata() != nil && n.Recording == nil {
			r.Metadata.Model = cmp.Or(d.cellOf(n.Record.Position, n.Node).model, r.Metadata.Model)
		}
		return d.err
	}
}
