package alert

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/jobfailure"
)

// The lengths of a signing secret that Standard Webhooks allows.
const (
	minSecretBytes = 24
	maxSecretBytes = 64
)

// A webhook posts messages to the operator's URL. None of its errors has any part of that URL or of a response.
type webhook struct {
	url     string
	secret  []byte
	timeout time.Duration
	client  *http.Client
	// body returns what the receiver expects for a message.
	body     func(*message) any
	throttle outbound.Throttle
}

func newWebhook(c Config) (*webhook, error) {
	u, err := url.Parse(c.URL)
	isHTTP := err == nil && (u.Scheme == "https" || u.Scheme == "http")
	if !isHTTP || u.Host == "" || strings.ContainsAny(c.URL, " \t\r\n") {
		return nil, errors.New("the alert URL must be one URL of the form https://host/path")
	}
	secret, err := parseSecret(c.Secret)
	if err != nil {
		return nil, err
	}
	w := &webhook{secret: secret, timeout: c.Timeout, client: outbound.NewWebhookClient(u.Scheme)}
	w.url, w.body = receiverAt(*u)
	return w, nil
}

func parseSecret(text string) ([]byte, error) {
	if text == "" {
		return nil, nil
	}
	secret, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(text, "whsec_"))
	if err != nil || len(secret) < minSecretBytes || len(secret) > maxSecretBytes {
		return nil, fmt.Errorf("the alert secret must be whsec_ followed by %d to %d bytes in base64: "+
			"create one with `echo whsec_$(openssl rand -base64 32)`", minSecretBytes, maxSecretBytes)
	}
	return secret, nil
}

// send posts a message once. It returns the status of the response, or 0 if there was none, and an error unless that is 2xx.
// It first waits for an earlier Retry-After, or fails at once if that is long.
func (w *webhook) send(ctx context.Context, m *message) (status int, _ error) {
	if err := w.throttle.Await(ctx); err != nil {
		return 0, err
	}
	body, err := json.Marshal(w.body(m))
	if err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, w.timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, w.url, bytes.NewReader(body))
	if err != nil {
		return 0, errors.New("the alert URL is invalid")
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "memory-graph")
	w.sign(req.Header, m.webhookID(), time.Now(), body)
	res, err := w.client.Do(req)
	if err != nil {
		code := jobfailure.Code(err)
		return 0, jobfailure.WithCode(fmt.Errorf("the webhook did not answer: %s", code), code)
	}
	defer res.Body.Close()
	w.throttle.Observe(res)
	if res.StatusCode/100 != 2 {
		return res.StatusCode, fmt.Errorf("the webhook answered with %w", &outbound.StatusError{Status: res.StatusCode})
	}
	return res.StatusCode, nil
}

// sign sets the headers of Standard Webhooks (https://www.standardwebhooks.com). Without a secret there is no signature.
func (w *webhook) sign(h http.Header, id string, now time.Time, body []byte) {
	timestamp := strconv.FormatInt(now.Unix(), 10)
	h.Set("webhook-id", id)
	h.Set("webhook-timestamp", timestamp)
	if w.secret == nil {
		return
	}
	mac := hmac.New(sha256.New, w.secret)
	mac.Write([]byte(id + "." + timestamp + "."))
	mac.Write(body)
	h.Set("webhook-signature", "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
}
