package judge

// This file builds a case from chat messages, and decides whether a judge sees what the answering model saw.

import (
	"cmp"
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/structpb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/spend"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

const (
	// The earlier turns are short, so that they fit the window of a local model.
	maxEarlierMessages   = 6
	maxEarlierCharacters = 1000
	// A reported prompt below smallestWindow tokens is not the result of truncation.
	smallestWindow = 1024
	bytesPerToken  = 4
)

// A gap says why a context lacks evidence. It has no recorded text, because reports and logs show it.
type gap string

const (
	unrecorded   gap = "the input was not recorded in full"
	removed      gap = "a message was deleted or refused"
	media        gap = "it has an image, audio or a file"
	providerOnly gap = "the provider added evidence that is unrecorded or encrypted"
)

// These patterns match members in compact JSON. They cannot match within a string, where quotes are escaped.
var (
	mediaMember = regexp.MustCompile(`[{,]"(image|video|file|input_audio|(image|video|audio)_url|media_type|bytes|s3Location)":[{"]|` +
		`"image_generation_call"|[{,]"type":"(input_|output_)?audio"`)
	encryptedMember = regexp.MustCompile(`[{,]"encrypted_(content|stdout)":"`)
)

var (
	// groundingTools are Gemini's tools whose results are in no message.
	groundingTools = strings.Fields(`googlesearch googlesearchretrieval googlemaps enterprisewebsearch retrieval filesearch urlcontext`)
	// evidenceMembers are members of a request that give the model evidence, and that the server does not record.
	evidenceMembers = strings.Fields(`documents data_sources search_parameters document.context`)
)

// NewCase returns the case of an answer to some messages, without the answer.
func NewCase(messages []*structpb.Struct) Case { return newCase(messages, compose.LastUser(messages)) }

// newCase takes the files of the question that ends at the index asked, which may be -1.
func newCase(messages []*structpb.Struct, asked int) Case {
	c := Case{Context: Transcript(messages)}
	c.AddQuestionFiles(messages, asked)
	start := questionStart(messages, asked)
	for i, m := range messages {
		isQuestion := start <= i && i <= asked
		c.gap = cmp.Or(c.gap, messageGap(m, isQuestion))
	}
	if last := compose.LastUser(messages); last >= 0 {
		c.Question = Text(messages[last])
		c.EarlierTurns = earlierTurns(messages[:last])
	}
	return c
}

// RecordedCase is NewCase for a recorded answer, whose question is at the index asked of its messages, or else -1. The results of
// the provider's own tools, which are in the output, join the context.
func RecordedCase(call *pb.GetContextResponse, asked int) Case {
	c := newCase(call.Messages, asked)
	evidence := []string{c.Context}
	for _, part := range nonTextParts(call.Output) {
		evidence = append(evidence, "tool: "+partEvidence(part))
		c.gap = cmp.Or(c.gap, partGap(part))
	}
	c.Context = strings.Join(evidence, "\n\n")
	if !call.Complete && !call.Inferred {
		c.gap = unrecorded
	}
	c.gap = cmp.Or(c.gap, settingsGap(call))
	return c
}

// earlierTurns returns the end of a dialogue, without instructions and tools.
func earlierTurns(messages []*structpb.Struct) string {
	var turns []string
	for _, m := range messages {
		role := m.GetFields()["role"].GetStringValue()
		isAnswer := role == "assistant" && m.Fields["tool_calls"] == nil
		if role == "user" || isAnswer {
			turns = append(turns, role+": "+shorten(Text(m)))
		}
	}
	return strings.Join(turns[max(0, len(turns)-maxEarlierMessages):], "\n\n")
}

// shorten keeps both ends of a long message, because the next one often replies to its last sentence.
func shorten(text string) string {
	const half = maxEarlierCharacters / 2
	characters := []rune(text)
	if len(characters) <= maxEarlierCharacters {
		return text
	}
	return string(characters[:half]) + " […] " + string(characters[len(characters)-half:])
}

func nonTextParts(m *structpb.Struct) (parts []*structpb.Struct) {
	for _, value := range m.GetFields()["content"].GetListValue().GetValues() {
		if part := value.GetStructValue(); part.GetFields()["text"] == nil && partText(part) == "" {
			parts = append(parts, part)
		}
	}
	return parts
}

// messageGap leaves out the files of the question, because a judge may get those.
func messageGap(m *structpb.Struct, isQuestion bool) (found gap) {
	if m.GetFields()["deleted"].GetBoolValue() || m.GetFields()["refused"].GetBoolValue() {
		return removed
	}
	for _, part := range nonTextParts(m) {
		if !isQuestion || !message.ParsePart(part.AsMap()).IsShownAsFile() {
			found = cmp.Or(found, partGap(part))
		}
	}
	return found
}

// partGap returns "" if a judge can read a part as JSON.
func partGap(part *structpb.Struct) gap {
	members := part.AsMap()
	text := compose.JSON(members)
	isToolCall := strings.HasSuffix(part.GetFields()["type"].GetStringValue(), "_call")
	// The result of a call with a call_id is another part.
	hasResult := slices.ContainsFunc([]string{"results", "result", "outputs", "output", "error", "call_id"},
		func(name string) bool { return members[name] != nil })
	switch {
	case encryptedMember.MatchString(text), isToolCall && !hasResult:
		return providerOnly
	case mediaMember.MatchString(text):
		return media
	}
	return ""
}

// partEvidence returns a part without text as JSON, or its type if a judge cannot read it.
func partEvidence(part *structpb.Struct) string {
	if partGap(part) != "" {
		return partType(part)
	}
	return compose.JSON(part.AsMap())
}

func settingsGap(call *pb.GetContextResponse) gap {
	for _, name := range call.Missing {
		if slices.Contains(evidenceMembers, strings.TrimPrefix(name, "extra_body.")) {
			return unrecorded
		}
	}
	for _, tool := range call.Tools.GetValues() {
		for name, settings := range tool.GetStructValue().GetFields() {
			plain := strings.ToLower(strings.ReplaceAll(name, "_", ""))
			if settings.GetStructValue() != nil && slices.Contains(groundingTools, plain) {
				return providerOnly
			}
		}
	}
	if call.Parameters.GetFields()["web_search_options"] != nil {
		return providerOnly
	}
	return ""
}

// word matches text that takes at least one token. Scripts without spaces count by characters.
var word = regexp.MustCompile(`[\p{Han}\p{Hiragana}\p{Katakana}\p{Thai}]{1,4}|[\pL\pM]{1,20}|\pN{1,3}`)

// CheckRead returns an error if the reported tokens show that the model read only a part of a case. Ollama, for example, silently
// drops the beginning of a prompt that exceeds its window.
func (j *Judge) CheckRead(c Case, result spend.Result) error {
	if result.Tokens == nil || result.Tokens.Prompt < smallestWindow {
		return nil
	}
	read := uint(result.Tokens.Prompt) // #nosec G115 -- it is positive
	sent := j.systemMessage(c) + j.data(c)
	estimate := uint(len(sent)) / bytesPerToken
	words := uint(len(word.FindAllStringIndex(sent, -1)))
	fillsWindow := bits.OnesCount(read) == 1 // windows are usually powers of two
	if read < estimate && (read < words || fillsWindow) {
		return fmt.Errorf("the model of %s read only a part of its input; give it a larger context window", j.Name)
	}
	return nil
}
