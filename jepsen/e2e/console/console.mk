# The web console in a browser. The tools are installed into bin/console.

CONSOLE_TOOLS := $(BIN)/console
CONSOLE_CHECK  = $(CONSOLE_TOOLS)/bin/python -B jepsen/e2e/console/check.py --binary $(BIN)/memory-graph

.PHONY: test-console screenshot test-sso
test-console: build $(CONSOLE_TOOLS)/installed ## drive the console in a browser: the review workflow, links, sign-in, pages, live updates, tenants, hostile text, WCAG AA (needs Python 3, npm, chromium, nginx and Graphviz)
	$(CONSOLE_TOOLS)/bin/mypy --strict --cache-dir $(CONSOLE_TOOLS)/mypy jepsen/e2e/console
	$(CONSOLE_TOOLS)/node_modules/.bin/tsc --noEmit --allowJs --strict --target es2023 rpc/internal/protocol/console/static/console.js
	$(CONSOLE_CHECK) --axe $(CONSOLE_TOOLS)/node_modules/axe-core/axe.min.js \
		--mermaid $(CONSOLE_TOOLS)/node_modules/mermaid/dist/mermaid.min.js $(ARGS)

GLEWLWYD_DIR := $(BIN)/glewlwyd

test-sso: build $(GLEWLWYD_DIR)/usr/bin/glewlwyd ## sign in to two nodes through a real OpenID provider (needs Python 3 and openssl; unpacks Debian's Glewlwyd in bin)
	python3 jepsen/e2e/console/sso.py $(BIN)/memory-graph $(GLEWLWYD_DIR)

$(GLEWLWYD_DIR)/usr/bin/glewlwyd:
	mkdir -p $(GLEWLWYD_DIR)
	cd $(GLEWLWYD_DIR) && \
		apt-get download glewlwyd $$(apt-get install -s --no-install-recommends glewlwyd | awk '/^Inst (lib|glewlwyd-)/ {print $$2}') && \
		for package in *.deb; do dpkg-deb -x $$package . && rm $$package || exit; done

screenshot: build $(CONSOLE_TOOLS)/installed ## remake the pictures in docs/images (best with the font Inter installed)
	$(CONSOLE_CHECK) --screenshot docs/images

$(CONSOLE_TOOLS)/installed: jepsen/e2e/console/requirements.txt jepsen/e2e/console/console.mk
	python3 -m venv $(CONSOLE_TOOLS)
	$(CONSOLE_TOOLS)/bin/pip install --quiet --disable-pip-version-check -r $<
	npm install --silent --no-update-notifier --no-audit --no-fund --ignore-scripts --prefix $(CONSOLE_TOOLS) axe-core@4.14.2 mermaid@13.0.0 typescript@7.1.2
	touch $@
