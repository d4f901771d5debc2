package vault

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strconv"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/format/archive"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jsonstream"
)

// Routes of a vault. Third-party vaults may lack the last two.
const (
	routeArchive  = "/api/v1/archive"
	routeBatch    = "/api/v1/archive/batch"
	routePolicies = "/api/v1/policies"
)

const (
	// maxSmallReply limits responses other than archives.
	maxSmallReply = 4 << 20
	// listAtOnce is the page size of a listing.
	listAtOnce = 1000
)

// remote is a vault that speaks HTTP.
type remote struct {
	client *outbound.Client
	spool  string
	recent recentIDs
}

func openHTTP(where string, o Options) (Vault, error) {
	if o.Key.IsZero() {
		return nil, errors.New("vault: the key is missing: an http or https vault requires one")
	}
	c := o.HTTP
	c.Name = "vault"
	c.URL = where
	c.Key = o.Key
	c.Timeout = o.Timeout
	c.PrivateNetworks = true                        // only the operator configures the vault's URL
	c.MaxReplyBytes = o.MaxArchiveBytes/3*4 + 1<<20 // base64, and the enclosing JSON
	client, err := outbound.New(c)
	if err != nil {
		return nil, err
	}
	return &together{remote: &remote{client: client, spool: o.Spool}, requests: make(chan struct{}, storing)}, nil
}

func (v *remote) Close() error {
	v.client.Close()
	return nil
}

// classify adds the error kind of a 409 or 423. A 404 needs confirmation: see http_absence.go.
func classify(err error) error {
	switch {
	case hasStatus(err, http.StatusConflict):
		return fmt.Errorf("%w: %w", ErrConflict, err)
	case hasStatus(err, http.StatusLocked):
		return fmt.Errorf("%w: %w", ErrHeld, err)
	}
	return err
}

// small makes a call whose body and reply are small JSON; either may be nil.
func (v *remote) small(ctx context.Context, r outbound.Request, send, receive any) error {
	r.Header = http.Header{"Accept": {"application/json"}}
	if send != nil {
		text, err := json.Marshal(send)
		if err != nil {
			return fmt.Errorf("vault: %s: %w", r.Operation, err)
		}
		r.Header.Set("Content-Type", "application/json")
		r.Body = func() (io.Reader, error) { return bytes.NewReader(text), nil }
	}
	if receive != nil {
		r.Read = func(body io.Reader) error { return decode(body, receive) }
	}
	return v.client.Do(ctx, r)
}

