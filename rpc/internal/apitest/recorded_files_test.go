//test:norace-file

package apitest

import (
	"encoding/base64"
	"fmt"
	"strings"
	"testing"

	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1/graphgrpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/message"
)

// smallPhoto has both characters in which the alphabets of base64 differ.
const smallPhoto = "\x89PNG\r\n\x1a\n\x00\xfb\xff\xbf\xfe"

const fileLink = `href="(files/[^"]+)"`

func googleFile(mediaType, content string) obj {
	return obj{"inlineData": obj{"mimeType": mediaType, "data": base64.URLEncoding.EncodeToString([]byte(content))}}
}

func photoAt(url string) obj { return obj{"type": "image_url", "image_url": obj{"url": url}} }

func questionWith(parts ...any) []any { return []any{obj{"role": "user", "content": parts}} }

func TestEveryPageLinksToAPhotoInEveryForm(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.browser()
	id, upload := w.announce("t", "image/png", smallPhoto)
	w.call(upload, smallPhoto).want(200)
	w.call("POST /v1/datasets", `{"name":"claims"}`).want(200)
	dataURL := "data:image/png;base64," + base64.StdEncoding.EncodeToString([]byte(smallPhoto))
	for name, part := range map[string]obj{
		"standard": photoAt(dataURL),
		"url-safe": googleFile("image/png", smallPhoto),
		"upload":   photoAt("@@@langfuseMedia:type=image/png|id=" + id + "|source=base64_data_uri@@@"),
	} {
		call := must[*pb.RecordCallResponse](t)(r.calls().RecordCall(r.ctx(), callRequest(t, obj{"input": questionWith(part), "output": name})))
		w.call("POST /v1/dataset-items", message.JSONText(obj{"id": name, "dataset": "claims", "source_response_id": call.ResponseId})).want(200)
		for _, page := range []string{
			"sessions/" + call.SessionId, "traces/" + call.ResponseId, "context/" + call.ResponseId, "review", "dataset-items/" + name,
		} {
			links := w.page(page).without("context incomplete", "The input lacks").matches(fileLink)
			if len(links) == 0 || !strings.HasPrefix(links[0], "files/"+id) {
				t.Fatalf("%s, %s: got the links %q, want the id %s", name, page, links, id)
			}
			if got := w.page(links[0]); got.text != smallPhoto || got.Header.Get("Content-Type") != "image/png" {
				t.Errorf("%s, %s: got %q with %v", name, page, got.text, got.Header)
			}
		}
		w.call("GET /v1/media?response_id="+call.ResponseId, "").want(200, id, call.PromptId, "image.png")
		w.call("GET /v1/responses/"+call.ResponseId+"/context?chat_request=true", "").want(200, `\"`+dataURL).without("incomplete")
	}
	items := w.call("GET /v1/dataset-items?dataset=claims&chat_request=true", "").want(200)
	if got := strings.Count(items.text, `\"`+dataURL); got != 3 {
		t.Errorf("%d of 3 items would send the photo: %s", got, items.text)
	}
}

func TestAFileThatIsNotStoredIsNamedAndNotReplayed(t *testing.T) {
	t.Parallel()
	r := start(t)
	const lost = "@@@langfuseMedia:type=image/png|id=0123456789012345678901|source=bytes@@@"
	input := questionWith(photoAt("https://files.invalid/a.png"), photoAt(lost))
	call := must[*pb.RecordCallResponse](t)(r.calls().RecordCall(r.ctx(), callRequest(t, obj{"input": input, "output": "b"})))
	traces := graphgrpc.NewTraceServiceClient(r.conn)
	files := must[*pb.ListMediaResponse](t)(traces.ListMedia(r.ctx(), &pb.ListMediaRequest{NodeId: call.PromptId})).Media
	if len(files) != 2 || files[0].Reference != "https://files.invalid/a.png" || files[1].Reference != lost || files[0].MediaId+files[1].MediaId != "" {
		t.Errorf("got %v", files)
	}
	seen := must[*pb.GetContextResponse](t)(r.calls().GetContext(r.ctx(), &pb.GetContextRequest{ResponseId: call.ResponseId, ChatRequest: true}))
	if seen.Complete || seen.ChatRequest.Json != "" || !strings.Contains(seen.ChatRequest.Refusal, "never uploaded") {
		t.Errorf("complete: %v, request: %v", seen.Complete, seen.ChatRequest)
	}
	r.browser().page("sessions/"+call.SessionId, "files.invalid/a.png").without(`="https://files.invalid`)
}

