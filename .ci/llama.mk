# The commands that call a model, against llama.cpp.
.PHONY: test-llama

HUB_MODEL := HuggingFaceTB/SmolLM2-360M-Instruct
HUB_GGUF := $(BIN)/llama/$(notdir $(HUB_MODEL)).gguf
GGUF := $(HUB_GGUF)

$(HUB_GGUF):
	python3 -m venv $(BIN)/llama/venv
	$(BIN)/llama/venv/bin/pip install --quiet --disable-pip-version-check --no-compile gguf==0.19.0 huggingface_hub==2.8.0
	HF_HUB_DISABLE_TELEMETRY=1 $(BIN)/llama/venv/bin/python cmd/internal/clitest/testdata/hub_to_gguf.py $(HUB_MODEL) $@.partial
	mv $@.partial $@

test-llama: $(GGUF) ## run replay, why --test, dataset run and a score rule against a real model (needs llama-server on the PATH; GGUF=FILE, or else it downloads SmolLM2, 700 MB)
	MEMORY_GRAPH_GGUF=$(abspath $(GGUF)) $(GO) test -vet=off -count 1 -v -run TestWithARealModel ./cmd/internal/clitest
