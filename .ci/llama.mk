# The features that call a model, against llama.cpp.
.PHONY: test-llama test-llama-extraction check-llama-script

GGUF :=
COMMANDS_GGUF   := $(or $(GGUF),$(BIN)/llama/SmolLM2-360M-Instruct.gguf)
EXTRACTION_GGUF := $(if $(REPLAY),,$(or $(GGUF),$(BIN)/llama/SmolLM2-1.7B-Instruct.gguf))
EXTRACTION_TEST := jepsen/bench/extraction/real_model.py

$(BIN)/llama/%.gguf:
	python3 -m venv $(BIN)/llama/venv
	$(BIN)/llama/venv/bin/pip install --quiet --disable-pip-version-check --no-compile gguf==0.19.0 huggingface_hub==2.10.0
	HF_HUB_DISABLE_TELEMETRY=1 $(BIN)/llama/venv/bin/python cmd/internal/clitest/testdata/hub_to_gguf.py HuggingFaceTB/$* $@.partial
	mv $@.partial $@

test-llama: $(COMMANDS_GGUF) ## run replay, why --test, dataset run and a score rule against a real model (needs llama-server on the PATH; GGUF=FILE, or else it downloads SmolLM2, 700 MB)
	MEMORY_GRAPH_GGUF=$(abspath $(COMMANDS_GGUF)) $(GO) test -vet=off -count 1 -v -run TestWithARealModel ./cmd/internal/clitest

test-llama-extraction: build $(EXTRACTION_GGUF) ## run extraction against a real model, and save its answers as bin/extraction-answers.json (needs llama-server on the PATH; GGUF=FILE, or else it downloads SmolLM2, 3.4 GB; REPLAY=FILE uses saved answers instead)
	python3 $(EXTRACTION_TEST) --binary $(BIN)/memory-graph $(addprefix --gguf ,$(EXTRACTION_GGUF)) \
		--answers $(or $(REPLAY),$(BIN)/extraction-answers.json) $(ARGS)

# check-python runs ruff's checks on all of jepsen.
check-python: check-llama-script

check-llama-script: $(RUFF) $(BIN)/sdk/lint/installed
	$(RUFF) format --no-cache --check --line-length 120 $(EXTRACTION_TEST)
	$(SDK)/lint/bin/mypy --strict --cache-dir /dev/null $(EXTRACTION_TEST)
