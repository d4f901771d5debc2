package search

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

func readJSON(b *testing.B, file string, into any) {
	must(0, json.Unmarshal(must(os.ReadFile(file))(b), into))(b)
}

var locomoID = regexp.MustCompile(`D:?0*(\d+):0*(\d+)`)

// readLoCoMo reads conversations between two people (Maharana et al., 2024).
func readLoCoMo(b *testing.B) (all []conversation) {
	files, _ := filepath.Glob(filepath.Join(cmp.Or(os.Getenv("MEMORY_GRAPH_CASES"), "../../../../shared/cases"), "locomo", "*.json"))
	if len(files) == 0 {
		skip(b, "no locomo/*.json in MEMORY_GRAPH_CASES, by default ../shared/cases")
	}
	for _, file := range files {
		var samples []struct {
			Conversation map[string]json.RawMessage
			QA           []struct {
				Question string
				Evidence []string
			}
		}
		readJSON(b, file, &samples)
		for _, sample := range samples {
			c := conversation{Turns: locomoTurns(b, sample.Conversation)}
			for _, qa := range sample.QA {
				q := question{Text: qa.Question}
				for _, m := range locomoID.FindAllStringSubmatch(strings.Join(qa.Evidence, " "), -1) {
					q.Evidence = append(q.Evidence, "D"+m[1]+":"+m[2])
				}
				if len(qa.Evidence) > 0 {
					c.Questions = append(c.Questions, q)
				}
			}
			all = append(all, c)
		}
	}
	return all
}

func locomoTurns(b *testing.B, sessions map[string]json.RawMessage) (all []turn) {
	for n := 1; sessions[fmt.Sprint("session_", n)] != nil; n++ {
		var when string
		var turns []struct {
			Speaker, Text string
			ID            string `json:"dia_id"`
			Caption       string `json:"blip_caption"`
		}
		must(0, json.Unmarshal(sessions[fmt.Sprint("session_", n)], &turns))(b)
		must(0, json.Unmarshal(sessions[fmt.Sprint("session_", n, "_date_time")], &when))(b)
		began := must(time.Parse("3:04 pm on 2 January, 2006", when))(b)
		for _, t := range turns {
			all = append(all, turn{ID: t.ID, Text: strings.TrimSpace(t.Text + " " + t.Caption), Speaker: t.Speaker, Session: began})
		}
	}
	return all
}

var beamID = regexp.MustCompile(`\d+`)

// readBEAM reads long chats with an assistant (Tavakoli et al., 2025). Each batch is a session, with no meaningful date.
func readBEAM(b *testing.B) (all []conversation) {
	files, _ := filepath.Glob(filepath.Join(os.Getenv("MEMORY_GRAPH_BEAM"), "*", "chat.json"))
	if os.Getenv("MEMORY_GRAPH_BEAM") == "" || len(files) == 0 {
		skip(b, "set BEAM for make, or MEMORY_GRAPH_BEAM, to chats/100K in a copy of github.com/mohammadtavakoli78/BEAM")
	}
	for _, file := range files {
		var batches []struct {
			Turns [][]struct {
				ID            int
				Role, Content string
			}
		}
		var kinds map[string][]struct {
			Question string
			// Sources is a list of ids, or an object of such lists.
			Sources any `json:"source_chat_ids"`
		}
		readJSON(b, file, &batches)
		readJSON(b, filepath.Join(filepath.Dir(file), "probing_questions", "probing_questions.json"), &kinds)
		var c conversation
		for day, batch := range batches {
			began := time.Date(2020, time.January, 1+day, 0, 0, 0, 0, time.UTC)
			for _, m := range slices.Concat(batch.Turns...) {
				c.Turns = append(c.Turns, turn{ID: fmt.Sprint(m.ID), Text: m.Content, Session: began, Assistant: m.Role != "user"})
			}
		}
		for _, kind := range slices.Sorted(maps.Keys(kinds)) {
			for _, q := range kinds[kind] {
				if object, ok := q.Sources.(map[string]any); ok {
					q.Sources = slices.Collect(maps.Values(object))
				}
				if evidence := beamID.FindAllString(fmt.Sprint(q.Sources), -1); len(evidence) > 0 {
					c.Questions = append(c.Questions, question{q.Question, evidence})
				}
			}
		}
		all = append(all, c)
	}
	return all
}

// skip prints its reason, which Skip does only with -v.
func skip(b *testing.B, reason string) {
	fmt.Printf("%s is skipped: %s\n", b.Name(), reason)
	b.SkipNow()
}
