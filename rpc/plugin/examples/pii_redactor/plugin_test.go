package piiredactor_test

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"strings"
	"testing"

	piiredactor "github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/pii_redactor"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

const tokens = `{"action":"token","key":"0123456789abcdef"}`

func start(t testing.TB, config string) sdk.Plugin {
	t.Helper()
	p := piiredactor.New()
	if err := p.Init(context.Background(), json.RawMessage(config)); err != nil {
		t.Fatal(err)
	}
	return p
}

func redacted(t testing.TB, p sdk.Plugin, field, text string) string {
	t.Helper()
	call := &sdk.Call{Hook: sdk.BeforeCreateNode, Type: sdk.TypeToolInvocation, Fields: []sdk.Field{{Name: field, Value: text}}}
	if err := p.Hook(context.Background(), call); err != nil {
		t.Fatal(err)
	}
	return call.Value(field)
}

func TestPersonalDataIsMasked(t *testing.T) {
	p := start(t, `{}`)
	for _, c := range []struct{ text, want string }{
		{"Write to ann.o'neil+x@mail.example.co.uk.", "Write to [mail]."},
		{"<bob@example.com>, (eve@example.com) 'kim@example.com'", "<[mail]>, ([mail]) '[mail]'"},
		{"我的邮箱是bob@example.com谢谢", "我的邮箱是[mail]谢谢"},
		{"jörg@müller.de, иван@почта.рф", "[mail], [mail]"},
		{`said\nbob@example.com\n`, `said\n[mail]\n`},
		{"https://x.org/u?mail=bob%40example.com&x=1", "https://x.org/u?mail=[mail]&x=1"},
		{"a@b.co", "[mail]"},
		{"juan@una.py, juan@tigo.com.py", "[mail], [mail]"},
		{"GET https://api.example.com/users/alice@example.com/orders", "GET https://api.example.com/users/[mail]/orders"},
		{`{"url":"https://api.crm.io/contacts/bob@gmail.com"}`, `{"url":"https://api.crm.io/contacts/[mail]"}`},
		{"https://crm.io//bob@gmail.com //author:bob@gmail.com", "https://crm.io//[mail] //author:[mail]"},
		{"https://crm.io?to:bob@gmail.com", "https://crm.io?to:[mail]"},
		{"Card 4111 1111 1111 1111, 12/27", "Card [card], 12/27"},
		{"5555-5555-5555-4444 or 378282246310005", "[card] or [card]"},
		{"卡号4111111111111111。", "卡号[card]。"},
		{"IBAN DE89 3704 0044 0532 0130 00.", "IBAN [iban]."},
		{"gb29nwbk60161331926819", "[iban]"},
		{"DE89\u00a03704\u00a00044\u00a00532\u00a00130\u00a000, GB29\u202fNWBK\u202f6016\u202f1331\u202f9268\u202f19", "[iban], [iban]"},
		{"FR1420041010050500013M02606", "[iban]"},
		{"call +49 170 1234567 at 12:30", "call [phone] at 12:30"},
		{"+1 (212) 555-0123 / (212) 555-0123 / 212.555.0123", "[phone] / [phone] / [phone]"},
		{"1-800-555-0199", "[phone]"},
		{"my phone number is 5550123, thanks", "my phone number is [phone], thanks"},
		{"手机：13812345678", "手机：[phone]"},
		{"hotel tel 5550123", "hotel tel [phone]"},
		{"hotel 5550123", "hotel 5550123"},
		{"Tel. 01 23 45 67 89", "Tel. [phone]"},
		{"+33\u00a01\u00a023\u00a045\u00a067\u00a089", "[phone]"},
	} {
		if got := redacted(t, p, "result", c.text); got != c.want {
			t.Errorf("%q became %q, want %q", c.text, got, c.want)
		}
		if got := redacted(t, p, "result", c.want); got != c.want {
			t.Errorf("%q changed again: %q", c.want, got)
		}
	}
}

