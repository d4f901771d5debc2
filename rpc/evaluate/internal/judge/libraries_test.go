package judge

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"
)

// The scripts beside the files have generated them with the real libraries.
func TestACheckAgreesWithTheLibraryThatWroteItsSchema(t *testing.T) {
	for _, file := range []string{"testdata/pydantic.jsonl", "testdata/zod.jsonl"} {
		data, err := os.ReadFile(file)
		if err != nil || len(data) == 0 {
			t.Fatalf("%s has no cases: %v", file, err)
		}
		for line := range bytes.Lines(data) {
			var model struct {
				Name string
				// Differs is true if the library's verdict does not follow from the schema.
				Differs bool
				Schema  json.RawMessage
				Samples []struct {
					Answer string
					Valid  bool
				}
			}
			if err := json.Unmarshal(line, &model); err != nil {
				t.Fatal(err)
			}
			j, err := newCheck(`{"json_schema": `+string(model.Schema)+`}`, nil)
			if err != nil {
				t.Errorf("%s, %s: %v", file, model.Name, err)
				continue
			}
			for _, sample := range model.Samples {
				verdict, err := j.Test(t.Context(), sample.Answer)
				agrees := verdict.Bad != sample.Valid
				if err != nil || agrees == model.Differs {
					t.Errorf("%s, %s: %.200s is valid: %t; got %q, %v", file, model.Name, sample.Answer, sample.Valid, verdict.Reason, err)
				}
			}
		}
	}
}
