package search

import (
	"bytes"
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"
)

var (
	xcopaDir = flag.String("xcopa", "", "a copy of github.com/cambridgeltl/xcopa")
	xquadDir = flag.String("xquad", "", "a copy of github.com/google-deepmind/xquad")
)

// readXCOPA reads causes and effects (Ponti et al., 2020). The right alternatives are the texts, and the premises ask for them.
// The directory is data, or data-gmt for a machine translation into English.
func readXCOPA(b *testing.B, directory, language string) (c conversation) {
	const texts, questions = 200, 100
	file := filepath.Join(*xcopaDir, directory, language, "test."+language+".jsonl")
	lines := json.NewDecoder(bytes.NewReader(must(os.ReadFile(file))(b)))
	for i := range texts {
		var row struct {
			Premise, Choice1, Choice2 string
			Label                     int
		}
		must(0, lines.Decode(&row))(b)
		id := strconv.Itoa(i)
		c.Turns = append(c.Turns, turn{ID: id, Text: []string{row.Choice1, row.Choice2}[row.Label]})
		if i < questions {
			c.Questions = append(c.Questions, question{Text: row.Premise, Evidence: []string{id}})
		}
	}
	return c
}

// readShortFacts returns all of facts.tsv as the memories of one user.
func readShortFacts(b *testing.B) (c conversation) {
	for i, row := range readFactRows(b)[:topics*perTopic] {
		id := strconv.Itoa(i)
		c.Turns = append(c.Turns, turn{ID: id, Text: row[1]})
		c.Questions = append(c.Questions, question{Text: row[2], Evidence: []string{id}})
	}
	return c
}

var sentencePattern = regexp.MustCompile(`(?s).{10,}?(?:[.!?؟।]\s+|[。！？])|.+`)

// readXQuAD reads articles with questions (Artetxe et al., 2020), which have the same order in every language. An article is
// a session, and each sentence a turn. The evidence is the sentence in which the answer begins.
func readXQuAD(b *testing.B, language string) (c conversation) {
	const articles, questionsPerParagraph = 12, 3
	var file struct {
		Data []struct {
			Paragraphs []struct {
				Context string
				QAs     []struct {
					Question string
					Answers  []struct {
						Start int `json:"answer_start"`
					}
				}
			}
		}
	}
	readJSON(b, filepath.Join(*xquadDir, "xquad."+language+".json"), &file)
	for day, article := range file.Data[:articles] {
		began := time.Date(2020, time.January, 1+day, 0, 0, 0, 0, time.UTC)
		for _, paragraph := range article.Paragraphs {
			var idByCharacter []string
			for _, sentence := range sentencePattern.FindAllString(paragraph.Context, -1) {
				id := strconv.Itoa(len(c.Turns))
				for range utf8.RuneCountInString(sentence) {
					idByCharacter = append(idByCharacter, id)
				}
				if text := strings.TrimSpace(sentence); text != "" {
					c.Turns = append(c.Turns, turn{ID: id, Text: text, Session: began})
				}
			}
			for _, qa := range paragraph.QAs[:min(len(paragraph.QAs), questionsPerParagraph)] {
				c.Questions = append(c.Questions, question{Text: qa.Question, Evidence: []string{idByCharacter[qa.Answers[0].Start]}})
			}
		}
	}
	return c
}
