# Checks of the HTTP API with outside tools. They are installed into bin/openapi.

OPENAPI_TOOLS := $(BIN)/openapi
REDOC_PACKAGE := $(shell grep -o 'redoc@[0-9.]*' rpc/internal/protocol/gateway/reference.go)
REDOC_BUNDLE  := $(OPENAPI_TOOLS)/$(REDOC_PACKAGE)/package/bundles/redoc.standalone.js

.PHONY: test-openapi
test-openapi: build $(OPENAPI_TOOLS)/installed $(REDOC_BUNDLE) ## run schemathesis on the HTTP API, and Swagger UI and ReDoc in a browser (needs Python 3, npm and chromium; ARGS='--examples 50')
	$(OPENAPI_TOOLS)/bin/mypy --strict --cache-dir $(OPENAPI_TOOLS)/mypy jepsen/e2e/openapi
	$(OPENAPI_TOOLS)/bin/python jepsen/e2e/openapi/check.py --binary $(BIN)/memory-graph --redoc $(REDOC_BUNDLE) $(ARGS)

$(OPENAPI_TOOLS)/installed: jepsen/e2e/openapi/requirements.txt
	python3 -m venv $(OPENAPI_TOOLS)
	$(OPENAPI_TOOLS)/bin/pip install --quiet --disable-pip-version-check -r $<
	touch $@

# npm pack runs none of the package's scripts.
$(REDOC_BUNDLE):
	mkdir -p $(OPENAPI_TOOLS)/$(REDOC_PACKAGE)
	cd $(OPENAPI_TOOLS)/$(REDOC_PACKAGE) && npm pack --silent --no-update-notifier $(REDOC_PACKAGE) && tar xzf redoc-*.tgz package/bundles/redoc.standalone.js
