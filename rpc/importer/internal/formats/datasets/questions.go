package datasets

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/input"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/jsonvalue"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/records"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/split"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/python"
)

// A lineKind classifies a line of a benchmark.
type lineKind int

const (
	lineOther lineKind = iota
	lineQuestion
	lineAnswer
	lineTemplate
	// lineModel describes a model. Its fields are added to that model's answers, wherever the file is.
	lineModel
	// lineFunction describes a function, likewise.
	lineFunction
)

// A benchmark classifies the lines of one layout, and reads its answers. Benchmarks keep their questions in one file and
// each model's answers in others, which refer to questions by id. A question becomes a session, identified by its entire
// content, with its turns as messages. An answer adds a branch to that session, whichever file it is in. An answer
// whose question is in no neighboring file becomes a session of its own.
type benchmark interface {
	kind(jsonvalue.Fields) lineKind
	// idKey is the member that has the id of the question.
	idKey() string
	answer(jsonvalue.Fields) answer
}

// A question is a parsed line of kind lineQuestion.
type question struct {
	raw   json.RawMessage
	id    string
	turns []string
	rest  jsonvalue.Fields
}

// An answer is a parsed line of kind lineAnswer.
type answer struct {
	// asked are the turns that the line repeats, if any. system is the system prompt before them.
	asked   []string
	replies []replyTo
	system  string
	model   string
	time    *timestamppb.Timestamp
	rest    jsonvalue.Fields
	// faults describe the parts that could not be read.
	faults []string
}

// A replyTo is a response to a turn.
type replyTo struct {
	turn   int
	text   string
	tokens int64
	rest   jsonvalue.Fields
}

// claimsKind looks at the first value that is an object.
func claimsKind(h input.Head, kind func(jsonvalue.Fields) lineKind) input.Claim {
	for _, it := range h.Values {
		if it.Fields != nil {
			return input.ClaimIf(kind(it.Fields) != lineOther)
		}
	}
	return input.ClaimNone
}

