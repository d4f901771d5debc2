package alert

// This file gives each chat program the body that it shows. Any other receiver gets the message itself.

import (
	"net/url"
	"regexp"
	"strings"
	"unicode/utf16"
)

// The paths of the chat programs' webhooks. The host is no guide: it differs by region, and a proxy replaces it.
var (
	discordPath    = regexp.MustCompile(`^/api(/v\d+)?/webhooks/\d+/[^/]+/?$`)
	googleChatPath = regexp.MustCompile(`^/v1/spaces/[^/]+/messages$`)
	teamsPath      = regexp.MustCompile(`/workflows/[^/]+/triggers/manual/paths/invoke/?$`)
)

// oldDiscordPath matches a webhook, also its form for Slack's body, at a version whose Retry-After counts milliseconds.
// No version means 6: https://discord.com/developers/docs/reference#api-versioning.
var oldDiscordPath = regexp.MustCompile(`^/api(?:/v[67])?(/webhooks/\d+/[^/]+(?:/slack)?/?)$`)

// The most UTF-16 code units in a text. Google Chat allows 32,000 bytes, and JSON takes up to six for a unit.
const (
	maxDiscordUnits    = 2000
	maxGoogleChatUnits = 5000
)

// markupBreaks disables what ends a code block, and what begins a mention of Google Chat or Teams or a date of Teams.
var markupBreaks = strings.NewReplacer("`", "`"+wordJoiner, "<", "<"+wordJoiner, "{", "{"+wordJoiner)

type object = map[string]any

// receiverAt returns the URL to post to, and the function that gives a message the body which that URL expects.
func receiverAt(u url.URL) (target string, body func(*message) any) {
	u.Path = oldDiscordPath.ReplaceAllString(u.Path, "/api/v10$1")
	switch {
	case discordPath.MatchString(u.Path):
		if !u.Query().Has("wait") { // without it, Discord also accepts a message that it does not save
			u.RawQuery = strings.TrimPrefix(u.RawQuery+"&wait=true", "&")
		}
		return u.String(), discordBody
	case googleChatPath.MatchString(u.Path):
		return u.String(), googleChatBody
	case teamsPath.MatchString(u.Path):
		return u.String(), teamsBody
	}
	return u.String(), func(m *message) any { return m }
}

// discordBody follows https://discord.com/developers/docs/resources/webhook#execute-webhook.
func discordBody(m *message) any {
	return object{"content": m.codeBlock(maxDiscordUnits), "allowed_mentions": object{"parse": []string{}}}
}

// googleChatBody follows https://developers.google.com/workspace/chat/format-messages. An unknown member is refused.
func googleChatBody(m *message) any { return object{"text": m.codeBlock(maxGoogleChatUnits)} }

// teamsBody adds the Adaptive Card that a workflow of Teams posts. The message's own members stay, because any flow of
// Power Automate or Logic Apps has such a URL. Unlike a TextBlock, a TextRun has no Markdown
// (https://learn.microsoft.com/adaptive-cards/authoring-cards/text-features). maxTextRunes keeps the card below 28 KB.
func teamsBody(m *message) any {
	run := object{"type": "TextRun", "text": markupBreaks.Replace(m.line)}
	card := object{
		"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.2",
		"body": []object{{"type": "RichTextBlock", "inlines": []object{run}}},
	}
	if m.Link != "" {
		card["actions"] = []object{{"type": "Action.OpenUrl", "title": "Open Health", "url": m.Link}}
	}
	return struct {
		*message
		Type        string   `json:"type"`
		Attachments []object `json:"attachments"`
	}{m, "message", []object{{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil, "content": card}}}
}

// codeBlock returns the text in a code block, in which nothing is formatted, and then the link. It shortens the text to
// fit into maxUnits, and leaves out a link that would take half of them.
func (m *message) codeBlock(maxUnits int) string {
	const fence = "```"
	opening, closing := fence+"\n", "\n"+fence
	if m.Link != "" && len(m.Link) < maxUnits/2 {
		closing += "\n<" + m.Link + ">" // both programs show a link, and Discord no preview
	}
	units := utf16.Encode([]rune(markupBreaks.Replace(m.line)))
	if room := maxUnits - len(opening) - len(closing); len(units) > room {
		units = append(units[:room-1], '…')
	}
	return opening + string(utf16.Decode(units)) + closing
}
