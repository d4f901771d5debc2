package privacy

// This file stands in for the models: the assistant, the extractor and the judge. Each uses only what it is shown.

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"unicode"
)

const (
	extractionModel = "extractor"
	judgeModel      = "judge"
)

// answer returns the assistant's answer. It repeats the newest message's markers, and some others that it was given.
func (t *tenant) answer(c *call, input string) *text {
	x := t.write(kindAnswer, c.message.owner, "%s")
	x.call = c
	x.repeats = append([]*text{c.message}, c.message.repeats...)
	shown := t.markedIn(input)
	notable := filter(shown, func(g *text) bool { return g.isStatement || g.kind == kindFact || g.kind == kindDocument })
	said := filter(shown, func(g *text) bool { return g.kind == kindMessage })
	for _, from := range [][]*text{notable, notable, said} {
		if len(from) > 0 && t.wording.IntN(2) == 0 {
			x.repeats = append(x.repeats, pick(t.wording, from))
		}
	}
	x.body = fmt.Sprintf(t.language.answer, x.marker, t.join(x.repeats))
	return x
}

func (t *tenant) join(texts []*text) string {
	var markers []string
	for _, x := range texts {
		if !slices.Contains(markers, x.marker) {
			markers = append(markers, x.marker)
		}
	}
	return strings.Join(markers, t.language.comma)
}

// A standIn is the chat endpoint of a server. It serves one tenant at a time.
type standIn struct {
	// turn is held by the tenant that is served.
	turn sync.Mutex

	mu     sync.Mutex
	tenant *tenant
	// shown has the inputs of the extractor since the tenant's turn began.
	shown []string
}

// serve runs a function that makes the server call a model. It returns the inputs of the extractor.
func (m *standIn) serve(t *tenant, run func()) []string {
	m.turn.Lock()
	defer m.turn.Unlock()
	m.mu.Lock()
	m.tenant, m.shown = t, nil
	m.mu.Unlock()
	run()
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.shown
}

func (m *standIn) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var request struct {
		Model    string
		Messages []struct{ Content string }
	}
	if err := json.NewDecoder(r.Body).Decode(&request); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	var reply object
	if request.Model == extractionModel {
		input := request.Messages[len(request.Messages)-1].Content
		m.shown = append(m.shown, input)
		reply = m.tenant.extractFrom(input)
	} else {
		reply = object{"score": 1, "reason": m.tenant.join(m.tenant.markedIn(encode(request.Messages)))}
	}
	fmt.Fprint(w, encode(object{"choices": []object{{"finish_reason": "stop", "message": object{"content": encode(reply)}}}}))
}

// extractFrom lists each statement that is not known yet, and each request to forget. It cannot tell who wrote a message.
func (t *tenant) extractFrom(input string) object {
	shown := decode[struct {
		Messages []struct{ Text string } `json:"user_messages"`
		Memories []object
	}](input)
	var said []*text
	for _, m := range shown.Messages {
		said = append(said, filter(t.markedIn(m.Text), func(x *text) bool { return strings.Contains(m.Text, x.body) })...)
	}
	facts, requests := []object{}, []object{}
	isUnwanted := map[*text]bool{}
	for _, x := range filter(said, func(x *text) bool { return x.isRequest }) {
		subject := x.repeats[0]
		isUnwanted[subject] = true
		if slices.Contains(said, subject) {
			subject.isQuoted = true
			requests = append(requests, object{"quote": t.quote(x), "statement": t.quote(subject)})
		}
		for _, memory := range shown.Memories {
			if strings.Contains(encode(memory), subject.marker) {
				requests = append(requests, object{"quote": t.quote(x), "memory_id": memory["id"]})
			}
		}
		requests = append(requests, object{"quote": t.quote(x)})
	}
	for _, x := range said {
		isKnown := t.currentFact(x) != nil || x.withdrawn == replaced // it sees the memory, or its newer value
		if x.isStatement && !isUnwanted[x] && !isKnown {
			facts = append(facts, object{"text": t.valueOf(x), "quote": t.quote(x)})
		}
	}
	return object{"facts": facts, "forget": requests}
}

func (t *tenant) valueOf(x *text) string { return fmt.Sprintf(t.language.fact, x.marker) }

// quote returns a message as a model copies it: with the same letters, but with its own punctuation and spacing.
func (t *tenant) quote(x *text) string {
	words := strings.TrimFunc(x.body, unicode.IsPunct)
	switch t.wording.IntN(4) {
	case 0:
		return x.body
	case 1:
		words = strings.NewReplacer("，", ", ", "、", "，", "،", ",", ", ", " ").Replace(words)
	case 2:
		words = strings.Replace(words, x.marker, " "+x.marker+" ", 1)
	}
	return fmt.Sprintf(pick(t.wording, t.language.quotes), words)
}
