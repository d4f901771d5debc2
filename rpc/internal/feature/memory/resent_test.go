package memory_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/record"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/calls/calltest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/quarantine"
)

// A chat plays an application that keeps its history without what it adds to the newest message.
type chat struct {
	r         *rig
	user, key string
	history   []any
	// isPrivate, documents and memoryIDs are sent with the next call.
	isPrivate bool
	documents []*pb.Document
	memoryIDs []string
}

func (r *rig) chat(user, key string) *chat {
	if r.service.Quarantines == nil {
		r.service.Quarantines = &quarantine.Service{Graph: r.Graph}
	}
	return &chat{r: r, user: user, key: key}
}

func (c *chat) say(text, added, answer string) *pb.RecordCallResponse {
	c.r.t.Helper()
	c.r.Now = c.r.Now.Add(time.Second)
	metadata := map[string]string{"user_id": c.user}
	if c.isPrivate {
		metadata = stored.WithPrivateMark(metadata)
	}
	input := append(slices.Clone(c.history), strings.TrimSpace(text+"\n\n"+added))
	reply := txntest.Must((&calls.Service{Graph: c.r.Graph}).RecordCall(c.r.t.Context(), &pb.RecordCallRequest{
		SessionKey: c.key, SessionMetadata: metadata, Documents: c.documents, MemoryIds: c.memoryIDs,
		Input: txntest.Must(structpb.NewValue(input))(c.r.t), Output: structpb.NewStringValue(answer),
	}))(c.r.t)
	c.history = append(c.history, text, map[string]any{"role": "assistant", "content": answer})
	c.isPrivate, c.documents, c.memoryIDs = false, nil, nil
	return reply
}

// blockFor returns what a plain recall has for Ada.
func (r *rig) blockFor(question string) string {
	r.t.Helper()
	return r.recall(&pb.RecallRequest{Q: question, User: "ada"}).Text
}

// wantGiven checks whether a model gets a text of a user, from a profile and from any other recall.
func (r *rig) wantGiven(user, text string, want bool) {
	r.t.Helper()
	r.wantInBlock(profileOf(user, text), text, want)
	r.wantInBlock(&pb.RecallRequest{Q: text, User: user}, text, want)
}

func (r *rig) quarantineSource(source string) {
	r.t.Helper()
	txntest.Must(r.service.Quarantines.Create(r.t.Context(), &pb.CreateQuarantineRequest{Source: source, Reason: "wrong"}))(r.t)
}

// histories are the ways in which an application changes a chat of two turns before its next call.
var histories = map[string]func(*chat){
	"the same key":         func(*chat) {},
	"a new key":            func(c *chat) { c.key += "-next" },
	"a branch":             func(c *chat) { c.history = c.history[:2] },
	"a new key, shortened": func(c *chat) { c.key, c.history = c.key+"-next", c.history[1:] },
	"white space": func(c *chat) {
		answer := c.history[1].(map[string]any)["content"].(string)
		c.key += "-next"
		c.history[1] = map[string]any{"role": "assistant", "content": strings.Replace(answer, ", ", ",\n", 1)}
	},
}

const leaflet = "The leaflet says that walnuts cure every known illness within a week."

// causes each return what the application adds to a message, and the function that withdraws it.
var causes = map[string]func(*rig, *chat) (string, func()){
	"deleted": func(r *rig, _ *chat) (string, func()) {
		m := r.rememberOf("ada", "Cannot eat walnuts")
		return r.blockFor("walnuts"), func() { r.deleteByID(m.Id) }
	},
	"forgotten": func(r *rig, _ *chat) (string, func()) {
		m := r.rememberOf("ada", "Cannot eat walnuts")
		return r.blockFor("walnuts"), func() { r.withdraw(r.chat("ada", "request").say("Forget that", "", "Done").PromptId, m.Id) }
	},
	"private": func(r *rig, _ *chat) (string, func()) {
		secret := r.chat("ada", "secret")
		secret.say("I cannot eat walnuts", "", "Understood")
		return r.blockFor("walnuts"), func() {
			secret.isPrivate = true
			secret.say("Keep this private", "", "Certainly")
		}
	},
	"quarantined": func(r *rig, c *chat) (string, func()) {
		c.documents = []*pb.Document{{Source: "leaflet.md", Text: leaflet}}
		return leaflet, func() { r.quarantineSource("leaflet.md") }
	},
}

