package graphcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// eventFlags holds the flags of `events`.
type eventFlags struct {
	follow, fromBeginning bool
	session, after        string
	types                 []string
}

func newEventsCommand(p *cli.Program) *cobra.Command {
	var f eventFlags
	return p.Client(cli.Verb{
		Use: "events", Short: "Print past events, or follow new ones", Args: cobra.NoArgs, Kind: cli.Streaming,
		Long: `Print all retained events in order, up to now. With --follow, print new events until interrupted; if the
server becomes unavailable, the command reconnects without missing or repeating an event. --after starts after
an event that is still retained, or at a time: RFC 3339, "2026-03-01 09:00:00Z", a date, or a duration ago such
as 7d.`,
		Example: `  memory-graph events --session 0196fd1e-8c2f-7a3b-9c55-0d2f4b1c7e11
  memory-graph events --follow --type memory-put --type score-put -o json`,
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&f.follow, "follow", false, "print new events as they occur")
			cmd.Flags().BoolVar(&f.fromBeginning, "from-beginning", false, "with --follow, start from the oldest retained event")
			cmd.Flags().StringVar(&f.session, "session", "", cli.SessionFlagHelp)
			p.AddTimeZoneFlag(cmd.Flags())
			cmd.Flags().StringVar(&f.after, "after", "", "only events after the one with this id, or at or after this time")
			cmd.Flags().StringArrayVar(&f.types, "type", nil, "only events of this type, such as node-created; may be repeated")
			cmd.MarkFlagsMutuallyExclusive("from-beginning", "after")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			req, err := f.request(ctx, c)
			if err != nil {
				return err
			}
			if f.follow {
				return follow(ctx, c, req)
			}
			return pastEvents(ctx, c, req)
		},
	})
}

// An eventQuery is a request, and the filters that the client applies because the API lacks them.
type eventQuery struct {
	*pb.StreamEventsRequest
	since time.Time
	// sessions has the selected ids, or is nil for all. With a sessionKey, otherSessions has those that were found to lack it.
	sessions, otherSessions map[string]bool
	sessionKey              string
	// sessionErr is set if no session has the selected id. A deleted session still has events.
	sessionErr error
}

func (f *eventFlags) request(ctx context.Context, c *cli.Call) (*eventQuery, error) {
	req := &eventQuery{StreamEventsRequest: &pb.StreamEventsRequest{FromBeginning: f.fromBeginning || !f.follow}}
	if since, err := c.ParseTime("after", f.after); err != nil {
		req.AfterEventId = strings.ToLower(f.after)
		req.FromBeginning = false
	} else if since != nil {
		req.since = since.AsTime()
		req.FromBeginning = true
	}
	for _, name := range f.types {
		t, err := cli.ParseEnum[pb.EventType]("event type", "EVENT_TYPE_", pb.EventType_name, name)
		if err != nil {
			return nil, err
		}
		req.EventTypes = append(req.EventTypes, t)
	}
	if f.session == "" {
		return req, nil
	}
	return req, req.selectSessions(ctx, c, f.session)
}

// openPast opens a stream that reaches the newest event, or ends. A filter could hide that event, so the server filters
// only if it confirms that it ends the stream. It cannot select a deleted session, or several.
func openPast(ctx context.Context, c *cli.Call, req *eventQuery) (grpc.ServerStreamingClient[pb.Event], metadata.MD, error) {
	all := &pb.StreamEventsRequest{AfterEventId: req.GetAfterEventId(), FromBeginning: req.GetFromBeginning()}
	narrow := proto.CloneOf(all)
	narrow.EventTypes = req.GetEventTypes()
	if len(req.sessions) == 1 {
		narrow.SessionId = &slices.Collect(maps.Keys(req.sessions))[0]
	}
	if req.sessionErr == nil && !proto.Equal(narrow, all) {
		filtered, cancel := context.WithCancel(metadata.AppendToOutgoingContext(ctx, cli.KeyPastOnly, "true"))
		context.AfterFunc(ctx, cancel) // the stream outlives this function
		stream, header, err := openEvents(filtered, c, narrow)
		if err != nil || len(header.Get(cli.KeyPastOnly)) > 0 {
			return stream, header, err
		}
		cancel()
	}
	return openEvents(ctx, c, all)
}

