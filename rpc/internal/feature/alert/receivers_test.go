package alert

import (
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

const (
	discordTarget    = "/api/v10/webhooks/1234/token"
	googleChatTarget = "/v1/spaces/AAAA/messages?key=k&token=t%3D"
	teamsTarget      = "/powerautomate/automations/direct/workflows/1234/triggers/manual/paths/invoke?api-version=1&sp=%2Ftriggers"
	healthLink       = "https://graph.example/ui/t/default/health"
)

// A fakeReceiver answers in place of the network.
type fakeReceiver http.HandlerFunc

func (serve fakeReceiver) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	serve(w, r)
	return w.Result(), nil
}

func serviceWith(t *testing.T, target string, serve fakeReceiver) *Service {
	t.Helper()
	s, err := New(Config{URL: "http://127.0.0.1" + target, ConsoleURL: "https://graph.example", Interval: time.Hour, Timeout: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	s.webhook.client.Transport = serve
	return s
}

// posted returns the target and the body of the request with which a text is sent.
func posted(t *testing.T, target, text string) (requested string, body object) {
	t.Helper()
	s := serviceWith(t, target, func(_ http.ResponseWriter, r *http.Request) {
		requested = r.URL.RequestURI()
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
	})
	m := &message{ID: "id", Status: firing, Tenant: defaultTenant}
	if err := s.complete(m, &pb.ChangeFinding{}, text); err != nil {
		t.Fatal(err)
	}
	if _, err := s.webhook.send(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	return requested, body
}

func TestThePathChoosesTheBody(t *testing.T) {
	const (
		own     = "checked_at finding id link mrkdwn status tenant text"
		discord = "allowed_mentions content"
		teams   = "attachments " + own + " type"
	)
	for _, c := range []struct{ target, added, members string }{
		{discordTarget, "?wait=true", discord},
		{"/api/v10/webhooks/1234/token?thread_id=5", "&wait=true", discord},
		{discordTarget + "?wait=false", "", discord},
		{googleChatTarget, "", "text"},
		{teamsTarget, "", teams},
		{"/workflows/1234/triggers/manual/paths/invoke?sig=x", "", teams},
		{"/services/T000/B000/XXXX", "", own},
		{"/hooks/xxxx?next=" + discordTarget, "", own},
		{discordTarget + "/slack", "", own},
		{"/api/webhooks/team/a%2Fb", "", own},
		{"/v1/messages", "", own},
	} {
		requested, body := posted(t, c.target, "A text.")
		members := strings.Join(slices.Sorted(maps.Keys(body)), " ")
		if requested != c.target+c.added || members != c.members {
			t.Errorf("%s: posted %s to %s, want %s", c.target, members, requested, c.members)
		}
	}
}

func TestDiscordIsAskedAtAVersionThatPausesInSeconds(t *testing.T) {
	for target, want := range map[string]string{
		"/api/webhooks/1/token?thread_id=5": "/api/v10/webhooks/1/token?thread_id=5&wait=true",
		"/api/v6/webhooks/1/token":          "/api/v10/webhooks/1/token?wait=true",
		"/api/webhooks/1/token/slack":       "/api/v10/webhooks/1/token/slack",
		"/api/v9/webhooks/1/token":          "/api/v9/webhooks/1/token?wait=true",
		"/api/webhooks/team/token":          "/api/webhooks/team/token",
	} {
		if got, _ := posted(t, target, "A text."); got != want {
			t.Errorf("%s: posted to %s, want %s", target, got, want)
		}
	}
}

func TestANameStaysTextInEachChatProgram(t *testing.T) {
	const (
		name  = "@everyone <users/all> <at>Ann</at> ``` *a* & [b](https://c.example)\n{{DATE(2027-01-04T09:12:00Z)}}"
		shown = "@|everyone <|users/all> <|at>Ann<|/at> `|`|`| *a* & [b]|(https:|//c.|example) {|{|DATE(2027-01-04T09:12:00Z)}}"
	)
	text := strings.ReplaceAll(shown, "|", wordJoiner)
	block := "```\n" + text + "\n```\n<" + healthLink + ">"
	card := object{
		"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2",
		"body":    []any{object{"type": "RichTextBlock", "inlines": []any{object{"type": "TextRun", "text": text}}}},
		"actions": []any{object{"type": "Action.OpenUrl", "title": "Open Health", "url": healthLink}},
	}
	for target, want := range map[string]object{
		discordTarget:    {"content": block, "allowed_mentions": object{"parse": []any{}}},
		googleChatTarget: {"text": block},
		teamsTarget: {"type": "message", "attachments": []any{
			object{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil, "content": card},
		}},
	} {
		_, body := posted(t, target, name)
		for member := range want {
			if diff := cmp.Diff(want[member], body[member]); diff != "" {
				t.Errorf("%s, %s (-want +got):\n%s", target, member, diff)
			}
		}
	}
}

func TestTheLongestTextFitsEachChatProgram(t *testing.T) {
	size := func(value any) int {
		encoded, err := json.Marshal(value)
		if err != nil {
			t.Fatal(err)
		}
		return len(encoded)
	}
	for _, unit := range []string{"a", "<", "`", "@", "&", "😀", "a😀"} {
		text := strings.Repeat(unit, 5000)
		_, body := posted(t, discordTarget, text)
		content := body["content"].(string)
		units := len(utf16.Encode([]rune(content)))
		if units > 2000 || strings.Count(content, "```") != 2 || !strings.HasSuffix(content, "…\n```\n<"+healthLink+">") {
			t.Errorf("%s: Discord gets %d characters: %s", unit, units, content)
		}
		if _, body := posted(t, googleChatTarget, text); size(body) > 32_000 {
			t.Errorf("%s: Google Chat gets %d bytes", unit, size(body))
		}
		if _, body := posted(t, teamsTarget, text); size(body["attachments"]) > 28_000 {
			t.Errorf("%s: Teams gets a card of %d bytes", unit, size(body["attachments"]))
		}
	}
}

func TestNothingIsSentBeforeRetryAfter(t *testing.T) {
	for header, want := range map[string]time.Duration{
		"7":                             7 * time.Second,
		"600":                           10 * time.Minute,
		"Sat, 01 Jan 2000 00:02:00 GMT": 2 * time.Minute, // the virtual clock starts at midnight
		"99999999999":                   time.Hour,
		"soon":                          time.Second,
	} {
		synctest.Test(t, func(t *testing.T) {
			var requests []time.Time
			s := serviceWith(t, "/hook", func(w http.ResponseWriter, r *http.Request) {
				if _, err := io.Copy(io.Discard, r.Body); err != nil || r.Context().Err() != nil {
					t.Errorf("%s: the wait has used up the request's time (%v)", header, err)
				}
				requests = append(requests, time.Now())
				w.Header().Set("Retry-After", header)
				w.WriteHeader(http.StatusTooManyRequests)
			})
			for len(requests) < 2 {
				if _, err := s.webhook.send(t.Context(), &message{}); err == nil || !strings.Contains(err.Error(), "429") {
					t.Fatalf("%s: got %v, want the status", header, err)
				}
				time.Sleep(firstBackoff)
			}
			if got := requests[1].Sub(requests[0]); got != want {
				t.Errorf("%s: repeated after %v, want %v", header, got, want)
			}
		})
	}
}
