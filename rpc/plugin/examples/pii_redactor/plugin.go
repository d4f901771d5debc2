// Package piiredactor redacts personal data from incoming records: email addresses, phone numbers, payment card numbers
// and IBANs.
//
// A mask reveals only the kind of data that it replaced. Equal values get equal tokens, so records about one person can
// still be correlated. Numbers are recognized by their check digits, their grouping and nearby labels. Names of people
// and places, and national identity numbers, are not detected.
package piiredactor

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"hash"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/examples/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/plugin/sdk"
)

const schema = `{
  "type": "object",
  "additionalProperties": false,
  "properties": {
    "action": {"enum": ["mask", "token"], "default": "mask", "description": "[mail], or [mail:kbhdoafepjglcmni], the same for the same address"},
    "key": {"type": "string", "minLength": 16, "maxLength": 256, "writeOnly": true, "description": "secret that tokens are made with; who has it can find out whose they are"},
    "kinds": {"type": "array", "items": {"enum": ["mail", "phone", "card", "iban"]}, "default": ["mail", "phone", "card", "iban"]},
    "allow": {"type": "array", "items": {"type": "string"}, "maxItems": 256, "default": [], "description": "mail addresses, or domains with an @ before them, that may stay: @example.com"}
  }
}`

type settings struct {
	Action string   `json:"action"`
	Key    string   `json:"key"`
	Kinds  []kind   `json:"kinds"`
	Allow  []string `json:"allow"`
}

type redactor struct{ settings }

// New returns an instance of the plugin.
func New() sdk.Plugin { return &redactor{} }

func (*redactor) Metadata() sdk.Metadata {
	return sdk.Metadata{
		Name: "pii_redactor", Version: "1.0.0", APIVersion: sdk.APIVersion, Author: "LLM Memory Graph",
		Description:  "Masks mail addresses, telephone numbers, payment cards and IBANs, or puts tokens in their place.",
		Capabilities: []string{"redaction", "privacy"},
		Hooks:        append(sdk.Writes(), sdk.BeforeQuery), Priority: 30, ConfigSchema: json.RawMessage(schema),
	}
}

func (p *redactor) Init(_ context.Context, config json.RawMessage) error {
	p.settings = settings{Action: "mask", Kinds: kinds()}
	if err := record.Settings(config, &p.settings); err != nil {
		return err
	}
	for _, k := range p.Kinds {
		if !slices.Contains(kinds(), k) {
			return errors.New("configuration: kinds are mail, phone, card and iban")
		}
	}
	switch {
	case p.Action != "mask" && p.Action != "token":
		return errors.New("configuration: action is mask or token")
	case p.Action == "token" && len(p.Key) < 16:
		return errors.New("configuration: tokens need a key of at least 16 bytes")
	}
	for i, a := range p.Allow {
		p.Allow[i] = strings.ToLower(a)
	}
	return nil
}

// Hook redacts writes. In token mode it also tokenizes queries, so that they match the stored tokens.
func (p *redactor) Hook(_ context.Context, call *sdk.Call) error {
	if err := p.checkID(call); err != nil {
		return err
	}
	switch {
	case p.Action == "token":
		record.Change(call, p.tokens, p.masks)
	case call.Hook != sdk.BeforeQuery:
		record.Change(call, p.masks, p.masks)
	}
	return nil
}

func (*redactor) Shutdown(context.Context) error { return nil }

func (p *redactor) checkID(call *sdk.Call) error {
	var found kind
	p.scan("id", record.ChosenID(call), func(h hit) { found = h.kind })
	if found != "" {
		return sdk.Refuse("id", "the id holds personal data (%s), and ids cannot be masked", found)
	}
	return nil
}

func (p *redactor) masks(label, text string, put func(record.Piece)) {
	p.scan(label, text, func(h hit) {
		put(record.Piece{Start: h.start, End: h.end, With: "[" + string(h.kind) + "]"})
	})
}

func (p *redactor) tokens(label, text string, put func(record.Piece)) {
	var mac hash.Hash // created at the first hit, then reused
	p.scan(label, text, func(h hit) {
		if mac == nil {
			mac = hmac.New(sha256.New, []byte(p.Key))
		}
		put(record.Piece{Start: h.start, End: h.end, With: "[" + string(h.kind) + ":" + token(mac, h.kind, text[h.start:h.end]) + "]"})
	})
}

func (p *redactor) scan(label, text string, yield func(hit)) {
	scan(label, text, func(h hit) {
		if slices.Contains(p.Kinds, h.kind) && (h.kind != mail || !p.allowed(text[h.start:h.end])) {
			yield(h)
		}
	})
}

func (p *redactor) allowed(address string) bool {
	if len(p.Allow) == 0 {
		return false
	}
	address = strings.ToLower(strings.Replace(address, "%40", "@", 1))
	return slices.Contains(p.Allow, address) || slices.Contains(p.Allow, address[strings.IndexByte(address, '@'):])
}

// token returns 64 bits of a keyed hash, encoded as letters so that no scanner mistakes it for a number.
func token(mac hash.Hash, k kind, value string) string {
	const size = 8
	mac.Reset()
	mac.Write([]byte(string(k) + ":" + canonical(k, value)))
	letters := make([]byte, 0, 2*size)
	for _, b := range mac.Sum(nil)[:size] {
		letters = append(letters, 'a'+b>>4, 'a'+b&15)
	}
	return string(letters)
}

// canonical normalizes a value, so that +1 (212) 555-0123 and 212.555.0123 get the same token.
func canonical(k kind, value string) string {
	if k == mail {
		return strings.ToLower(strings.Replace(value, "%40", "@", 1))
	}
	bare := strings.ToUpper(strings.Map(func(r rune) rune {
		if r < 0x80 && isAlnum(byte(r)) {
			return r
		}
		return -1
	}, value))
	if k == phone {
		bare = strings.TrimPrefix(bare, "00")
		if len(bare) == 11 {
			bare = strings.TrimPrefix(bare, "1")
		}
	}
	return bare
}
