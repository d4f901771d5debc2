package apitest

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// recording is the base64 of a file that is not text.
var recording = base64.StdEncoding.EncodeToString([]byte("RIFF" + strings.Repeat("\x00\x01\xff", 40)))

func withParts(role string, parts ...any) obj { return obj{"role": role, "content": parts} }

// searchedFields returns the field of each hit that has the word itself.
func (r *rig) searchedFields(word string) (fields []string) {
	r.t.Helper()
	for _, hit := range must[*pb.SearchResponse](r.t)(r.trySearch(&pb.SearchRequest{Q: word})).Hits {
		fields = append(fields, hit.Field)
	}
	return fields
}

func (r *rig) replayOf(responseID string) *pb.ChatRequest {
	r.t.Helper()
	req := &pb.GetContextRequest{ResponseId: responseID, ChatRequest: true}
	return must[*pb.GetContextResponse](r.t)(r.calls().GetContext(r.ctx(), req)).ChatRequest
}

func TestATranscriptIsTheTextOfItsMessage(t *testing.T) {
	t.Parallel()
	r := start(t)
	for word, part := range map[string]obj{
		"Bremen":  {"type": "input_audio"},
		"القاهرة": {"type": "audio"},
		"Kyoto":   {"type": "input_audio", "audio": recording},
		"İzmir":   {"type": "input_audio", "input_audio": obj{"data": recording, "format": "wav"}},
	} {
		part["transcript"] = "→ " + word
		input := []any{withParts("user", part, obj{"type": "text", "text": "typed"})}
		output := withParts("assistant", obj{"type": "output_audio", "transcript": "heard " + word})
		first := r.record(obj{"session_key": word, "session_metadata": obj{"user_id": word}, "input": input, "output": []any{output}})
		r.wantContext(first.ResponseId, input...)
		if len(first.Warnings) > 0 {
			t.Errorf("%s has the warnings %v", word, first.Warnings)
		}
		prompt := r.nodeByID(r.nodeByID(first.ResponseId).GetResponse().PromptId).GetPrompt()
		if want := "→ " + word + "\ntyped"; prompt.Content != want {
			t.Errorf("got the prompt %q, want %q", prompt.Content, want)
		}
		if got := r.searchedFields(word); !slices.Equal(got, []string{"content", "content"}) {
			t.Errorf("%s is found in %q, want the question and the answer", word, got)
		}
		recalled := must[*pb.RecallResponse](t)(r.memories().Recall(r.ctx(), &pb.RecallRequest{Q: word, User: word}))
		isHerMessage := func(item *pb.RecalledItem) bool { return item.Kind == "user" && item.Text == prompt.Content }
		if !slices.ContainsFunc(recalled.Items, isHerMessage) {
			t.Errorf("%s recalls %v", word, recalled.Items)
		}
		next := r.record(obj{"session_key": word, "input": say(input[0], output, "more"), "output": "ok"})
		replay := r.replayOf(next.ResponseId)
		sendsAudio := part["input_audio"] != nil
		if strings.Contains(replay.Json, "→ "+word) == sendsAudio || strings.Contains(replay.Json, recording) != sendsAudio ||
			!strings.Contains(replay.Json, `"content":"heard `+word) || strings.Contains(replay.Json, "transcript") {
			t.Errorf("%s is replayed as %v", word, replay)
		}
	}
	r.wantCounts(4, 8, 8, 0)
}

func TestAudioWithoutATranscriptIsNamedAsAudio(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(obj{"input": []any{withParts("user", obj{"type": "input_audio", "transcript": nil})}, "output": "ok"})
	if got := r.nodesOf(pb.NodeType_NODE_TYPE_PROMPT)[0].GetPrompt().Content; got != "[audio]" {
		t.Errorf("got the prompt %q", got)
	}
}

func TestSearchFindsTheNameAndTheTitleOfAFile(t *testing.T) {
	t.Parallel()
	r := start(t)
	pdf := obj{"type": "base64", "media_type": "application/pdf", "data": recording}
	document := func(title string, source obj) obj { return obj{"type": "document", "title": title, "source": source} }
	for word, input := range map[string][]any{
		"Mietvertrag": {withParts("user", document("Mietvertrag 2026", pdf))},
		"العقد":       {withParts("user", document("نص العقد", obj{"type": "text", "data": "365"}))},
		"Handbuch":    {withParts("user", document("Handbuch", obj{"type": "content", "content": []any{obj{"type": "text", "text": "1"}}}))},
		"fatura":      {withParts("user", obj{"type": "file", "file": obj{"filename": "fatura_03.pdf", "file_id": "f"}})},
		"Police":      {"q", callsTools("t"), withParts("user", obj{"type": "tool_result", "tool_use_id": "t", "content": []any{document("Police", pdf)}})},
	} {
		reply := r.record(obj{"session_key": word, "input": say(input...), "output": "ok"})
		if got := r.searchedFields(word); !slices.Equal(got, []string{"file_names"}) {
			t.Errorf("%s is found in %q", word, got)
		}
		if got := fmt.Sprint(r.contextMessages(reply.ResponseId)); !strings.Contains(got, word) {
			t.Errorf("the context lacks %s: %s", word, got)
		}
		if replay := r.replayOf(reply.ResponseId); replay.Json == "" || strings.Contains(replay.Json, `"title"`) {
			t.Errorf("%s is replayed as %v", word, replay)
		}
	}
}