// readBenchmark reads a file of a benchmark.
func readBenchmark(b benchmark, it *input.Item, out *records.Builder) error {
	f := &benchmarkFile{benchmark: b, Builder: out, source: it.Source, parents: make(map[string]*records.TemplateRef)}
	for line, err := range it.Values() {
		if err == nil {
			err = f.line(line)
		}
		if err == nil {
			err = out.Release()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// A benchmarkFile is a file that is being read.
type benchmarkFile struct {
	benchmark
	*records.Builder
	source input.File
	// asked has the questions of the neighboring file, and models the lines that describe models. Both are loaded on
	// demand.
	asked, models map[string]json.RawMessage
	// parents are the templates so far, by name.
	parents map[string]*records.TemplateRef
}

func (b *benchmarkFile) line(line *input.Item) error {
	switch b.kind(line.Fields) {
	case lineQuestion:
		q, err := b.question(line.Raw)
		if err != nil {
			b.Problem(line.Where, "%v", err)
			return nil
		}
		s := b.sessionOf(line.Where, q)
		var before *records.PromptRef
		for i, text := range q.turns {
			before = ask(s, i, text, before)
		}
	case lineAnswer:
		return b.reply(line)
	case lineTemplate:
		b.judge(line)
	case lineModel:
	default:
		b.Problem(line.Where, "is neither a question nor an answer")
	}
	return nil
}

func (b *benchmarkFile) question(raw json.RawMessage) (question, error) {
	f, err := jsonvalue.ParseFields(raw)
	if err != nil {
		return question{}, err
	}
	id, _ := f.TextOrRaw(b.idKey())
	q := question{raw: raw, id: id, rest: f.Without("prompt", "text", "turns")}
	if text, ok := f.TextOrRaw("prompt"); ok {
		q.turns = []string{text}
	} else if text, ok := f.TextOrRaw("text"); ok {
		q.turns = []string{text}
	}
	for _, turn := range jsonvalue.Elements(f["turns"]) {
		text, _ := turnText(turn)
		q.turns = append(q.turns, text)
	}
	if len(q.turns) == 0 {
		return question{}, fmt.Errorf("question %s asks nothing", records.CutLong(id))
	}
	return q, nil
}

// turnText is the text of a turn: a string, or an object with content.
func turnText(raw json.RawMessage) (string, jsonvalue.Fields) {
	f, err := jsonvalue.ParseFields(raw)
	if err != nil {
		text, _ := jsonvalue.Fields{"text": raw}.TextOrRaw("text")
		return text, nil
	}
	text, _ := f.TextOrRaw("content")
	return text, f.Without("content")
}

// sessionOf begins the session of a question, which is the same for every file that refers to the question.
func (b *benchmarkFile) sessionOf(where string, q question) *records.Session {
	return b.NewSession(records.SessionSpec{Where: where, Key: []string{records.Sum(q.raw)}, Metadata: records.Flatten(q.rest)})
}

// ask writes a turn of a question after the one before it, which is nil for the first.
func ask(s *records.Session, turn int, text string, before *records.PromptRef) *records.PromptRef {
	return s.Prompt(records.PromptSpec{Key: []string{"turn", strconv.Itoa(turn)}, Text: text, Follows: before, Root: before == nil})
}

// reply writes an answer with the turns of its question.
func (b *benchmarkFile) reply(line *input.Item) error {
	a := b.answer(line.Fields)
	for _, fault := range a.faults {
		b.Problem(line.Where, "%s", fault)
	}
	if len(a.replies) == 0 {
		b.Problem(line.Where, "has no answer")
		return nil
	}
	q, err := b.questionOf(line)
	if err != nil {
		return err
	}
	model, err := b.modelOf(a.model)
	if err != nil {
		return err
	}
	s, turns := b.sessionOfAnswer(line, a, q)
	s.System(line.Where, a.system)
	ofModel := records.Flatten(jsonvalue.Fields{"model": model}.Object("model").Without("model_id"))
	var prompts []*records.PromptRef // of the current choice
	for i, r := range a.replies {
		if r.turn >= len(turns) {
			b.Problem(line.Where, "answers turn %d, and the question has %d", r.turn+1, len(turns))
			continue
		}
		prompts = prompts[:min(len(prompts), r.turn)]
		for turn := len(prompts); turn <= r.turn; turn++ {
			var before *records.PromptRef
			if turn > 0 {
				before = prompts[turn-1]
			}
			prompts = append(prompts, ask(s, turn, turns[turn], before))
		}
		s.Response(prompts[r.turn], records.ResponseSpec{
			Key:  []string{"answer", records.Sum(line.Raw, model), strconv.Itoa(i)},
			Text: r.text, Time: a.time, Model: a.model, Usage: records.Usage{Completion: r.tokens},
			Custom: slices.Concat(records.Flatten(a.rest), records.Flatten(r.rest), ofModel),
		})
	}
	return nil
}

// sessionOfAnswer begins the session of an answer, and returns it with the turns that were asked. That is the session of the
// question, unless q is nil or the answer repeats other turns.
func (b *benchmarkFile) sessionOfAnswer(line *input.Item, a answer, q *question) (_ *records.Session, turns []string) {
	if q != nil && isPrefix(a.asked, q.turns) {
		return b.sessionOf(line.Where, *q), q.turns
	}
	turns = a.asked
	for _, r := range a.replies {
		for len(turns) <= r.turn {
			turns = append(turns, "")
		}
	}
	id, _ := line.Fields.TextOrRaw(b.idKey())
	return b.NewSession(records.SessionSpec{
		Where: line.Where, Key: []string{"alone", records.Sum(line.Raw)}, Metadata: []records.Pair{records.Entry(b.idKey(), id)},
	}), turns
}

func isPrefix(asked, turns []string) bool {
	return len(asked) <= len(turns) && slices.Equal(asked, turns[:len(asked)])
}

// questionOf finds the question of an answer in the file beside this one; nil when there is none.
func (b *benchmarkFile) questionOf(line *input.Item) (*question, error) {
	if b.asked == nil {
		var err error
		if b.asked, err = besideByID(b.source, b.idKey(), "../question.jsonl", "question.jsonl"); err != nil {
			return nil, err
		}
	}
	// A line that is not a question is reported when its own file is imported.
	raw := b.asked[string(line.Fields[b.idKey()])]
	if f, bad := jsonvalue.ParseFields(raw); bad == nil && b.kind(f) == lineQuestion {
		if q, bad := b.question(raw); bad == nil {
			return &q, nil
		}
	}
	return nil, nil
}

// modelOf finds the line that describes a model; nil when there is none.
func (b *benchmarkFile) modelOf(model string) (json.RawMessage, error) {
	if b.models == nil {
		var err error
		if b.models, err = besideByID(b.source, "model_id", "../model.jsonl", "model.jsonl"); err != nil {
			return nil, err
		}
	}
	return b.models[string(jsonvalue.Quote(model))], nil
}

// besideByID reads the first named file that exists, and indexes its lines by the raw JSON of the member key. The first
// of duplicates wins. Invalid lines are reported when that file itself is imported. It reads only up to the memory limit.
func besideByID(source input.File, key string, names ...string) (map[string]json.RawMessage, error) {
	lines := make(map[string]json.RawMessage)
	err := besideLines(source, func(raw json.RawMessage, f jsonvalue.Fields) {
		if id := string(f[key]); id != "" && lines[id] == nil {
			lines[id] = raw
		}
	}, names...)
	return lines, err
}

// besideLines calls visit for the object on each line of the first named file that exists.
func besideLines(source input.File, visit func(json.RawMessage, jsonvalue.Fields), names ...string) error {
	if source.Beside == nil {
		return nil
	}
	for _, name := range names {
		for _, name := range []string{name, name + ".gz"} {
			beside, err := source.Beside(name)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err != nil {
				return err
			}
			return eachLine(beside, visit)
		}
	}
	return nil
}

func eachLine(source input.File, visit func(json.RawMessage, jsonvalue.Fields)) error {
	text, closer, err := source.Text(nil)
	if err != nil {
		return fmt.Errorf("read %s: %w", source.Name, err)
	}
	err = linesOf(text, visit)
	if closed := closer.Close(); err == nil {
		err = closed
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", source.Name, err)
	}
	return nil
}

func linesOf(text *bufio.Reader, visit func(json.RawMessage, jsonvalue.Fields)) error {
	for left := input.MaxItemBytes; left > 0; {
		line, _, err := split.ReadLine(text, left)
		left -= len(line)
		line = bytes.TrimSpace(line)
		if f, bad := jsonvalue.ParseFields(line); bad == nil {
			visit(line, f)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// judge writes a template. A variant for several turns inherits from the one for a single turn.
func (b *benchmarkFile) judge(line *input.Item) {
	f := line.Fields
	text, _ := f.TextOrRaw("prompt_template")
	name := f.FirstText("name", "description")
	if id, ok := f.TextOrRaw("prompt_id"); ok && name == "" {
		name = "prompt-" + id
	}
	spec := records.TemplateSpec{Where: line.Where, Name: name, Text: text,
		Metadata: records.Flatten(f.Without("prompt_template", "name", "defaults"))}
	spec.Variables = b.Variables(line.Where, bracedNames(text, f.Object("defaults")))
	if single, ok := singleTurn(name); ok {
		spec.Parent = b.parents[single]
	}
	if told := b.Template(spec); told.OK && len(b.parents) < maxParents {
		b.parents[name] = &records.TemplateRef{Ref: told.Ref, Depth: told.Depth}
	}
}

// maxParents bounds the templates of a file that others may inherit from.
const maxParents = 10_000

// bracedNames returns the variables of a text in Python's format syntax: {name}, with {{ and }} as literal braces.
func bracedNames(text string, defaults jsonvalue.Fields) []*pb.VariableSpec {
	var all []*pb.VariableSpec
	seen := make(map[string]bool)
	for i := 0; i < len(text); i++ {
		if text[i] != '{' {
			continue
		}
		if i+1 < len(text) && text[i+1] == '{' {
			i++
			continue
		}
		end := i + 1
		for end < len(text) && python.IsWordByte(text[end]) {
			end++
		}
		name := text[i+1 : end]
		isIdentifier := name != "" && (name[0] < '0' || name[0] > '9')
		isClosed := end < len(text) && text[end] == '}'
		if isIdentifier && isClosed && !seen[name] {
			seen[name] = true
			v := &pb.VariableSpec{Name: name, Required: true}
			if value, ok := defaults.TextOrRaw(name); ok {
				v.DefaultValue, v.Required = proto.String(value), false
			}
			all = append(all, v)
		}
		i = end - 1
	}
	return all
}
