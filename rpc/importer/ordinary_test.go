package importer

import (
	"context"
	"slices"
	"strings"
	"testing"
)

func TestATableThatIsNotUTF8YieldsNothing(t *testing.T) {
	for name, tt := range map[string]struct{ text, line string }{
		"chat":      {"role,text\r\nuser,Hi\r\nassistant,Hello\r\nuser,I don\x92t\r\nassistant,OK\r\n", "line 4"},
		"pairs":     {"prompt,response\r" + strings.Repeat("Hi,Hello\r", 50_000) + "Gr\xfc\xdfe,Hallo\r", "line 50002"},
		"header":    {"prompt,response,Gr\xf6\xdfe\nHi,Hello,1\n", "line 1"},
		"templates": {"act,prompt\nPoet,Write a poem\nCook,Saut\xe9 it\n", "line 3"},
	} {
		summary, err := Import(t.Context(), nil, []Source{textSource("t.csv", tt.text)}, Options{DryRun: true})
		if err == nil || !strings.Contains(err.Error(), tt.line+": is not valid UTF-8") || !strings.Contains(err.Error(), "--encoding") {
			t.Errorf("%s: got %v, want %s and the flag", name, err, tt.line)
		}
		if summary.Records() != 0 {
			t.Errorf("%s: %d records were read", name, summary.Records())
		}
	}
}

func TestARowMayOmitOnlyOptionalColumns(t *testing.T) {
	for header, isRead := range map[string]bool{
		"prompt,response,rating":            true,
		"prompt,response,model,Anmerkung":   true,
		"input,expected_output,image_path":  true,
		"id,input,expected_output":          false,
		"id,role,Text":                      false,
		"prompt,response,User ID":           false,
		"prompt,response,created_at":        false,
		"prompt,response,note,conversation": false,
	} {
		var rows int
		err := ReadRows(context.Background(), textSource("t.csv", header+"\na,b\n"), RowOptions{}, func(Row) error {
			rows++
			return nil
		})
		if (err == nil) != isRead || (rows == 1) != isRead {
			t.Errorf("%s: %d rows, %v", header, rows, err)
		}
	}
}

func TestOrdinaryShapes(t *testing.T) {
	const turn = `[{"role":"user","content":"Hi"},{"role":"assistant","content":"Hello"}]`
	for text, want := range map[string][]string{
		`{"ada":` + turn + `,"пётр":` + turn + `,"new":[]}`:    {"ada", "пётр"},
		`{"cust-501":` + turn + `}`:                            {"cust-501"},
		`{"data":` + turn + `}`:                                {""},
		`{"v":1,"before":` + turn + `,"after":` + turn + `}`:   {"", ""},
		"chat_id,role,text\nc7,Question,Hi\nc7,Answer,Hello\n": {"c7"},
	} {
		var ids []string
		r := &reader{source: textSource("history", text), problem: func(_, format string, args ...any) { t.Errorf(format, args...) }}
		err := r.each(t.Context(), func(g Graph) error {
			ids = append(ids, g.chat.ID)
			return nil
		})
		if err != nil || !slices.Equal(ids, want) {
			t.Errorf("%s: got the ids %q, %v; want %q", text, ids, err, want)
		}
	}
}

func TestATableOfUnknownColumnsAdvisesToNameThem(t *testing.T) {
	for _, name := range []string{"t.csv", "t.txt", "-"} {
		var kinds []Kind
		options := Options{DryRun: true, Note: func(n Note) { kinds = append(kinds, n.Kind) }}
		_, err := Import(t.Context(), nil, []Source{textSource(name, "Frage;Antwort\nWo ist es?;Hier ist es.\n")}, options)
		if err != nil || !slices.Contains(kinds, KindColumns) {
			t.Errorf("%s: got notes of the kinds %q, %v", name, kinds, err)
		}
	}
}
