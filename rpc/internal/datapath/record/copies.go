package record

// This file gives answers the lookup keys that relate a resent copy to its original. See recorded/copies.go.

import (
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/recorded"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
)

// addAnswerKey indexes an answer by the text that plugins have left.
func (w *callWriter) addAnswerKey(answer *pb.Node) {
	user := recorded.UserName(w.draft.Node(w.session.ID))
	stored.AddKey(answer, recorded.AnswerKey(w.draft.Snap.Digester(), user, answer))
}

// addOriginalCopyKey gives a copy the key that it would have if its question had been resent as it was first sent. A
// quarantine follows an answer to its copies by that key.
func (w *callWriter) addOriginalCopyKey(answer *pb.Node) {
	session := w.draft.Node(w.session.ID)
	question := w.draft.Node(answer.GetResponse().PromptId)
	for _, key := range recorded.AnswerKeys(w.draft.Snap.Digester(), session, answer) {
		for _, original := range w.answersUnder(key) {
			call := stored.Call(original)
			if call == nil {
				continue
			}
			if question != nil && !recorded.IsSameQuestion(question, w.draft.Node(original.GetResponse().GetPromptId())) {
				continue
			}
			asked := stored.Entry(w.draft.Node(call.ParentEntryId))
			stored.AddKey(answer, recorded.CopyKey(recorded.UserName(session), asked.GetDigest(), call.OutputDigest))
			return
		}
	}
}

// answersUnder returns the newest answers with a key. They are no condition of the plan, because unrelated calls share
// stock answers.
func (w *callWriter) answersUnder(key []byte) (answers []*pb.Node) {
	for n := range w.draft.Planned("", key) {
		if len(answers) == recorded.MaxEqualAnswers {
			return answers
		}
		answers = append(answers, n)
	}
	for _, at := range w.draft.Positions(0, key, recorded.MaxEqualAnswers) {
		answers = append(answers, w.draft.NodeAt(at))
	}
	return answers
}
