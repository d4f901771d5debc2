//test:norace-file

package apitest

// This file erases a user from every OTLP capture. testdata/otlp-users/README.md says how a capture joins.

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// The user with the name ada has the id user-ada, and her texts contain secret-of-ada, which a number may follow.
const (
	userPrefix   = "user-"
	secretPrefix = "secret-of-"
	// guest has texts, but is never named. Her records are in no user's export or erasure.
	guest = "guest"
	// account owns the sender's key or workspace, and has no texts.
	account = "carol"
)

var (
	secretPattern = regexp.MustCompile(secretPrefix + `([a-z]+)(?:-[0-9]+)?`)
	captureFile   = regexp.MustCompile(`\.pb$|\.(traces|logs|ingestion)\.json$`)
)

func TestAnErasureTakesOneUserOfEachCapture(t *testing.T) {
	t.Parallel()
	for name, files := range findCaptures(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			requests := readRequests(t, files)
			users := slices.DeleteFunc(usersIn(requests), func(user string) bool { return user == guest })
			if len(users) == 0 {
				wantErasureOf(t, "ada", copyForTwoUsers(t, requests))
				return
			}
			if len(users) == 1 {
				t.Fatalf("only %s has texts, but an erasure must spare somebody", users[0])
			}
			for i, order := range ordersOf(requests, 2*len(users)) {
				user := users[i%len(users)]
				t.Run(fmt.Sprintf("order %d erases %s", i, user), func(t *testing.T) { wantErasureOf(t, user, order) })
			}
		})
	}
}

// findCaptures returns the files of each capture below rpc, or below MEMORY_GRAPH_CAPTURES if that is set. The numbered
// files of a directory are one capture, and any other file is one of its own.
func findCaptures(t *testing.T) map[string][]string {
	root := cmp.Or(os.Getenv("MEMORY_GRAPH_CAPTURES"), "../..")
	found := map[string][]string{}
	err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !captureFile.MatchString(path) {
			return err
		}
		name := strings.TrimPrefix(path, root+"/")
		if first := entry.Name()[0]; '0' <= first && first <= '9' {
			name = filepath.Dir(name)
		}
		if _, short, ok := strings.Cut(name, "testdata/"); ok {
			name = short
		}
		found[name] = append(found[name], path)
		return nil
	})
	if err != nil || len(found) == 0 {
		t.Fatalf("no captures in %s: %v", root, err)
	}
	return found
}

// ordersOf returns at least count orders: the requests as they were sent, reversed, and then their parts shuffled with
// the index of the order as the seed.
func ordersOf(requests []proto.Message, count int) [][]proto.Message {
	orders := [][]proto.Message{requests, slices.Clone(requests)}
	slices.Reverse(orders[1])
	if !testing.Short() {
		count *= 10
	}
	for len(orders) < count {
		shuffled := singly(requests)
		random := rand.New(rand.NewPCG(uint64(len(orders)), 1))
		random.Shuffle(len(shuffled), func(i, j int) { shuffled[i], shuffled[j] = shuffled[j], shuffled[i] })
		orders = append(orders, shuffled)
	}
	return orders
}

// ownersOfSecrets maps the secrets in some messages to the names of their users.
func ownersOfSecrets[M proto.Message](messages ...M) map[string]string {
	secrets := map[string]string{}
	for _, m := range messages {
		editValues(m, func(_ protoreflect.Name, v any) any {
			text, _ := v.(string)
			for _, match := range secretPattern.FindAllStringSubmatch(text, -1) {
				secrets[match[0]] = match[1]
			}
			return nil
		})
	}
	return secrets
}

// usersIn returns the names of the users who have a secret in some messages.
func usersIn[M proto.Message](messages []M) []string {
	return slices.Compact(slices.Sorted(maps.Values(ownersOfSecrets(messages...))))
}

// editValues passes each value in a message to edit, with the name of its field. It ignores the keys of maps. A result
// other than nil replaces a value that is in no list or map.
func editValues(m proto.Message, edit func(field protoreflect.Name, v any) any) {
	visit := func(field protoreflect.Name, v protoreflect.Value) any {
		if nested, ok := v.Interface().(protoreflect.Message); ok {
			editValues(nested.Interface(), edit)
			return edit(field, nested.Interface())
		}
		return edit(field, v.Interface())
	}
	for field, v := range m.ProtoReflect().Range {
		switch {
		case field.IsList():
			for i := range v.List().Len() {
				visit(field.Name(), v.List().Get(i))
			}
		case field.IsMap():
			for _, member := range v.Map().Range {
				visit(field.Name(), member)
			}
		default:
			if edited := visit(field.Name(), v); edited != nil {
				m.ProtoReflect().Set(field, protoreflect.ValueOf(edited))
			}
		}
	}
}