func TestAFileNeverRunsAsAPageOfTheConsole(t *testing.T) {
	t.Parallel()
	r := start(t)
	w := r.browser()
	for stated, want := range map[string]string{
		"text/html":             "application/octet-stream",
		"image/svg+xml":         "application/octet-stream",
		"application/xhtml+xml": "application/octet-stream",
		"image/png, text/html":  "application/octet-stream",
		"":                      "application/octet-stream",
		"image/png":             "image/png",
	} {
		input := questionWith(googleFile(stated, "<html><script>alert(1)</script>"+stated))
		call := must[*pb.RecordCallResponse](t)(r.calls().RecordCall(r.ctx(), callRequest(t, obj{"input": input, "output": "b"})))
		h := w.page(w.page("sessions/" + call.SessionId).matches(fileLink)[0]).Header
		isSandboxed := strings.HasPrefix(h.Get("Content-Security-Policy"), "sandbox;") && h.Get("X-Content-Type-Options") == "nosniff"
		isDownload := strings.HasPrefix(h.Get("Content-Disposition"), "attachment")
		if h.Get("Content-Type") != want || !isSandboxed || isDownload == (want == "image/png") {
			t.Errorf("%q: got %v", stated, h)
		}
	}
}

func TestAFileStaysInItsTenantAndItsReadIsAudited(t *testing.T) {
	t.Parallel()
	r := start(t, requireKeys)
	r.createTenantAs(staticKey, "acme")
	input := questionWith(googleFile("image/png", smallPhoto))
	call := must[*pb.RecordCallResponse](t)(r.calls().RecordCall(r.withKey(staticKey), callRequest(t, obj{"input": input, "output": "b"})))
	audit := graphgrpc.NewAuditServiceClient(r.conn)
	must[*pb.ReadAuditing](t)(audit.SetReadAuditing(r.withKey(staticKey), &pb.SetReadAuditingRequest{Enabled: new(true)}))
	w := r.browser()
	w.signIn(r.newKey("default", "reader").Key, "")
	link := w.page("sessions/" + call.SessionId).matches(fileLink)[0]
	w.page(link, smallPhoto)
	records := must[*pb.ListAuditRecordsResponse](t)(audit.List(r.withKey(staticKey), &pb.ListAuditRecordsRequest{Method: "GetMedia"}))
	if len(records.Records) != 1 || !strings.Contains(records.String(), call.PromptId) || !strings.Contains(records.String(), call.SessionId) {
		t.Errorf("got the audit records %v", records)
	}

	r.browser().page(link, "Sign in to").without(smallPhoto)
	w.signIn(r.newKey("acme", "admin").Key, "")
	w.call("GET /ui/"+link, "").want(404)
	w.call("GET /ui/t/default/"+link, "").want(403)
}

func TestAPageStaysSmallWithLargePhotos(t *testing.T) {
	t.Parallel()
	r := start(t)
	var photos []string
	var call *pb.RecordCallResponse
	for i := range 3 {
		photos = append(photos, fmt.Sprint(smallPhoto, i, strings.Repeat("\xfb\xff", 1_300_000)))
		fields := obj{"session_key": "k", "input": questionWith(googleFile("image/png", photos[i])), "output": "b"}
		call = must[*pb.RecordCallResponse](t)(r.calls().RecordCall(r.ctx(), callRequest(t, fields)))
	}
	w := r.browser()
	page := w.page("sessions/" + call.SessionId).without("Shortened")
	links := page.matches(fileLink)
	if len(page.text) > 50_000 || len(links) != len(photos) {
		t.Fatalf("the page has %d bytes and %d links", len(page.text), len(links))
	}
	for i, link := range links {
		if w.page(link).text != photos[i] {
			t.Errorf("photo %d differs", i)
		}
	}
}

func TestACopiedItemKeepsItsUploadUntilItsUserIsErased(t *testing.T) {
	t.Parallel()
	f := startForgetful(t)
	w := f.web(nil)
	portrait := photo(strings.Repeat("\x00portrait", 150_000))
	call := f.sendUpload("ada", "0af7651916cd43dd8448eb211c80319c", portrait)
	for _, name := range []string{"put", "added"} {
		w.call("POST /v1/datasets", message.JSONText(obj{"name": name})).want(200)
	}
	w.call("POST /v1/dataset-items", message.JSONText(obj{"dataset": "put", "source_response_id": call.ResponseId})).want(200)
	datasets := graphgrpc.NewDatasetServiceClient(f.conn)
	must[*pb.AddDatasetItemsResponse](t)(datasets.AddItems(f.ctx(), &pb.AddDatasetItemsRequest{Dataset: "added", Ids: []string{call.ResponseId}}))
	w.call("DELETE /v1/sessions/"+call.SessionId, "").want(200)
	for _, name := range []string{"put", "added"} {
		w.call("GET /v1/dataset-items?chat_request=true&dataset="+name, "").want(200, portrait.encoded())
		if name == "put" { // the other item must not depend on this one's copy
			w.call("DELETE /v1/datasets/put", "").want(200)
		}
	}
	f.eraseNow(eraseUser("ada"))
	if found := f.remains("portrait"); found != nil {
		t.Errorf("not erased: %v", found)
	}
}