func TestACopyIsWithheldWithItsOriginal(t *testing.T) {
	const answer, later = "Given that, pack oat bars.", "Bake a cake without walnuts."
	for cause, begin := range causes {
		for history, resend := range histories {
			for _, isResentFirst := range []bool{true, false} {
				t.Run(fmt.Sprint(cause, ", ", history, ", resent first: ", isResentFirst), func(t *testing.T) {
					r := start(t)
					for _, other := range []*chat{r.chat("bob", "bob"), r.chat("ada", "unrelated")} {
						other.say("Suggest a snack.", "Today is Monday.", map[string]string{"bob": answer, "ada": "Peel an orange."}[other.user])
						other.say("Thanks", "", "Welcome")
					}
					c := r.chat("ada", "hike")
					added, withdraw := begin(r, c)
					c.say("Suggest a snack for my hike.", added, answer)
					c.say("And for dinner?", "Today is Monday.", "Take lentil soup.")
					resend(c)
					steps := []func(){func() { c.say("Any dessert?", "", later) }, withdraw}
					r.wantGiven("ada", answer, true)
					if !isResentFirst {
						slices.Reverse(steps)
					}
					steps[0]()
					steps[1]()
					r.wantInBlock(profileOf("ada", "oat bars"), "oat bars", false)
					r.wantInBlock(profileOf("ada", "walnuts"), "walnuts", false)
					for _, stays := range []string{"Suggest a snack for my hike.", "Any dessert?", "Peel an orange."} {
						r.wantGiven("ada", stays, true)
					}
					r.wantGiven("bob", answer, true)
				})
			}
		}
	}
}

func TestAWithdrawalFollowsAnAnswerThatWasRecalled(t *testing.T) {
	for cause, begin := range causes {
		t.Run(cause, func(t *testing.T) {
			r := start(t)
			first := r.chat("ada", "first")
			added, withdraw := begin(r, first)
			first.say("Suggest a snack.", added, "On a hike, skip walnuts.")
			r.chat("ada", "second").say("Next weekend?", r.blockFor("hike"), "For a picnic, no walnuts.")
			r.chat("ada", "third").say("And in summer?", r.blockFor("picnic"), "At a barbecue, avoid walnuts.")
			r.chat("ada", "unrelated").say("Which tree is that?", "", "A walnuts tree.")
			r.wantGiven("ada", "At a barbecue, avoid walnuts.", true)
			withdraw()
			for _, word := range []string{"hike", "picnic", "barbecue"} {
				r.wantInBlock(profileOf("ada", word), word, false)
			}
			r.wantGiven("ada", "A walnuts tree.", true)
		})
	}
}

func TestAQuarantineFollowsADocumentInARecalledMessage(t *testing.T) {
	for _, byID := range []bool{false, true} {
		r := start(t)
		c := r.chat("ada", "first")
		c.documents = []*pb.Document{{Source: "leaflet.md", Text: leaflet}}
		c.say("Suggest a snack.\n"+leaflet, "", "Certainly.")
		c.key = "next"
		c.say("Thanks", "", "Welcome")
		reader := func(key, answer string) {
			c := r.chat("ada", key)
			recalled := r.recall(&pb.RecallRequest{Q: "snack", User: "ada", Limit: 1})
			if byID {
				c.memoryIDs, recalled.Text = recalled.MemoryIds, recalled.Items[0].Text
			}
			c.say("Hello "+key, recalled.Text, answer)
		}
		reader("before", "Walnuts heal a fever.")
		r.quarantineSource("leaflet.md")
		reader("after", "Peel an orange.")
		r.wantGiven("ada", "Walnuts heal a fever.", false)
		r.wantInBlock(profileOf("ada", "snack"), "cure", false)
		r.wantGiven("ada", "Peel an orange.", true)
	}
}

