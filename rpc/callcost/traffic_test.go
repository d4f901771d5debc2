//go:build !race

package callcost_test

import (
	"fmt"
	"math/rand/v2"
	"time"
)

const (
	roundsPerStart   = 6
	turnsPerSession  = 2
	callsPerTurn     = 2
	documentsPerTurn = 4
	toolName         = "get_account"
)

var trafficStart = time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)

// A turn is one question to an agent, which retrieves documents, calls a model, runs a tool and calls the model again.
type turn struct {
	session, user, team, model string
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
func (u turn) calls() [callsPerTurn][]message {
	return [...][]message{u.messages[:len(u.messages)-2], u.messages}
}

// newTurns returns the turns of consecutive sessions, each of which depends only on its number.
func newTurns(firstSession, sessions int) (turns []turn) {
	for number := firstSession; number < firstSession+sessions; number++ {
		random := rand.New(rand.NewPCG(uint64(number), 1))
		u := turn{
			session:  fmt.Sprint("session-", number),
			user:     fmt.Sprint("user-", random.IntN(500)),
			team:     fmt.Sprint("team-", number%10),
			model:    []string{"gpt-4o", "gpt-4o-mini", "claude-sonnet-4-5"}[number%3],
			start:    trafficStart.Add(time.Duration(number) * 25 * time.Minute),
			messages: []message{{role: "system", content: "Answer from the documents. Look up the account first."}},
		}
		for range turnsPerSession {
			u = u.next(random)
			turns = append(turns, u)
		}
	}
	return turns
}

func (u turn) next(random *rand.Rand) turn {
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
