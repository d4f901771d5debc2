package langfuse

// This file reads sessions. One of Langfuse's is all our sessions with one key.

import (
	"cmp"
	"iter"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func presentSession(s *pb.SessionSummary, project string) object {
	return object{
		"id": s.Metadata[stored.SessionKeyMetadata], "createdAt": timeOf(s.StartedAt), "projectId": project,
		"environment": cmp.Or(cmp.Or(s.Environments...), defaultEnvironment),
	}
}

func (a *API) sessionList(r *request, req *pb.ListSessionSummariesRequest) list[object] {
	present := func(reply *pb.ListSessionSummariesResponse) ([]object, error) {
		return presentEach(reply.Sessions, func(s *pb.SessionSummary) object { return presentSession(s, r.project) }), nil
	}
	return list[object]{present: r.keep, read: func(w window) iter.Seq2[batch[object], error] {
		req.PageToken, req.Limit = w.token, w.limit
		return batches(r, graphgrpc.NewUsageServiceClient(a.conn).ListSessionSummaries, req, present)
	}}
}

// listSessions lists each session key once.
func (a *API) listSessions(r *request) (any, error) {
	f, err := r.filter(presentSession(&pb.SessionSummary{}, ""), "createdAt", "environment")
	if err != nil {
		return nil, err
	}
	req := &pb.ListSessionSummariesRequest{SessionKey: f.take("id")}
	req.After, req.Before = f.takeRange("createdAt")
	seen := map[string]bool{"": true}
	l := a.sessionList(r, req)
	l.accepts = func(o object) (bool, error) {
		key := o["id"].(string)
		if seen[key] || !f.accepts(o) {
			return false, nil
		}
		seen[key] = true
		return true, r.sent.Reserve(len(key) + memberBytes)
	}
	return l.reply(r)
}

func (a *API) getSession(r *request) (any, error) {
	key := r.path("id")
	missing := notFound("Session not found: %.200s", key)
	if key == "" {
		return nil, missing
	}
	found, err := a.sessionList(r, &pb.ListSessionSummariesRequest{SessionKey: key}).all()
	if len(found) == 0 {
		return nil, cmp.Or(err, missing)
	}
	oldest := found[len(found)-1]
	oldest["traces"], err = a.traceList(r, &pb.ListTracesRequest{SessionKey: key, OldestFirst: true}).all()
	return oldest, err
}
