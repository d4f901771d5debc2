package outbound

import "net/http"

// NewWebhookClient returns a client for a URL that the operator has configured and that is used as it is, with its query.
// It has the address rules of a [Client] with PrivateNetworks, and follows no redirect. It keeps no connection, so it
// needs no closing. The caller limits the time, retries, and must not show its errors, which quote the URL.
func NewWebhookClient(scheme string) *http.Client {
	transport := (&Config{PrivateNetworks: true}).transport(scheme == "http")
	transport.DisableKeepAlives = true
	return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}
