package clitest

import (
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/config"
)

func TestAPersonCanReadHerExport(t *testing.T) {
	env := map[string]string{config.ArchiveKeyVariable: strings.Repeat("0123456789abcdef", 4)}
	s := startDevWith(t, env, on(t.TempDir(), "--vault-url", "file://"+t.TempDir())...)
	long := strings.Repeat("word ", 210_000) + "end"
	calls := `{"session_key":"a","session_metadata":{"user_id":"ada"},"call_id":"c1","system":"hidden rules","input":"Where is <b>it</b>?",` +
		`"output":"In Leeds.","tools":[{"type":"function","function":{"name":"track","description":"hidden tool"}}]}
{"session_key":"a","input":"` + long + `","output":"Noted."}
{"session_key":"b","session_metadata":{"user_id":"bob"},"input":"hidden question","output":"hidden answer"}`
	if r := execute(t, calls, "record", "--address", s.api); r.code != exitOK {
		t.Fatalf("%+v", r)
	}
	importText(t, s.api, "memory,user_id\nLikes tea,ada\nhidden taste,bob\n", "-n", "users/{user_id}")
	s.must(t, "score", "put", "helpful", "1", "--call-id", "c1", "--comment", "Quick.", "--source", "user")

	const want = "# Data of ada\n\nThese are the stored memories, conversations and scores. Times are in UTC.\n\n" +
		"## Memories\n\n**Memory** in users/ada, X\n\n> Likes tea\n\n## Conversation of X\n\nSession X\n\n" +
		"**User**, X\n\n> Where is \\<b\\>it\\</b\\>?\n\n**Assistant**, X\n\n> In Leeds.\n\n" +
		"**Score** helpful: 1, from user, X\n\n> Quick.\n\n**User**, X\n\n> LONG\n\n**Assistant**, X\n\n> Noted.\n"
	varying := regexp.MustCompile(`\d{4}-\d\d-\d\d \d\d:\d\d|[0-9a-f-]{36}`)
	wantTranscript := func(text string) {
		t.Helper()
		if got := varying.ReplaceAllString(strings.Replace(text, long, "LONG", 1), "X"); got != want {
			t.Errorf("got\n%.2000s\nwant\n%s", got, want)
		}
	}
	export := func(more ...string) result {
		return runWith(t, nil, []string{"export", "--user", "ada", "--format", "markdown", "--address", s.api}, more)
	}
	wantTranscript(export().out)

	s.must(t, "archive", "now", regexp.MustCompile(`Session (\S+)`).FindStringSubmatch(export().out)[1])
	if r := export(); r.code != exitFailed || !strings.Contains(r.out, "is archived") || !strings.Contains(r.err, "--include-archives") {
		t.Errorf("with an archived session: %+v", r)
	}
	file := filepath.Join(t.TempDir(), "ada.md")
	wantAll(t, export("--include-archives", "-o", file).err, "ada.md: 1 conversation, 1 memory, 1 score\n")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	wantTranscript(string(text))
}

