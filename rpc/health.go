package rpc

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"google.golang.org/protobuf/types/known/emptypb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
)

// startHealth connects the server to the node's health state, and mounts the probe for load balancers.
func (s *Server) startHealth() {
	s.log.SetServiceChecks(s.serviceChecks)
	s.gateway.Mount("/v1/ready", readOnly(http.HandlerFunc(s.serveBalancerProbe)))
}

// serviceChecks checks the indexes only once the node can read, so that they must cover the log that it had to catch up on.
func (s *Server) serviceChecks() (read, indexes error) {
	if err := s.serving(); err != nil {
		return err, nil
	}
	return nil, s.engine.Indexer.Ready()
}

// electionTime is how long a node without a leader still reports that it serves. Otherwise all nodes would report
// NOT_SERVING during every election, and clients that use health checks would fail instead of waiting.
const electionTime = time.Second

// serving is the read check. It passes if this node is ready, or lost its leader less than electionTime ago.
func (s *Server) serving() error {
	if s.stop.Err() != nil {
		return txn.ErrStopping
	}
	err := s.log.Ready()
	now := int64(time.Since(s.started))
	if err == nil {
		if err := s.engine.CheckServingLevel(); err != nil {
			return err
		}
		if s.engine.ErasureReplayPending() {
			return txn.ErrErasureReplay
		}
		s.served.Store(true)
		s.lostLeader.Store(0)
		return nil
	}
	var log *LogError
	if !errors.As(err, &log) || log.Kind != NoLeader || !s.served.Load() {
		return err
	}
	s.lostLeader.CompareAndSwap(0, now)
	if since := s.lostLeader.Load(); since == 0 || now-since < int64(electionTime) {
		return nil
	}
	return err
}

// ready returns why an orchestrator should not send traffic to this node or restart the next one, or nil. An orchestrator
// has no fallback when all nodes fail, so this ignores the lasting faults that replicas share: a full disk, and an index
// that has failed repeatedly.
func (s *Server) ready() error {
	err, indexes := s.serviceChecks()
	if s.engine.Indexer.Failures.Load() <= 1 {
		err = cmp.Or(err, indexes)
	}
	if err == nil && s.cfg.Awaits != nil {
		return s.cfg.Awaits()
	}
	return err
}

// serveBalancerProbe answers 204 if this node can serve every kind of request, and otherwise 503, or 403 if the query asks
// for it: on a 403 nginx tries the next node without taking this one out of service. The probe bypasses admission, because
// load is not a fault, and gives no cause, because it needs no credential.
func (s *Server) serveBalancerProbe(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	switch unready := r.URL.Query().Get("unready"); {
	case unready != "" && unready != "403" && unready != "503":
		http.Error(w, "unready must be 403 or 503", http.StatusBadRequest)
	case cmp.Or(s.serviceChecks()) == nil && s.log.Writable() == nil:
		w.WriteHeader(http.StatusNoContent)
	case unready == "403":
		w.WriteHeader(http.StatusForbidden)
	default:
		w.WriteHeader(http.StatusServiceUnavailable)
	}
}

// Health reports whether this node can serve.
func (s *Server) Health(context.Context, *emptypb.Empty) (*pb.HealthResponse, error) {
	status := pb.HealthResponse_SERVING
	if s.serving() != nil {
		status = pb.HealthResponse_NOT_SERVING
	}
	return &pb.HealthResponse{
		Status: status, Version: s.cfg.Version, UptimeSeconds: int64(time.Since(s.started) / time.Second),
	}, nil
}