func TestJSONStaysJSON(t *testing.T) {
	p := start(t, `{}`)
	for _, c := range []struct{ text, want string }{
		{`{"phone": 2125550123, "id": 2125550123}`, `{"phone": "[phone]", "id": 2125550123}`},
		{`{"card":4111111111111111,"to":["bob\u0040example.com"]}`, `{"card":"[card]","to":["[mail]"]}`},
		{`{"bob@example.com": {"n": 1}}`, `{"[mail]": {"n": 1}}`},
		{`{"arguments":"{\"card\":4111111111111111}"}`, `{"arguments":"{\"card\":\"[card]\"}"}`},
	} {
		if got := redacted(t, p, "parameters", c.text); got != c.want || !json.Valid([]byte(got)) {
			t.Errorf("%s became %s, want %s", c.text, got, c.want)
		}
	}
}

func TestWhatIsNotPersonalStays(t *testing.T) {
	p := start(t, `{}`)
	for _, text := range []string{
		"git@github.com:a/b.git", "npm i react@18.2.0", "@property", "user@localhost", "logo@2x.png", "a @ b.c", "x@", "@", "postgres://app:pw@db.example.com/x", "https://ann@db.example.com/x",
		"4111 1111 1111 1112", "0.4111111111111111", "0190f3c2-7b1a-7c2d-9e8f-0123456789ab", "1700000000", "1700000000000", "id_4111111111111111", "x4111111111111111",
		"2024-05-17 10:30:00", "2024-05-17T10:30:00+02:00", "192.168.100.200", "1,234,567,890", "12345678", "DE89370400440532013001", "DE89 is a code", "DE89  3704 0044 0532 0130 00",
		"3.14159265358979", "v1.22.333.4444", "order #5551234567", "iPhone 14 &qid=1689009508", "100 200 3000", "lines 100-200", "ISBN 978-3-16-148410-0", "hotel 1234567", "\xff\xfe@\xff.com", "",
	} {
		if got := redacted(t, p, "result", text); got != text {
			t.Errorf("%q became %q", text, got)
		}
	}
}

func TestTokensAreTheSameForTheSame(t *testing.T) {
	p := start(t, tokens)
	shape := regexp.MustCompile(`^\[(mail|phone|card|iban):[a-p]{16}\]$`)
	for _, same := range [][]string{
		{"bob@example.com", "Bob@Example.com", "bob%40example.com"},
		{"+1 (212) 555-0123", "212-555-0123", "+12125550123"},
		{"4111111111111111", "4111-1111-1111-1111"},
		{"DE89370400440532013000", "de89 3704 0044 0532 0130 00"},
	} {
		first := redacted(t, p, "result", same[0])
		if !shape.MatchString(first) {
			t.Errorf("%s became %s", same[0], first)
		}
		for _, s := range append(same[1:], first) {
			if got := redacted(t, p, "result", s); got != first {
				t.Errorf("%s became %s, and %s %s", s, got, same[0], first)
			}
		}
	}
	if redacted(t, p, "result", "bob@example.com") == redacted(t, start(t, `{"action":"token","key":"another key, as long"}`), "result", "bob@example.com") {
		t.Error("the key makes no difference")
	}
}

func TestQueriesFindTokens(t *testing.T) {
	query := func(config string) string {
		call := &sdk.Call{Hook: sdk.BeforeQuery, Type: sdk.TypeQuery, Fields: []sdk.Field{{Name: "filters.content", Value: "bob@example.com"}}}
		if err := start(t, config).Hook(context.Background(), call); err != nil {
			t.Fatal(err)
		}
		return call.Value("filters.content")
	}
	if got, want := query(tokens), redacted(t, start(t, tokens), "content", "bob@example.com"); got != want {
		t.Errorf("looks for %s, want %s", got, want)
	}
	if got := query(`{}`); got != "bob@example.com" {
		t.Errorf("looks for %s, which everybody is", got)
	}
}

