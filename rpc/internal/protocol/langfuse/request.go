package langfuse

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/timetext"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/gateway"
)

// Limits of a request.
const (
	maxBodyBytes = 16 << 20
	defaultLimit = 50
	maxLimit     = 1000
	maxPage      = 1_000_000
)

// An object is a JSON object.
type object = map[string]any

// A request is what a handler gets.
type request struct {
	sent *gateway.Request
	// ctx is the context for calls.
	ctx       context.Context
	query     url.Values
	variables map[string]string
	// project is the name of the caller's tenant. SDKs derive ids from it, so it must be stable.
	project string
	clock   func() time.Time
	// warnings are those of the lists that were read, or of the spans that were stored.
	warnings []string
	// definitions is nil until a score config is needed.
	definitions *pb.ListScoreDefinitionsResponse
}

// scheduleBatch makes the request wait for its turn before its body is decoded. The handler must call done.
func (r *request) scheduleBatch() (done func()) {
	r.ctx, done = r.sent.ScheduleBatch(r.project)
	return done
}

// hold charges the reply of a call to the request, which keeps it.
func (r *request) hold(reply proto.Message, err error) error {
	if err != nil {
		return err
	}
	return r.sent.Reserve(2 * proto.Size(reply))
}

// memberBytes estimates the memory of an entry of a map, without its texts.
const memberBytes = 128

// keep charges an item to the request, and returns it.
func (r *request) keep(item object) (object, error) {
	return item, r.sent.Reserve(len(message.JSONText(item)) + len(item)*memberBytes)
}

// path returns a variable of the route.
func (r *request) path(name string) string { return r.variables[name] }

// decode reads the body.
func (r *request) decode(into any) error {
	body, err := r.sent.ReadJSON(maxBodyBytes)
	if err != nil {
		return err
	}
	return decodeJSON(body, into)
}

// decodeJSON ignores unknown members. A number in an interface value is a [json.Number].
func decodeJSON(text []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var mismatch *json.UnmarshalTypeError
	switch err := d.Decode(into); {
	case errors.As(err, &mismatch):
		field := cmp.Or(mismatch.Field, "body")
		return graph.Invalidf(strings.ToLower(field[:1])+field[1:], "must not be a JSON %.40s", mismatch.Value)
	case err != nil:
		return graph.Invalidf("body", "is not valid: %v", err)
	case d.More():
		return graph.Invalidf("body", "has more than one JSON value")
	}
	return nil
}

// time returns a query parameter, or nil if it is absent.
func (r *request) time(name string) (*timestamppb.Timestamp, error) {
	return r.parseTime(name, r.query.Get(name))
}

func (r *request) parseTime(name, text string) (*timestamppb.Timestamp, error) {
	// Clients send the year 1 for "no bound", which our lists refuse.
	if t, ok := timetext.ParseAbsolute(text, time.UTC); ok && t.Before(time.Unix(0, math.MinInt64)) {
		return timestamppb.New(time.Unix(0, 0)), nil
	}
	t, err := timetext.Parse(text, r.clock(), time.UTC)
	if err != nil {
		return nil, graph.Invalidf(name, "%v", err)
	}
	return t, nil
}

// A page is the part of a list that a request asks for. Pages are numbered from 1, and a cursor may be such a number.
type page struct{ number, limit int }

func (r *request) page() (page, error) {
	p := page{1, defaultLimit}
	read := func(name string, into *int, most int) (err error) {
		if text := r.query.Get(name); text != "" {
			*into, err = strconv.Atoi(text)
		}
		if err != nil || *into < 1 || *into > most {
			return graph.Invalidf(name, "must be a number from 1 to %d", most)
		}
		return nil
	}
	err := cmp.Or(read("page", &p.number, maxPage), read("cursor", &p.number, maxPage), read("limit", &p.limit, maxLimit))
	return p, err
}

// offset returns the number of items before the page.
func (p page) offset() int { return (p.number - 1) * p.limit }

// end returns the number of items before the next page.
func (p page) end() int { return p.offset() + p.limit }

// reply returns a list with the items of the page, which must not be nil.
func (p page) reply(items any, total int) object {
	return object{"data": items, "meta": p.meta(total)}
}

func (p page) meta(total int) object {
	meta := object{"page": p.number, "limit": p.limit, "totalItems": total, "totalPages": (total + p.limit - 1) / p.limit}
	if total > p.end() {
		meta["cursor"] = strconv.Itoa(p.number + 1)
	}
	return meta
}

// timeOf returns a time as Langfuse writes it, or nil.
func timeOf(t *timestamppb.Timestamp) any {
	if t == nil {
		return nil
	}
	return t.AsTime().Format("2006-01-02T15:04:05.000Z")
}

// orNull returns nil for an empty text.
func orNull(text string) any {
	if text == "" {
		return nil
	}
	return text
}

// jsonValue returns stored text as JSON if it is JSON, as a string otherwise, or nil if it is empty.
func jsonValue(text string) any {
	if json.Valid([]byte(text)) {
		return json.RawMessage(text)
	}
	return orNull(text)
}

func notFound(format string, args ...any) error {
	return &graph.Error{Kind: graph.NotFound, Message: strings.ToValidUTF8(fmt.Sprintf(format, args...), "")}
}

func isNotFound(err error) bool { return errors.Is(err, graph.NotFound) || gateway.IsNotFound(err) }
