package recorded

// This file finds the files of a node, inline or uploaded. Each has the same id in every form and in every node.

import (
	"encoding/json"
	"errors"
	"slices"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// FileParts returns the files of a message, a tool invocation or a dataset item. One may occur several times.
func FileParts(r *stored.Cache, n *pb.Node) []message.Part {
	files, err := FilePartsFrom(stored.In(r.View), n)
	r.OK(err)
	return files
}

// FilePartsFrom is FileParts for a node whose chunks are in any source, such as an archive.
func FilePartsFrom(read stored.Source, n *pb.Node) (files []message.Part, _ error) {
	layout, err := read.Attachment(n, stored.PartsField)
	if err != nil {
		return nil, err
	}
	var parts []message.Part
	if l := decodeLayout(layout); l != nil {
		parts = l.parts("")
	}
	var texts []string
	for _, field := range graph.TextFields() {
		text, err := read.Text(n, field)
		if err != nil {
			return nil, err
		}
		texts = append(texts, text)
	}
	if item := n.GetRecording().GetDatasetItem(); item != nil {
		input, _ := message.ParseRequest(json.RawMessage(item.Input)) // it need not be a conversation
		output, _ := message.Parse(json.RawMessage(item.ExpectedOutput), "")
		for _, m := range append(input.Messages, output...) {
			parts = append(parts, m.Parts...)
			texts = append(texts, m.Text())
		}
		texts = append(texts, item.Input, item.ExpectedOutput, item.Metadata, item.Variables)
	}
	for _, p := range parts {
		files = append(files, p.Files()...)
	}
	for _, text := range texts {
		files = append(files, message.FilesIn(text)...)
	}
	return files, nil
}

// ReadFile returns the file of a part of a node. It has no id and no data if the record lacks its bytes.
func ReadFile(r *stored.Cache, n *pb.Node, p message.Part) *pb.Media {
	m := &pb.Media{NodeId: n.Id, SessionId: n.SessionId, CreatedAt: n.CreatedAt, ContentType: p.MediaType}
	mediaType, data, err := p.Read(Uploads(r.View))
	if errors.Is(err, message.ErrNoFile) || !r.OK(err) {
		m.Reference = p.Reference()
	} else {
		m.MediaId = stored.FileID(p, data)
		m.ContentType = message.ContentType(mediaType, data)
		m.Size = int64(len(data))
		m.Data = data
	}
	m.Filename = p.SafeName(m.ContentType)
	return m
}

// NodeIDs returns the ids of the nodes that hold the input and the output of a call, each once.
func (c *Context) NodeIDs() (ids []string) {
	seen := map[string]bool{"": true}
	for _, e := range append(slices.Clip(c.entries), &pb.ContextEntry{NodeId: c.Response.Id}) {
		if !seen[e.GetNodeId()] {
			seen[e.NodeId] = true
			ids = append(ids, e.NodeId)
		}
	}
	return ids
}

// lacksUpload reports whether a part refers to an upload that has not arrived, or has been deleted.
func lacksUpload(v graph.View, parts []message.Part) bool {
	return slices.ContainsFunc(parts, func(p message.Part) bool {
		if p.UploadID() == "" {
			return false
		}
		for _, err := range v.Lookup(0, MediaKey(p.UploadID())) {
			return err != nil
		}
		return true
	})
}