func TestTokensNeverMakeARecordTooLarge(t *testing.T) {
	p := start(t, tokens)
	text := strings.Repeat("a@b.co ", 1_000_000/7)
	if got := redacted(t, p, "content", text); len(got) > 1_000_000 || strings.Contains(got, "@") {
		t.Errorf("%d bytes became %d", len(text), len(got))
	}
}

func TestIDsWithPersonalDataAreRefused(t *testing.T) {
	for _, config := range []string{`{}`, tokens} {
		p := start(t, config)
		err := p.Hook(context.Background(), &sdk.Call{Hook: sdk.BeforeCreateNode, Type: sdk.TypeAgent, ID: "alice@example.com"})
		var refusal *sdk.Refusal
		if !errors.As(err, &refusal) || refusal.Field != "id" || strings.Contains(refusal.Error(), "alice") {
			t.Errorf("got %v, want a refusal of the id that does not repeat it", err)
		}
		for _, id := range []string{"0190f3c2-7b1a-7c2d-9e8f-0123456789ab", "41111111-1111-1111-2125-550123456789", "run-2024-05-17", "agent@planner"} {
			if err := p.Hook(context.Background(), &sdk.Call{Hook: sdk.BeforeCreateNode, ID: id}); err != nil {
				t.Errorf("%s: %v", id, err)
			}
		}
	}
}

func TestConfiguration(t *testing.T) {
	p := start(t, `{"kinds":["mail","card"],"allow":["@Example.com","help@acme.org"]}`)
	text := "bob@example.com help@acme.org eve@acme.org 4111111111111111 212-555-0123"
	if got, want := redacted(t, p, "content", text), "bob@example.com help@acme.org [mail] [card] 212-555-0123"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, bad := range []string{`{"action":"token"}`, `{"action":"hide"}`, `{"kinds":["name"]}`, `{"key":1}`} {
		if piiredactor.New().Init(context.Background(), json.RawMessage(bad)) == nil {
			t.Errorf("%s was taken", bad)
		}
	}
}

func FuzzMask(f *testing.F) {
	for _, s := range []string{"bob@example.com", "иван@почта.рф", "+49 170 1234567", "4111 1111 1111 1111", "DE89 3704 0044 0532 0130 00", `{"phone":2125550123}`, "tel (212) 555"} {
		f.Add(s)
	}
	p, q := start(f, `{}`), start(f, tokens)
	f.Fuzz(func(t *testing.T, text string) {
		got := redacted(t, p, "result", text)
		asJSON := json.Valid([]byte(text)) && strings.ContainsAny(text, `{["`)
		if len(got) > len(text) && !asJSON {
			t.Errorf("%q grew to %q", text, got)
		}
		if asJSON && !json.Valid([]byte(got)) {
			t.Errorf("%q is JSON no more: %q", text, got)
		}
		redacted(t, q, "result", text)
	})
}

func BenchmarkPrompt(b *testing.B) {
	p := start(b, `{}`)
	text := strings.Repeat("Please look at the failing build (run #4821) and tell me: why does step \"test\" time out after 10 min?\n", 11)[:1024]
	b.ReportAllocs()
	for b.Loop() {
		if redacted(b, p, "content", text) != text {
			b.Fatal("a prompt changed")
		}
	}
}

// The texts of a recorded call may exceed the content limit.
func TestALongTextKeepsItsEnd(t *testing.T) {
	filler := strings.Repeat("some words. ", 100_000)
	for _, config := range []string{`{}`, tokens} {
		got := redacted(t, start(t, config), "result", filler+"ann@example.com, bob@example.com. The end.")
		if !strings.HasPrefix(got, filler) || !strings.HasSuffix(got, "]. The end.") || strings.Contains(got, "@") {
			t.Errorf("%s: the text ends with %q", config, got[len(got)-40:])
		}
	}
}
