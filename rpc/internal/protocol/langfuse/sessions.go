package langfuse

// This file reads sessions. One of Langfuse's is all our sessions with one key.

import (
	"cmp"
	"iter"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/mask"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/paging"
)

// sessionID returns Langfuse's id of a session: its key, or our id if the keys of other people may mask alike.
func sessionID(key, id string) string {
	if id != "" && mask.In(key) && !mask.IsToken(key) {
		return id
	}
	return key
}

// selectSession translates Langfuse's id of a session into either a session id or a key. A key may be a UUID too, and wins.
func (a *API) selectSession(r *request, ref string) (id, key string, err error) {
	if _, notUUID := graph.CheckSessionID("sessionId", ref); notUUID != nil {
		return "", ref, nil
	}
	reply, err := graphgrpc.NewUsageServiceClient(a.conn).Resolve(r.ctx, &pb.ResolveRequest{Ref: ref, Kind: "session"})
	if matches := reply.GetMatches(); len(matches) == 1 && matches[0].MatchedBy == "id" {
		return matches[0].Id, "", nil
	}
	return "", ref, err
}

func presentSession(s *pb.SessionSummary, project string) object {
	return object{
		"id": sessionID(s.Metadata[stored.SessionKeyMetadata], s.Id), "createdAt": timeOf(s.StartedAt), "projectId": project,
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
	req := &pb.ListSessionSummariesRequest{}
	if req.SessionId, req.SessionKey, err = a.selectSession(r, f.take("id")); err != nil {
		return nil, err
	}
	req.After, req.Before = f.takeRange("createdAt")
	seen := map[string]bool{"": true}
	l := a.sessionList(r, req)
	if len(f) == 0 && req.SessionId+req.SessionKey == "" {
		l.count = &paging.Count{}
	}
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
	ref := r.path("id")
	missing := notFound("Session not found: %.200s", ref)
	id, key, err := a.selectSession(r, ref)
	if err != nil || ref == "" {
		return nil, cmp.Or(err, missing)
	}
	found, err := a.sessionList(r, &pb.ListSessionSummariesRequest{SessionId: id, SessionKey: key}).all()
	if len(found) == 0 {
		return nil, cmp.Or(err, missing)
	}
	oldest := found[len(found)-1]
	oldest["id"] = ref
	oldest["traces"], err = a.traceList(r, &pb.ListTracesRequest{SessionId: id, SessionKey: key, OldestFirst: true}).all()
	return oldest, err
}
