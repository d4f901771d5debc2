package console

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"encoding/binary"
	"net/http"
	"strconv"
	"time"
)

const (
	credentialCookie = "memory_graph_session"
	flowCookie       = "memory_graph_oidc"
	// The script sets these two.
	themeCookie = "memory_graph_theme"
	zoneCookie  = "memory_graph_zone"

	// maxCookieValueBytes and maxTargetBytes keep a reply's header, with a cookie and a redirect, within the 4 KiB that
	// nginx allows by default.
	maxCookieValueBytes = 1400
	maxTargetBytes      = 1000
	// Without tickets a large token is split, because a browser stores 4096 bytes per cookie.
	cookiePartBytes = 3800
	maxCookieParts  = 3
	expiryBytes     = 8
)

func cookieValue(r *http.Request, name string) string {
	if cookie, err := r.Cookie(name); err == nil {
		return cookie.Value
	}
	return ""
}

func (s *signIn) cookieCipher() (cipher.AEAD, error) {
	block, err := aes.NewCipher(s.cfg.CookieKey())
	if err != nil {
		return nil, &pageError{http.StatusServiceUnavailable, "This node has not joined a cluster yet, so it cannot sign users in."}
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// seal stores a value in the browser, encrypted together with its name and its expiry.
func (s *signIn) seal(v *visit, name, value string, lifetime time.Duration) error {
	aead, err := s.cookieCipher()
	if err != nil {
		return err
	}
	plain, err := binary.Append(nil, binary.BigEndian, time.Now().Add(lifetime).Unix())
	if err != nil {
		return err
	}
	sealed := base64.RawURLEncoding.EncodeToString(aead.Seal(nil, nil, append(plain, value...), []byte(name))) // #nosec G407 -- the AEAD draws the nonce
	if len(sealed) > cookiePartBytes*maxCookieParts {
		return badRequest("The credential is %d bytes long; the console can store about 8,500.", len(value))
	}
	s.setCookie(v, name, sealed, lifetime)
	return nil
}

// setCookie stores a value in as many parts as it needs, and removes the others. "" removes all.
func (s *signIn) setCookie(v *visit, name, value string, lifetime time.Duration) {
	for i := range maxCookieParts {
		part := value[:min(len(value), cookiePartBytes)]
		value = value[len(part):]
		cookie := &http.Cookie{ // #nosec G124 -- a Secure cookie would not work on a plaintext port
			Name: name + strconv.Itoa(i), Value: part, Path: v.Root(), MaxAge: int(lifetime.Seconds()),
			HttpOnly: true, Secure: s.cfg.isHTTPS(v.r), SameSite: http.SameSiteLaxMode,
		}
		if part == "" {
			cookie.MaxAge = -1
		}
		if part != "" || cookieValue(v.r, cookie.Name) != "" {
			http.SetCookie(v.w, cookie)
		}
	}
}

// unseal returns what seal stored, or "" if it is absent, altered, expired or from another cluster.
func (s *signIn) unseal(r *http.Request, name string) string {
	var text string
	for i := range maxCookieParts {
		text += cookieValue(r, name+strconv.Itoa(i))
	}
	sealed, err := base64.RawURLEncoding.DecodeString(text)
	aead, keyErr := s.cookieCipher()
	if err != nil || keyErr != nil {
		return ""
	}
	plain, err := aead.Open(nil, nil, sealed, []byte(name))
	if err != nil {
		return ""
	}
	var expiry int64
	if _, err := binary.Decode(plain, binary.BigEndian, &expiry); err != nil || time.Now().Unix() >= expiry {
		return ""
	}
	return string(plain[expiryBytes:])
}
