package auth

import (
	"bytes"
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/globalbusinessadvisors/llm-memory-graph/graph"
	logpb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/log/v1"
)

// laggingStore is a replica that receives the pending keys at the next Sync.
type laggingStore struct {
	applied, pending map[string]*logpb.APIKey
	syncs            int
	syncError        error
}

func (s *laggingStore) Key(id string) (*logpb.APIKey, error) { return s.applied[id], nil }

func (s *laggingStore) Sync(context.Context) error {
	s.syncs++
	for id, k := range s.pending {
		s.applied[id] = k
	}
	return s.syncError
}

type fixture struct {
	*Authenticator
	store *laggingStore
	now   time.Time
	log   bytes.Buffer
}

func newFixture(t *testing.T, c Config) *fixture {
	t.Helper()
	f := &fixture{
		store: &laggingStore{applied: map[string]*logpb.APIKey{}, pending: map[string]*logpb.APIKey{}},
		now:   time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC),
	}
	c.Keys, c.Now = f.store, func() time.Time { return f.now }
	c.Logger = hclog.New(&hclog.LoggerOptions{Output: &f.log, Level: hclog.Trace})
	var err error
	if f.Authenticator, err = New(c); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.Close)
	return f
}

func (f *fixture) bearer(t *testing.T, secret string) (Credential, error) {
	return f.Authenticate(t.Context(), []string{"Bearer " + secret}, nil)
}

func (f *fixture) addKey(role Role, expires time.Duration) (string, *logpb.APIKey) {
	key, id, hash := NewKey()
	row := &logpb.APIKey{Name: id, Hash: hash, Role: uint32(role), Tenant: 7}
	if expires != 0 {
		row.Expires = f.now.Add(expires).UnixNano()
	}
	f.store.pending[id] = row
	return key, row
}

func wantRefusal(t *testing.T, err error, cause string) {
	t.Helper()
	var refusal *Error
	if !errors.As(err, &refusal) || refusal.Missing || !strings.Contains(refusal.Cause, cause) || cause == "" && refusal.Cause != "" {
		t.Errorf("got %#v, want an invalid credential with the cause %q", err, cause)
	}
}

func keys(texts ...string) func() ([]string, error) {
	return func() ([]string, error) { return texts, nil }
}

func TestAuthorizationHeaderForms(t *testing.T) {
	f := newFixture(t, Config{Required: true, StaticKeys: keys("first", "second")})
	for header, valid := range map[string]bool{
		"Bearer second": true, "bearer  second ": true, "BEARER first": true, "first": true, "Bearer%20first": true,
		"": false, "Bearer%20": false, "Bearer": false, "Bearer ": false, "Bearer firs": false, "Bearer first,second": false, "Token first": false,
	} {
		c, err := f.Authenticate(t.Context(), []string{header}, nil)
		if !valid {
			wantRefusal(t, err, "")
		} else if err != nil || c.Role != Operator || c.TenantID != graph.DefaultTenant {
			t.Errorf("%q: got %+v, %v, want an operator of the default tenant", header, c.Identity, err)
		}
	}
	_, err := f.Authenticate(t.Context(), []string{"Bearer first", "Bearer first"}, nil)
	wantRefusal(t, err, "more than once")
	if _, err := f.Authenticate(t.Context(), nil, nil); err == nil || err.Error() != "Missing authorization header" {
		t.Errorf("without a header: got %v", err)
	}
}

func TestOpenServerIgnoresForeignCredentialsAndHonoursItsOwn(t *testing.T) {
	f := newFixture(t, Config{})
	if c, err := f.bearer(t, "meant-for-a-proxy"); err != nil || c.Identity != Anonymous() {
		t.Errorf("foreign token: got %+v, %v, want an anonymous caller", c.Identity, err)
	}
	key, row := f.addKey(Reader, 0)
	if c, err := f.bearer(t, key); err != nil || c.Identity != (Identity{CredentialID: row.Name, Role: Reader, TenantID: 7}) {
		t.Errorf("key of the cluster: got %+v, %v", c.Identity, err)
	}
	_, err := f.bearer(t, key[:len(key)-1])
	wantRefusal(t, err, "") // a truncated key must not write to the default tenant

	optional := newFixture(t, Config{StaticKeys: keys("first")})
	if c, err := optional.Authenticate(t.Context(), nil, nil); err != nil || c.Identity != Anonymous() {
		t.Errorf("optional keys, no header: got %+v, %v", c.Identity, err)
	}
	if !strings.Contains(optional.log.String(), "not required") {
		t.Errorf("optional keys are not logged:\n%s", &optional.log)
	}
	_, err = optional.bearer(t, "wrong")
	wantRefusal(t, err, "")
}

func TestClusterKeyLifecycle(t *testing.T) {
	f := newFixture(t, Config{Required: true})
	key, row := f.addKey(Writer, time.Hour)
	c, err := f.bearer(t, key)
	if err != nil || f.store.syncs != 1 {
		t.Fatalf("a key that the node has not applied yet: got %v after %d syncs", err, f.store.syncs)
	}
	if _, err := f.bearer(t, key); err != nil || f.store.syncs != 1 {
		t.Errorf("a known key: got %v after %d syncs, want no further sync", err, f.store.syncs)
	}
	f.now = f.now.Add(time.Hour)
	wantRefusal(t, c.Check(), "expired")
	row.Expires, row.Revoked = 0, 1
	wantRefusal(t, c.Check(), "revoked")
	c, err = f.bearer(t, key)
	if wantRefusal(t, err, "revoked"); c.Role != None {
		t.Errorf("a revoked key keeps the role %v", c.Role)
	}
}