// openEvents asks for all types of events unless req names some, because the server sends some types only by name.
func openEvents(ctx context.Context, c *cli.Call, req *pb.StreamEventsRequest) (grpc.ServerStreamingClient[pb.Event], metadata.MD, error) {
	if len(req.EventTypes) == 0 {
		req = proto.CloneOf(req)
		for _, number := range slices.Sorted(maps.Keys(pb.EventType_name))[1:] { // the first is UNSPECIFIED
			req.EventTypes = append(req.EventTypes, pb.EventType(number))
		}
	}
	stream, err := c.Graph.StreamEvents(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	header, err := readHeader(c, stream)
	return stream, header, err
}

// pastEvents prints events up to the one that was the newest at the call.
func pastEvents(ctx context.Context, c *cli.Call, req *eventQuery) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, header, err := openPast(ctx, c, req)
	if err != nil {
		return err
	}
	last := header.Get(cli.KeyLastEvent) // the newest event when the stream began; "" if there was none
	if len(last) == 0 {
		// A refused stream has no header; its reason comes with the first read.
		if _, err := stream.Recv(); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		return errors.New("the server did not report its latest event; use --follow")
	}
	known := req.sessionErr == nil
	// Ids of one history sort as text.
	for at := req.GetAfterEventId(); at < last[0]; {
		e, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		at = e.GetId()
		if at > last[0] {
			break
		}
		known = known || payloadOf(e).SessionID == req.GetSessionId()
		if wanted(e, req) {
			if err := printEvent(c, e); err != nil {
				return err
			}
		}
	}
	if known {
		return nil
	}
	if req.GetAfterEventId() == "" {
		return req.sessionErr
	}
	req.warnIfUnknown(c)
	return nil
}

// tooEarly reports whether an event is before the time of --after.
func (q *eventQuery) tooEarly(e *pb.Event) bool { return e.GetTimestamp().AsTime().Before(q.since) }

// wanted reports whether an event passes the filters of the request.
func wanted(e *pb.Event, req *eventQuery) bool {
	if req.tooEarly(e) || len(req.GetEventTypes()) > 0 && !slices.Contains(req.GetEventTypes(), e.GetType()) {
		return false
	}
	return req.sessions == nil || req.sessions[payloadOf(e).SessionID]
}

// follow prints events as they happen, across restarts of the servers, until it is interrupted or time is up.
func follow(ctx context.Context, c *cli.Call, req *eventQuery) error {
	req.warnIfUnknown(c)
	stream, _, err := openEvents(ctx, c, req.StreamEventsRequest)
	if err != nil {
		return err
	}
	for {
		e, err := stream.Recv()
		if errors.Is(err, io.EOF) || ctx.Err() != nil {
			return nil
		}
		if s, _, ok := cli.Remote(err); ok && s.Code() == codes.DeadlineExceeded && c.Timeout > 0 {
			return nil // the server noticed the end of the time a little earlier
		}
		if err != nil {
			return err
		}
		if err := req.testNewSession(ctx, c, e); err != nil && ctx.Err() == nil {
			return err
		}
		if req.tooEarly(e) || req.sessionKey != "" && !wanted(e, req) {
			continue
		}
		if err := printEvent(c, e); err != nil {
			return err
		}
	}
}

// eventPayload holds the parts of a payload that a line shows.
type eventPayload struct {
	NodeID    string `json:"node_id"`
	NodeType  string `json:"node_type"`
	EdgeID    string `json:"edge_id"`
	EdgeType  string `json:"edge_type"`
	From      string `json:"from"`
	To        string `json:"to"`
	SessionID string `json:"session_id"`
	Reason    string `json:"reason"`

	Supersedes  string `json:"supersedes"`
	ScoreID     string `json:"score_id"`
	PromptName  string `json:"prompt_name"`
	Label       string `json:"label"`
	FromVersion int    `json:"from_version"`
	ToVersion   int    `json:"to_version"`
}

func payloadOf(e *pb.Event) eventPayload {
	var p eventPayload
	_ = json.Unmarshal([]byte(e.GetPayload()), &p) // a payload of another shape has nothing to show
	return p
}

// labelChange says what happened to a label. In the payload, 0 stands for no version.
func (p eventPayload) labelChange() string {
	switch {
	case p.FromVersion == 0:
		return fmt.Sprintf("set on version %d", p.ToVersion)
	case p.ToVersion == 0:
		return fmt.Sprintf("removed from version %d", p.FromVersion)
	}
	return fmt.Sprintf("moved from version %d to %d", p.FromVersion, p.ToVersion)
}

// printEvent prints one event.
func printEvent(c *cli.Call, e *pb.Event) error {
	return c.Out.Item(func() ([]byte, error) { return render.EventJSON(e) }, func() string {
		p := payloadOf(e)
		about := ""
		switch {
		case p.EdgeID != "":
			about = fmt.Sprintf("%s %s -> %s", p.EdgeType, p.From, p.To)
		case p.Label != "":
			about = fmt.Sprintf("%s %s: %s", p.PromptName, p.Label, p.labelChange())
		case p.ScoreID != "":
			about = "score " + p.ScoreID
		case p.Supersedes != "":
			about = p.NodeType + " " + p.NodeID + " supersedes " + p.Supersedes
		case p.NodeID != "":
			about = p.NodeType + " " + p.NodeID
		default:
			about = p.Reason
		}
		line := fmt.Sprintf("%s  %s  %-15s  %s  %s", render.Sanitize(e.GetId()), render.Timestamp(e.GetTimestamp()), render.EventTypeName(e.GetType()),
			render.Sanitize(p.SessionID), render.Sanitize(about))
		return strings.TrimRight(line, " ")
	})
}
