package apitest

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// A photo is a file that a test sends in several forms.
type photo []byte

func newPhoto(size int) photo {
	p := make(photo, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(p) // it never fails
	return p
}

func (p photo) encoded() string { return base64.StdEncoding.EncodeToString(p) }
func (p photo) standard() obj   { return imageAt("data:image/jpeg;base64," + p.encoded()) }

func (p photo) urlSafe() obj {
	return obj{"inlineData": obj{"mimeType": "image/jpeg", "data": base64.RawURLEncoding.EncodeToString(p)}}
}

// sendFile records a call that has only a file, in the session of a user, or else in the worker's.
func (r *rig) sendFile(user, traceID string, file obj) *pb.RecordCallResponse {
	call := obj{"session_key": "worker", "trace_id": traceID, "input": []any{withParts("user", file)}, "output": "ok"}
	if user != "" {
		call["session_key"] = user
		call["session_metadata"] = obj{"user": user}
	}
	return r.record(call)
}

// sendUpload is sendFile for an upload, which follows the trace into its session.
func (r *rig) sendUpload(user, traceID string, p photo) *pb.RecordCallResponse {
	sum := sha256.Sum256(p)
	reply := r.sendFile(user, traceID, imageAt("@@@langfuseMedia:type=image/jpeg|id="+stored.MediaID(sum[:])+"|source=bytes@@@"))
	req := &pb.PutMediaRequest{TraceId: traceID, ContentType: "image/jpeg", Data: p, Sha256: sum[:]}
	must[*pb.Media](r.t)(graphgrpc.NewTraceServiceClient(r.conn).PutMedia(r.ctx(), req))
	return reply
}

// wantListedFor erases a user, checks the records that her erasure lists, and returns its id.
func (f *forgetful) wantListedFor(user string, want ...string) string {
	f.t.Helper()
	receipt := f.eraseNow(eraseUser(user))
	var got []string
	for _, record := range receipt.ToReview {
		got = append(got, record.ID)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		f.t.Errorf("listed %+v, want %v", receipt.ToReview, want)
	}
	return receipt.Erasure
}

func TestAnErasureListsACallWithoutAUserThatHasHerFile(t *testing.T) {
	t.Parallel()
	p := newPhoto(800_000) // two chunks, or two pieces of an upload
	forms := map[string]func(r *rig, user, traceID string) *pb.RecordCallResponse{
		"standard": func(r *rig, user, traceID string) *pb.RecordCallResponse {
			return r.sendFile(user, traceID, p.standard())
		},
		"URL-safe": func(r *rig, user, traceID string) *pb.RecordCallResponse {
			return r.sendFile(user, traceID, p.urlSafe())
		},
		"upload": func(r *rig, user, traceID string) *pb.RecordCallResponse { return r.sendUpload(user, traceID, p) },
	}
	for _, c := range [][2]string{{"standard", "URL-safe"}, {"URL-safe", "upload"}, {"upload", "standard"}, {"upload", "upload"}} {
		t.Run(c[0]+" and "+c[1], func(t *testing.T) {
			t.Parallel()
			f := startForgetful(t)
			forms[c[0]](f.rig, "ada", "hers")
			copied := forms[c[1]](f.rig, "", "copy")
			edited := slices.Clone(p)
			edited[len(edited)-1]++
			f.sendFile("", "other", edited.standard())
			id := f.wantListedFor("ada", copied.ResponseId)
			f.eraseNow(&pb.EraseRequest{Finish: &pb.ErasureDecision{ErasureId: id, EraseUnnamed: true}})
			f.wantState(id, "done", 0)
			f.wantCounts(1, 1, 1, 0)
			if uploads, chunks := f.nodesOf(stored.MediaType), f.nodesOf(stored.ChunkType); len(uploads) > 0 || len(chunks) != 2 {
				t.Errorf("%d pieces of uploads and %d chunks stay, want the 2 chunks of the other photo", len(uploads), len(chunks))
			}
		})
	}
}

func TestAnErasureListsHerFileOutsideAMessage(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	p := newPhoto(3000)
	f.sendFile("ada", "hers", p.standard())
	f.ingest(spans(testSpan(1, 1, 0, obj{"openinference.span.kind": "CHAIN", "input.value": "{'scan': b'" + p.encoded() + "'}"})))
	memory := f.remember("scans/1", "data:image/jpeg;base64,"+p.encoded())
	read := f.record(obj{"session_key": "worker", "input": say("Read it", callsTools("t"), toolResult("t", p.encoded())), "output": "ok"})
	f.wantListedFor("ada", f.nodesOf(stored.SpanType)[0].Id, memory.Id, read.ResponseId)
}

func TestAnErasureListsTheURLAndTheIDOfHerFile(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	const address = "https://files.example.com/uploads/8f3a1c/passport.jpg?size=2&page="
	byID := obj{"type": "file", "file": obj{"file_id": "file-9Xk2LmQ7vRt4ZpWc8HbN3a"}}
	f.sendFile("ada", "her photo", imageAt(address+"1"))
	f.sendFile("ada", "her document", byID)
	photo := f.sendFile("", "photo", imageAt(address+"1"))
	document := f.sendFile("", "document", byID)
	f.sendFile("", "another photo", imageAt(address+"12"))
	memory := f.remember("scans/1", "Scanned from "+address+"1 today")
	f.wantListedFor("ada", photo.ResponseId, document.ResponseId, memory.Id)
}

func TestAFileThatManyUsersSentListsNothing(t *testing.T) {
	t.Parallel()
	logo := newPhoto(3000)
	for others, isListed := range []bool{true, true, true, false} {
		f := startForgetful(t)
		f.sendFile("ada", "hers", logo.standard())
		copied := f.sendFile("", "copy", logo.standard())
		for i := range others {
			f.sendFile(fmt.Sprint("user", i), fmt.Sprint("trace", i), logo.urlSafe())
		}
		if isListed {
			f.wantListedFor("ada", copied.ResponseId)
		} else {
			f.wantListedFor("ada")
		}
	}
}

func TestAFileOfHerSystemPromptListsNothing(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	logo := newPhoto(3000).standard()
	f.record(obj{"session_key": "k", "session_metadata": obj{"user": "ada"}, "input": say(withParts("system", logo), withParts("user", logo)), "output": "ok"})
	f.sendFile("", "copy", logo)
	f.wantListedFor("ada")
}

func TestAnErasureComparesTheFilesOfArchives(t *testing.T) {
	t.Parallel()
	o := startOutage(t)
	inline := newPhoto(800_000)
	uploaded := newPhoto(3000)
	o.sendUpload("ada", "upload", uploaded)
	o.archiveNow(o.sendFile("ada", "hers", inline.standard()).SessionId)
	archived := o.sendFile("", "copy", inline.urlSafe()).SessionId
	o.archiveNow(archived)
	live := o.record(obj{"session_key": "live", "input": []any{withParts("user", uploaded.standard())}, "output": "ok"})
	o.wantListedFor("ada", archived, live.ResponseId)
}