func TestUnknownAndWrongKeysAreIndistinguishable(t *testing.T) {
	f := newFixture(t, Config{Required: true})
	key, _ := f.addKey(Writer, 0)
	unknown, _, _ := NewKey()
	wrong := key[:len(key)-8] + "xxxxxxxx"
	for i, secret := range []string{unknown, wrong} {
		c, err := f.bearer(t, secret)
		if wantRefusal(t, err, ""); c.Identity != (Identity{}) || f.store.syncs != i+1 {
			t.Errorf("got identity %+v after %d syncs, want none and one sync each", c.Identity, f.store.syncs)
		}
	}
	f.store.syncError = errors.New("no leader")
	if _, err := f.bearer(t, unknown); !errors.Is(err, f.store.syncError) {
		t.Errorf("without a leader: got %v, want an error that the client retries", err)
	}
}

func TestStaticKeysAreReloaded(t *testing.T) {
	const oldKey, newKey = "old-canary-0123456789", "new-canary"
	current, readError := []string{oldKey}, error(nil)
	f := newFixture(t, Config{Required: true, StaticKeys: func() ([]string, error) { return current, readError }})
	old, err := f.bearer(t, oldKey)
	if err != nil {
		t.Fatal(err)
	}
	current, readError, f.now = nil, errors.New("no such file"), f.now.Add(reloadInterval)
	if err := old.Check(); err != nil {
		t.Errorf("after a failed reload: %v, want the previous keys", err)
	}
	current, readError, f.now = []string{newKey}, nil, f.now.Add(reloadInterval)
	wantRefusal(t, old.Check(), "removed")
	if c, err := f.bearer(t, newKey); err != nil || c.CredentialID == old.CredentialID {
		t.Errorf("new key: got %q, %v; the old one was %q", c.CredentialID, err, old.CredentialID)
	}
	if log := f.log.String(); strings.Contains(log, "canary") || !strings.Contains(log, "no such file") || strings.Count(log, "guessed") != 1 {
		t.Errorf("want the reload error, one warning about the short key, and no key:\n%s", log)
	}
}

func TestUnusableStaticKeysAreRefusedWithoutShowingThem(t *testing.T) {
	tooMany := strings.Fields(strings.Repeat("canary ", maxStaticKeys+1))
	clusterKey, _, _ := NewKey()
	for _, list := range [][]string{{clusterKey}, {"canary key"}, {"canaryé"}, {""}, {strings.Repeat("canary", maxStaticKeyBytes)}, tooMany} {
		if err := CheckStaticKeys(list); err == nil || strings.Contains(err.Error(), "canary") {
			t.Errorf("%.20q: got %v", list[0], err)
		}
	}
}

func TestClientCertificates(t *testing.T) {
	onlyCA, withKeys := newFixture(t, Config{Required: true}), newFixture(t, Config{Required: true, StaticKeys: keys("first")})
	cert := func(name string, tenants, units []string) *x509.Certificate {
		return &x509.Certificate{
			SerialNumber: big.NewInt(255), NotAfter: onlyCA.now.Add(time.Hour),
			Subject: pkix.Name{CommonName: name, Organization: tenants, OrganizationalUnit: units},
		}
	}
	acmeAdmin := cert("app", []string{"acme"}, []string{"platform", "admin"})
	noRole := cert("operator", []string{"Acme Inc"}, nil)
	for _, c := range []struct {
		server *fixture
		cert   *x509.Certificate
		want   Identity // zero for a refusal
	}{
		{withKeys, acmeAdmin, Identity{CredentialID: "cert:app", Role: Admin, TenantName: "acme"}},
		{withKeys, cert("", nil, []string{"reader"}), Identity{CredentialID: "cert:ff", Role: Reader, TenantID: graph.DefaultTenant}},
		{withKeys, cert("app", []string{"a", "b"}, []string{"reader"}), Identity{}},
		{withKeys, noRole, Identity{}},
		{onlyCA, noRole, Identity{CredentialID: "cert:operator", Role: Writer, TenantID: graph.DefaultTenant}},
	} {
		if got, err := c.server.Authenticate(t.Context(), nil, c.cert); got.Identity != c.want || (err != nil) != (c.want == Identity{}) {
			t.Errorf("%v: got %+v, %v, want %+v", c.cert.Subject, got.Identity, err, c.want)
		}
	}
	_, err := withKeys.Authenticate(t.Context(), []string{"Bearer wrong"}, acmeAdmin)
	wantRefusal(t, err, "") // the header decides

	c, err := onlyCA.Authenticate(t.Context(), nil, cert("a\nb\x1b[2J", nil, []string{"reader"}))
	if err != nil || !strings.HasPrefix(c.CredentialID, "cert:sha256-") {
		t.Fatalf("control characters in the name: got %q, %v", c.CredentialID, err)
	}
	onlyCA.now = onlyCA.now.Add(2 * time.Hour)
	wantRefusal(t, c.Check(), "expired")
}
