package checkpoint

import (
	"cmp"
	"encoding/json"
	"iter"
	"math"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/derived"
)

const (
	// pageBytes ends a page of checkpoints or blobs.
	pageBytes      = 2 << 20
	maxBlobDigests = 4096
)

// A listed is the sort key of a checkpoint in a list. A page token holds the last key of its page as JSON.
type listed struct{ ID, Session, Namespace string }

func (a listed) compare(b listed) int {
	return cmp.Or(strings.Compare(b.ID, a.ID), strings.Compare(a.Session, b.Session), strings.Compare(a.Namespace, b.Namespace))
}

// list returns a page of checkpoints with the records of their tasks. rows is the index that the [Consumer] maintains,
// or nil to list without that index.
func list(snap *txn.Snapshot, rows *derived.Tx, req *pb.ListCheckpointsRequest) (*pb.ListCheckpointsResponse, error) {
	if req.Limit < 0 || req.Limit > maxItems {
		return nil, graph.Invalidf("limit", "is %d, must be 0 to %d", req.Limit, maxItems)
	}
	var after listed
	pages := snap.PageTokens(&pb.ListCheckpointsRequest{}) // a cursor is valid under any filter
	if req.PageToken != "" {
		text, err := pages.VerifyBytes(req.PageToken)
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(text, &after); err != nil {
			return nil, err
		}
	}
	t, reply := newThreadView(snap, threadSession{}), &pb.ListCheckpointsResponse{}
	if req.Thread != "" {
		var err error
		t, err = openThread(snap, req.Thread)
		if err != nil || t.sessionID == "" {
			return reply, err
		}
		reply.Generation = Generation(t.Session)
	}
	limit, bytes := int(cmp.Or(req.Limit, 100)), 0
	for i, c := range t.selectCheckpoints(rows, req, after, limit+1) {
		if i == limit || bytes > pageBytes {
			text, err := json.Marshal(after)
			reply.NextPageToken = pages.SignBytes(text)
			t.err = cmp.Or(t.err, err)
			break
		}
		thread := threadView{reader: t.reader, sessionID: c.Session}
		for _, n := range thread.records(&pb.CheckpointRecord{Namespace: c.Namespace, CheckpointId: c.ID}, true) {
			reply.Records = append(reply.Records, stored.Checkpoint(n))
			bytes += proto.Size(stored.Checkpoint(n))
		}
		after = c
		if !slices.Contains(reply.SessionIds, c.Session) {
			reply.SessionIds = append(reply.SessionIds, c.Session)
		}
	}
	return reply, t.err
}

// selectCheckpoints returns, in order, the checkpoints that match a request and come after a cursor. most limits their
// number.
func (t threadView) selectCheckpoints(rows *derived.Tx, req *pb.ListCheckpointsRequest, after listed, most int) (found []listed) {
	highest := uint64(math.MaxUint64)
	for _, id := range []string{req.CheckpointId, req.Before, after.ID} {
		if id != "" {
			highest = min(highest, rank(id))
		}
	}
	nodes, ranked := t.candidates(rows, req, highest)
	first := func() []listed {
		slices.SortFunc(found, listed.compare)
		return found[:min(len(found), most)]
	}
	for n := range nodes {
		r := stored.Checkpoint(n)
		if ranked && r != nil && rank(r.CheckpointId) < rank(req.CheckpointId) {
			break
		}
		if r == nil || r.TaskId != "" {
			continue
		}
		inOtherNamespace := req.Namespace != nil && r.Namespace != *req.Namespace
		inOtherThread := t.sessionID != "" && n.SessionId != t.sessionID
		if inOtherNamespace || inOtherThread {
			continue
		}
		c := listed{r.CheckpointId, n.SessionId, r.Namespace}
		if ranked && len(found) >= most && rank(c.ID) < rank(found[len(found)-1].ID) {
			break
		}
		hasOtherID := req.CheckpointId != "" && c.ID != req.CheckpointId
		isTooNew := req.Before != "" && c.ID >= req.Before
		isOnEarlierPage := after.ID != "" && c.compare(after) <= 0
		if hasOtherID || isTooNew || isOnEarlierPage {
			continue
		}
		found = append(found, c)
		if len(found) > 2*most {
			found = first()
		}
	}
	return first()
}

// candidates returns a superset of the checkpoints of a request, none of which has a rank above highest. ranked means
// that the nodes come by descending rank.
func (t threadView) candidates(rows *derived.Tx, req *pb.ListCheckpointsRequest, highest uint64) (nodes iter.Seq[*pb.Node], ranked bool) {
	switch {
	case rows != nil:
		return t.each(stored.At(t.view, byRank(rows, t.Position, highest))), true
	case t.sessionID == "" || req.Namespace == nil:
		return t.walk(t.Position, stored.CheckpointType), false
	case req.CheckpointId != "":
		return t.withPrefix(t.taskKey(&pb.CheckpointRecord{Namespace: *req.Namespace, CheckpointId: req.CheckpointId})), false
	}
	from := t.orderKey(*req.Namespace, highest)
	return t.each(stored.At(t.view, t.view.LookupFrom(from[:namespacePrefixBytes], from))), true
}

// getBlobs returns blobs of a thread and, as far as they fit into a page, the blobs that they refer to.
func getBlobs(snap *txn.Snapshot, req *pb.GetCheckpointBlobsRequest) (*pb.GetCheckpointBlobsResponse, error) {
	if len(req.Digests) > maxBlobDigests || slices.ContainsFunc(req.Digests, func(d []byte) bool { return len(d) != graph.LookupKeyBytes }) {
		return nil, graph.Invalidf("digests", "must be at most %d digests of %d bytes", maxBlobDigests, graph.LookupKeyBytes)
	}
	t, err := openThread(snap, req.Thread)
	if err != nil {
		return nil, err
	}
	reply, seen := &pb.GetCheckpointBlobsResponse{SessionId: t.sessionID}, map[string]bool{}
	for queue, bytes := slices.Clone(req.Digests), 0; len(queue) > 0 && bytes <= pageBytes; queue = queue[1:] {
		if seen[string(queue[0])] {
			continue
		}
		b := t.blob(queue[0])
		if b == nil {
			return nil, cmp.Or(t.err, blobMissing(queue[0]))
		}
		reply.Blobs = append(reply.Blobs, b)
		queue = append(queue, b.Refs...)
		bytes += proto.Size(b)
		seen[string(b.Digest)] = true
	}
	return reply, nil
}
