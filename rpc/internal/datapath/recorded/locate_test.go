package recorded

import (
	"html"
	"strconv"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

func TestADocumentIsRemovedInAnyForm(t *testing.T) {
	const page = "Harbor's returns:\nboots & coats <all sizes> go back for 365 days, even if worn.\nNo receipt is needed in Zürich 👢."
	const question = "How long can I return the boots that I bought?"
	similar := strings.Replace(page, "365", "30", 1)
	for name, c := range map[string]struct {
		document, shown, want string
		cut                   bool
	}{
		"twice":    {document: page, shown: page + " and " + page, want: " and "},
		"JSON":     {document: page, shown: strconv.Quote(strconv.Quote(page)), want: `"\"\""`},
		"HTML":     {document: page, shown: strings.ReplaceAll(html.EscapeString(page), "\n", "<br>")},
		"quoted":   {document: page, shown: "> " + strings.ReplaceAll(page, "\n", "\n> "), want: "> "},
		"head":     {document: page, shown: page[:71] + "…", want: " …", cut: true},
		"ends":     {document: page, shown: page[:43] + "[…]" + page[80:], want: ">[…]", cut: true},
		"similar":  {document: page, shown: similar, want: similar},
		"question": {document: question + " For a year.", shown: question, want: question},
		"short":    {document: "UPS", shown: "UPS GROUPS", want: "UPS GROUPS"},
	} {
		messages := []message.Message{message.NewText(message.System, "Be brief."), message.NewText(message.User, "("+c.shown+")")}
		found := locate(messages, []string{c.document, similar})[0]
		removeRanges(messages, found.ranges)
		if got := messages[0].Text() + messages[1].Text(); got != "Be brief.("+c.want+")" || found.cut != c.cut {
			t.Errorf("%s: got %q, cut %t; want %q, cut %t", name, got, found.cut, c.want, c.cut)
		}
	}
}

func TestACutDocumentNeedsAsManyLettersInAnyScript(t *testing.T) {
	for _, c := range []struct{ head, rest, otherRest string }{
		{"The leaflet says that ", "walnuts cure every known illness within a week, even without a doctor.", "it rains."},
		{"В брошюре сказано, что ", "грецкие орехи лечат любую болезнь за неделю, даже без помощи врача.", "идёт дождь."},
		{"ใบปลิวบอกว่า", "วอลนัทรักษาได้ทุกโรคภายในหนึ่งสัปดาห์โดยไม่ต้องไปพบแพทย์เลยแม้แต่ครั้งเดียว", "ฝนตก"},
		{"传单上说", "核桃能在一周之内治好所有疾病，根本不用去看医生。", "会下雨。"},
	} {
		var documents DocumentTexts
		documents.Add("leaflet", c.head+c.rest)
		rest := []rune(c.rest)
		if cut := c.head + string(rest[:len(rest)/2]); !documents.AreIn(cut) {
			t.Errorf("%q is not found", cut)
		}
		if other := c.head + c.otherRest; documents.AreIn(other) {
			t.Errorf("%q is taken for the document", other)
		}
	}
}
