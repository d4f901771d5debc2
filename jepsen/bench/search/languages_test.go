package search

import (
	"flag"
	"slices"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
)

var multilingualDir = flag.String("multilingual-dir", "", "directory with the files of the multilingual model; by default the server's")

// A corpus has texts in one language, and the same questions about them in one language or several.
type corpus struct {
	name      string
	texts     []turn
	questions map[string][]question
	// limit is the number of results among which the evidence counts as found.
	limit int
}

// Words alone find nearly every turn among ten, so only three count.
const factLimit, turnLimit = 10, 3

// ownCorpus returns a corpus whose questions are in the language of its texts.
func ownCorpus(name, language string, c conversation, limit int) corpus {
	return corpus{name: name, texts: c.Turns, questions: map[string][]question{language: c.Questions}, limit: limit}
}

// addQuestions adds translations of the English questions. Their evidence stays.
func (c corpus) addQuestions(language string, translations []question) {
	c.questions[language] = slices.Clone(c.questions["en"])
	for i, translated := range translations {
		c.questions[language][i].Text = translated.Text
	}
}

func factCorpora(b *testing.B) []corpus {
	english := ownCorpus("XCOPA-en", "en", readXCOPA(b, "data-gmt", "it"), factLimit)
	all := []corpus{ownCorpus("short-en", "en", readShortFacts(b), factLimit), english}
	for _, language := range []string{"id", "it", "th", "tr", "vi", "zh"} {
		c := readXCOPA(b, "data", language)
		all = append(all, ownCorpus("XCOPA-"+language, language, c, factLimit))
		english.addQuestions(language, c.Questions)
	}
	return all
}

func turnCorpora(b *testing.B) []corpus {
	english := ownCorpus("XQuAD-en", "en", readXQuAD(b, "en"), turnLimit)
	all := []corpus{english}
	for _, language := range []string{"ar", "de", "hi", "tr", "zh"} {
		c := readXQuAD(b, language)
		all = append(all, ownCorpus("XQuAD-"+language, language, c, turnLimit))
		english.addQuestions(language, c.Questions)
	}
	return all
}

// BenchmarkLanguages reports, for each language of the questions, how many find their fact or turn.
func BenchmarkLanguages(b *testing.B) {
	if *xcopaDir == "" || *xquadDir == "" {
		skip(b, "needs XCOPA=DIR and XQUAD=DIR")
	}
	run := func(kind string, corpora []corpus, measure func(*testing.B, corpus, []string)) {
		for _, c := range corpora {
			name := kind + "/" + c.name
			b.Run(name+"/fts5", c.measureFTS5)
			b.Run(name+"/words", func(b *testing.B) { measure(b, c, nil) })
			b.Run(name+"/english", func(b *testing.B) { measure(b, c, modelArgs("english", *localModelDir)) })
			b.Run(name+"/multilingual", func(b *testing.B) { measure(b, c, modelArgs("multilingual", *multilingualDir)) })
		}
	}
	run("facts", factCorpora(b), measureFactsByLanguage)
	run("turns", turnCorpora(b), measureTurnsByLanguage)
}

func modelArgs(model, dir string) []string {
	args := []string{localModelFlag, "--local-embeddings-model", model}
	if dir != "" {
		args = append(args, "--local-embeddings-dir", dir)
	}
	return args
}

func (c corpus) measureFTS5(b *testing.B) {
	for language, questions := range c.questions {
		rankings := conversation{Turns: c.texts, Questions: questions}.rankWithFTS5(b)
		reportFound(b, language, questions, func(i int) []string { return rankings[i][:min(len(rankings[i]), c.limit)] })
	}
}

// reportFound reports the percentage of questions whose ranking has their evidence.
func reportFound(b *testing.B, name string, questions []question, rank func(question int) []string) {
	var sum quality
	for i, q := range questions {
		sum.add(rank(i), q.Evidence)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(100*sum.found/sum.questions, name+"-%")
}

// measureFactsByLanguage recalls ten memories with almost no minimum relevance, and also with the default settings.
func measureFactsByLanguage(b *testing.B, c corpus, args []string) {
	s := start(b, b.TempDir(), args...)
	memories := graphgrpc.NewMemoryServiceClient(s.conn)
	namespace := []string{"facts"}
	idsOf := map[string][]string{} // equal texts are one memory
	for _, t := range c.texts {
		memory := must(memories.Put(b.Context(), &pb.PutMemoryRequest{Namespace: namespace, Text: t.Text}))(b)
		idsOf[memory.GetId()] = append(idsOf[memory.GetId()], t.ID)
	}
	if len(args) > 0 {
		s.awaitVectors(b, len(idsOf))
	}
	for language, questions := range c.questions {
		for name, minimum := range map[string]*float64{language: new(0.001), language + "-default": nil} {
			reportFound(b, name, questions, func(i int) (ids []string) {
				req := &pb.RecallRequest{Namespace: namespace, Q: questions[i].Text, Limit: factLimit, MinRelevance: minimum}
				reply := must(memories.Recall(b.Context(), req))(b)
				failIfModelWasBusy(b, reply.Warnings)
				for _, id := range reply.MemoryIds {
					ids = append(ids, idsOf[id]...)
				}
				return ids
			})
		}
	}
}

func measureTurnsByLanguage(b *testing.B, c corpus, args []string) {
	s := start(b, b.TempDir(), args...)
	turnOf := conversation{Turns: c.texts}.load(b, s)
	s.awaitIndex(b)
	if len(args) > 0 {
		s.awaitVectors(b, len(c.texts))
	}
	for language, questions := range c.questions {
		reportFound(b, language, questions, func(i int) (ids []string) {
			reply := must(s.search.Search(b.Context(), &pb.SearchRequest{Q: questions[i].Text, Limit: turnLimit}))(b)
			failIfModelWasBusy(b, reply.Warnings)
			for _, hit := range reply.Hits {
				ids = append(ids, turnOf[hit.GetNode().GetId()])
			}
			return ids
		})
	}
}

// failIfModelWasBusy keeps a ranking by words from being reported as that of a model.
func failIfModelWasBusy(b *testing.B, warnings []string) {
	for _, warning := range warnings {
		if strings.Contains(warning, "overloaded") || strings.Contains(warning, "unavailable") {
			b.Fatal(warning)
		}
	}
}
