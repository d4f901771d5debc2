# The Python and TypeScript packages. Their tools are installed into bin/sdk, and the TypeScript package is built in a
# copy there, which is as deep as the original and so finds the OpenAPI document.
.PHONY: check-sdk check-sdk-python check-sdk-typescript test-sdk test-sdk-python test-sdk-typescript sdk sdk-python \
	sdk-typescript sdk-tools stage-typescript bench-sdk bench-langgraph

SDK         := $(BIN)/sdk
PYTHON_SDK  := rpc/client/python
NPM_SDK     := rpc/client/typescript
NPM         := npm --no-audit --no-fund --no-update-notifier --loglevel=error
SDK_PYTHON  := $(SDK)/test/bin/python
SDK_RUN     := MEMORY_GRAPH_BINARY=$(BIN)/memory-graph OPENAI_AGENTS_DISABLE_TRACING=1 LANGSMITH_TRACING=false LANGCHAIN_TRACING_V2=false
# pip installs no bytecode here. Where the environment forbids writing it, every process would compile the providers' SDKs.
SDK_RUN     += PYTHONDONTWRITEBYTECODE=
# The tests against the last release's server are skipped until a guard of compat.mk has built it, or RELEASE_BIN names it.
SDK_RELEASED = $(addprefix MEMORY_GRAPH_RELEASED_BINARY=,$(wildcard $(RELEASE_BIN)))
# A directory outside the checkout for the rest of a recipe's line.
SDK_PROJECT  = project=$$(mktemp -d) && trap 'rm -rf "$$project"' EXIT

$(SDK)/%/installed: $(PYTHON_SDK)/requirements-%.txt $(PYTHON_SDK)/requirements-lint.txt | $(PIP)/installed
	$(call new_venv,$(@D)) pip==$(PIP_VERSION) -r $<
	touch $@

# One of eslint's dependencies includes Go source, which the Go linters would find.
$(SDK)/typescript/installed: $(NPM_SDK)/package.json $(NPM_SDK)/package-lock.json
	mkdir -p $(@D)
	cp $^ $(@D)
	cd $(@D) && $(NPM) ci --ignore-scripts && find node_modules -name '*.go' -delete
	touch $@

sdk-tools: $(RUFF) $(SDK)/lint/installed $(SDK)/test/installed $(SDK)/typescript/installed

stage-typescript: $(SDK)/typescript/installed
	rm -rf $(SDK)/typescript/src $(SDK)/typescript/test $(SDK)/typescript/dist
	cp -R LICENSE $(addprefix $(NPM_SDK)/,src test generate.js tsconfig.json eslint.config.js) $(SDK)/typescript

check-sdk: check-sdk-python check-sdk-typescript

check-sdk-python: $(RUFF) $(SDK)/lint/installed
	$(RUFF) check --no-cache $(PYTHON_SDK)
	$(RUFF) format --no-cache --check $(PYTHON_SDK)
	cd $(PYTHON_SDK) && $(SDK)/lint/bin/mypy --cache-dir $(SDK)/lint/cache src

check-sdk-typescript: stage-typescript
	cd $(SDK)/typescript && $(NPM) run lint

sdk: sdk-python sdk-typescript ## build the Python wheel and the npm package into bin/sdk/dist (needs Python 3.14 and Node.js 26)

sdk-python: $(SDK)/lint/installed
	rm -f $(SDK)/dist/*.whl
	$(SDK)/lint/bin/pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir $(SDK)/dist ./$(PYTHON_SDK)

sdk-typescript: stage-typescript
	mkdir -p $(SDK)/dist && rm -f $(SDK)/dist/*.tgz
	cd $(SDK)/typescript && $(NPM) pack --pack-destination $(SDK)/dist

test-sdk: test-sdk-python test-sdk-typescript ## install both packages outside the checkout and test them against real servers and the providers' SDKs (ARGS='-k wrap')

test-sdk-python: build sdk-python $(SDK)/test/installed
	$(SDK_PROJECT) && $(SDK_PYTHON) -m pip install --quiet --disable-pip-version-check --no-deps --target "$$project" $(SDK)/dist/*.whl && \
		cp -R $(PYTHON_SDK)/tests "$$project" && cd "$$project" && \
		$(SDK_RUN) $(SDK_RELEASED) MEMORY_GRAPH_CHECKOUT=$(CURDIR) PYTHONPATH="$$project" $(SDK_PYTHON) -m pytest -q -o tmp_path_retention_policy=failed tests $(ARGS)

test-sdk-typescript: build sdk-typescript
	$(SDK_PROJECT) && cp $(NPM_SDK)/test/* "$$project" && cd "$$project" && echo '{"type": "module"}' >package.json && \
		$(NPM) install --offline $(SDK)/dist/*.tgz && \
		ln -s $(addprefix $(SDK)/typescript/node_modules/,openai @openai ws @anthropic-ai @google @langchain @opentelemetry esbuild express ai @ai-sdk) node_modules && \
		$(SDK)/typescript/node_modules/.bin/tsc --noEmit --strict --module nodenext --target es2024 types.ts && \
		$(SDK_RUN) $(SDK_RELEASED) MEMORY_GRAPH_CHECKOUT=$(CURDIR) node --test *.test.mjs

bench-sdk: build $(SDK)/test/installed ## measure what memory_graph.wrap adds to a model call (ARGS='--calls 1000 --messages 100')
	$(SDK_RUN) PYTHONPATH=$(PYTHON_SDK)/src $(SDK_PYTHON) -B $(PYTHON_SDK)/tests/benchmark.py $(ARGS)

bench-langgraph: build $(SDK)/bench/installed ## compare the LangGraph checkpointer's size and latency with the Postgres saver's (needs PostgreSQL; ARGS='--exchanges 100 --threads 3')
	$(SDK_RUN) PYTHONPATH=$(PYTHON_SDK)/src $(SDK)/bench/bin/python -B $(PYTHON_SDK)/tests/benchmark_langgraph.py $(ARGS)
