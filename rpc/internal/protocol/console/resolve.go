package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/google/uuid"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// resolve returns the records of a kind that a text refers to, by the first rule that matches any.
func (c *console) resolve(v *visit, kind, ref string) ([]*pb.Reference, error) {
	reply, err := c.usage.Resolve(v.ctx, &pb.ResolveRequest{Ref: ref, Kind: kind})
	matches := reply.GetMatches()
	return slices.DeleteFunc(matches, func(m *pb.Reference) bool { return m.MatchedBy != matches[0].MatchedBy }), err
}

// selectSession adds the parameter `session`, which is an id, the beginning of one, or a key.
func (c *console) selectSession(v *visit, req *pb.UsageRequest) error {
	ref := v.Param("session")
	if ref == "" {
		return nil
	}
	matches, err := c.resolve(v, "session", ref)
	if err != nil {
		return err
	}
	field := &req.SessionKey // also without a match: a score may arrive before its session
	if len(matches) > 0 && matches[0].MatchedBy != "session_key" {
		if len(matches) > 1 {
			return badRequest("The ids of several sessions begin with %.40q. Type more of the id.", ref)
		}
		field = &req.SessionId
		ref = matches[0].Id
	}
	if cmp.Or(*field, ref) != ref {
		return badRequest("The filters name two sessions, %.40q and %.40q. Remove one.", *field, ref)
	}
	*field = ref
	return nil
}

// oneSession returns the id of the session that a text refers to. A whole id need not exist.
func (c *console) oneSession(v *visit, ref string) (string, error) {
	matches, err := c.resolve(v, "session", ref)
	switch {
	case err != nil:
		return "", err
	case len(matches) == 0 && uuid.Validate(ref) == nil:
		return ref, nil
	case len(matches) == 0:
		return "", sessionNotFound(ref)
	case len(matches) > 1:
		return "", badRequest("%.40q names several sessions, such as %s and %s. Use an id.", ref, matches[0].Id, matches[1].Id)
	}
	return matches[0].Id, nil
}

func sessionNotFound(ref string) error {
	return &pageError{http.StatusNotFound, fmt.Sprintf("No session has the id or key %.40q.", ref)}
}

// resolving lets the path of a page name its record by anything that Resolve takes. An id costs no further call. A key with
// several sessions leads to their list.
func (c *console) resolving(kind string, page func(*visit) error) func(*visit) error {
	return func(v *visit) error {
		err := page(v)
		if !hasStatus(err, http.StatusNotFound) && !hasStatus(err, http.StatusBadRequest) {
			return err
		}
		ref := v.r.PathValue("id")
		matches, resolveErr := c.resolve(v, kind, ref)
		switch {
		case len(matches) == 0 && resolveErr == nil && kind == "session": // the page's own error would ask for a UUID
			return sessionNotFound(ref)
		case len(matches) == 0 || matches[0].Id == ref:
			return err
		case len(matches) == 1:
			v.r.SetPathValue("id", matches[0].Id)
			return page(v)
		case matches[0].Kind == "session":
			return v.redirect(v.Base + v.To("sessions", "session", ref))
		}
		return badRequest("%.40q names several records, such as %s and %s. Use an id.", ref, matches[0].Id, matches[1].Id)
	}
}

// resolvingTrace is the page of a trace, which may also be named by one of its calls. A session leads to the list of its traces.
func (c *console) resolvingTrace(v *visit) error {
	err := c.tracePage(v)
	if !hasStatus(err, http.StatusNotFound) {
		return err
	}
	ref := v.r.PathValue("id")
	matches, _ := c.resolve(v, "", ref) // without a match, the page's own error is shown
	if len(matches) == 0 {
		return err
	}
	if matches[0].Kind == "session" {
		return v.redirect(v.Base + v.To("traces", "session", ref))
	}
	n, _ := c.graph.GetNode(v.ctx, &pb.GetNodeRequest{NodeId: matches[0].Id}) // likewise
	if n.GetResponse() == nil {
		return err
	}
	v.r.SetPathValue("id", stored.TraceOrTurnID(n))
	return c.tracePage(v)
}

// traceNamed returns the id of the trace that a search query names, or "".
func (c *console) traceNamed(v *visit, query string) string {
	query = strings.TrimSpace(query)
	if query == "" {
		return ""
	}
	if matches, _ := c.resolve(v, "trace", query); len(matches) > 0 { // on an error, the hits are shown without the link
		return matches[0].Id
	}
	return ""
}
