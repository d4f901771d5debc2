package erase_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/ownership"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
)

// A script has a user's own message, and a question and an answer that many share. The texts are model-labelled.
type script struct{ own, question, answer string }

func inEachScript(t *testing.T, test func(*testing.T, *calltest.Graph, script)) {
	for name, s := range map[string]script{
		"English": {"My landlord in Coimbra kept the deposit.", "What are your opening hours on public holidays?", "Thank you for your message. A colleague will get back to you shortly."},
		"German":  {"Mein Vermieter in Görlitz behält die Kaution.", "Wann haben Sie an Feiertagen geöffnet?", "Vielen Dank für Ihre Nachricht. Wir melden uns in Kürze bei Ihnen."},
		"Turkish": {"Iğdır'daki ev sahibim depozitoyu vermiyor.", "Resmî tatillerde çalışma saatleriniz nedir?", "Mesajınız için teşekkür ederiz. En kısa sürede size dönüş yapacağız."},
		"Arabic":  {"مالك شقتي في طنجة أخذ العربون", "ما هي ساعات العمل في أيام العطل الرسمية؟", "شكرا على رسالتك، سيتواصل معك أحد زملائنا في أقرب وقت ممكن."},
		"Hindi":   {"मेरी बेटी पुणे में नौकरी ढूँढ रही है।", "छुट्टियों में आपकी दुकान कब खुलती है?", "आपके संदेश के लिए धन्यवाद। हमारे साथी जल्द ही आपसे संपर्क करेंगे।"},
		"Thai":    {"พี่สาวฉันป่วยอยู่ที่น่านปีนี้", "วันหยุดนักขัตฤกษ์ร้านเปิดกี่โมงคะ", "ขอบคุณสำหรับข้อความ เจ้าหน้าที่จะติดต่อกลับโดยเร็วที่สุดค่ะ"},
		"Chinese": {"我在昆明的房东一直不肯退还押金。", "请问你们节假日的营业时间是几点？", "感谢您的留言，我们的同事会尽快与您取得联系，请耐心等待。"},
	} {
		t.Run(name, func(t *testing.T) { test(t, calltest.New(t), s) })
	}
}

func TestAStockPhraseListsNoVisitor(t *testing.T) {
	inEachScript(t, func(t *testing.T, g *calltest.Graph, s script) {
		sayAt(g, "ada", 0, s.question, s.answer)
		sayAt(g, "ada", 0, s.own, s.answer)
		for i := range 3 {
			sayAt(g, "", -time.Duration(i+1)*time.Hour, s.question, "Ok.")
			sayAt(g, "", time.Duration(i)*time.Second, fmt.Sprint(i), s.answer)
		}
		sayAt(g, "", time.Second, s.question, s.answer)
		sayAt(g, "", time.Hour, s.question, s.answer)
		wantListed(t, g, "ada", map[string]string{sayAt(g, "", time.Hour, "Title: "+s.own, "Ok."): "response"})
	})
}

func TestAPossibleDuplicateIsListedUnlessItHasOnlyStockPhrases(t *testing.T) {
	inEachScript(t, func(t *testing.T, g *calltest.Graph, s script) {
		duplicate := func(user, question string) string {
			original := sayAt(g, "ada", 0, question, s.answer)
			return g.Record(obj{
				"session_key": txn.NewID(), "session_metadata": obj{"user_id": user}, "input": question, "output": s.answer,
				"metadata": obj{recorded.DuplicateMetadata: original}, "start_time": instant(time.Hour),
			}).ResponseId
		}
		for i := range 3 {
			sayAt(g, "", -time.Duration(i+1)*time.Hour, s.question, s.answer)
		}
		duplicate("bob", s.question)
		wantListed(t, g, "ada", map[string]string{duplicate("proxy", "HIV?"): "response"})
	})
}

