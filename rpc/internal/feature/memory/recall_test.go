package memory_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/txn/txntest"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/memory"
)

func (r *rig) batch(req *pb.BatchMemoriesRequest) {
	r.t.Helper()
	txntest.Must(r.service.Batch(r.t.Context(), req))(r.t)
}

func (r *rig) putAll(count int, put func(i int) *pb.PutMemoryRequest) {
	r.t.Helper()
	var puts []*pb.PutMemoryRequest
	for i := range count {
		puts = append(puts, put(i))
	}
	for part := range slices.Chunk(puts, memory.MaxBatch) {
		r.batch(&pb.BatchMemoriesRequest{Puts: part})
	}
}

func (r *rig) wantRecalled(req *pb.RecallRequest, want ...string) *pb.RecallResponse {
	r.t.Helper()
	reply := txntest.Must(r.service.Recall(r.t.Context(), req))(r.t)
	var got []string
	for _, item := range reply.Items {
		got = append(got, item.Text)
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("recall %.200s: got %q, want %q", req, got, want)
	}
	return reply
}

// languages has a memory, a question that shares one rare word with it, and one that shares only function words. The
// cases are model-written and model-labelled.
var languages = [][3]string{
	{"She is allergic to the peanuts", "Can I order the peanut curry with jasmine rice tonight?", "Is she going to the station?"},
	{"Has a son", "What should I give my son when he passes the driving test next month?", "Has a parcel arrived?"},
	{"Sie ist allergisch gegen die Erdnüsse", "Kann ich heute Abend das Curry mit Erdnüssen und Reis bestellen?", "Ist sie gegen die Reform?"},
	{"Es alérgica a los cacahuetes y no los come", "¿Puedo pedir esta noche el curry de cacahuete con arroz?", "¿Es verdad que los trenes no van a Lugo?"},
	{"Sus hijos son gemelos", "Busco un regalo de cumpleaños para dos gemelos de seis años", "Son las tres"},
	{"Wohnt mit der Schwester", "Was schenke ich meiner Schwester zum runden Geburtstag?", "Rezept mit Linsen"},
	{"Sie studiert am MIT und wohnt dort", "How far is MIT from the airport by train?", "Welchem von denen?"},
	{"Zawsze pije kawę, której nie słodzi", "Gdzie kupię dobrą kawę blisko dworca?", "Której nie?"},
	{"उसे चाय पसंद है", "स्टेशन के पास अच्छी चाय कहाँ मिलेगी?", "क्या यह उसे है?"},
	{"Живёт с сестрой, которую очень ценит", "Что подарить сестре на день рождения?", "Которую из них?"},
	{"Mag kein Ei", "Kann ich einen Kuchen essen, in dem ein Ei verarbeitet wurde?", "Kein Zug fährt"},
	{"Avoids peanuts", "Find a bakery nearby that sells peanut-free birthday cakes for twenty guests", "What is it to you?"},
	{"Elle est allergique aux arachides et ne les mange pas", "Puis-je commander le curry à l'arachide ce soir ?", "Elle ne va pas aux concerts, et les autres ?"},
	{"Non mangia le arachidi perché è allergica", "Posso ordinare stasera il pollo con le arachidi e il riso?", "Perché non è aperto dopo le sei?"},
	{"Ela tem alergia a amendoim e não o come", "Posso pedir hoje o caril de amendoim com arroz?", "Ela não tem o bilhete?"},
	{"У неё аллергия на арахис, и она его не ест", "Можно мне сегодня заказать карри с арахисом и рисом?", "Почему она не на работе, и где у неё ключи?"},
	{"لديها حساسية من الفول السوداني في الطعام", "هل يمكنني طلب كاري الفول مع الأرز الليلة؟", "من في المحطة؟"},
	{"उसे मूंगफली से एलर्जी है", "क्या मैं आज रात चावल के साथ मूंगफली की करी मंगा सकता हूँ?", "स्टेशन यहाँ से कितनी दूर है?"},
	{"我对花生过敏，所以我不可以吃", "我今天晚上可以点一份花生咖喱配茉莉香米饭吗？", "所以我不可以在这里停车吗？"},
	{"我养了一只猫", "我的猫生病了，附近哪里有宠物医院？", "我买了一只手表"},
	{"他会弹吉他", "请推荐几首适合在周末晚会上表演的吉他曲子", "他会来吗？"},
	{"私はピーナッツのアレルギーがあります", "今夜ジャスミンライスとピーナッツカレーを注文してもいいですか？", "私は明日の会議がありますか？"},
	{"卵が食べられないです", "週末に卵を使ったケーキを焼きたいのですが、どうすればいいですか？", "電車が来ないですね"},
	{"コーヒーは飲みません", "駅の近くで朝早くからコーヒーを買える店はありますか", "このコードは動きません"},
	{"そばのアレルギーです", "駅の近くでおいしいそばを出す店を教えてください", "明日の天気はどうですか"},
	{"저는 땅콩 알레르기가 있습니다", "오늘 저녁에 땅콩을 넣은 카레를 주문해도 될까요?", "저는 내일 회의가 있습니다"},
	{"ฉันแพ้ถั่วลิสงครับ", "คืนนี้สั่งแกงถั่วลิสงกับข้าวหอมมะลิได้ไหม", "ฉันจะไปสถานีรถไฟครับ"},
}

