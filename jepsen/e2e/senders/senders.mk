# Real senders against mock providers. Each directory with a drive.py is one, and is installed into bin/senders.
.PHONY: test-senders check-sender-drivers

SENDER_TESTS    := jepsen/e2e/senders
SENDER_TOOLS    := $(BIN)/senders
SENDER_CAPTURES := $(SENDER_TOOLS)/captures
SENDERS         := $(patsubst $(SENDER_TESTS)/%/drive.py,%,$(wildcard $(SENDER_TESTS)/*/drive.py))

# A driver inherits no key, endpoint or settings file from the caller.
test-senders: $(SENDERS:%=$(SENDER_TOOLS)/%/installed) ## capture what real senders export for several users, and erase each user (installs them in bin; SENDERS=litellm)
	rm -rf $(SENDER_CAPTURES) $(SENDER_TOOLS)/home
	mkdir -p $(SENDER_TOOLS)/home
	for name in $(SENDERS); do \
		env -i PATH="$$PATH" HOME=$(SENDER_TOOLS)/home PYTHONPATH=$(CURDIR)/$(SENDER_TESTS) PYTHONPYCACHEPREFIX=$(SENDER_TOOLS)/pycache \
			$(SENDER_TOOLS)/$$name/bin/python $(SENDER_TESTS)/$$name/drive.py $(SENDER_CAPTURES) || exit 1; \
	done
	MEMORY_GRAPH_CAPTURES=$(SENDER_CAPTURES) $(GOTEST) -run '^TestAnErasureTakesOneUserOfEachCapture$$' ./rpc/internal/apitest

$(SENDER_TOOLS)/%/installed: $(SENDER_TESTS)/%/requirements.txt | $(PIP)/installed
	$(call new_venv,$(@D)) -r $<
	touch $@

# check-python has the rules for the Python files.
lint: check-sender-drivers
check-sender-drivers: $(RUFF)
	$(RUFF) format --no-cache --check --line-length 120 $(SENDER_TESTS)
