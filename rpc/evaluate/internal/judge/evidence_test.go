package judge

import (
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
)

func TestATruncatedPromptIsNoticed(t *testing.T) {
	j := mustJudge(t, "faithfulness", builtIn["faithfulness"], nil)
	const sentence = " Parcels leave the depot at noon."
	for _, c := range []struct {
		text      string
		times     int
		tokens    int64
		truncated bool
	}{
		{sentence, 2000, 4000, true},
		{sentence, 600, 4096, true},
		{sentence, 2000, 14_100, false},
		{sentence, 2000, 0, false},
		{"小包は正午に倉庫を出ます。", 2000, 4000, true},
		{"Посылки отправляются со склада. ", 500, 3500, false},
		{"|----------------------------        ", 1000, 3100, false},
	} {
		var result spend.Result
		if err := json.Unmarshal([]byte("{}"), &result.Tokens); err != nil { // its type is internal to rpc
			t.Fatal(err)
		}
		result.Tokens.Prompt = c.tokens
		if err := j.CheckRead(Case{Context: strings.Repeat(c.text, c.times)}, result); (err != nil) != c.truncated {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestOnlyRelevanceGetsTheEarlierTurns(t *testing.T) {
	c := NewCase([]*structpb.Struct{
		compose.Message("system", "Be brief."), compose.Message("user", "Boots?"), compose.Message("tool", "stock"),
		compose.Message("assistant", strings.Repeat("é", 9000)+"Which size?"), compose.Message("user", "42"),
	})
	want := "user: Boots?\n\nassistant: " + strings.Repeat("é", 500) + " […] " + strings.Repeat("é", 489) + "Which size?"
	if c.EarlierTurns != want || c.Question != "42" {
		t.Errorf("got %q before %q", c.EarlierTurns, c.Question)
	}
	for name, text := range builtIn {
		j := mustJudge(t, name, text, nil)
		if strings.Contains(j.data(c), "earlier_turns") != (name == "relevance") || strings.Contains(j.systemMessage(c), "Boots") {
			t.Errorf("%s gets %s and %.200s", name, j.systemMessage(c), j.data(c))
		}
	}
}

func TestADeletedMessageIsMissingEvidence(t *testing.T) {
	deleted := compose.Message("system", "")
	deleted.Fields["deleted"] = structpb.NewBoolValue(true)
	c := NewCase([]*structpb.Struct{deleted, compose.Message("user", "Why?")})
	if err := mustJudge(t, "grounded", "Use {{context}}.", nil).Check(c); err == nil || !strings.Contains(err.Error(), "deleted") {
		t.Errorf("got %v", err)
	}
}