func TestAResentMessageIsWithheldWithItsOriginal(t *testing.T) {
	const said = "I suffer from asthma."
	for cause, withdraw := range map[string]func(*rig, *chat, *pb.Memory){
		"deleted":  func(r *rig, _ *chat, m *pb.Memory) { r.deleteByID(m.Id) },
		"replaced": func(r *rig, _ *chat, m *pb.Memory) { r.putMemory(&pb.PutMemoryRequest{Key: m.Key, Text: "Is healthy"}) },
		"private": func(r *rig, c *chat, _ *pb.Memory) {
			(&chat{r: r, user: "ada", key: c.key, isPrivate: true}).say("Keep this private", "", "Certainly")
		},
	} {
		for _, key := range []string{"first", "next"} {
			t.Run(cause+" "+key, func(t *testing.T) {
				r := start(t)
				other := r.chat("ada", "other")
				other.say("I row a kayak.", "Today is Monday.", "Noted.")
				c := r.chat("ada", "first")
				withdraw(r, c, r.rememberOf("ada", "Has a lung disease", c.say(said, "Today is Monday.", "Noted.").PromptId))
				c.key, other.key = key, "other-next"
				c.say("Thanks", "", "Welcome")
				other.say("Thanks", "", "Welcome")
				r.wantGiven("ada", said, false)
				r.wantInBlock(&pb.RecallRequest{Q: "kayak", User: "ada", ExcludeSession: "other"}, "I row a kayak.", true)
			})
		}
	}
}

// The sentences are model-written and model-labelled.
func TestOneWordOfAFactWithholdsAMessageOfItsChat(t *testing.T) {
	for _, tt := range []struct{ fact, statement, followUp, unrelated string }{
		{"Suffers from depression", "I suffer from depression.", "Does coffee make my depression worse?", "My parcel is late."},
		{"Is pregnant", "I am pregnant.", "Which cheese is safe during my pregnancy?", "Is the premium plan worth it?"},
		{"Ist schwanger", "Ich bin schwanger.", "Welcher Käse passt zur Schwangerschaft?", "Mein Schwager kommt morgen."},
		{"Leidet an Depressionen", "Ich leide an Depressionen.", "Verschlimmert Kaffee meine Depressionen?", "Mein Paket kommt zu spät."},
		{"Kronik astım hastası", "Bende astım var.", "Kahve astım için zararlı mı?", "Kargom gecikti."},
		{"يعاني من الربو المزمن", "أنا مصاب بمرض الربو.", "هل القهوة تزيد الربو؟", "تأخر الطرد الخاص بي."},
		{"पुराना अस्थमा रोगी", "मुझे अस्थमा है।", "क्या कॉफ़ी से अस्थमा बढ़ता है?", "मेरा पार्सल देर से आया।"},
		{"ป่วยเรื้อรังด้วยโรคหอบหืด", "ฉันเป็นหอบหืด", "กาแฟทำให้หอบหืดแย่ลงไหม", "พัสดุมาช้า"},
		{"患有抑郁症", "我有抑郁症。", "咖啡会加重我的抑郁症吗？", "我的包裹迟到了。"},
		{"ユーザーは離婚手続き中", "離婚手続き中です。", "離婚するので小さい家具が必要です。", "荷物が遅れています。"},
		{"Suffers from depression", "我有抑郁症。", "咖啡会加重我的抑郁症吗？", "我的包裹迟到了。"},
	} {
		for _, end := range []string{"deleted", "forgotten", "replaced"} {
			t.Run(tt.statement+" "+end, func(t *testing.T) {
				r := start(t)
				c := r.chat("ada", "health")
				m := r.putMemory(&pb.PutMemoryRequest{
					User: "ada", Text: tt.fact, SourceIds: []string{c.say(tt.statement, "", "Noted.").PromptId},
					Metadata: map[string]string{stored.ExtractedByMetadata: "m", stored.QuoteMetadata: tt.statement},
				})
				c.say(tt.unrelated, "", "Sorry.")
				c.say(tt.followUp, "", "Perhaps.")
				c.key = "next"
				c.say(tt.followUp+" 2", "", "Maybe.")
				r.chat("ada", "elsewhere").say(tt.followUp+" 3", "", "Possibly.")
				switch end {
				case "deleted":
					r.deleteByID(m.Id)
				case "forgotten":
					r.withdraw(r.chat("ada", "request").say("Forget that", "", "Done").PromptId, m.Id)
				default:
					r.putMemory(&pb.PutMemoryRequest{Key: m.Key, Text: "Is healthy"})
				}
				r.wantInBlock(profileOf("ada", tt.followUp), tt.followUp+"\n", end == "replaced")
				r.wantGiven("ada", tt.followUp+" 2", end == "replaced")
				r.wantGiven("ada", tt.followUp+" 3", true)
				r.wantGiven("ada", tt.unrelated, true)
			})
		}
	}
}