// decode decodes the first value. A repeated value and an empty body both count as success.
func decode(body io.Reader, into any) error {
	err := json.NewDecoder(io.LimitReader(body, maxSmallReply)).Decode(into)
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// headersOfArchives returns the headers that describe how an archive was encoded.
func headersOfArchives() http.Header {
	return http.Header{
		"Content-Type": {"application/json"}, "Accept": {"application/json"},
		"X-Encryption-Enabled": {"true"}, "X-Compression-Enabled": {"true"},
	}
}

func (v *remote) Store(ctx context.Context, item Item) (string, error) {
	if err := item.check(); err != nil {
		return "", fmt.Errorf("vault: store: %w", err)
	}
	var reply named
	err := v.send(ctx, outbound.Request{Operation: "store", Path: routeArchive, IdempotencyKey: item.Manifest.ArchiveID},
		func() (io.Reader, int64, error) { return entry(item) },
		func(body io.Reader) error { return decode(body, &reply) })
	id := reply.id(item.Manifest.ArchiveID)
	if err = classify(err); errors.Is(err, ErrConflict) {
		// A second export of the same archive has different bytes, which a vault that compares them takes for another
		// archive.
		if there, lookErr := v.Stat(ctx, id); lookErr == nil && sameExport(there, item.Manifest) {
			return id, nil
		}
	}
	return id, err
}

// send posts a body that may be large.
func (v *remote) send(ctx context.Context, r outbound.Request, body func() (io.Reader, int64, error), read func(io.Reader) error) error {
	_, size, err := body()
	if err != nil {
		return fmt.Errorf("vault: %s: %w", r.Operation, err)
	}
	r.Method = http.MethodPost
	r.Header = headersOfArchives()
	r.Large = true
	r.Size = size
	r.Read = read
	r.Body = func() (io.Reader, error) {
		in, _, err := body()
		return in, err
	}
	return v.client.Do(ctx, r)
}

// named is a reply that has an id under one of several names.
type named struct {
	ArchiveID string `json:"archive_id"`
	ID        string `json:"id"`
}

// id returns the id in the reply, or else the one in the request.
func (n named) id(requested string) string { return cmp.Or(n.ArchiveID, n.ID, requested) }

func pathOf(id string) string { return routeArchive + "/" + url.PathEscape(id) }

// addressable reports whether pathOf(id) is the path of an archive, and not of another route.
func addressable(id string) bool { return id != "" && id != "." && id != ".." }

// fetch gets an archive and passes its manifest and payload to read. It returns ErrNotFound only for a confirmed 404.
func (v *remote) fetch(ctx context.Context, operation, id string, read func(archive.Manifest, io.Reader) error) error {
	if !addressable(id) {
		return fmt.Errorf("vault: %s %q: %w", operation, id, ErrNotFound)
	}
	err := v.get(ctx, operation, id, read)
	if claimsAbsence(err) && !provesAbsence(err) {
		if cause := v.confirmAbsent(ctx, id); cause != nil {
			return unconfirmed(err, cause)
		}
		err = v.get(ctx, operation, id, read) // the vault may have come back after the first request
	}
	switch {
	case err == nil:
		v.recent.add(id)
	case claimsAbsence(err):
		return notFound(err)
	case provesCorruption(err):
		return fmt.Errorf("%w: %w", archive.ErrDamaged, err)
	}
	return classify(err)
}

// get sends the request for an archive, and does not interpret its error.
func (v *remote) get(ctx context.Context, operation, id string, read func(archive.Manifest, io.Reader) error) error {
	return v.client.Do(ctx, outbound.Request{
		Operation: operation, Method: http.MethodGet, Path: pathOf(id), Header: http.Header{"Accept": {"application/json"}}, Large: true,
		Read: func(body io.Reader) error {
			from := jsonstream.NewReader(body)
			if err := from.Object(); err != nil {
				return err
			}
			for {
				name, more, err := from.Member()
				if err != nil {
					return err
				}
				if !more {
					return errors.New("there is no data in the reply")
				}
				if name != "data" {
					if err := from.Copy(io.Discard); err != nil {
						return err
					}
					continue
				}
				m, payload, err := archive.ReadDocument(from)
				if err != nil {
					return err
				}
				return read(m, payload)
			}
		},
	})
}

func (v *remote) Stat(ctx context.Context, id string) (found archive.Manifest, err error) {
	err = v.fetch(ctx, "look for", id, func(m archive.Manifest, _ io.Reader) error {
		found = m
		return nil
	})
	return found, err
}

// Open downloads the whole payload first: a restore reads more slowly than the vault sends, and an interrupted response
// can be retried here.
func (v *remote) Open(ctx context.Context, id string) (found archive.Manifest, _ io.ReadCloser, err error) {
	kept := &spool{folder: v.spool}
	err = v.fetch(ctx, "open", id, func(m archive.Manifest, payload io.Reader) error {
		found = m
		if err := kept.Close(); err != nil { // discard an interrupted response
			return err
		}
		_, err := io.Copy(kept, payload)
		return err
	})
	if err != nil {
		return archive.Manifest{}, nil, errors.Join(err, kept.Close())
	}
	return found, kept.reader(), nil
}

func (v *remote) SetManifest(ctx context.Context, id string, m archive.Manifest) error {
	err := v.small(ctx, outbound.Request{Operation: "set_manifest", Method: http.MethodPut, Path: pathOf(id) + "/manifest"}, m, nil)
	if !claimsAbsence(err) && !lacksRoute(err) {
		return classify(err)
	}
	if _, statErr := v.Stat(ctx, id); statErr != nil { // the archive or the vault is missing, not the route
		return statErr
	}
	return fmt.Errorf("%w: %w", ErrUnsupported, err)
}

func (v *remote) Delete(ctx context.Context, id string) error {
	if !addressable(id) {
		return nil
	}
	err := v.small(ctx, outbound.Request{Operation: "delete", Method: http.MethodDelete, Path: pathOf(id)}, nil, nil)
	if claimsAbsence(err) {
		if err = v.explainAbsence(ctx, id, err); errors.Is(err, ErrNotFound) {
			return nil
		}
	}
	return classify(err)
}

// List uses a route that third-party vaults may lack. It yields ErrUnsupported only if the vault has identified itself.
func (v *remote) List(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for after := ""; ; {
			page, err := v.listPage(ctx, after)
			if after == "" && lacksList(err) {
				if cause := v.identify(ctx); cause != nil {
					err = unconfirmed(err, cause)
				} else if page, err = v.listPage(ctx, after); lacksList(err) { // the vault may have come back meanwhile
					err = fmt.Errorf("%w: %w", ErrUnsupported, err)
				}
			}
			if err != nil {
				yield("", err)
				return
			}
			for _, a := range page.Archives {
				if !yield(a.id(""), nil) {
					return
				}
			}
			if page.Next == "" {
				return
			}
			after = page.Next
		}
	}
}

// page is one response of the list route.
type page struct {
	Archives []named `json:"archives"`
	Next     string  `json:"next"`
}

var errNotAList = errors.New(`vault: list: the response has no "archives" array`)

func lacksList(err error) bool { return lacksRoute(err) || errors.Is(err, errNotAList) }

func (v *remote) listPage(ctx context.Context, after string) (p page, err error) {
	query := url.Values{"limit": {strconv.Itoa(listAtOnce)}}
	if after != "" {
		query.Set("after", after)
	}
	err = v.small(ctx, outbound.Request{Operation: "list", Method: http.MethodGet, Path: routeArchive + "?" + query.Encode()}, nil, &p)
	if err == nil && p.Archives == nil || errors.As(err, new(*json.UnmarshalTypeError)) {
		err = errNotAList
	}
	return p, err
}

func (v *remote) CreatePolicy(ctx context.Context, p Policy) (string, error) {
	if err := p.Check(); err != nil {
		return "", fmt.Errorf("vault: create policy: %w", err)
	}
	var reply struct {
		PolicyID string `json:"policy_id"`
	}
	err := v.small(ctx, outbound.Request{Operation: "create_policy", Method: http.MethodPost, Path: routePolicies, IdempotencyKey: keyOf(p)}, p, &reply)
	return cmp.Or(reply.PolicyID, p.PolicyID), err
}

func (v *remote) ApplyPolicy(ctx context.Context, id, policyID string) error {
	err := v.small(ctx, outbound.Request{Operation: "apply_policy", Method: http.MethodPut, Path: pathOf(id) + "/policy"},
		map[string]string{"policy_id": policyID}, nil)
	if claimsAbsence(err) {
		return v.explainAbsence(ctx, id, err)
	}
	return classify(err)
}
