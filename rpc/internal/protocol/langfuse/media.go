package langfuse

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/datapath/stored"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/protocol/gateway"
)

const (
	contentPath = "/media-content"
	urlLifetime = time.Hour
)

func (a *API) mediaRoutes() []route {
	return []route{{"POST /media", a.announceMedia}, {"GET /media/{id}", a.getMedia}, {"PATCH /media/{id}", a.confirmMedia}}
}

// A grant is the permission in a signed URL: one upload or one download, on behalf of the caller that requested it. It is
// encrypted because it holds that caller's credential, so revoking a key also invalidates its URLs.
type grant struct {
	Caller  metadata.MD
	Expires time.Time
	MediaID string
	// Upload and Length are set for an upload.
	Upload *pb.PutMediaRequest `json:",omitempty"`
	Length int                 `json:",omitempty"`
}

func (a *API) grantCipher() (cipher.AEAD, error) {
	secret := a.cfg.Secret()
	if secret == nil {
		return nil, &graph.Error{Kind: graph.Precondition, Message: "this node has not joined a cluster yet"}
	}
	key := sha256.Sum256(slices.Concat([]byte("media URL"), secret))
	block, _ := aes.NewCipher(key[:]) // the key has a valid length
	return cipher.NewGCMWithRandomNonce(block)
}

// signURL completes a grant, and returns the URL that is good for it with one HTTP method, on any node.
func (a *API) signURL(r *request, method string, g *grant) (string, error) {
	aead, err := a.grantCipher()
	if err != nil {
		return "", err
	}
	sent, _ := metadata.FromOutgoingContext(r.ctx)
	g.Caller = metadata.Pairs("memory-graph-tenant", r.project)
	g.Expires = a.cfg.Clock().Add(urlLifetime)
	g.Caller.Append("authorization", sent.Get("authorization")...)
	plain, err := json.Marshal(g)
	scheme := "http://"
	if a.cfg.TLS || r.sent.Header.Get("X-Forwarded-Proto") == "https" {
		scheme = "https://"
	}
	token := aead.Seal(nil, nil, plain, []byte(method)) // #nosec G407 -- this AEAD generates a random nonce
	server := scheme + r.sent.Host + a.cfg.BasePath
	return server + Path + contentPath + "?token=" + base64.RawURLEncoding.EncodeToString(token), err
}

// redeem returns the grant of a signed URL, and gives the request its credential.
func (a *API) redeem(r *request) (g grant, err error) {
	aead, err := a.grantCipher()
	if err != nil {
		return g, err
	}
	token, malformed := base64.RawURLEncoding.Strict().DecodeString(r.query.Get("token"))
	plain, forged := aead.Open(nil, nil, token, []byte(r.sent.Method))
	switch {
	case errors.Join(malformed, forged) != nil || json.Unmarshal(plain, &g) != nil:
		return g, a.cfg.Deny("the URL is not signed for this request")
	case !a.cfg.Clock().Before(g.Expires):
		return g, a.cfg.Deny("the URL has expired: ask for a new one")
	}
	r.ctx = metadata.NewOutgoingContext(r.ctx, g.Caller)
	return g, nil
}

// announceMedia returns an upload URL. If the tenant has the file, it copies that to the trace's session instead.
func (a *API) announceMedia(r *request) (any, error) {
	var body struct {
		TraceID, ObservationID, DatasetItemID, ContentType, SHA256Hash string
		ContentLength                                                  int
	}
	if err := r.decode(&body); err != nil {
		return nil, err
	}
	sum, err := base64.StdEncoding.DecodeString(body.SHA256Hash)
	switch {
	case err != nil || len(sum) != sha256.Size:
		return nil, graph.Invalidf("sha256Hash", "must be a SHA-256 in base64")
	case body.ContentLength < 1 || body.ContentLength > stored.MaxMediaBytes:
		return nil, graph.Invalidf("contentLength", "is %d, must be 1 to %d", body.ContentLength, stored.MaxMediaBytes)
	case max(len(body.TraceID), len(body.ObservationID), len(body.DatasetItemID), len(body.ContentType)) > graph.MaxNameBytes:
		return nil, graph.Invalidf("body", "has an id or a content type of more than %d bytes", graph.MaxNameBytes)
	}
	put := &pb.PutMediaRequest{Sha256: sum, ContentType: body.ContentType, TraceId: body.TraceID, SpanId: body.ObservationID}
	if body.TraceID == "" {
		put.DatasetItemId = body.DatasetItemID
	}
	reply := object{"mediaId": stored.MediaID(sum), "uploadUrl": nil}
	if _, err = a.traces().PutMedia(r.ctx, put); isNotFound(err) {
		reply["uploadUrl"], err = a.signURL(r, http.MethodPut, &grant{Upload: put, Length: body.ContentLength})
	}
	return withStatus{http.StatusCreated, reply}, err
}

func (a *API) uploadMedia(r *request) (any, error) {
	g, err := a.redeem(r)
	if err == nil {
		g.Upload.Data, err = r.sent.ReadBytes(g.Length)
	}
	if err != nil {
		return nil, err
	}
	if len(g.Upload.Data) != g.Length {
		return nil, graph.Invalidf("body", "is %d bytes, but %d were declared", len(g.Upload.Data), g.Length)
	}
	_, err = a.traces().PutMedia(r.ctx, g.Upload)
	return object{}, err
}

// confirmMedia takes an SDK's report of an upload. The upload itself has stored the file, so it only checks a success.
func (a *API) confirmMedia(r *request) (any, error) {
	var body struct{ UploadHTTPStatus int }
	err := r.decode(&body)
	if err == nil && body.UploadHTTPStatus == http.StatusOK {
		_, err = a.traces().GetMedia(r.ctx, &pb.GetMediaRequest{MediaId: r.path("id"), WithoutData: true})
	}
	return object{}, err
}

func (a *API) getMedia(r *request) (any, error) { return a.describeMedia(r, r.path("id")) }

// describeMedia returns a file's type and size, and a download URL.
func (a *API) describeMedia(r *request, id string) (object, error) {
	m, err := a.traces().GetMedia(r.ctx, &pb.GetMediaRequest{MediaId: id, WithoutData: true})
	if err != nil {
		return nil, err
	}
	g := &grant{MediaID: id}
	url, err := a.signURL(r, http.MethodGet, g)
	return object{
		"mediaId": id, "contentType": m.ContentType, "contentLength": m.Size, "uploadedAt": timeOf(m.CreatedAt),
		"url": url, "urlExpiry": timeOf(timestamppb.New(g.Expires)),
	}, err
}

func (a *API) downloadMedia(r *request) (any, error) {
	g, err := a.redeem(r)
	if err != nil {
		return nil, err
	}
	m, err := a.traces().GetMedia(r.ctx, &pb.GetMediaRequest{MediaId: g.MediaID})
	// The file may be a page or a script, and has the origin of the console.
	header := http.Header{"Content-Disposition": {"attachment"}, "Content-Security-Policy": {"sandbox; default-src 'none'"}}
	return gateway.Reply{Status: http.StatusOK, ContentType: m.GetContentType(), Header: header, Body: m.GetData()}, err
}