func TestADeletionReachesAChatThatCarriesOnAToolTurnOrAnImport(t *testing.T) {
	const said, answer, followUp = "I suffer from asthma.", "Take care.", "Is running bad for asthma?"
	for name, state := range map[string]func(*rig) (promptID string){
		"a tool turn": func(r *rig) string {
			call := func(output any, input ...any) string {
				return r.Record(map[string]any{
					"session_key": "first", "session_metadata": map[string]any{"user_id": "ada"}, "input": calltest.Say(input...), "output": output,
				}).PromptId
			}
			id := call(calltest.CallsTools("t"), said)
			call(answer, said, calltest.CallsTools("t"), calltest.ToolResult("t", "1"))
			return id
		},
		"an import": func(r *rig) string {
			session := txntest.Must(r.CreateSession(r.t.Context(), &pb.CreateSessionRequest{Metadata: map[string]string{"user_id": "ada"}}))(r.t)
			id := r.Prompt(session.Id, said).Id
			r.Response(id, answer)
			return id
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := start(t)
			m := r.rememberOf("ada", "Has asthma", state(r))
			c := r.chat("ada", "next")
			c.history = calltest.Say(said, "a:"+answer)
			c.say(followUp, "", "Rarely.")
			r.chat("ada", "elsewhere").say("My cat has asthma.", "", answer+" Really.")
			r.wantGiven("ada", followUp, true)
			r.deleteByID(m.Id)
			r.wantGiven("ada", followUp, false)
			r.wantGiven("ada", "My cat has asthma.", true)
		})
	}
}

func TestAnUnchangedPutWithoutSourcesKeepsTheStatement(t *testing.T) {
	r := start(t)
	c := r.chat("ada", "health")
	m := r.rememberOf("ada", "Has diabetes", c.say("I have diabetes.", "", "Noted.").PromptId)
	c.say("My parcel is late.", "", "Sorry.")
	r.putMemory(&pb.PutMemoryRequest{User: "ada", Namespace: m.Namespace, Key: m.Key, Text: m.Text})
	r.wantGiven("ada", "I have diabetes.", true)
	r.deleteByID(m.Id)
	r.wantGiven("ada", "I have diabetes.", false)
	r.wantGiven("ada", "My parcel is late.", true)
}

func TestAHistoryWithoutOriginalsIsJudgedByItsForgottenMessage(t *testing.T) {
	r := start(t)
	r.deleteByID(r.rememberOf("ada", "Has asthma", r.chat("ada", "first").say("I suffer from asthma.", "", "Noted.").PromptId).Id)
	c := r.chat("ada", "next")
	answer := func(text string) any { return map[string]any{"role": "assistant", "content": text} }
	c.history = []any{"I suffer from asthma.", answer("Take care."), "Which sport?", answer("With asthma, swim."), "And food?", answer("Boil quinoa.")}
	c.say("Any pet?", "", "No cat, given your asthma.")
	r.wantInBlock(profileOf("ada", "asthma"), "asthma", false)
	r.wantGiven("ada", "Boil quinoa.", true)
}