// traceIDsIn returns the ids of the traces in a request or a node.
func traceIDsIn(m proto.Message) (ids []string) {
	editValues(m, func(field protoreflect.Name, v any) any {
		if field == "trace_id" {
			id, _ := v.(string)
			raw, _ := v.([]byte)
			ids = append(ids, id+hex.EncodeToString(raw))
		}
		return nil
	})
	return ids
}

// usersOfTraces returns the users whose secrets the sender put into each trace.
func usersOfTraces(requests []proto.Message) map[string][]string {
	parts := map[string][]proto.Message{}
	for _, part := range singly(requests) {
		if ids := traceIDsIn(part); len(ids) > 0 {
			parts[ids[0]] = append(parts[ids[0]], part)
		}
	}
	users := map[string][]string{}
	for id, all := range parts {
		users[id] = usersIn(all)
	}
	return users
}

// recordsByUser returns the ids of each user's nodes, judged only by what was sent: those with the user's secret, and those
// of a trace in which nobody else has one.
func recordsByUser(requests []proto.Message, nodes map[string]*pb.Node) map[string][]string {
	ofTrace := usersOfTraces(requests)
	records := map[string][]string{}
	for id, n := range nodes {
		users := usersIn([]*pb.Node{n})
		if traces := traceIDsIn(n); len(users) == 0 && len(traces) > 0 && len(ofTrace[traces[0]]) == 1 {
			users = ofTrace[traces[0]]
		}
		for _, user := range users {
			records[user] = append(records[user], id)
		}
	}
	return records
}

// startAfterCaptures starts a server whose clock is after every capture, including one that is made today.
func startAfterCaptures(t *testing.T) *forgetful {
	f := startForgetful(t)
	f.log.Set(func() { f.log.Stamp = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC).UnixNano() })
	return f
}

// ingestAll sends requests of which nothing may be rejected, except log records of no call. Other tests check their warnings.
func (r *rig) ingestAll(requests []proto.Message) {
	for _, req := range requests {
		rejected, message, err := r.tryExport(req)
		onlyOtherLogs := strings.HasPrefix(message, "log records that were not read as") && !strings.Contains(message, ";")
		if err != nil || rejected > 0 && !onlyOtherLogs {
			r.t.Errorf("export: %q, %v", message, err)
		}
	}
}

// wantErasureOf sends requests, and checks the export of each user before and after the erasure of one.
func wantErasureOf(t *testing.T, erased string, requests []proto.Message) {
	f := startAfterCaptures(t)
	f.ingestAll(requests)
	_, before, _ := f.export()
	kept := ownersOfSecrets(slices.Collect(maps.Values(before))...)
	for secret := range ownersOfSecrets(requests...) {
		if kept[secret] == "" {
			t.Errorf("%s was sent, but is not stored", secret)
		}
	}
	records := recordsByUser(requests, before)
	f.wantExportsOf(records, before)

	f.eraseNow(&pb.EraseRequest{User: userPrefix + erased})
	_, after, _ := f.export()
	for user, ids := range records {
		for _, id := range ids {
			if user == erased && after[id] != nil {
				t.Errorf("the erasure of %s left %.300v", erased, after[id])
			}
			if user != erased && !proto.Equal(before[id], after[id]) {
				t.Errorf("the erasure of %s changed or removed a record of %s: %.300v", erased, user, before[id])
			}
		}
	}
	if rows := f.remains(secretPrefix + erased); len(rows) > 0 {
		t.Errorf("the texts of %s remain in %v", erased, rows)
	}
	delete(records, erased)
	f.wantExportsOf(records, after)
	f.checkState()
}

// wantExportsOf checks that each user's export has all of that user's records, and none of another user's.
func (f *forgetful) wantExportsOf(records map[string][]string, nodes map[string]*pb.Node) {
	f.t.Helper()
	for _, user := range append(slices.Collect(maps.Keys(records)), account) {
		if user == guest {
			continue
		}
		exported := map[string]bool{}
		chunks, _ := f.exportAs(&pb.ExportRequest{User: userPrefix + user})
		for _, chunk := range chunks {
			for _, n := range chunk.Nodes {
				exported[n.Id] = true
			}
		}
		for owner, ids := range records {
			for _, id := range ids {
				if exported[id] != (owner == user) {
					f.t.Errorf("in the export of %s: %t, for this record of %s: %.300v", user, exported[id], owner, nodes[id])
				}
			}
		}
	}
}

