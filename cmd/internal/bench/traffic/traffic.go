// Package traffic generates the model calls of a support agent, as RecordCall requests or as OpenInference spans.
//
// A session depends only on its number and its start, and needs no data set. The package sends nothing: the benchmark
// and the cost gate do.
package traffic

import (
	"fmt"
	"math/rand/v2"
	"time"
)

// The size of a session.
const (
	TurnsPerSession = 2
	CallsPerTurn    = 2
)

const (
	documentsPerTurn = 4
	toolName         = "get_account"
)

// A Turn is one question to an agent, which retrieves documents, calls a model, runs a tool and calls the model again.
type Turn struct {
	// Session is the key of its session.
	Session           string
	user, team, model string
	// name is unique, and the source of the turn's ids.
	name      string
	start     time.Time
	question  string
	documents []document
	// messages are the conversation so far. They end with the prompt, the tool call, its result and the answer.
	messages []message
}

type document struct{ id, text string }

// A message with arguments is a tool call.
type message struct{ role, content, toolCallID, arguments string }

// calls returns the messages of each model call. The last is its output.
func (u Turn) calls() [CallsPerTurn][]message {
	return [...][]message{u.messages[:len(u.messages)-2], u.messages}
}

// Contents returns the text of each message of a call. The last is its output.
func (u Turn) Contents(call int) (contents []string) {
	for _, m := range u.calls()[call] {
		contents = append(contents, m.content)
	}
	return contents
}

// Session returns the turns of a session, which follow its start at intervals of a minute.
func Session(number uint64, start time.Time) (turns []Turn) {
	random := rand.New(rand.NewPCG(number, 1))
	u := Turn{
		Session:  fmt.Sprint("session-", number),
		user:     fmt.Sprint("user-", random.IntN(500)),
		team:     fmt.Sprint("team-", number%10),
		model:    []string{"gpt-4o", "gpt-4o-mini", "claude-sonnet-4-5"}[number%3],
		start:    start,
		messages: []message{{role: "system", content: "Answer from the documents. Look up the account first."}},
	}
	for range TurnsPerSession {
		u = u.next(random)
		turns = append(turns, u)
	}
	return turns
}

func (u Turn) next(random *rand.Rand) Turn {
	u.name = fmt.Sprintf("%016x", random.Uint64())
	u.start = u.start.Add(time.Minute)
	u.question = words(random, 30)
	u.documents = nil
	prompt := ""
	for _, number := range random.Perm(2000)[:documentsPerTurn] {
		text := words(rand.New(rand.NewPCG(uint64(number), 2)), 100)
		u.documents = append(u.documents, document{fmt.Sprint("kb-", number), text})
		prompt += text + "\n\n"
	}
	u.messages = append(u.messages,
		message{role: "user", content: prompt + u.question},
		message{role: "assistant", toolCallID: "call_" + u.name, arguments: fmt.Sprintf(`{"id":%d}`, random.IntN(1e6))},
		message{role: "tool", toolCallID: "call_" + u.name, content: fmt.Sprintf(`{"note":%q}`, words(random, 20))},
		message{role: "assistant", content: words(random, 80)})
	return u
}

// words returns invented words with the frequencies of a natural language.
func words(random *rand.Rand, n int) string {
	ranks := rand.NewZipf(random, 1.1, 2, 20_000)
	var text []byte
	for range n {
		text = append(text, ' ')
		for letters := (ranks.Uint64() + 1) * 7919; letters > 0; letters /= 26 {
			text = append(text, 'a'+byte(letters%26))
		}
	}
	return string(text[1:])
}