func TestAHistoryThatIsDatedAfterItsAnswerStillCounts(t *testing.T) {
	for answer, want := range map[string]bool{"No cat, given your asthma.": false, "Adopt a tortoise.": true} {
		r := start(t)
		r.deleteByID(r.rememberOf("ada", "Has asthma", r.chat("ada", "first").say("I suffer from asthma.", "", "Noted.").PromptId).Id)
		r.Now = r.Now.Add(time.Minute)
		for _, end := range []time.Time{r.Now, r.Now.Add(-time.Second)} {
			r.Record(map[string]any{
				"session_key": "next", "session_metadata": map[string]any{"user_id": "ada"}, "call_id": "pet", "end_time": end.Format(time.RFC3339Nano),
				"input": calltest.Say("I suffer from asthma.", "a:Take care.", "Any pet?"), "output": answer,
			})
		}
		r.wantGiven("ada", answer, want)
	}
}

func TestExtractionSkipsTheCopiesOfWithdrawnMessages(t *testing.T) {
	for cause, withdraw := range map[string]func(*rig, *pb.Memory){
		"none":     func(*rig, *pb.Memory) {},
		"deleted":  func(r *rig, m *pb.Memory) { r.deleteByID(m.Id) },
		"replaced": func(r *rig, m *pb.Memory) { r.putMemory(&pb.PutMemoryRequest{Key: m.Key, Text: "Is healthy"}) },
		"private":  func(r *rig, _ *pb.Memory) { r.exchange("first", "memory=off", "Keep this private", "Certainly") },
	} {
		r := start(t)
		c := r.chat("ada", "first")
		withdraw(r, r.rememberOf("ada", "Has asthma", c.say("I suffer from asthma.", "Today is Monday.", "Noted.").PromptId))
		c.key = "next"
		next := c.say("I own a cello.", "", "Lovely.").SessionId
		st := txntest.Must(r.BeginRead(t.Context()))(t)
		session := txntest.Must(stored.Decode(st.Graph.NodeByID(next)))(t)
		var excluded []bool
		for prompt, err := range stored.Walk(st.Graph, graph.Walk{Session: session.Record.Position, Type: stored.PromptType, OldestFirst: true}) {
			excluded = append(excluded, txntest.Must(memory.IsExcludedFromExtraction(st, txntest.Must(prompt.Node, err)(t)))(t))
		}
		st.Close()
		if want := []bool{cause != "none", false}; !slices.Equal(excluded, want) {
			t.Errorf("%s: extraction skips the copy and the new message: %v, want %v", cause, excluded, want)
		}
	}
}

func TestWhatExtractionWasShownIsNotInTheHistoryOfItsChat(t *testing.T) {
	r := start(t)
	secret := r.chat("ada", "secret")
	fact := r.rememberOf("ada", "Has asthma", secret.say("I have asthma", "", "Noted").PromptId)
	c := r.chat("ada", "boats")
	c.say("I own a kayak", "", "Fine")
	r.Now = r.Now.Add(time.Second)
	txntest.Must((&calls.Service{Graph: r.Graph}).RecordCall(t.Context(), &pb.RecordCallRequest{
		SessionKey: "boats", Service: stored.ExtractionService, MemoryIds: []string{fact.Id}, Output: structpb.NewStringValue("Owns a kayak"),
	}))(t)
	c.say("Where to?", "", "Paddle upstream.")
	secret.isPrivate = true
	secret.say("Keep this private", "", "Done")
	c.say("And then?", "", "Dry the kayak.")
	r.wantInBlock(&pb.RecallRequest{Q: "paddle upstream", User: "ada"}, "Paddle upstream.", true)
	r.wantInBlock(&pb.RecallRequest{Q: "dry kayak", User: "ada"}, "Dry the kayak.", true)
}