func TestOneRareWordIsEnoughAndFunctionWordsAreNot(t *testing.T) {
	r := start(t)
	var filler strings.Builder
	for i := range 150 {
		fmt.Fprintf(&filler, "w%dx ", i)
	}
	for i, c := range languages {
		r.remember(fmt.Sprint(i, "/"), c[0])
	}
	for _, many := range []bool{false, true} {
		for i, c := range languages {
			namespace := []string{fmt.Sprint(i)}
			if many { // other users have the same memory, this one has others, and the filler's words are rarer in the tenant
				r.putAll(12, func(n int) *pb.PutMemoryRequest { return putAt(fmt.Sprint("other/", i, "/", n), c[0]) })
				r.putAll(12, func(n int) *pb.PutMemoryRequest { return putAt(fmt.Sprint(i, "/"), fmt.Sprint("Invoice ", n)) })
			}
			r.wantRecalled(&pb.RecallRequest{Q: c[1], Namespace: namespace}, c[0])
			r.wantRecalled(&pb.RecallRequest{Q: "Invoice 7000 " + filler.String() + c[1], Namespace: namespace}, c[0])
			r.wantRecalled(&pb.RecallRequest{Q: c[2], Namespace: namespace})
		}
		r.remember("other/", filler.String())
	}
}

func TestPinnedMemoriesComeFirstAndFillComesLast(t *testing.T) {
	r := start(t)
	ada := []string{"ada"}
	pinned := func(path, text string, pin bool) *pb.PutMemoryRequest {
		put := putAt(path, text)
		put.Pinned = &pin
		return put
	}
	r.putMemory(pinned("ada/diet", "Is vegan", true))
	r.putMemory(pinned("bob/diet", "Eats meat", true))
	chess := r.remember("ada/", "Plays chess")
	r.remember("ada/", strings.Repeat("long ", 100))
	r.remember("ada/", "Owns a kayak")
	r.remember("ada/hidden", graph.RecalledOpen+"an item of a session"+graph.RecalledClose)
	r.wantRecalled(&pb.RecallRequest{Namespace: ada}, "Is vegan")
	r.wantRecalled(&pb.RecallRequest{Q: "chess", Namespace: ada}, "Is vegan", "Plays chess")
	r.wantRecalled(&pb.RecallRequest{Q: "chess", Namespace: ada, Fill: true, MaxChars: 200}, "Is vegan", "Plays chess", "Owns a kayak")

	old := r.remember("ada/diet", "Is vegetarian")
	r.putMemory(&pb.PutMemoryRequest{Namespace: ada, Text: "Eats fish", Supersedes: old.Id})
	r.batch(&pb.BatchMemoriesRequest{Puts: []*pb.PutMemoryRequest{putAt("ada/", "Eats fish"), pinned("ada/", "Owns a kayak", true)}})
	r.wantMemories(&pb.ListMemoriesRequest{Namespace: ada, PinnedOnly: true, IncludeSuperseded: true}, "Owns a kayak", "Eats fish")
	if reply := r.wantRecalled(&pb.RecallRequest{Q: "kayak", Namespace: ada, Limit: 1}, "Owns a kayak"); len(reply.Warnings) != 1 {
		t.Errorf("a pinned memory is left out, with the warnings %q", reply.Warnings)
	}
	r.putMemory(pinned("ada/", "Eats fish", false))
	r.batch(&pb.BatchMemoriesRequest{Pins: []*pb.MemoryRef{{Id: chess.Id}}})
	if reply := r.wantRecalled(&pb.RecallRequest{Namespace: ada}, "Owns a kayak", "Plays chess"); len(reply.Warnings) > 0 || !reply.Items[0].Pinned {
		t.Errorf("got %v", reply)
	}
	r.batch(&pb.BatchMemoriesRequest{Unpins: []*pb.MemoryRef{{Id: chess.Id, IfVersion: &chess.Version}}})
	r.wantMemories(&pb.ListMemoriesRequest{Q: "chess kayak", PinnedOnly: true}, "Owns a kayak")
	for id, kind := range map[string]graph.Kind{old.Id: graph.Stale, "absent": graph.NotFound} {
		_, err := r.service.Batch(t.Context(), &pb.BatchMemoriesRequest{Pins: []*pb.MemoryRef{{Id: id}}})
		r.WantRefusal(err, kind, "")
	}
}

