package recorded

// This file compares the texts of an exchange by their form. It knows no words of any language.

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/python"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

const (
	// maxComparedBytes is how much of a text is compared.
	maxComparedBytes = 64 << 10
	// maxLabelReplyBytes bounds a verdict, a title or a search query.
	maxLabelReplyBytes = 200
	// phraseBytes is the length from which two texts do not share letters by chance.
	phraseBytes = 10
	// maxTextDepth is how deep in a JSON value its text is looked for.
	maxTextDepth = 8
)

var (
	// The members under which frameworks pass a question or an answer, in descending precedence.
	questionMembers = strings.Fields("question query input inputs message messages new_message prompt content parts text args kwargs")
	answerMembers   = strings.Fields("answer final_answer output outputs response reply result message messages content parts text")

	// structurePattern matches the start of JSON, or of an object as Python prints it.
	structurePattern = regexp.MustCompile(`^\s*(\{|\[\s*([\[\]{"']|\w+\()|\(['"]|<[\w.]+[ :]|[\w.]+\(\w+=|\w+=['"\[]|(null|None|true|false)$)`)
	sentencePattern  = regexp.MustCompile(`\S\s+\S+[.!](\s|$)|[。！।]`)
)

func isStructured(text string) bool { return structurePattern.MatchString(text) }

func isProse(text string) bool { return !isStructured(text) && sentencePattern.MatchString(text) }

// isLabel reports whether a reply has the form of a verdict, a title or a search query: it is short, and no sentence.
func isLabel(text string) bool {
	return text != "" && len(text) <= maxLabelReplyBytes && !isProse(text)
}

// outweighs reports whether a reply is more likely to be the answer than a label is. A reply that may be a rewritten
// question does not outweigh the label. Nor does a reply that may be a search query, if the label is a figure.
func outweighs(reply, label string) bool {
	if !isLabel(reply) {
		return reply != ""
	}
	mayBeQuery := strings.HasSuffix(reply, "?") || strings.ContainsFunc(label, unicode.IsDigit)
	return !mayBeQuery && len(reply) > 2*len(label)
}

// mainText returns a plain text as it is, and of a structure the text under some members, or "".
func mainText(text string, members []string) string {
	if strings.HasPrefix(text, `"`) && json.Valid([]byte(text)) {
		text, _ = rawjson.String([]byte(strings.TrimSpace(text)))
	}
	if !isStructured(text) {
		return text
	}
	if strings.HasPrefix(text, "{'") {
		if dictionary, ok := python.ParseRepr(text); ok {
			text = string(dictionary)
		}
	}
	return textIn([]byte(strings.TrimSpace(text)), members, maxTextDepth)
}

// textIn returns the text of a JSON value under some members. Of a list of messages it takes the last, and of a list of
// arguments the longest.
func textIn(raw []byte, members []string, depth int) (text string) {
	if s, ok := rawjson.String(raw); ok || depth == 0 {
		return s
	}
	var last []byte
	for element := range rawjson.Elements(raw) {
		last = element
		if s, _ := rawjson.String(element); len(s) > len(text) {
			text = s
		}
	}
	if text == "" && last != nil {
		return textIn(last, members, depth-1)
	}
	best := len(members)
	for name, value := range rawjson.Members(raw) {
		rank := slices.Index(members[:best], name)
		if rank < 0 {
			continue
		}
		if found := textIn(value, members, depth-1); found != "" {
			text = found
			best = rank
		}
	}
	return text
}

// letters returns the letters and digits of a text in lower case, which neither encoding nor formatting changes.
func letters(text string) string {
	var b strings.Builder
	for r := range Unescaped(text[:min(len(text), maxComparedBytes)]) {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			b.WriteRune(unicode.ToLower(r))
		}
	}
	return b.String()
}

func quotes(text, quoted string) bool {
	wanted := letters(quoted)
	return wanted != "" && strings.Contains(letters(text), wanted)
}

// sharesPhrase reports whether a phrase near the end of one prompt, where a template has the question, is in another.
func sharesPhrase(prompt, other string) bool {
	const searchedBytes, length = 1024, 2 * phraseBytes
	end := letters(prompt[max(0, len(prompt)-searchedBytes):])
	all := letters(other)
	for ; len(end) >= length; end = end[:len(end)-phraseBytes/2] {
		if strings.Contains(all, end[len(end)-length:]) {
			return true
		}
	}
	return false
}

// isOriginOf reports whether the returned letters were cut from a reply, or built around it. A reply that is a label may
// occur in them by chance, so it must make up at least half of them.
func isOriginOf(reply, returned string) bool {
	own := letters(reply)
	switch {
	case own == "" || returned == "":
		return false
	case strings.Contains(returned, own):
		return !isLabel(reply) || 2*len(own) >= len(returned)
	}
	return strings.HasSuffix(own, returned) || len(returned) >= phraseBytes && strings.Contains(own, returned)
}