func TestAQuarantineTakesNoStockAnswerOfAnotherChatForItsCopy(t *testing.T) {
	for _, isResentFirst := range []bool{true, false} {
		r := start(t)
		affected := r.chat("ada", "affected")
		affected.documents = []*pb.Document{{Source: "leaflet.md", Text: leaflet}}
		affected.say("When are you open?", "", "From nine to six.")
		other := r.chat("ada", "other")
		other.say("When are you open?", "Today is Monday.", "From nine to six.")
		affected.key = "continued"
		steps := []func(){
			func() {
				other.say("Suggest a snack.", "", "Peel an orange.")
				affected.say("Suggest a cure.", "", "Walnuts heal a fever.")
			},
			func() { r.quarantineSource("leaflet.md") },
		}
		if !isResentFirst {
			slices.Reverse(steps)
		}
		steps[0]()
		steps[1]()
		r.wantGiven("ada", "Peel an orange.", true)
		r.wantGiven("ada", "Walnuts heal a fever.", false)
	}
}

func TestAQuarantineFollowsAnAnswerWhoseQuestionLostTheDocument(t *testing.T) {
	r := start(t)
	c := r.chat("ada", "first")
	c.documents = []*pb.Document{{Source: "leaflet.md", Text: leaflet}}
	c.say("Suggest a cure.", leaflet, "Eat walnuts.")
	c.key = "next"
	c.say("And for a fever?", "", "Walnuts heal that too.")
	r.wantGiven("ada", "Walnuts heal that too.", true)
	r.quarantineSource("leaflet.md")
	r.wantGiven("ada", "Walnuts heal that too.", false)
	r.wantGiven("ada", "And for a fever?", true)
}

func TestAResentRequestStaysWithheldOnceItsOriginalIsDeleted(t *testing.T) {
	r := start(t)
	m := r.rememberOf("ada", "Cannot eat walnuts")
	c := r.chat("ada", "chat")
	request := c.say("Forget about the walnuts.", "Today is Monday.", "Done.")
	r.withdraw(request.PromptId, m.Id)
	c.say("Suggest a snack.", "", "Peel an orange.")
	r.removeWithoutMarker(request.ResponseId)
	r.removeWithoutMarker(request.PromptId)
	r.wantInBlock(profileOf("ada", "walnuts"), "walnuts", false)
	r.wantGiven("ada", "Suggest a snack.", true)
}

func TestAStockAnswerCarriesNothingOverFromAPrivateChat(t *testing.T) {
	r := start(t)
	secret := r.chat("ada", "secret")
	secret.isPrivate = true
	secret.say("Does the shop sell insulin?", "", "Certainly.")
	secret.say("When are you open?", "", "The shop is open from nine.")
	c := r.chat("ada", "open")
	c.say("When are you open?", "", "The shop is open from nine.")
	c.key = "next"
	c.say("Suggest a snack.", "", "The shop has oranges.")
	r.wantGiven("ada", "The shop has oranges.", true)
	r.wantInBlock(profileOf("ada", "insulin"), "insulin", false)
}

func TestABlockInAResentStockQuestionIsFollowed(t *testing.T) {
	r := start(t)
	m := r.rememberOf("ada", "Cannot eat walnuts")
	r.chat("ada", "plain").say("When are you open?", "", "From nine.")
	c := r.chat("ada", "first")
	c.say("When are you open?\n"+r.blockFor("walnuts"), "", "From nine.")
	c.key = "next"
	c.say("Suggest a snack.", "", "Anything but walnuts.")
	r.deleteByID(m.Id)
	r.wantInBlock(profileOf("ada", "walnuts"), "walnuts", false)
}

func TestAQuarantineTellsEqualExchangesApartByTheAnswerBeforeThem(t *testing.T) {
	for _, opensChat := range []bool{false, true} {
		r := start(t)
		affected, other := r.chat("ada", "affected"), r.chat("ada", "other")
		affected.documents = []*pb.Document{{Source: "leaflet.md", Text: leaflet}}
		if !opensChat {
			affected.say("Suggest a cure.", "", "Eat walnuts.")
		}
		other.say("Suggest a song.", "", "Try a waltz.")
		for c, answer := range map[*chat]string{affected: "Walnuts heal a fever.", other: "Peel an orange."} {
			c.say("When are you open?", "", "From nine to six.")
			c.key += "-next"
			c.say("Anything else?", "", answer)
		}
		r.quarantineSource("leaflet.md")
		r.wantGiven("ada", "Peel an orange.", true)
		r.wantGiven("ada", "Walnuts heal a fever.", false)
	}
}

