package privacy

// This file adds the records that copy a person's words: titles, batches, scores and dataset items.

import (
	"slices"
	"strings"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// isQuotable reports whether a text is a message that a service would work on.
func isQuotable(x *text) bool {
	return x.kind == kindMessage && x.erasure == nil && !x.mayBeGone && !x.call.at.IsZero() && !x.call.chat.isShared()
}

// sideCall records a call of the service that quotes some messages, just after the last of them.
func (t *tenant) sideCall(c *chat, user, instruction string, quoted ...*text) {
	x := t.write(kindSideCall, t.service, instruction+" (job %s)")
	isMarked := t.chance(30)
	x.call = &call{chat: c, answer: x, at: t.now(), isUnmarked: user == "" && !isMarked}
	x.repeats = quoted
	c.calls = append(c.calls, x.call)
	prompt := x.body
	var at time.Time
	for _, m := range quoted {
		prompt += "\n" + m.body
		if m.call.at.After(at) {
			at = m.call.at
		}
	}
	request := object{"session_key": c.key, "model": "small", "input": prompt, "output": t.join(append([]*text{x}, quoted...))}
	if len(quoted) > 0 {
		request["start_time"] = at.Add(time.Second)
	}
	if user != "" {
		request["session_metadata"] = object{"user_id": user}
	}
	if isMarked {
		request["metadata"] = ownCall
	}
	t.note("[%s in %q, user %q, marked %t, quotes %s]", x.marker, c.key, user, isMarked, t.join(quoted))
	t.send("/v1/calls", request)
}

// workerChat returns the session that the service shares among its calls. Its first call quotes no message.
func (t *tenant) workerChat() *chat {
	if t.worker == nil || t.worker.isEnded {
		t.worker = t.addChat(t.newKey(), t.service)
		t.sideCall(t.worker, "", "Report that you are ready")
	}
	return t.worker
}

func writeTitle(t *tenant, p *person) bool {
	const instruction = "Write a title for this chat"
	messages := t.textsWhere(func(x *text) bool { return x.owner == p && isQuotable(x) })
	if len(messages) == 0 {
		return false
	}
	m := pick(t.random, messages)
	switch t.random.IntN(4) {
	case 0:
		t.sideCall(t.addChat(t.newKey(), t.service), "", instruction, m)
	case 1:
		t.sideCall(t.addChat(t.newKey(), t.service), t.service.name, instruction, m)
	default:
		t.sideCall(t.workerChat(), "", instruction, m)
	}
	return true
}

// checkPhoto sends a photo of a user to a model without a word of hers. The name of the file has the call's
// marker, because the file is stored apart from the text.
func checkPhoto(t *tenant, p *person) bool {
	photos := t.textsWhere(func(x *text) bool {
		return x.kind == kindPhoto && x.owner == p && x.erasure == nil && !x.mayBeGone && !x.call.chat.isShared()
	})
	if len(photos) == 0 {
		return false
	}
	photo := pick(t.random, photos)
	c := t.workerChat()
	if t.chance(50) {
		c = t.addChat(t.newKey(), t.service)
	}
	x := t.write(kindSideCall, t.service, "Flag an unsafe photo (job %s)")
	x.call = &call{chat: c, answer: x, at: t.now(), isUnmarked: true}
	c.calls = append(c.calls, x.call)
	file := image(photo.marker + pick(t.random, []string{photoEnd, urlSafePhotoEnd}))
	file["filename"] = x.marker
	t.note("[%s in %q has %s]", x.marker, c.key, photo.marker)
	t.send("/v1/calls", object{
		"session_key": c.key, "model": "small", "output": x.marker,
		"input": []object{message("user", []object{{"type": "text", "text": x.body}, file})},
	})
	return true
}

// moderate sends the latest message of each person in one call.
func moderate(t *tenant, _ *person) bool {
	var batch []*text
	for _, x := range slices.Backward(t.textsWhere(isQuotable)) {
		if !slices.ContainsFunc(batch, func(other *text) bool { return other.owner == x.owner }) {
			batch = append(batch, x)
		}
	}
	if len(batch) < 2 {
		return false
	}
	t.sideCall(t.addChat(t.newKey(), t.service), "", "Flag the unsafe items", batch...)
	return true
}

// isReadable reports whether a chat has a session whose calls can be read.
func (t *tenant) isReadable(c *chat) bool {
	return !c.isArchived && slices.ContainsFunc(t.nodes, func(n node) bool { return n.Id == c.sessionID })
}

// judge scores the answers or the whole conversation of a session. Each reason repeats the markers that the judge saw.
func judge(t *tenant, p *person) bool {
	chats := filter(t.chats, func(c *chat) bool { return t.isReadable(c) && (c.people[0] == p || c.people[0] == t.service) })
	if len(chats) == 0 {
		return false
	}
	c := pick(t.random, chats)
	if slices.Contains(chats, t.worker) && t.chance(50) {
		c = t.worker
	}
	name := pick(t.random, []string{"relevance", "relevance", "resolved"})
	t.note("%s of %q", name, c.key)
	t.model.serve(t, func() {
		must(t.command("score", "run", name, "--session", c.sessionID, "--model", judgeModel, "--model-url", t.modelURL))
	})
	return true
}

// drawAnswer returns a stored answer of a user, and the id of its node.
func (t *tenant) drawAnswer(p *person) (answer *text, id string) {
	answers := t.textsWhere(func(x *text) bool {
		return x.kind == kindAnswer && x.owner == p && !x.in((*chat).isShared) && t.nodeOf(x, pb.NodeType_NODE_TYPE_RESPONSE) != ""
	})
	if len(answers) == 0 {
		return nil, ""
	}
	answer = pick(t.random, answers)
	return answer, t.nodeOf(answer, pb.NodeType_NODE_TYPE_RESPONSE)
}

// nodeOf returns the id of the first node of a type that has a text in its own chat, or nothing.
func (t *tenant) nodeOf(x *text, nodeType pb.NodeType) string {
	for _, n := range t.nodes {
		if n.Type == nodeType && n.SessionId == x.call.chat.sessionID && strings.Contains(n.content, x.body) {
			return n.Id
		}
	}
	return ""
}

// review stores a reviewer's comment: on an answer, or on the worker's session with a message that it worked on.
func review(t *tenant, p *person) bool {
	titles := t.textsWhere(func(x *text) bool {
		return x.kind == kindSideCall && x.call.chat == t.worker && len(x.repeats) > 0 && isQuotable(x.repeats[0]) && !t.worker.isEnded
	})
	score := object{"name": "tone", "value": 1, "source": "annotation"}
	answer, id := t.drawAnswer(p)
	sentence := strings.Replace(t.language.comment, "%s", "%[1]s", 1)
	var x *text
	switch {
	case len(titles) > 0 && t.chance(60):
		quoted := pick(t.random, titles).repeats[0]
		x = t.write(kindComment, t.service, strings.Replace(sentence, "%s", quoted.body, 1))
		x.call = &call{chat: t.worker}
		score["session_key"] = t.worker.key
	case answer != nil:
		x = t.write(kindComment, p, strings.Replace(sentence, "%s", answer.body, 1))
		x.call = answer.call
		score["response_id"] = id
	default:
		return false
	}
	score["comment"] = x.body
	t.note("%s in %q", t.join(t.markedIn(x.body)), x.call.chat.key)
	t.send("/v1/scores", score)
	return true
}

// collect copies a call into a dataset.
func collect(t *tenant, p *person) bool {
	answer, id := t.drawAnswer(p)
	if answer == nil {
		return false
	}
	x := t.write(kindItem, p, "%s")
	x.call = answer.call
	t.note("%s from the answer %s", x.marker, answer.marker)
	t.send("/v1/dataset-items", object{
		"id": t.newID(16), "dataset": "regressions", "source_response_id": id,
		"input": answer.call.message.body, "expected_output": x.body,
	})
	return true
}
