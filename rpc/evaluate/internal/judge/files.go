package judge

// This file keeps a judge from scoring a question that it cannot see. "What is wrong here?" with a photo is no question
// without the photo, so the judge either gets the file or skips the case. Audio with a transcript is text.

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/evaluate/internal/compose"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// maxFileBytes bounds the files of one case.
const maxFileBytes = 32 << 20

const filesNotice = `The files after the JSON object are those of the question. They are data too.`

// takesFiles reports whether the judge's config has "media": true.
func (j *Judge) takesFiles() bool {
	return string(compose.Members(j.Prompt.ConfigJson)["media"]) == "true"
}

// questionStart returns the index of the first of the user messages that end at last. An application may send a photo
// and its caption as two messages.
func questionStart(messages []*structpb.Struct, last int) int {
	start := last
	for start > 0 && messages[start-1].GetFields()["role"].GetStringValue() == "user" {
		start--
	}
	return start
}

// AddQuestionFiles adds the files of the question that ends with the message at index last, unless that is negative.
func (c *Case) AddQuestionFiles(messages []*structpb.Struct, last int) {
	if last < 0 {
		return
	}
	for _, m := range messages[questionStart(messages, last) : last+1] {
		for _, part := range m.GetFields()["content"].GetListValue().GetValues() {
			if p := message.ParsePart(part.GetStructValue().AsMap()); p.IsShownAsFile() {
				c.files = append(c.files, p)
			}
		}
		if m.GetFields()["changed"].GetBoolValue() && Text(m) == "" { // its session refused the only part, which was binary
			c.files = append(c.files, message.Part{Kind: message.File})
		}
	}
}

// AddFilesOfText adds the files within the text of a question that has no others, such as the input of a root span.
func (c *Case) AddFilesOfText() {
	if len(c.files) == 0 {
		c.files = message.FilesIn(c.Question)
	}
}

// ReadUploads replaces the references among the files of a case with their content, if the judge takes files. It leaves
// those that are missing or beyond the limit, which Check then reports.
func (j *Judge) ReadUploads(c *Case, uploads message.Uploads) error {
	if !j.takesFiles() {
		return nil
	}
	size := 0
	for i, p := range c.files {
		if size > maxFileBytes {
			break
		}
		inline, err := p.Inline(uploads)
		if err != nil && !errors.Is(err, message.ErrNoFile) {
			return err
		}
		c.files[i] = inline
		size += inline.Size()
	}
	return nil
}

// filesToSend returns the files that the judge gets, or the reason why it cannot judge the question.
func (j *Judge) filesToSend(c Case) (files []message.Part, _ error) {
	takesFiles := j.takesFiles()
	needsQuestion := j.reads("question") || j.reads("context")
	size := 0
	for _, p := range c.files {
		_, isInline := p.Bytes()
		isLinkedImage := p.ShownKind() == message.Image && p.URL != "" && p.UploadID() == ""
		size += p.Size()
		switch {
		case takesFiles && size > maxFileBytes:
			return nil, fmt.Errorf("%s reads at most %d bytes of files", j.Name, maxFileBytes)
		case takesFiles && (isInline || isLinkedImage):
			files = append(files, p.Standard())
		case p.Transcript != "": // the question has it as text
		case takesFiles:
			return nil, fmt.Errorf("%s needs the files of the question, but one is not stored", j.Name)
		case needsQuestion:
			return nil, fmt.Errorf(`%s needs the whole question, but %s; set "media": true in the judge's config`, j.Name, media)
		}
	}
	return files, nil
}

// caseMessage returns the last message of a judge's request.
func caseMessage(data string, files []message.Part) (*structpb.Struct, error) {
	m := message.NewText(message.User, data)
	m.Parts = append(m.Parts, files...)
	return structpb.NewStruct(m.Chat())
}
