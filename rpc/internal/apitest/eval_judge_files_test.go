package apitest

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate"
	modelchat "github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/chat"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// A watchingModel passes every case, and keeps the messages of the last one as JSON.
type watchingModel struct {
	readingModel
	messages string
}

func (m *watchingModel) Complete(_ context.Context, r modelchat.Request) (modelchat.Reply, error) {
	m.messages = message.JSONText(r.Body["messages"])
	return modelchat.Reply{Text: `{"reason": "fine", "score": 1}`}, nil
}

// judgeWith runs a new judge, and returns what its model got and the reasons for skips.
func (r *rig) judgeWith(name, text, config string) (messages, skipped string) {
	r.t.Helper()
	prompt := &pb.Prompt{Name: name, Text: text, ConfigJson: config}
	must[*pb.Prompt](r.t)(graphgrpc.NewPromptServiceClient(r.conn).CreatePrompt(r.ctx(), prompt))
	model := &watchingModel{}
	report := r.scoreTraces(evaluate.Options{Account: model, Model: "m"}, allTraces(name))
	if report.Traces[evaluate.Scored]+report.Traces[evaluate.Skipped] != 1 {
		r.t.Errorf("%s: got %v, want one score or skip", name, report.Traces)
	}
	return model.messages, strings.Join(report.SkipReasons, "; ")
}

func imageAt(url string) obj { return obj{"type": "image_url", "image_url": obj{"url": url}} }

func TestAJudgeGetsTheFilesOfTheQuestionOrSkipsIt(t *testing.T) {
	t.Parallel()
	data := []byte("\x89PNG" + strings.Repeat("\xfb\xff\x00", 40))
	encoded := base64.StdEncoding.EncodeToString(data)
	sum := sha256.Sum256(data)
	upload := "@@@langfuseMedia:type=image/png|id=" + stored.MediaID(sum[:]) + "|source=bytes@@@"
	photo := imageAt("data:image/png;base64," + encoded)
	ask := func(messages ...any) func(*rig) {
		return func(r *rig) {
			r.record(obj{"trace_id": "t", "input": say(messages...), "output": "Das Glas ist gesprungen."})
		}
	}
	askWith := func(part obj) func(*rig) {
		return ask(withParts("user", obj{"type": "text", "text": "Was ist das?"}, part))
	}
	for name, c := range map[string]struct {
		record func(*rig)
		// sent is what a judge with media gets, or "" if it skips too.
		sent string
	}{
		"a photo":       {askWith(photo), encoded},
		"a linked one":  {askWith(imageAt("https://example.com/a.png")), "https://example.com/a.png"},
		"its caption":   {ask(withParts("user", photo), "Was ist das?"), encoded},
		"Google's":      {askWith(obj{"inlineData": obj{"mimeType": "image/png", "data": base64.URLEncoding.EncodeToString(data)}}), encoded},
		"voice":         {ask(withParts("user", obj{"type": "input_audio", "input_audio": obj{"data": encoded, "format": "wav"}})), encoded},
		"a PDF":         {askWith(obj{"type": "input_file", "filename": "a.pdf", "file_data": "data:application/pdf;base64," + encoded}), encoded},
		"untranscribed": {ask(withParts("user", obj{"type": "input_audio"})), ""},
		"a file id":     {askWith(obj{"type": "input_file", "file_id": "file-1"}), ""},
		"a lost upload": {askWith(imageAt(upload)), ""},
		"an upload": {func(r *rig) {
			askWith(imageAt(upload))(r)
			req := &pb.PutMediaRequest{TraceId: "t", ContentType: "image/png", Data: data, Sha256: sum[:]}
			must[*pb.Media](r.t)(graphgrpc.NewTraceServiceClient(r.conn).PutMedia(r.ctx(), req))
		}, encoded},
		"described by an earlier call": {func(r *rig) {
			askWith(photo)(r)
			r.record(obj{"trace_id": "t", "input": "Antworte höflich.", "output": "Leider ist Ihr Glas gesprungen. Wir ersetzen es."})
		}, encoded},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t)
			c.record(r)
			texts := []string{"Does {{answer}} address {{question}}?", "Rate it."}
			if !strings.HasSuffix(name, "upload") { // a context that refers to one counts as incomplete
				texts = append(texts, "Does {{context}} support {{answer}}?")
			}
			for i, text := range texts {
				if got, skipped := r.judgeWith(fmt.Sprint("blind", i), text, ""); got != "" || !strings.Contains(skipped, `"media": true`) {
					t.Errorf("%q got %s, and skipped for %q", text, got, skipped)
				}
				got, skipped := r.judgeWith(fmt.Sprint("seeing", i), text, `{"media": true}`)
				if !strings.Contains(got, c.sent) || strings.Contains(skipped, "not stored") != (c.sent == "") {
					t.Errorf("with media, %q got %s, and skipped for %q", text, got, skipped)
				}
			}
			if got, skipped := r.judgeWith("tone", "Is {{answer}} polite?", ""); skipped != "" || strings.Contains(got, encoded) {
				t.Errorf("a judge of the answer got %s, and skipped for %q", got, skipped)
			}
			if _, skipped := r.judgeWith("short", "{{check}}", `{"check": {"max_length": 99}}`); skipped != "" {
				t.Errorf("a check skipped for %q", skipped)
			}
		})
	}
}

