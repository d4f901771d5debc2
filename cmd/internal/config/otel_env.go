package config

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"
)

// OpenTelemetry variables that are bound to flags.
const (
	otelEndpoint       = "OTEL_EXPORTER_OTLP_ENDPOINT"
	otelTracesEndpoint = "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"
	otelSamplerArg     = "OTEL_TRACES_SAMPLER_ARG"
)

// otelEnv reads OTEL_* variables by the rules of the OpenTelemetry specification: an empty value is unset, and an
// invalid boolean, enum or number is ignored with a warning. Platforms inject these variables into every container, so
// a value meant for another SDK must not stop the server.
type otelEnv struct {
	getenv   func(string) string
	warnings []string
}

func (e *otelEnv) warnf(format string, args ...any) {
	e.warnings = append(e.warnings, fmt.Sprintf(format, args...))
}

// lookup is getenv, except that it trims the values of OTEL_* variables and hides an invalid sampler argument.
func (e *otelEnv) lookup(name string) string {
	if !strings.HasPrefix(name, "OTEL_") {
		return e.getenv(name)
	}
	value := strings.TrimSpace(e.getenv(name))
	if name == otelSamplerArg && value != "" {
		if ratio, err := strconv.ParseFloat(value, 64); err != nil || !isRatio(ratio) {
			e.warnf("ignoring %s: want a number from 0 to 1", name)
			return ""
		}
	}
	return value
}

// isRatio is false for NaN.
func isRatio(v float64) bool { return v >= 0 && v <= 1 }

// enum returns the value of a variable in lower case, or "" if it is unset or not one of known.
func (e *otelEnv) enum(name string, known ...string) string {
	value := strings.ToLower(e.lookup(name))
	if value == "" || slices.Contains(known, value) {
		return value
	}
	e.warnf("ignoring %s=%.64q: want one of %s", name, value, strings.Join(known, ", "))
	return ""
}

// traceOption returns an enum option of the OTLP exporter. The variable for traces overrides the general one.
func (e *otelEnv) traceOption(option string, known ...string) string {
	return cmp.Or(e.enum("OTEL_EXPORTER_OTLP_TRACES_"+option, known...), e.enum("OTEL_EXPORTER_OTLP_"+option, known...))
}

// pairs parses a list of the form key=value,key=value with percent-encoded values. Warnings quote no part of it,
// because it may hold credentials.
func (e *otelEnv) pairs(name string) map[string]string {
	pairs := map[string]string{}
	for i, entry := range strings.Split(e.lookup(name), ",") {
		key, encoded, found := strings.Cut(entry, "=")
		value, err := url.PathUnescape(strings.TrimSpace(encoded))
		switch {
		case found && err == nil:
			pairs[strings.TrimSpace(key)] = value
		case strings.TrimSpace(entry) != "":
			e.warnf("ignoring entry %d of %s: want key=value with a percent-encoded value", i+1, name)
		}
	}
	return pairs
}

// headers parses a list of HTTP headers.
func (e *otelEnv) headers(name string) http.Header {
	header := http.Header{}
	for key, value := range e.pairs(name) {
		if !httpguts.ValidHeaderFieldName(key) || !httpguts.ValidHeaderFieldValue(value) {
			e.warnf("ignoring an entry of %s: not a valid HTTP header", name)
			continue
		}
		header.Set(key, value)
	}
	return header
}

// serviceName returns the configured service.name, or "" for the default.
func (e *otelEnv) serviceName() string {
	name := cmp.Or(e.lookup("OTEL_SERVICE_NAME"), e.pairs("OTEL_RESOURCE_ATTRIBUTES")["service.name"])
	return strings.ToValidUTF8(name, "\uFFFD") // protobuf refuses to encode invalid UTF-8
}