// copyForTwoUsers returns the requests of two users who each had the conversation of a capture. If the capture leaves a
// session without a user, the application names the user on a span around each trace, which arrives last.
func copyForTwoUsers(t *testing.T, requests []proto.Message) (both []proto.Message) {
	original := readOriginal(t, requests)
	if original.lacksUser {
		requests = append(requests, enclose(requests))
	}
	for i, name := range []string{"ada", "bob"} {
		for _, req := range requests {
			req = proto.Clone(req)
			original.personalize(req, name, byte(i+1))
			both = append(both, req)
		}
	}
	if users := usersIn(both); len(users) != 2 {
		t.Fatalf("the copies have texts of %v: the capture needs a prompt or an answer", users)
	}
	return both
}

// An original has the values of a capture that must differ between two users.
type original struct {
	users, ids, phrases words
	lacksUser           bool
	// templates belong to the application, and stay as they are.
	templates []string
}

const placeholderUser = "placeholder_user"

var phrasePattern = regexp.MustCompile(`\b[A-Za-z]+ [A-Za-z]+\b|^[A-Za-z]+\b`)

// readOriginal finds those values by recording the capture.
func readOriginal(t *testing.T, requests []proto.Message) original {
	r := startAfterCaptures(t)
	r.ingestAll(requests)
	_, nodes, _ := r.export()
	o := original{users: words{}, ids: words{}, phrases: words{}}
	o.users.add(placeholderUser)
	for _, n := range nodes {
		metadata := n.GetSession().GetMetadata()
		o.lacksUser = o.lacksUser || n.Type == stored.SessionType && metadata["user_id"] == ""
		o.users.add(metadata["user_id"])
		o.ids.add(metadata["session_key"])
		o.ids.add(stored.Call(n).GetCallId())
		o.ids.add(stored.TraceID(n)) // Langfuse's ids are attributes
		o.phrases.add(phrasePattern.FindString(n.GetPrompt().GetContent() + n.GetResponse().GetContent()))
		o.templates = append(o.templates, n.GetTemplate().GetTemplateText())
	}
	maps.DeleteFunc(o.ids, func(id string, _ *regexp.Regexp) bool { return o.users[id] != nil })
	return o
}

// words are texts to replace wherever they stand as whole words.
type words map[string]*regexp.Regexp

func (w words) add(text string) {
	if text != "" && w[text] == nil {
		w[text] = regexp.MustCompile(`\b` + regexp.QuoteMeta(text) + `\b`)
	}
}

func (w words) replace(text, replacement string) string {
	for _, word := range slices.Sorted(maps.Keys(w)) {
		if strings.Contains(text, word) {
			text = w[word].ReplaceAllString(text, replacement)
		}
	}
	return text
}

// personalize gives a request the id, the secret, the session keys, the call ids and the traces of one user.
func (o original) personalize(req proto.Message, name string, number byte) {
	o.rewrite(req, number, func(text string) string {
		text = o.users.replace(text, userPrefix+name)
		return o.phrases.replace(text, "${0} "+secretPrefix+name+"-2027")
	})
}

// rewrite gives a request other session keys, call ids and traces, which depend on number, and edits its other texts.
func (o original) rewrite(req proto.Message, number byte, edit func(string) string) {
	editValues(req, func(field protoreflect.Name, v any) any {
		switch field {
		case "trace_id", "span_id", "parent_span_id":
			id := v.([]byte)
			id[0] ^= number
			return id
		case "string_value":
			if slices.Contains(o.templates, v.(string)) {
				return nil
			}
			return edit(o.ids.replace(v.(string), fmt.Sprint("${0}-", number)))
		}
		return nil
	})
}

// enclose gives each span that lacks its parent a new one that names placeholderUser, and returns a request with those.
func enclose(requests []proto.Message) proto.Message {
	var all, parents []*tracepb.Span
	known := map[string]bool{}
	for _, req := range requests {
		editValues(req, func(_ protoreflect.Name, v any) any {
			if s, ok := v.(*tracepb.Span); ok {
				all = append(all, s)
				known[string(s.SpanId)] = true
			}
			return nil
		})
	}
	for _, root := range all {
		if known[string(root.ParentSpanId)] {
			continue
		}
		root.ParentSpanId = slices.Clone(root.SpanId)
		root.ParentSpanId[1]++
		parents = append(parents, &tracepb.Span{
			TraceId: root.TraceId, SpanId: root.ParentSpanId, Name: "request",
			StartTimeUnixNano: root.StartTimeUnixNano, EndTimeUnixNano: root.EndTimeUnixNano,
			Attributes: testSpan(0, 0, 0, obj{"user.id": placeholderUser}).Attributes,
		})
	}
	return spans(parents...)
}