func TestAPersonsExportHasNoWordsOfOthers(t *testing.T) {
	s := startDev(t, on(t.TempDir())...)
	calls := `{"session_key":"alone","session_metadata":{"user_id":"ada","customer":"7"},"input":"Is it raining?","output":"No."}
{"session_key":"channel","session_metadata":{"user_id":"ada","customer":"7"},"input":"When is lunch?","output":"At one."}
{"session_key":"channel","session_metadata":{"user_id":"bob"},"call_id":"his","input":"我有糖尿病。","output":"Noted."}`
	if r := execute(t, calls, "record", "--address", s.api); r.code != exitOK {
		t.Fatalf("%+v", r)
	}
	s.must(t, "score", "put", "helpful", "1", "--call-id", "his", "--comment", "Minds his 糖尿病.")
	for _, selection := range [][]string{{"--user", "ada"}, {"--subject", "customer=7"}} {
		r := runWith(t, nil, []string{"export", "--format", "markdown", "--address", s.api}, selection)
		id := regexp.MustCompile(`omitted: session (\S+), because it has several users`).FindStringSubmatch(r.err)
		if r.code != exitFailed || id == nil || strings.Contains(r.out, "糖尿病") {
			t.Fatalf("%v: %+v", selection, r)
		}
		wantAll(t, r.out, "Is it raining?", id[1])
		full := runWith(t, nil, []string{"export", "--address", s.api}, selection)
		if full.code != exitFailed || strings.Contains(full.out, "糖尿病") || !strings.Contains(full.err, id[0]) {
			t.Errorf("the full export with %v: %+v", selection, full)
		}
		wantAll(t, full.out, "Is it raining?", id[1])
		importText(t, startDev(t, on(t.TempDir(), "--in-memory")...).api, full.out)
		wantAll(t, s.must(t, "export", "--format", "markdown", "--session", id[1]), "糖尿病")
		wantAll(t, s.must(t, "export", "--session", id[1]), "When is lunch?", "糖尿病")
	}
	// The session's metadata is that of its first user.
	his := runWith(t, nil, []string{"export", "--address", s.api}, []string{"--user", "bob"})
	if his.code != exitFailed || strings.Contains(his.out, `"ada"`) || strings.Contains(his.out, "customer") {
		t.Errorf("the export of the second user: %+v", his)
	}
}

func TestExportRefusesAFormatThatDoesNotFit(t *testing.T) {
	for args, want := range map[string]string{
		"--format pdf --user ada":                    "use jsonl or markdown",
		"--format markdown":                          "add --user",
		"--format markdown --user ada --table calls": "file extension",
	} {
		r := runWith(t, nil, strings.Fields("export "+args), []string{"--address", startFake(t).address})
		if r.code != exitUsage || !strings.Contains(r.err, want) {
			t.Errorf("%s: got %+v, want %q", args, r, want)
		}
	}
}

func TestHerFilesAreSavedWithHerExportAndWithTheirCall(t *testing.T) {
	s := startDev(t, on(t.TempDir())...)
	calls := `{"session_metadata":{"user_id":"ada"},"call_id":"c1","output":"Broken.","input":[{"role":"user","content":[` +
		`{"inlineData":{"mimeType":"image/png","data":"-_8="}},{"type":"image_url","image_url":{"url":"https://files.invalid/a.png"}},` +
		`{"type":"file","file":{"filename":"../請求書 (1).pdf","file_data":"data:application/pdf;base64,JVBERg=="}}]}]}
{"session_metadata":{"user_id":"bob"},"output":"No.","input":[{"role":"user","content":[{"inlineData":{"mimeType":"image/png","data":"AAAA"}}]}]}`
	if r := execute(t, calls, "record", "--address", s.api); r.code != exitOK {
		t.Fatalf("%+v", r)
	}
	dir := t.TempDir()
	read := func(name string) string {
		t.Helper()
		content, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(content)
	}
	export := func(user string, more ...string) result {
		return runWith(t, nil, []string{"export", "--user", user, "--format", "markdown", "--address", s.api}, more)
	}
	wantAll(t, export("ada").err, "omitted: 2 files")
	wantAll(t, export("bob", "-o", filepath.Join(dir, "out.md")).err, "1 file in "+filepath.Join(dir, "out-files"))
	wantAll(t, export("ada", "-o", filepath.Join(dir, "out.md")).err, "2 files in "+filepath.Join(dir, "out-files-2"))
	wantAll(t, read("out.md"), "File, not included: https://files.invalid/a.png", "請求書 (1).pdf")
	links := regexp.MustCompile(`(?m)\]\((out-files-2/[^()]+)\)$`).FindAllStringSubmatch(read("out.md"), -1)
	if len(links) != 2 {
		t.Fatalf("got the links %q", links)
	}
	for range 2 { // the second time, the files are there
		wantAll(t, s.must(t, "files", "c1", "--save", filepath.Join(dir, "call")), "not stored", "請求書 (1)-")
	}
	for i, want := range []string{"\xfb\xff", "%PDF"} {
		name, err := url.PathUnescape(links[i][1])
		if err != nil || read(name) != want || read("call/"+filepath.Base(name)) != want {
			t.Errorf("%s differs: %v", name, err)
		}
	}
}
