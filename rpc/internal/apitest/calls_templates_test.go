//test:norace-file

package apitest

import (
	"testing"
)

func TestADeclaredTemplateKeepsItsVersion(t *testing.T) {
	t.Parallel()
	w := start(t).web(nil)
	for declared, semantic := range map[string]string{"2": "2.0.0", "v03.0": "3.0.0", "4.5.6": "4.5.6", "winter": "1.0.0"} {
		w.record(obj{"input": "q " + declared, "output": "r", "template": obj{"name": "t", "version": declared, "text": "q {{a}}"}})
		w.call("GET /v1/usage?template=t&template_version="+declared, "").want(200, `"calls":"1"`)
		w.call("GET /v1/export", "").want(200, `"version":"`+semantic+`"`, `"template_version":"`+declared+`"`)
	}
}