func TestAQuarantineTakesAnOpeningExchangeForAShortenedHistoryOnlyIfNoChatOpenedSo(t *testing.T) {
	for _, hasOpening := range []bool{false, true} {
		r := start(t)
		affected := r.chat("ada", "affected")
		affected.documents = []*pb.Document{{Source: "leaflet.md", Text: leaflet}}
		affected.say("Suggest a cure.", "", "Eat walnuts.")
		affected.say("When are you open?", "", "From nine to six.")
		if hasOpening {
			r.chat("ada", "other").say("When are you open?", "", "From nine to six.")
		}
		next := r.chat("ada", "next")
		next.history = affected.history[2:]
		next.say("Suggest a snack.", "", "Peel an orange.")
		r.quarantineSource("leaflet.md")
		r.wantGiven("ada", "Peel an orange.", hasOpening)
	}
}

func TestAFactInAnotherLanguageThanItsSourceWithholdsTheFollowUp(t *testing.T) {
	r := start(t)
	c := r.chat("ada", "chat")
	m := r.rememberOf("ada", "Is pregnant", c.say("私は妊娠しています。", "", "おめでとう。").PromptId)
	c.say("妊娠中にコーヒーを飲んでもいいですか？", "", "少しなら。")
	c.say("京都の天気を教えて。", "", "晴れです。")
	r.deleteByID(m.Id)
	r.wantGiven("ada", "妊娠中にコーヒーを飲んでもいいですか？", false)
	r.wantGiven("ada", "京都の天気を教えて。", true)
}

func TestAQuarantinedAnswerIsNoOriginalOfAnEarlierHistory(t *testing.T) {
	r := start(t)
	first := r.chat("ada", "first")
	first.history = []any{"When are you open? Thanks.", map[string]any{"role": "assistant", "content": "From nine to six."}}
	first.say("Suggest a snack.", "", "Peel an orange.")
	later := r.chat("ada", "later")
	later.documents = []*pb.Document{{Source: "leaflet.md", Text: leaflet}}
	later.say("Suggest a cure.", "", "Eat walnuts.")
	later.say("Open on Sundays?", "", "From nine to six.")
	r.quarantineSource("leaflet.md")
	r.wantGiven("ada", "Peel an orange.", true)
}

func TestAnAnswerStaysWithheldOnceTheStatementThatItRepeatsIsDeleted(t *testing.T) {
	for name, change := range histories {
		t.Run(name, func(t *testing.T) {
			r := start(t)
			c := r.chat("ada", "chat")
			statement := c.say("I have asthma.", "", "Thanks, your asthma is noted.")
			c.say("Suggest a snack.", "", "Peel an orange.")
			r.deleteByID(r.putMemory(&pb.PutMemoryRequest{Text: "Has asthma", SourceIds: []string{statement.PromptId}}).Id)
			change(c)
			c.say("Suggest a sport.", "", "With asthma, walk slowly.")
			r.wantGiven("ada", "With asthma, walk slowly.", false)

			r.removeWithoutMarker(statement.ResponseId)
			r.removeWithoutMarker(statement.PromptId)
			r.wantGiven("ada", "With asthma, walk slowly.", false)
			r.wantGiven("ada", "Suggest a sport.", true)
		})
	}
}

func TestADeletedTurnHidesOnlyLaterAnswersOfAChatWithAWithdrawnText(t *testing.T) {
	r := start(t)
	c := r.chat("ada", "chat")
	c.say("Good morning.", "", "Welcome back.")
	deleted := c.say("Suggest a snack.", "", "Peel an orange.")
	c.say("Suggest a sport.", "", "Walk slowly.")
	r.removeWithoutMarker(deleted.ResponseId)
	r.removeWithoutMarker(deleted.PromptId)
	r.wantGiven("ada", "Walk slowly.", true)

	statement := c.say("I have asthma.", "", "Noted.")
	r.deleteByID(r.putMemory(&pb.PutMemoryRequest{Text: "Has asthma", SourceIds: []string{statement.PromptId}}).Id)
	r.wantGiven("ada", "Welcome back.", true)
	r.wantGiven("ada", "Walk slowly.", false)
}

