# The soak test and the uptime test (jepsen/README.md). A failed run keeps its data and logs in bin/soak.
.PHONY: soak uptime check-senders

SOAK_MINUTES := 30
UPTIME_CALLS := 10000
SENDER_FLAGS  = -soak-dir $(BIN)/soak -python $(OTLP_VENV)/bin/python

test-otlp: check-senders
check-senders: $(OTLP_VENV)/installed $(SDK)/lint/installed
	MYPYPATH=$(PYTHON_SDK)/src $(SDK)/lint/bin/mypy --strict --follow-imports silent --cache-dir $(OTLP_VENV)/mypy \
		--python-executable $(OTLP_VENV)/bin/python $(OPERATIONS)/soak

soak uptime: export PATH := $(NGINX_DIR)/usr/sbin:$(PATH)
soak: build $(RELEASE_BIN) $(NGINX_DIR)/ready check-senders ## run three nodes behind nginx through an upgrade, a burst, a killed leader, archival and erasures (SOAK_MINUTES=30; needs git history)
	$(GOTEST) -timeout $$((30 + 2 * $(SOAK_MINUTES)))m -v -run '^TestSoak$$' $(OPERATIONS) -soak $(SOAK_MINUTES)m \
		-released $(RELEASE_BIN) $(SENDER_FLAGS) $(ARGS)

uptime: build $(NGINX_DIR)/ready check-senders ## measure how many calls of the SDK and of OTLP exporters are stored, and how soon, while single nodes fail (six minutes, as root)
	$(GOTEST) -v -run '^TestUptime' $(OPERATIONS) -uptime-calls $(UPTIME_CALLS) $(SENDER_FLAGS) $(ARGS)
