// Package story generates seeded histories of an LLM application, and models what a server must answer about them.
//
// The same seed gives the same story on any day. The package imports nothing of the server; its tests send the stories
// to real server processes and compare the answers. See DESIGN.md.
package story

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
)

// Feature is an optional property of a turn or a conversation.
type Feature string

// Features of a turn.
const (
	Tool            Feature = "tool"
	FailedTool      Feature = "failed-tool"
	Retrieval       Feature = "retrieval"
	FailedRetrieval Feature = "failed-retrieval"
	Stream          Feature = "stream"
	Retry           Feature = "retry"    // the first call fails
	Parallel        Feature = "parallel" // a discarded draft overlaps the answer
	Check           Feature = "check"    // a model checks the answer
	Pause           Feature = "pause"    // a day passes after the turn, so the provider's cache expires
	Address         Feature = "address"  // the question has an email address
	Memory          Feature = "memory"
	Score           Feature = "score"
	Experiment      Feature = "experiment"
	Cancel          Feature = "cancel"     // the user stops a first attempt, and asks again
	Approval        Feature = "approval"   // the root span ends with an interrupt that waits for an approval
	Disconnect      Feature = "disconnect" // the root span is cancelled, unless it waits for an approval
	Replay          Feature = "replay"     // the answer is replayed as an aside, and tried again as an experiment
)

// Features of a conversation.
const (
	Labels    Feature = "labels"
	Reordered Feature = "reordered"
	Split     Feature = "split"    // each part has its own request
	Repeated  Feature = "repeated" // some parts are sent twice
	Late      Feature = "late"     // the step's event falls between the parts
)

// Features that a conversation always has, unless its way in lacks them.
const (
	Key      Feature = "session-key"
	Latency  Feature = "latency"
	ToolTime Feature = "tool-time"
	Text     Feature = "text"
)

var (
	turnFeatures = []Feature{
		Tool, FailedTool, Retrieval, FailedRetrieval, Stream, Retry, Parallel, Pause, Address, Memory, Score, Experiment, Check, Replay,
		Cancel, Approval, Disconnect,
	}
	conversationFeatures = []Feature{Labels, Reordered, Split, Repeated, Late}

	// Users has a name that is a prefix of another, and one that needs escaping.
	Users = []string{"ada", "adam", "zoë o'neil"}
)

const (
	// Days is the length of a story.
	Days = 90
	// Conversations begin only on every fifth day, so that a period can end well between two of them.
	dayStep = 5
)

// Features is a set.
type Features []Feature

// Has reports whether the set contains f.
func (s Features) Has(f Feature) bool { return slices.Contains(s, f) }

// Story is a plan. Texts, times and token counts derive from it, so it stays valid when any part is removed.
type Story struct {
	Seed uint64
	// Subject is the user whom an erasure removes.
	Subject string
	Steps   []Step
}

// Step is an optional event, followed by the arrival of conversations.
type Step struct {
	Event         string
	Conversations []Conversation
}

// Conversation is one user's session, reported through one way in.
type Conversation struct {
	Features
	ID, Day, Minute int
	User, Way       string
	Turns           []Turn
}

// Turn is a question and the work that answers it.
type Turn struct {
	Features
	ID int
}

// Way describes a way in to the generator.
type Way struct {
	Name  string
	Lacks Features
}

// Event describes an event to the generator.
type Event struct {
	Name string
	// After names an event that must come earlier.
	After string
	// Erases is set if the subject has no conversations after the event.
	Erases bool
}

// chooser makes the random choices of a seed. Each depends only on its labels, so a new way or feature leaves
// the rest of every story as it was.
type chooser string

func (c chooser) with(label any) chooser { return chooser(fmt.Sprint(c, "/", label)) }

func (c chooser) intN(label any, n int) int {
	sum := sha256.Sum256([]byte(c.with(label)))
	return int(binary.BigEndian.Uint16(sum[:])) % n
}

// shuffled returns the events in a random order.
func (c chooser) shuffled(events []Event) []Event {
	rank := func(e Event) int { return c.intN(e.Name, 1<<16) }
	return slices.SortedStableFunc(slices.Values(events), func(a, b Event) int { return cmp.Compare(rank(a), rank(b)) })
}

// Generate returns the story of a seed. It has every event once. Every way in reports one conversation with all the
// turn features that it can carry, before the first event, and one with a few of them, after a random event.
func Generate(seed uint64, ways []Way, events []Event) Story {
	choose := chooser(fmt.Sprint(seed))
	s := Story{Seed: seed, Subject: Users[choose.intN("subject", len(Users))]}
	users := slices.Clone(Users)
	var first Step
	for i, way := range ways {
		first.Conversations = append(first.Conversations, choose.conversation(10*i+1, way, users, true))
	}
	s.Steps = []Step{first}
	for _, event := range inValidOrder(choose.shuffled(events)) {
		if event.Erases {
			users = slices.DeleteFunc(users, func(user string) bool { return user == s.Subject })
		}
		step := Step{Event: event.Name}
		for i, way := range ways {
			if choose.with(way.Name).shuffled(events)[0] == event {
				step.Conversations = append(step.Conversations, choose.conversation(10*i+6, way, users, false))
			}
		}
		s.Steps = append(s.Steps, step)
	}
	return s
}

// inValidOrder delays each event until the one that it must follow has happened.
func inValidOrder(events []Event) (ordered []Event) {
	done := map[string]bool{"": true}
	for range events {
		next := events[slices.IndexFunc(events, func(e Event) bool { return done[e.After] && !done[e.Name] })]
		done[next.Name] = true
		ordered = append(ordered, next)
	}
	return ordered
}

// conversation uses id, and up to three ids after it for the turns.
func (c chooser) conversation(id int, way Way, users []string, full bool) Conversation {
	c = c.with(way.Name).with(full)
	made := Conversation{
		ID: id, Way: way.Name, User: users[c.intN("user", len(users))],
		Day: dayStep * c.intN("day", Days/dayStep), Minute: c.intN("minute", 24*60),
	}
	for _, f := range conversationFeatures {
		if c.intN(f, 2) == 0 && !way.Lacks.Has(f) {
			made.Features = append(made.Features, f)
		}
	}
	for i := range 2 + c.intN("turns", 2) {
		made.Turns = append(made.Turns, Turn{ID: id + 1 + i})
	}
	for _, f := range turnFeatures {
		if (full || c.intN(f, 3) == 0) && !way.Lacks.Has(f) {
			turn := &made.Turns[c.with("turn").intN(f, len(made.Turns))]
			turn.Features = append(turn.Features, f)
		}
	}
	return made
}

// String prints one line for each event, conversation and turn.
func (s Story) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d, subject %q\n", s.Seed, s.Subject)
	for _, step := range s.Steps {
		if step.Event != "" {
			fmt.Fprintf(&b, "event %s\n", step.Event)
		}
		for _, c := range step.Conversations {
			fmt.Fprintf(&b, "conversation %d of %q on day %d, by %s %v\n", c.ID, c.User, c.Day, c.Way, c.Features)
			for _, turn := range c.Turns {
				fmt.Fprintf(&b, "  turn %d %v\n", turn.ID, turn.Features)
			}
		}
	}
	return b.String()
}
