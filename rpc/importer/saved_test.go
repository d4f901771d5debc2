package importer

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/encoding/unicode/utf32"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph/textfile"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonsyntax"
)

// chatLine is a conversation of one prompt, without a line break.
func chatLine(text string) string {
	return fmt.Sprintf(`{"messages":[{"role":"user","content":%q}]}`, text)
}

// promptsIn returns the prompts and templates of a source, and its problems with a leading "!".
func promptsIn(t *testing.T, s Source) string {
	t.Helper()
	var got []string
	r := &reader{source: s, problem: func(where, format string, args ...any) {
		got = append(got, "!"+where+": "+fmt.Sprintf(format, args...))
	}}
	err := r.each(t.Context(), func(g Graph) error {
		for _, n := range append(g.Shared, g.Nodes...) {
			if text := n.GetPrompt().GetContent() + n.GetTemplate().GetTemplateText(); text != "" {
				got = append(got, text)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(got, " | ")
}

func encoded(t *testing.T, e encoding.Encoding, text string) string {
	t.Helper()
	text, err := e.NewEncoder().String(text)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func TestFilesAsTheyAreSaved(t *testing.T) {
	a, b := chatLine("NaN é"), chatLine("b")
	packer, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ name, file, text string }{
		{"NaN", "x", `{"s":[NaN,Infinity,-Infinity],` + a[1:] + "\n" + b},
		{"NaN in an array", "x", "[\n" + `{"s":NaN,` + a[1:] + ",\n" + b + "]"},
		{"NUL runs", "x", "\x00\x00" + a + "\n\x00\x00\x00" + b + "\n\x00\x00"},
		{"byte order marks", "x", "\ufeff\ufeff" + a + "\n\ufeff" + b},
		{"byte order mark between documents", "x", "{\n" + a[1:] + "\n\ufeff{\n" + b[1:]},
		{"two on a line", "x", a + b + "\n"},
		{"commas", "x.jsonl", a + ",\n" + b + ",\n"},
		{"array named as lines", "x.jsonl", "[" + a + ",\n" + b + "]"},
		{"record separators", "x", "\x1e" + a + "\n\x1e" + b + "\n"},
		{"CR", "x", a + "\r" + b + "\r"},
		{"zstd", "x", string(packer.EncodeAll([]byte(a+"\n"+b), nil))},
		{"UTF-16", "x", encoded(t, unicode.UTF16(unicode.BigEndian, unicode.UseBOM), a+"\n"+b)},
		{"table with CR", "x", "act,prompt\rA,NaN é\rB,\"b\"\r"},
		{"table with titles", "x", "Prompts;;\nTitle;March;\n;;\nact;prompt;\nA;NaN é;\n;;\nact;prompt;\nB;b\n"},
		{"table with bars", "x", "act|prompt\nA|NaN é\nB|b\n"},
		{"table of messages", "x", "Messages\n\nrole\tcontent\r\nuser\tNaN é\r\nuser\tb\r\n"},
	} {
		if got := promptsIn(t, textSource(tt.file, tt.text)); got != "NaN é | b" {
			t.Errorf("%s: got %s", tt.name, got)
		}
	}
}

func TestAnEncodingIsNotGuessed(t *testing.T) {
	const table = "act,prompt\nA,café\n"
	for label, e := range map[string]encoding.Encoding{
		"utf-16le": unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM),
		"utf-16be": unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM),
		"":         utf32.UTF32(utf32.LittleEndian, utf32.UseBOM),
	} {
		s := textSource("x.csv", encoded(t, e, table))
		if _, err := input.Inspect(s.input()); !errors.Is(err, textfile.ErrNUL) {
			t.Errorf("%v: got %v, want %v", e, err, textfile.ErrNUL)
		}
		if label == "" {
			continue
		}
		fake, client := serve(t)
		if _, err := Import(t.Context(), client, []Source{s}, Options{Encoding: label}); err != nil || len(fake.nodes) != 1 {
			t.Errorf("%s: %d nodes, %v", label, len(fake.nodes), err)
		}
	}
}

func TestNamedEncoding(t *testing.T) {
	s := textSource("x.csv", encoded(t, charmap.Windows1252, "act,prompt\nA,café\n"))
	fake, client := serve(t)
	if _, err := Import(t.Context(), client, []Source{s}, Options{}); err == nil || !strings.Contains(err.Error(), "--encoding") {
		t.Errorf("without an encoding: got %v", err)
	}
	if _, err := Import(t.Context(), client, []Source{s}, Options{Encoding: "windows-1252"}); err != nil || len(fake.nodes) != 1 {
		t.Fatalf("%d nodes, %v", len(fake.nodes), err)
	}
	for _, n := range fake.nodes {
		if got := n.GetTemplate().GetTemplateText(); got != "café" {
			t.Errorf("got %q", got)
		}
	}
	if _, err := Import(t.Context(), client, []Source{s}, Options{Encoding: "klingon"}); err == nil {
		t.Error("an unknown encoding is accepted")
	}
}

func TestDamageIsLocated(t *testing.T) {
	a, b := chatLine("a"), chatLine("b")
	for _, tt := range []struct{ name, file, text, begins, ends string }{
		{"missing comma", "x", "{\n \"é\": NaN \"b\": 1}", `!line 2, column 11: invalid character '"'`, ""},
		{"with CR", "x", "[\r" + a + ",\r{\"a\":}]", "a | !line 3, column 6: invalid character '}'", ""},
		{"between elements", "x", "[\n" + a + "\n" + b + "]", "a | !line 3, column 1: invalid character '{' after array element", ""},
		{"typographic quote", "x", "{\n“a”: 1}", "!line 2, column 1: invalid character '“'", ""},
		{"invalid escape", "x", "{\n\"a\": \"C:\\users\"}", "!line 2, column 9: invalid escape sequence", ""},
		{"line break in a string", "x", "{\n\"a\": \"b\nc\"}", `!line 2, column 8: invalid character '\n'`, ""},
		{"cut off", "x", "[\n" + a + ",\n" + b[:9], "a | !line 3, column 10: unexpected end", ""},
		{"in a line", "x.jsonl", a + "\n{\"é\":,}\n" + b, "a | !line 2: is not JSON: column 6: invalid character ','", " | b"},
		{"after a record", "x.jsonl", a + " oops\n" + b, "a | !line 1: is not JSON: column 46", " | b"},
		{"crash, then a record", "x.jsonl", a[:30] + b + "\n", "!line 1: is not JSON", " | b"},
		{"crash, NULs, then a record", "x.jsonl", a[:12] + "\x00\x00" + b + "\n", "!line 1: is not JSON: column 13", " | b"},
		{"nested object is no record", "x.jsonl", a[:len(a)-2] + "\n", "!line 1: is not JSON", "end of JSON input"},
		{"half-written line", "x.jsonl", a + "\n" + b[:20], "a | !line 2: is not JSON", "import it again later"},
		{"header only", "x.csv", "role,content\n", "!line 1: is the header of a table", ""},
		{"long array", "x.jsonl", `{"messages":[` + strings.Repeat("{},", jsonsyntax.MaxListObjects) + "{}]}\n" + b,
			"!line 1: has an array of 100001 objects", " | b"},
	} {
		if got := promptsIn(t, textSource(tt.file, tt.text)); !strings.HasPrefix(got, tt.begins) || !strings.HasSuffix(got, tt.ends) {
			t.Errorf("%s: got %s\nwant %s … %s", tt.name, got, tt.begins, tt.ends)
		}
	}
	if err := jsonsyntax.CheckComplexity([]byte("[" + strings.Repeat("0,", jsonsyntax.MaxItemValues) + "0]")); err == nil {
		t.Error("too many values are accepted")
	}
}

// zipOf returns an archive of names and contents, compressed with zstd.
func zipOf(t *testing.T, entries ...string) string {
	t.Helper()
	return zipWith(t, func(z *zip.Writer) error {
		z.RegisterCompressor(zstd.ZipMethodWinZip, zstd.ZipCompressor())
		for i := 0; i < len(entries); i += 2 {
			w, err := z.CreateHeader(&zip.FileHeader{Name: entries[i], Method: zstd.ZipMethodWinZip})
			if err == nil {
				_, err = w.Write([]byte(entries[i+1]))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func zipWith(t *testing.T, fill func(*zip.Writer) error) string {
	t.Helper()
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	if err := fill(z); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// declaring returns an archive of n entries that hold "{}" and declare another size.
func declaring(t *testing.T, n int, size uint64) string {
	return zipWith(t, func(z *zip.Writer) error {
		for i := range n {
			w, err := z.CreateRaw(&zip.FileHeader{Name: fmt.Sprint(i, ".json"), CRC32: crc32.ChecksumIEEE([]byte("{}")), CompressedSize64: 2, UncompressedSize64: size})
			if err == nil {
				_, err = w.Write([]byte("{}"))
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// sessionsAt returns the sessions of a path, and its notes and problems.
func sessionsAt(t *testing.T, path, stdin string) (sessions int64, reports string) {
	t.Helper()
	sources, done, err := Sources([]string{path}, strings.NewReader(stdin))
	if err != nil {
		t.Fatal(err)
	}
	got, _ := Import(t.Context(), nil, sources, Options{DryRun: true, // its error repeats a problem
		Problem: func(p Problem) { reports += "!" + p.String() + "\n" }, Note: func(n Note) { reports += "~" + n.Reason + "\n" }})
	if err := done(); err != nil {
		t.Error(err)
	}
	return got.Sessions, reports
}

// datedLine is chatLine with a time, so that an import has nothing to note.
func datedLine(text string) string { return `{"created":1740823200,` + chatLine(text)[1:] }

func TestZipArchives(t *testing.T) {
	const sample = `{"id":1,"score":NaN,"messages":[{"role":"user","content":"a"}]}`
	a := datedLine("a")
	for _, tt := range []struct {
		name, archive string
		sessions      int64
		report        string
	}{
		{"files", zipOf(t, "../d/a.json", a, `d\b.jsonl`, datedLine("b"), "__MACOSX/d/._a.json", "\x00"), 2, "~1 other file was not read"},
		{"account export", zipOf(t, "conversations-000.json", a, "user.json", "{}", "new.json", "{}", "a.png", "x"), 1, "~3 other files"},
		{"Inspect", zipOf(t, "_journal/start.json", `{"eval":{"task":"t"}}`, "samples/1_epoch_1.json", "old", "samples/1_epoch_1.json", sample), 1,
			"~NaN is read as null, and Infinity as a string, here and in the rest of the file\n~no time was read"},
		{"nested", zipOf(t, "a.json", a, "b.zip", "PK"), 1, "!-/b.zip: is an archive inside"},
		{"cut off", zipOf(t, "a.json", a)[:60], 0, "!-: is a damaged or incomplete zip"},
		{"nothing to read", zipOf(t, "a.png", "x"), 0, "!-: is a zip archive without"},
		{"spreadsheet", zipOf(t, "[Content_Types].xml", "x"), 0, "!-: is a spreadsheet"},
		{"ratio", declaring(t, 100, 1<<20), 0, "!-: expands from"},
		{"size", declaring(t, 1, maxZipBytes+1), 0, "!-: expands to"},
		{"longer than declared", declaring(t, 1, 1), 0, "!-/0.json: "},
		{"entries", declaring(t, maxZipEntries+1, 2), 0, "!-: is a zip archive of 100001 entries"},
	} {
		sessions, reports := sessionsAt(t, Stdin, tt.archive)
		if sessions != tt.sessions || !strings.HasPrefix(reports, tt.report) || strings.Count(reports, "\n") != 1+strings.Count(tt.report, "\n") {
			t.Errorf("%s: %d sessions and %q, want %d and %q", tt.name, sessions, reports, tt.sessions, tt.report)
		}
	}
}

func TestUnpackedAccountExport(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{"conversations.json": datedLine("a"), "users.json": "[{}]", "old.jsonl.1": datedLine("b"), "c.zip": zipOf(t, "c.json", datedLine("c"))} {
		writeFile(t, filepath.Join(dir, name), text)
	}
	sessions, reports := sessionsAt(t, dir, "")
	if diff := cmp.Diff("3 ~1 other file was not read: users.json\n", fmt.Sprint(sessions, " ", reports)); diff != "" {
		t.Error(diff)
	}
}
