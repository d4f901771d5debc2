package extract

import (
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

func TestAQuoteIsComparedByItsLettersAndDigits(t *testing.T) {
	// written is the quote that the fact gets, or "" if the message does not have the model's.
	for _, c := range []struct{ message, quote, written string }{
		{"I row, and you?", "“i row.”", "I row"},
		{"Ich bin Vegetarier und wohne in der Poststraße", "„in der POSTSTRASSE“", "in der Poststraße"},
		{"İzmir'de yaşıyorum, sen?", "izmir’de yaşıyorum.", "İzmir'de yaşıyorum"},
		{"عندي ٣ أطفال، وأنت؟", "عنـدي 3 أطفال.", "عندي ٣ أطفال"},
		{"मुझे मूंगफली से एलर्जी है, क्या खाऊँ?", "मुझे मूंगफली से एलर्जी है।", "मुझे मूंगफली से एलर्जी है"},
		{"ฉันแพ้ถั่วลิสงกินอะไรได้บ้าง", "ฉัน แพ้ ถั่วลิสง", "ฉันแพ้ถั่วลิสง"},
		{"你好！我住在上海,对花生过敏", "我住在上海，对花生过敏。", "我住在上海,对花生过敏"},
		{"私は３０歳のｴﾝｼﾞﾆｱです。", "「30歳のエンジニア」", "３０歳のｴﾝｼﾞﾆｱ"},
		{"我怀孕了", "怀孕", "怀孕"},
		{"Ja!", "Ja.", "Ja"},
		{"👍", "👍", "👍"},
		{"我对花生过敏", "我对海鲜过敏", ""},
		{"मुझे दाल पसंद है", "मुझे दिल पसंद है", ""},
		{"ฉันชอบข้าวมาก", "ฉันชอบข่าวมาก", ""},
		{"I have 2 cats", "I have 3 cats", ""},
		{"I am a rower", "a r.", ""},
		{"I row!!!!", "!!!!", ""},
		{"👍", "👎", ""},
	} {
		t.Run(c.quote, func(t *testing.T) {
			h := startWithForget(t)
			h.chat("first", nil, c.message)
			var written string
			for _, m := range h.learn("first", nil, testFact{Text: "A fact", Quote: c.quote}).Memories {
				written = m.Metadata[stored.QuoteMetadata]
			}
			if written != c.written {
				t.Errorf("the fact has the quote %q, want %q", written, c.written)
			}
			m := h.put(&pb.PutMemoryRequest{Namespace: []string{"all"}, Text: "Another fact", User: "bea"})
			h.chat("second", obj{"user_id": "bea"}, c.message)
			reply := h.learn("second", []obj{{"quote": c.quote, "memory_id": m.Id}})
			if isObeyed := len(reply.ForgottenIds) == 1; isObeyed != (c.written != "") {
				t.Errorf("as a request to forget, it got %v", reply)
			}
		})
	}
}
