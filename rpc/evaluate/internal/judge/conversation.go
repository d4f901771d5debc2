package judge

// This file has what a judge of whole sessions reads.

import (
	"fmt"
	"slices"
	"strings"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// ConversationVariable marks a judge that scores sessions.
const ConversationVariable = "conversation"

const (
	maxConversationBytes = 100_000
	// maxMessageBytes leaves room for the first turn and the last.
	maxMessageBytes = 20_000
	// turnBytes is the JSON around the texts of a turn.
	turnBytes = 30
)

const conversationNotice = `The field "conversation" lists the turns in order, without the assistant's tools. ` +
	`A turn without "assistant" got no answer. "omitted_turns" and […] stand for what was left out because of its length.`

const conversationFilesNotice = `"user_files" and "assistant_files" name the kinds of the files that a turn had. You cannot ` +
	`see them, so do not take them for missing or wrong.`

type turn struct {
	User           string `json:"user,omitempty"`
	UserFiles      string `json:"user_files,omitempty"`
	Assistant      string `json:"assistant,omitempty"`
	AssistantFiles string `json:"assistant_files,omitempty"`
	Omitted        int    `json:"omitted_turns,omitempty"`
}

func (t turn) size() int {
	return len(t.User) + len(t.UserFiles) + len(t.Assistant) + len(t.AssistantFiles) + turnBytes
}

// A Conversation has the beginning and the end of a session's turns.
type Conversation struct {
	// Turns counts all that were added.
	Turns int
	// kept has the beginning, which is its first `head` turns, and then the end.
	kept       []turn
	head, size int
	// cutMessages counts the messages that lost their middle.
	cutMessages int
}

// Add appends a turn, and drops those in the middle that no longer fit.
func (c *Conversation) Add(t *pb.TraceTurn) {
	added := turn{
		User: c.cut(t.Question), UserFiles: strings.Join(t.QuestionFiles, ", "),
		Assistant: c.cut(t.Answer), AssistantFiles: strings.Join(t.AnswerFiles, ", "),
	}
	c.Turns++
	c.kept = append(c.kept, added)
	c.size += added.size()
	if c.size <= maxConversationBytes/2 && c.omitted() == 0 {
		c.head = c.Turns
	}
	for c.size > maxConversationBytes {
		c.size -= c.kept[c.head].size()
		c.kept = slices.Delete(c.kept, c.head, c.head+1)
	}
}

func (c *Conversation) cut(text string) string {
	const half = maxMessageBytes / 2
	if len(text) <= maxMessageBytes {
		return text
	}
	c.cutMessages++
	return strings.ToValidUTF8(text[:half]+" […] "+text[len(text)-half:], "")
}

func (c *Conversation) omitted() int { return c.Turns - len(c.kept) }

// hasFiles reports whether a turn that the judge reads had a file. The conversation may be nil.
func (c *Conversation) hasFiles() bool {
	return c != nil && slices.ContainsFunc(c.kept, func(t turn) bool { return t.UserFiles+t.AssistantFiles != "" })
}

func (c *Conversation) listed() []turn {
	if c.omitted() == 0 {
		return c.kept
	}
	return slices.Insert(slices.Clone(c.kept), c.head, turn{Omitted: c.omitted()})
}

// Shortening says what the judge does not read, or is "". The conversation may be nil.
func (c *Conversation) Shortening() string {
	switch {
	case c == nil:
		return ""
	case c.omitted() > 0:
		return fmt.Sprintf("The judge read only the beginning and the end of this conversation, %d of its %d turns.", len(c.kept), c.Turns)
	case c.cutMessages > 0:
		return "The judge read only the beginning and the end of the longest messages."
	}
	return ""
}

// ReadsSessions reports whether the judge scores sessions instead of answers.
func (j *Judge) ReadsSessions() bool { return j.needs[ConversationVariable] }

// RequireAnswers refuses a judge of sessions, for the callers that have only an answer.
func (j *Judge) RequireAnswers() error {
	if j.ReadsSessions() {
		return fmt.Errorf("the judge %q scores whole sessions, not single answers; use it with score run or score watch", j.Name)
	}
	return nil
}
