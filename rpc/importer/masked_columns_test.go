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

func TestAColumnIsMaskedUnderAnySpellingOfItsName(t *testing.T) {
	const file = "prompt,response,API Key,X-Functions-Key,session_key,prompt_cache_key,key,x-idempotency-key\n" +
		"Q,A,secret-1,secret-2,kept-1,kept-2,kept-3,kept-4\n"
	if _, reports := synopsis(t, "log.csv", file); !strings.Contains(reports, `left out in "API Key", "X-Functions-Key";`) {
		t.Errorf("got %s", reports)
	}
}

func TestAnImportNamesTheCredentialsThatMessagesKeep(t *testing.T) {
	_, reports := synopsis(t, "log.csv", "session_id,role,content,api_key,token,url,key\n"+
		"s,user,Q,sk-1,7,,a\ns,assistant,A,sk-2,8,https://h.test/?key=1,b\n")
	namesMasked := strings.Contains(reports, `masked or left out in "api_key";`)
	namesStored := strings.Contains(reports, `stored unmasked in "token", "url", because`)
	if !namesMasked || !namesStored || strings.Count(reports, "credentials") != 2 {
		t.Errorf("got %s", reports)
	}
}
