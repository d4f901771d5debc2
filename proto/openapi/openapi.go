// Package openapi holds the OpenAPI 3.0 document of the HTTP API.
//
// `make gen` generates the document from the .proto files and the routes in gateway.yaml. Four extensions tie it to
// gRPC. On an operation, `x-grpc-method` is the full name of the call, and `x-body-field` the field of the request that
// the body fills, if that is not the whole request. On a path parameter, `x-field` is the path of its field.
// `x-retry` on an operation is its class in methods.txt: read, keyed, upsert or unsafe.
package openapi

import _ "embed" // for the document

//go:embed openapi.json
var document string

// JSON returns the document.
func JSON() string { return document }
