package console

// This file has the forms that change items, datasets and runs.

import (
	"cmp"
	"net/http"
	"net/url"
	"time"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// An itemEditor is the form of an item. A new item has no id.
type itemEditor struct {
	Item                                 *pb.DatasetItem
	Input, Expected, Variables, Metadata itemField
}

// Version changes with the item, so that a form does not overwrite a change that it has not shown.
func (e *itemEditor) Version() string { return e.Item.UpdatedAt.AsTime().Format(time.RFC3339Nano) }

// Folded returns the number of messages before the user's last one, which the form folds.
func (*itemEditor) Folded(messages []editedMessage) int { return lastQuestionIndex(messages) }

// editedItem returns the item of the path, or an empty one in the dataset of the path.
func (c *console) editedItem(v *visit) (*pb.DatasetItem, error) {
	if id := v.r.PathValue("id"); id != "" {
		return c.datasets().GetItem(v.ctx, &pb.DatasetItemRequest{Id: id, AsJson: true})
	}
	d, err := c.datasets().GetDataset(v.ctx, &pb.DatasetRequest{Dataset: v.r.PathValue("dataset")})
	return &pb.DatasetItem{Dataset: d.GetName(), DatasetId: d.GetId()}, err
}

func (c *console) newItemEditor(v *visit) (*itemEditor, error) {
	if err := v.needsRole("writer"); err != nil {
		return nil, err
	}
	item, err := c.editedItem(v)
	if err != nil {
		return nil, err
	}
	newInput := newInputField
	if v.Param("as") == "json" {
		newInput = newJSONField
	}
	return &itemEditor{
		Item:      item,
		Input:     newInput("input", "Input", item.Json.GetInput()),
		Expected:  newTextField("expected", "Expected output", item.Json.GetExpectedOutput()),
		Variables: newJSONField("variables", "Variables", item.Json.GetVariables()),
		Metadata:  newJSONField("metadata", "Metadata", item.Json.GetMetadata()),
	}, nil
}

func (c *console) itemEditorPage(v *visit) error {
	v.Section = "datasets"
	e, err := c.newItemEditor(v)
	if err != nil {
		return err
	}
	if e.Item.Id == "" {
		return v.show("item_editor", "New item", e)
	}
	return v.show("item_editor", "Edit item", e)
}

// saveItem sends only the values that the user has changed, so the others keep their exact bytes.
func (c *console) saveItem(v *visit) (string, error) {
	e, err := c.newItemEditor(v)
	if err != nil {
		return "", err
	}
	if e.Item.Id != "" && v.field("version") != e.Version() {
		return "", &pageError{http.StatusConflict, "This item has changed since you opened it. Save again to replace that change."}
	}
	input, inputErr := e.Input.submitted(v)
	expected, expectedErr := e.Expected.submitted(v)
	variables, variablesErr := e.Variables.submitted(v)
	metadata, metadataErr := e.Metadata.submitted(v)
	if err := cmp.Or(inputErr, expectedErr, variablesErr, metadataErr); err != nil {
		return "", err
	}
	if cmp.Or(input, e.Input.stored, "null") == "null" && cmp.Or(variables, e.Variables.stored, "null") == "null" {
		return "", badRequest("An item needs an input or variables.")
	}
	values := &pb.DatasetItemJson{Input: input, ExpectedOutput: expected, Variables: variables, Metadata: metadata}
	item, err := c.datasets().PutItem(v.ctx, &pb.DatasetItem{Id: e.Item.Id, Dataset: e.Item.DatasetId, Json: values})
	if e.Item.Id == "" {
		return link("datasets", e.Item.DatasetId), err
	}
	return link("dataset-items", item.GetId()), err
}

func (c *console) archiveItem(v *visit) (string, error) {
	item, err := c.editedItem(v) // a put alone would create a deleted item again
	if err != nil {
		return "", err
	}
	_, err = c.datasets().PutItem(v.ctx, &pb.DatasetItem{Id: item.Id, Dataset: item.DatasetId, Archived: new(!v.Submitted("restore"))})
	return link("dataset-items", item.Id), err
}

func (c *console) deleteDataset(v *visit) (string, error) {
	_, err := c.datasets().DeleteDataset(v.ctx, &pb.DatasetRequest{Dataset: v.r.PathValue("id")})
	return "datasets", err
}

func (c *console) deleteRun(v *visit) (string, error) {
	_, err := c.datasets().DeleteRun(v.ctx, &pb.DeleteDatasetRunRequest{Run: v.r.PathValue("id")})
	return "dataset-runs?dataset=" + url.QueryEscape(v.field("dataset")), err
}
