# Langfuse's SDKs against a server. Each is installed into bin/langfuse.
.PHONY: test-langfuse check-langfuse

LANGFUSE_TESTS := jepsen/e2e/langfuse
LANGFUSE_SDKS  := $(BIN)/langfuse
LANGFUSE_py2   := langfuse==2.60.10 litellm==1.80.0
LANGFUSE_py3   := langfuse==3.15.0
LANGFUSE_py4   := langfuse==4.18.0 litellm==1.117.1
LANGFUSE_py5   := langfuse==5.4.0
LANGFUSE_js    := langfuse@3.39.2 @langfuse/client@6.1.0 @langfuse/otel@6.2.0 @langfuse/tracing@6.2.0 @opentelemetry/sdk-trace-node@2.12.2

test-langfuse: build $(foreach sdk,py2 py3 py4 py5 js,$(LANGFUSE_SDKS)/$(sdk)/installed) ## run Langfuse's Python and JavaScript SDKs and LiteLLM's callback against a server (installs them in bin; ARGS='py2 js')
	python3 $(LANGFUSE_TESTS)/run.py $(BIN)/memory-graph $(LANGFUSE_SDKS) $(ARGS)

$(LANGFUSE_SDKS)/py%/installed: $(LANGFUSE_TESTS)/langfuse.mk
	python3 -m venv --clear $(@D)
	$(@D)/bin/pip install --quiet --disable-pip-version-check --no-compile $(LANGFUSE_py$*)
	touch $@

$(LANGFUSE_SDKS)/js/installed: $(LANGFUSE_TESTS)/langfuse.mk
	$(NPM) install --ignore-scripts --prefix $(@D) $(LANGFUSE_js)
	touch $@

# check-python has the rules for the Python files.
lint: check-langfuse
check-langfuse: $(RUFF) stage-typescript
	$(RUFF) format --no-cache --check --line-length 120 $(LANGFUSE_TESTS)
	cd $(SDK)/typescript && node_modules/.bin/eslint --stdin --stdin-filename test/langfuse.mjs <$(CURDIR)/$(LANGFUSE_TESTS)/sdks.test.mjs