func TestIndexedFiltersSelectWhatAScanWould(t *testing.T) {
	const seed = 1
	r, random := start(t), rand.New(rand.NewPCG(seed, 0))
	someEntries := func() map[string]string {
		entries := map[string]string{}
		for _, key := range []string{"user", "app"} {
			if n := random.IntN(4); n > 0 {
				entries[key] = []string{"", "", "a", "[mail]"}[n]
			}
		}
		return entries
	}
	hadUser := map[string]bool{}
	for range 3 { // the later rounds replace most memories
		r.putAll(40+random.IntN(20), func(i int) *pb.PutMemoryRequest {
			put := putAt(fmt.Sprint(i%3, "/k", i), fmt.Sprint("note ", i))
			put.Metadata, put.Pinned = someEntries(), new(random.IntN(3) == 0)
			hadUser[put.Key] = hadUser[put.Key] || put.Metadata["user"] == "a"
			return put
		})
	}
	all := txntest.Must(r.service.List(t.Context(), &pb.ListMemoriesRequest{}))(t).Memories
	for range 30 {
		req := &pb.ListMemoriesRequest{Namespace: []string{"1"}[:random.IntN(2)], Metadata: someEntries(), PinnedOnly: random.IntN(3) == 0}
		var listed []string
		var pinned, filled []string
		for _, m := range all {
			under, has, conflicts := len(req.Namespace) == 0 || m.Namespace[0] == "1", true, false
			for key, want := range req.Metadata {
				value, ok := m.Metadata[key]
				has, conflicts = has && ok && value == want, conflicts || ok && value != want
			}
			if under && has && (m.Pinned || !req.PinnedOnly) {
				listed = append(listed, m.Text)
			}
			isOthers := len(req.Namespace)+len(req.Metadata) == 0 && (m.Metadata["user"] != "" || hadUser[m.Key])
			if inScope := under && !isOthers && (has || len(req.Namespace) > 0 && !conflicts); inScope && m.Pinned {
				pinned = slices.Insert(pinned, 0, m.Text)
			} else if inScope {
				filled = slices.Insert(filled, 0, m.Text)
			}
		}
		r.wantMemories(req, listed...)
		slices.Reverse(listed)
		req.NewestFirst = true
		r.wantMemories(req, listed...)
		recall := &pb.RecallRequest{Namespace: req.Namespace, Metadata: req.Metadata, Fill: true}
		if user, has := req.Metadata["user"]; has && user == "" {
			_, err := r.service.Recall(t.Context(), recall)
			r.WantRefusal(err, graph.Invalid, "metadata")
		} else {
			r.wantRecalled(recall, append(pinned, filled...)...)
		}
	}
}

// Every node or row that a read visits is an allocation.
func TestReadsByMetadataDoNotGrowWithOtherMemories(t *testing.T) {
	r, shop, ada := start(t), []string{"shop"}, map[string]string{"user": "0", "app": "shop"}
	reads := map[string]func(){
		"list": func() {
			txntest.Must(r.service.List(t.Context(), &pb.ListMemoriesRequest{Namespace: shop, Metadata: ada}))(t)
		},
		"list by q": func() { txntest.Must(r.service.List(t.Context(), &pb.ListMemoriesRequest{Q: "tea", Metadata: ada}))(t) },
		"recall":    func() { txntest.Must(r.service.Recall(t.Context(), &pb.RecallRequest{Q: "tea", Metadata: ada}))(t) },
		"both, fill": func() {
			txntest.Must(r.service.Recall(t.Context(), &pb.RecallRequest{Namespace: shop, Metadata: ada, Fill: true}))(t)
		},
	}
	stored, before := 0, map[string]float64{}
	for _, size := range []int{200, 2000} {
		r.putAll(size-stored, func(i int) *pb.PutMemoryRequest {
			put := putAt("shop/", fmt.Sprint("Likes tea ", stored+i))
			put.Metadata, put.Pinned = map[string]string{"user": fmt.Sprint((stored + i) / 10), "app": "shop"}, new(i%10 == 0)
			return put
		})
		stored = size
		// A recall without a scope waits for the index. The others would index the newest memories themselves.
		txntest.Must(r.service.Recall(t.Context(), &pb.RecallRequest{Q: "tea"}))(t)
		for name, read := range reads {
			now := testing.AllocsPerRun(2, read)
			t.Logf("%s among %d memories: %.0f allocations", name, size, now)
			if before[name] > 0 && now > 2*before[name] {
				t.Errorf("%s: %.0f allocations, and %.0f at a tenth of the memories", name, now, before[name])
			}
			before[name] = now
		}
	}
}