func TestAnEarlierPhotoIsNoFileOfTheQuestion(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(obj{"input": say(withParts("user", imageAt("data:image/png;base64,"+recording)), "a:A glass.", "Price?"), "output": "Ten."})
	if got, skipped := r.judgeWith("own", "Does {{answer}} address {{question}}?", ""); skipped != "" || strings.Contains(got, recording) {
		t.Errorf("got %s, and skipped for %q", got, skipped)
	}
	if _, skipped := r.judgeWith("grounded", "Use {{context}}.", `{"media": true}`); !strings.Contains(skipped, "whole context") {
		t.Errorf("a judge of the context skipped for %q", skipped)
	}
}

func TestAJudgeSkipsAFileInTheInputOfARootSpan(t *testing.T) {
	t.Parallel()
	r := start(t)
	input := `{"photo": "data:image/png;base64,` + recording + `"}`
	r.ingest(spans(testSpan(1, 1, 0, obj{"openinference.span.kind": "CHAIN", "input.value": input, "output.value": "A glass."})))
	if got, skipped := r.judgeWith("own", "Does {{answer}} address {{question}}?", ""); !strings.Contains(skipped, "whole question") {
		t.Errorf("got %s, and skipped for %q", got, skipped)
	}
}

func TestAJudgeReadsTranscripts(t *testing.T) {
	t.Parallel()
	r := start(t)
	r.record(obj{
		"input":  []any{withParts("user", obj{"type": "input_audio", "transcript": "أين الطرد"})},
		"output": []any{withParts("assistant", obj{"type": "output_audio", "transcript": "غدا"})},
	})
	got, skipped := r.judgeWith("own", "Does {{context}} support {{answer}} to {{question}}?", "")
	if skipped != "" || strings.Count(got, "أين الطرد") != 2 || strings.Count(got, "غدا") != 1 {
		t.Errorf("got %s, and skipped for %q", got, skipped)
	}
}

func TestAJudgeOfConversationsIsToldWhereAFileWas(t *testing.T) {
	t.Parallel()
	r := start(t)
	question := withParts("user", obj{"type": "text", "text": "one"}, imageAt("data:image/png;base64,"+recording))
	spoken := withParts("user", obj{"type": "input_audio", "transcript": "two"})
	drawn := withParts("assistant", imageAt("https://example.com/a.png"))
	r.record(obj{"session_key": "k", "input": say(question, "a:1", spoken), "output": []any{drawn}})
	got, _ := r.judgeWith("whole", "Rate {{conversation}}.", "")
	const want = `[{"user":"one","user_files":"image","assistant":"1"},{"user":"two","assistant_files":"image"}]`
	if got = strings.ReplaceAll(got, `\"`, `"`); !strings.Contains(got, want) || !strings.Contains(got, "You cannot see them") {
		t.Errorf("got %s, want %s", got, want)
	}
	prompt := &pb.Prompt{Name: "seeing", Text: "Rate {{conversation}}.", ConfigJson: `{"media": true}`}
	must[*pb.Prompt](t)(graphgrpc.NewPromptServiceClient(r.conn).CreatePrompt(r.ctx(), prompt))
	_, err := evaluate.ScoreTraces(r.ctx(), r.conn, evaluate.Options{Account: &watchingModel{}, Model: "m"}, allTraces("seeing"))
	if err == nil || !strings.Contains(err.Error(), "gets no files") {
		t.Errorf("with media: got %v", err)
	}
}
