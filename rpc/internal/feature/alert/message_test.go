package alert

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestARecordedNameStaysText(t *testing.T) {
	for name, want := range map[string]string{
		"find_invoice gpt-4.1 (2.5%). Next": "find_invoice gpt-4.1 (2.5%). Next",
		"<!channel> <@U1> &lt;":             "&lt;!channel&gt; &lt;@|U1&gt; &amp;lt;",
		"@here @@all #general":              "@|here @|@|all #|general",
		"https://a.example/x www.a.co":      "https:|//a.|example/x www.|a.|co",
		"[a](b)\n> quote\u202e":             "[a]|(b) &gt; quote ",
		strings.Repeat("é", 2000):           strings.Repeat("é", maxTextRunes) + "…",
	} {
		if got := strings.ReplaceAll(slackEscapes.Replace(chatText(name)), wordJoiner, "|"); got != want {
			t.Errorf("%q: got %q, want %q", name, got, want)
		}
	}
}

func TestAFailureShowsNoPartOfTheURL(t *testing.T) {
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, r.URL.String(), http.StatusFound)
	}))
	w, err := newWebhook(Config{URL: receiver.URL + "/hidden?token=hidden", Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"the webhook answered with status 302 Found", "the webhook did not answer: connection refused"} {
		if _, err := w.send(t.Context(), &message{}); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
		receiver.Close()
	}
}

func TestInvalidSettingsAreRefusedWithoutQuotingThem(t *testing.T) {
	const valid = "https://hooks.example/hidden"
	for _, c := range []Config{
		{URL: "hooks.example/hidden"}, {URL: "https://hooks.example/%hidden"}, {URL: valid + "\n" + valid},
		{URL: valid, Secret: "hidden"}, {URL: valid, Secret: "whsec_hiddenAA"}, {URL: valid, ConsoleURL: "https://a.example/?hidden"},
	} {
		c.Interval = time.Hour
		c.Timeout = time.Minute
		if err := c.Validate(); err == nil || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