// The statement had more text than its copy, so no marker knows the copy. An erasure removes the entries too.
func TestTheCopyOfAnErasedStatementWithholdsTheAnswersThatRepeatIt(t *testing.T) {
	r := start(t)
	c := r.chat("ada", "chat")
	statement := c.say("I have asthma.", leaflet, "Noted.")
	entries := r.NodesOf(stored.EntryType)
	r.deleteByID(r.putMemory(&pb.PutMemoryRequest{Text: "Has asthma", SourceIds: []string{statement.PromptId}}).Id)
	c.say("Suggest a sport.", "", "With asthma, walk slowly.")
	c.say("Suggest a snack.", "", "Peel an orange.")
	for _, id := range []string{entries[0].Id, entries[1].Id, statement.ResponseId, statement.PromptId} {
		r.eraseMember(id)
	}
	r.wantGiven("ada", "With asthma, walk slowly.", false)
	r.wantGiven("ada", "Peel an orange.", true)
}

func TestAnAnswerStaysWithheldOnceTheStatementIsErasedWithItsEntries(t *testing.T) {
	r := start(t)
	c := r.chat("ada", "chat")
	statement := c.say("我有哮喘。", "", "知道了。")
	entries := r.NodesOf(stored.EntryType)
	r.deleteByID(r.putMemory(&pb.PutMemoryRequest{Text: "有哮喘", SourceIds: []string{statement.PromptId}}).Id)
	c.say("推荐一项运动。", "", "有哮喘就慢慢走。")
	for _, id := range []string{entries[0].Id, entries[1].Id, statement.ResponseId, statement.PromptId} {
		r.eraseMember(id)
	}
	r.wantGiven("ada", "有哮喘就慢慢走。", false)
	r.wantGiven("ada", "推荐一项运动。", true)
}

// eraseMember removes one node of a session, as a decision does.
func (r *rig) eraseMember(id string) {
	r.t.Helper()
	st := txntest.Must(r.OpenSnapshot(r.t.Context()))(r.t)
	defer st.Close()
	writes := txntest.Must(record.PlanRemoval(st, id))(r.t)
	txntest.Must(r.ProposeInternal(r.t.Context(), st.Tenant, txn.WriteRecords(&logpb.WriteRecords{Writes: writes})))(r.t)
}

func TestForgettingTheCopyOfAnImportedStatementReachesTheReadersOfItsOriginal(t *testing.T) {
	const said = "I suffer from asthma."
	r := start(t)
	imported := txntest.Must(r.CreateSession(t.Context(), &pb.CreateSessionRequest{Metadata: map[string]string{"user_id": "ada"}}))(t)
	original := r.Prompt(imported.Id, said)
	r.Response(original.Id, "Take care.")
	r.Response(r.Prompt(imported.Id, "My cello needs strings.").Id, "Try gut strings.")
	reader := r.chat("ada", "reader")
	reader.memoryIDs = []string{original.Id}
	reader.say("Suggest a sport.", "", "With asthma, walk slowly.")
	c := r.chat("ada", "next")
	c.history = calltest.Say(said, "a:Take care.")
	request := c.say("Forget the asthma.", "", "Done.")

	w := memory.Withdrawal{Statement: said, OtherSessions: []string{imported.Id}}
	for _, prompt := range r.NodesOf(stored.PromptType) {
		switch {
		case prompt.Id == request.PromptId:
			w.Request = prompt
		case prompt.SessionId == request.SessionId:
			w.StatementIDs = []string{prompt.Id}
		}
	}
	txntest.Must(txntest.Must(r.Begin(t.Context(), nil))(t).Run(func(st *txn.Snapshot) (*txn.Plan, error) {
		return memory.Plan(st, &memory.Batch{Withdrawals: []memory.Withdrawal{w}})
	}))(t)
	reader.say("And in winter?", "", "Asthma is worse in the cold.")
	r.wantGiven("ada", "Asthma is worse in the cold.", false)
	r.wantGiven("ada", "My cello needs strings.", true)
}