func TestSearchFindsATranscriptionByTheNameOfItsFile(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(obj{"operation": "transcription", "input": obj{"model": "whisper-1", "file": "Nachricht.wav"}, "output": obj{"text": "Hallo"}})
	if got := r.searchedFields("Nachricht"); !slices.Equal(got, []string{"file_names"}) {
		t.Errorf("it is found in %q", got)
	}
}

func TestTitlesAndTranscriptsAreNoPartOfADigest(t *testing.T) {
	t.Parallel()
	r := start(t)
	audio := obj{"type": "input_audio", "input_audio": obj{"data": recording, "format": "wav"}}
	document := obj{"type": "document", "source": obj{"type": "text", "data": "365 days"}}
	question := withParts("user", audio, document)
	r.record(obj{"session_key": "k", "input": say(question), "output": "ok"})
	audio["transcript"] = "spoken"
	document["title"] = "Terms"
	r.record(obj{"session_key": "k", "input": say(question, "a:ok", "more"), "output": "ok"})
	r.wantCounts(1, 2, 2, 0)
}

func TestTitlesAndTranscriptsAreStoredMasked(t *testing.T) {
	t.Parallel()
	r := start(t, guarded(t, "mask"))
	const text = "card " + testCard
	for i, part := range []obj{
		{"type": "input_audio", "transcript": text},
		{"type": "input_audio", "transcript": text, "input_audio": obj{"data": recording, "format": "wav"}},
		{"type": "document", "title": text, "source": obj{"type": "text", "data": "365 days"}},
		{"type": "document", "title": text, "source": obj{"type": "base64", "media_type": "application/pdf", "data": recording}},
		{"type": "file", "file": obj{"filename": text, "file_id": "f"}},
	} {
		for _, parts := range [][]any{{part}, {part, obj{"type": "text", "text": "typed"}}} {
			result := obj{"role": "tool", "tool_call_id": "t", "content": parts}
			input := say(withParts("user", parts...), callsTools("t"), result)
			reply := r.record(obj{"session_key": fmt.Sprint(i, len(parts)), "input": input, "output": []any{withParts("assistant", parts...)}})
			if got := fmt.Sprint(r.contextMessages(reply.ResponseId)[0]); !strings.Contains(got, "card [card]") {
				t.Errorf("%v is stored as %s", parts, got)
			}
		}
		r.ingest(messageLogs(byte(i+1), 1, withParts("user", part), "a:ok")...)
	}
	if n := r.logged(testCard); n > 0 {
		t.Errorf("%d commands have the card", n)
	}
}

func TestASessionThatRefusesAudioKeepsItsTranscript(t *testing.T) {
	t.Parallel()
	a := startPCI(t)
	for i, part := range []obj{
		{"type": "input_audio", "transcript": "spoken", "audio": recording},
		{"type": "input_audio", "transcript": "spoken", "input_audio": obj{"data": recording, "format": "wav"}},
	} {
		reply := a.record(obj{
			"session_key": fmt.Sprint(i), "session_metadata": obj{"retention_policy": "cards"},
			"input": []any{withParts("user", part)}, "output": "ok",
		})
		a.wantContext(reply.ResponseId, obj{"role": "user", "content": "spoken", "changed": true})
	}
	if n := a.logged(recording); n > 0 {
		t.Errorf("%d commands have the audio", n)
	}
}

func TestAHistoryMayNameASpokenReplyByItsID(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		key   string
		order []int
	}{
		"in order": {"k", []int{0, 1, 2}}, "without a key": {"", []int{0, 1, 2}}, "out of order": {"k", []int{2, 0, 1}},
	} {
		r := start(t)
		var calls []obj
		var history []any
		for i := range 3 {
			id := fmt.Sprint("audio_", i)
			history = append(history, fmt.Sprint("question ", i))
			output := obj{"role": "assistant", "audio": obj{"id": id, "data": recording, "transcript": fmt.Sprint("answer ", i)}}
			calls = append(calls, obj{"session_key": c.key, "call_id": id, "input": say(history...), "output": []any{output}})
			history = append(history, obj{"role": "assistant", "audio": obj{"id": id}})
		}
		ids := map[int]string{}
		for _, i := range c.order {
			ids[i] = r.record(calls[i]).ResponseId
		}
		r.wantCounts(1, 3, 3, 0)
		if replay := r.replayOf(ids[2]).Json; !strings.Contains(replay, "answer 0") || !strings.Contains(replay, "answer 1") {
			t.Errorf("%s: the replay is %s", name, replay)
		}
		calls[1]["session_key"] = "other"
		calls[1]["call_id"] = "other"
		if replay := r.replayOf(r.record(calls[1]).ResponseId).Json; strings.Contains(replay, "answer 0") {
			t.Errorf("%s: another session is replayed with the answer: %s", name, replay)
		}
	}
}
