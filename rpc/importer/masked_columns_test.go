package importer

import (
	"strings"
	"testing"
)

func TestAnImportNamesTheMaskedColumnsOnce(t *testing.T) {
	const header = "prompt,response,status,token,api_key,password,url\n"
	_, reports := synopsis(t, "log.csv", header+"Q,A,paid,41207,,,https://h.test/\nR,B,open,7,sk-1,,https://h.test/?key=1\n")
	if !strings.Contains(reports, `left out in "api_key", "token", "url";`) || strings.Count(reports, "credentials") != 1 {
		t.Errorf("got %s", reports)
	}
	if _, reports := synopsis(t, "log.csv", header+"Q,A,paid,,,,https://h.test/\n"); strings.Contains(reports, "credentials") {
		t.Errorf("nothing is masked, but got %s", reports)
	}
}