func TestSideCallsWithKeysDoNotMakeHerWordsCommon(t *testing.T) {
	inEachScript(t, func(t *testing.T, g *calltest.Graph, s script) {
		sayAt(g, "ada", 0, s.own, "Ok.")
		want := map[string]string{}
		for i := range 4 {
			later := time.Duration(i+1) * time.Hour
			want[sayAt(g, "", later, "Repeat: "+strings.ToUpper(s.own), "1. "+s.own)] = "response"
			input := []any{obj{"role": "system", "content": "About: " + s.own}, obj{"role": "user", "content": "Sum up."}}
			want[g.Record(obj{"session_key": fmt.Sprint(i), "input": input, "output": s.own, "start_time": instant(later)}).ResponseId] = "response"
		}
		got, _ := listedFor(t, g, ownership.QuoteSearch{}, "ada")
		for id := range want {
			if got[id] != "response" {
				t.Errorf("call %s is not listed among %v", id, got)
			}
		}
	})
}

func TestImportedCallsWithoutTimesAreNotCloseInTime(t *testing.T) {
	for _, mark := range []string{"", recorded.ImportUndatedMetadata} {
		inEachScript(t, func(t *testing.T, g *calltest.Graph, s script) {
			add := func(user, input, output string) string {
				metadata := obj{recorded.ImportFormatMetadata: "csv"}
				call := obj{"session_key": txn.NewID(), "session_metadata": metadata, "input": input, "output": output}
				if user != "" {
					metadata["user_id"] = user
				}
				if mark != "" {
					metadata[mark] = "true"
					call["start_time"] = instant(0)
				}
				return g.Record(call).ResponseId
			}
			add("ada", s.question, s.answer)
			add("ada", s.own, "Ok.")
			add("bob", s.question, "Ok.")
			add("cleo", "Hello", s.answer)
			add("", s.question, "Ok.")
			wantListed(t, g, "ada", map[string]string{add("", "Title: "+s.own, "Ok."): "response"})
		})
	}
}

func TestImportedCallsWithTimesAreCloseInTime(t *testing.T) {
	inEachScript(t, func(t *testing.T, g *calltest.Graph, s script) {
		add := func(user, input string) string {
			metadata := obj{recorded.ImportFormatMetadata: "csv", "user_id": user}
			return g.Record(obj{"session_key": user, "session_metadata": metadata, "input": input, "output": "Ok.", "start_time": instant(0)}).ResponseId
		}
		add("ada", s.own)
		wantListed(t, g, "ada", map[string]string{add("job", s.own): "response"})
	})
}

func TestUndatedVisitorsMakeAQuestionCommonOnlyIfTheyGotHerAnswer(t *testing.T) {
	inEachScript(t, func(t *testing.T, g *calltest.Graph, s script) {
		add := func(input, output string) {
			g.Record(obj{"session_key": txn.NewID(), "session_metadata": obj{recorded.ImportFormatMetadata: "csv"}, "input": input, "output": output})
		}
		sayAt(g, "ada", 0, s.question, s.answer)
		sayAt(g, "ada", 0, s.own, "Ok.")
		for range 3 {
			add(s.question, s.answer)
			add(s.own, "This message breaks none of the rules of the service.")
		}
		sayAt(g, "", time.Second, s.question, "Ok.")
		title := sayAt(g, "", time.Second, "Title: "+s.own, "Ok.")
		wantListed(t, g, "ada", map[string]string{title: "response"})
	})
}

func TestHerQuestionIsFoundWithoutTheDocumentThatWasPastedBesideIt(t *testing.T) {
	const frame, document = "星期天在哪里可以买到", "传单上说这种药什么都能治，而且完全没有副作用。"
	for _, pasted := range []string{frame + "琥珀玛瑙？\n\n" + document, document + "\n\n" + frame + "琥珀玛瑙？"} {
		g := calltest.New(t)
		sayAt(g, "bob", -time.Hour, frame+"面包？", "好。")
		g.Record(obj{
			"session_key": "ada", "session_metadata": obj{"user_id": "ada"}, "start_time": instant(0),
			"input": pasted, "output": "好。", "documents": []obj{{"text": document}},
		})
		sayAt(g, "", time.Hour, "请问：\n\n"+document, "好。")
		wantListed(t, g, "ada", map[string]string{sayAt(g, "", time.Second, "Title: "+frame+"琥珀玛瑙？", "好。"): "response"})
	}
}
