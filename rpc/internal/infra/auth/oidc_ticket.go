package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const ticketPrefix = "mgt_"

// A ticket stands in for a verified token that is too large for a cookie. It is signed, so no node has to store it.
type ticket struct {
	Identity
	Expiry int64
}

// Ticket verifies an OIDC token and returns a short credential with the same identity and expiry. Every node with the
// same [Config.TicketKeys] and OIDC settings accepts it.
func (a *Authenticator) Ticket(ctx context.Context, token string) (string, error) {
	if a.tokens == nil {
		return "", errors.New("this server has no OIDC issuer")
	}
	c, err := a.tokens.authenticate(ctx, token)
	if err != nil {
		return "", err
	}
	payload, err := json.Marshal(ticket{c.Identity, c.tokenExpiry.Unix()})
	if err != nil {
		return "", err
	}
	keys := a.config.TicketKeys()
	if len(keys) == 0 {
		return "", errors.New("this node has not joined a cluster yet")
	}
	return a.signTicket(keys[0], payload), nil
}

// signTicket also signs the OIDC settings, so that a role does not outlive the rule that granted it.
func (a *Authenticator) signTicket(key, payload []byte) string {
	mac := hmac.New(sha256.New, key)
	_, _ = fmt.Fprintf(mac, "%q%s", a.config.OIDC, payload) // a hash does not fail
	encode := base64.RawURLEncoding.EncodeToString
	return ticketPrefix + encode(payload) + "." + encode(mac.Sum(nil))
}

func (a *Authenticator) byTicket(secret string) (Credential, error) {
	encoded, _, _ := strings.Cut(strings.TrimPrefix(secret, ticketPrefix), ".")
	payload, _ := base64.RawURLEncoding.DecodeString(encoded) // a malformed one fails the comparison
	signed := func(key []byte) bool { return hmac.Equal([]byte(secret), []byte(a.signTicket(key, payload))) }
	var t ticket
	if !slices.ContainsFunc(a.config.TicketKeys(), signed) || json.Unmarshal(payload, &t) != nil {
		return Credential{}, &Error{Cause: "the sign-in was made with other OIDC settings or another cluster secret"}
	}
	c := Credential{Identity: t.Identity, Check: expiryCheck(a.config.Now, time.Unix(t.Expiry, 0), tokenExpired)}
	return c, c.Check()
}
