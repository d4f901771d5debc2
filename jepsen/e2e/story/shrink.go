package story

import "slices"

// Suspect is where a failure showed: in which conversation, and after which event.
type Suspect struct {
	Conversation int
	Event        string
}

// Shrink returns a shorter story that still fails, after at most budget calls of fails. It first tries the suspect
// alone, and then removes events, conversations, turns and features, in ever smaller groups.
func Shrink(s Story, suspect Suspect, budget int, fails func(Story) bool) Story {
	try := func(drop func(element) bool) bool {
		if budget <= 0 {
			return false
		}
		budget--
		shorter := s.without(drop)
		if !fails(shorter) {
			return false
		}
		s = shorter
		return true
	}
	otherConversation := func(e element) bool { return e.level == conversationLevel && e.id != suspect.Conversation }
	otherEvent := func(e element) bool { return e.level == eventLevel && e.name != suspect.Event }
	if !try(func(e element) bool { return otherConversation(e) || otherEvent(e) }) {
		try(otherConversation)
	}
	for level := range levels {
		var remove func(group []element)
		remove = func(group []element) {
			if len(group) == 0 || try(func(e element) bool { return slices.Contains(group, e) }) || len(group) == 1 {
				return
			}
			remove(group[len(group)/2:])
			remove(group[:len(group)/2])
		}
		remove(s.elements(level))
	}
	return s
}

const (
	eventLevel = iota
	conversationLevel
	turnLevel
	featureLevel
	levels
)

// element identifies a removable part of a story.
type element struct {
	level, id int
	name      string
}

func (s Story) elements(level int) (all []element) {
	s.without(func(e element) bool {
		if e.level == level {
			all = append(all, e)
		}
		return false
	})
	return all
}

// without returns a copy that lacks the dropped elements, and the conversations and steps that they leave empty.
func (s Story) without(drop func(element) bool) Story {
	shorter := Story{Seed: s.Seed, Subject: s.Subject}
	for _, step := range s.Steps {
		var kept Step
		if step.Event != "" && !drop(element{level: eventLevel, name: step.Event}) {
			kept.Event = step.Event
		}
		for _, c := range step.Conversations {
			if rest := c.without(drop); len(rest.Turns) > 0 && !drop(element{level: conversationLevel, id: c.ID}) {
				kept.Conversations = append(kept.Conversations, rest)
			}
		}
		if kept.Event != "" || len(kept.Conversations) > 0 {
			shorter.Steps = append(shorter.Steps, kept)
		}
	}
	return shorter
}

func (c Conversation) without(drop func(element) bool) Conversation {
	keep := func(id int, all Features) Features {
		return slices.DeleteFunc(slices.Clone(all), func(f Feature) bool { return drop(element{featureLevel, id, string(f)}) })
	}
	var turns []Turn
	for _, turn := range c.Turns {
		if !drop(element{level: turnLevel, id: turn.ID}) {
			turns = append(turns, Turn{ID: turn.ID, Features: keep(turn.ID, turn.Features)})
		}
	}
	c.Turns = turns
	c.Features = keep(c.ID, c.Features)
	return c
}
