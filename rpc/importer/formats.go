package importer

import (
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/conversation"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/formats/agents"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/formats/datasets"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/formats/export"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/formats/templates"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/importer/internal/formats/traces"
)

// The formats. Each of them is recognised by content under FormatAuto; naming one reads what it can and refuses the rest.
const (
	// FormatExport is what `memory-graph export` writes.
	FormatExport Format = "memory-graph"
	// FormatSWEAgent is a SWE-agent trajectory: OpenAI chat messages under history, whose text variants carry tool
	// calls in action and tool results in the user message that follows.
	FormatSWEAgent Format = "swe-agent"
	// FormatOASST is trees of OpenAssistant messages, FormatOASSTMessages the messages one by one.
	FormatOASST         Format = "oasst"
	FormatOASSTMessages Format = "oasst-messages"
	// FormatToolBench is a search tree of ToolBench.
	FormatToolBench Format = "toolbench"
	// FormatInterCode is results of InterCode: tasks with actions and observations.
	FormatInterCode Format = "intercode"
	// FormatTaskmaster is dialogs of Taskmaster-4, with calls in annotations.
	FormatTaskmaster Format = "taskmaster"
	// FormatPromptCSV is a table of prompt templates: CSV with the columns act and prompt, and ${name:default} in the texts.
	FormatPromptCSV Format = "prompt-csv"
	// FormatPromptSource is promptsource's files of templates: YAML with Jinja texts.
	FormatPromptSource Format = "promptsource"
	// FormatArenaHard, FormatMTBench and FormatVicuna are benchmarks: questions, answers of models, and templates for judges,
	// in files that need each other.
	FormatArenaHard Format = "arena-hard"
	FormatMTBench   Format = "mt-bench"
	FormatVicuna    Format = "vicuna-eval"
	// FormatBFCL is tasks of the Berkeley Function-Calling Leaderboard, whose expected calls are Python expressions.
	FormatBFCL Format = "bfcl"
	// FormatShareGPT is ShareGPT: messages of {from, value}.
	FormatShareGPT Format = "sharegpt"
	// FormatKdConv is KdConv: messages without roles, whose speakers take turns.
	FormatKdConv Format = "kdconv"
	// FormatClaudeCode is the session logs of Claude Code: one message a line, in a tree, of one session or several.
	FormatClaudeCode Format = "claude-code"
	// FormatPiMono is the session logs of the pi coding agent.
	FormatPiMono Format = "pi-mono"
	// FormatOpenHands is the event streams of OpenHands: actions and observations, joined by cause.
	FormatOpenHands Format = "openhands"
	// FormatADK is sessions of Google's Agent Development Kit; FormatADKEval and FormatADKEvalList its evaluation sets, new and old.
	FormatADK         Format = "adk"
	FormatADKEval     Format = "adk-eval"
	FormatADKEvalList Format = "adk-eval-list"
	// FormatGemini is requests and logs of the Gemini API: contents made of parts.
	FormatGemini Format = "gemini"
	// FormatGeminiCLI is the sessions that Gemini CLI keeps.
	FormatGeminiCLI Format = "gemini-cli"
	// FormatInspect is evaluation logs of Inspect AI.
	FormatInspect Format = "inspect-ai"
	// FormatAutoGen is recorded chat completions of AutoGen: {mode, messages, response}.
	FormatAutoGen Format = "autogen"
	// FormatWhoAndWhen is the data set Who&When: agents that talk with each other, and a labelled mistake.
	FormatWhoAndWhen Format = "who-and-when"
	// FormatLangfuse is traces exported from Langfuse, with their observations.
	FormatLangfuse Format = "langfuse"
	// FormatAnthropic is messages of the Anthropic API: requests with their system text beside the messages, logs of
	// {request, response}, and lists of messages made of blocks (text, tool_use, tool_result, thinking, …).
	FormatAnthropic Format = "anthropic"
	// FormatChatGPT, FormatClaudeAI, FormatOpenWebUI and FormatLibreChat are the exports of those chat applications.
	FormatChatGPT   Format = "chatgpt"
	FormatClaudeAI  Format = "claude-ai"
	FormatOpenWebUI Format = "open-webui"
	FormatLibreChat Format = "librechat"
	// FormatCodex is the rollout files of Codex CLI.
	FormatCodex Format = "codex"
	// FormatCopilotCLI is the event logs of GitHub Copilot CLI, and FormatCopilotChat the chats of VS Code.
	FormatCopilotCLI  Format = "copilot-cli"
	FormatCopilotChat Format = "copilot-chat"
	// FormatMemories is one memory an item, or the file of @modelcontextprotocol/server-memory.
	FormatMemories Format = "memories"
	// FormatLangSmith is runs of LangSmith.
	FormatLangSmith Format = "langsmith"
	// FormatOTLP is OpenTelemetry spans and log records in OTLP/JSON.
	FormatOTLP Format = "otlp"
	// FormatJaeger is traces in the JSON of Jaeger, and FormatPhoenix spans in that of Phoenix.
	FormatJaeger  Format = "jaeger"
	FormatPhoenix Format = "phoenix"
	// FormatPrompts is a prompt and its answer as texts, as in Alpaca.
	FormatPrompts Format = "prompt-response"
	// FormatOpenAI is chat messages in the form of OpenAI or of any provider that has no format of its own, in any container.
	FormatOpenAI Format = "openai"
	// FormatOpenAILines is FormatOpenAI read line by line whatever the file looks like.
	FormatOpenAILines Format = "openai-jsonl"
)

// formatTable lists the formats in order of preference. The first that claims an item reads it, so specific formats come
// before general ones. Formats of unitFile, unitText and unitStream are tried once for each file, before the others.
func formatTable() []formatRow {
	return []formatRow{
		{FormatClaudeCode, agents.ClaudeCode{}, unitFile, "claude-code/1"},
		{FormatPiMono, agents.PiMono{}, unitFile, "pi-mono/1"},
		{FormatCodex, agents.Codex{}, unitFile, "codex/1"},
		{FormatGeminiCLI, agents.GeminiCLILog{}, unitFile, "gemini-cli/1"},
		{FormatCopilotCLI, agents.CopilotCLI{}, unitFile, "copilot-cli/1"},
		{FormatExport, export.Format{}, unitStream, ""},
		{FormatOpenHands, agents.OpenHands{}, unitValue, "openhands/1"},
		{FormatWhoAndWhen, datasets.WhoAndWhen{}, unitValue, "who-and-when/1"},
		{FormatOASST, datasets.OASST{}, unitValue, "oasst/1"},
		{FormatOASSTMessages, datasets.OASSTMessages{}, unitFile, "oasst/1"},
		{FormatToolBench, datasets.ToolBench{}, unitValue, "toolbench/1"},
		{FormatInterCode, datasets.InterCode{}, unitValue, "intercode/1"},
		{FormatTaskmaster, datasets.Taskmaster{}, unitValue, "taskmaster/1"},
		{FormatPromptCSV, templates.PromptCSV{}, unitText, "prompt-csv/1"},
		{FormatPromptSource, templates.PromptSource{}, unitText, "promptsource/1"},
		{FormatArenaHard, datasets.ArenaHard{}, unitFile, "arena-hard/1"},
		{FormatMTBench, datasets.MTBench{}, unitFile, "mt-bench/1"},
		{FormatVicuna, datasets.VicunaEval{}, unitFile, "vicuna-eval/1"},
		{FormatBFCL, datasets.BFCL{}, unitFile, "bfcl/1"},
		{FormatInspect, agents.InspectAI{}, unitValue, "inspect-ai/1"},
		{FormatAutoGen, agents.AutoGen{}, unitValue, "autogen/1"},
		{FormatLangfuse, traces.Langfuse{}, unitValue, "langfuse/1"},
		{FormatADK, agents.ADKSession{}, unitValue, "adk/1"},
		{FormatADKEval, agents.ADKEvalSet{}, unitValue, "adk/1"},
		{FormatADKEvalList, agents.ADKEvalList{}, unitValue, "adk/1"},
		{FormatGeminiCLI, agents.GeminiCLI{}, unitValue, "gemini-cli/1"},
		{FormatLangSmith, traces.LangSmith{}, unitValue, "langsmith/1"},
		{FormatOTLP, traces.OTLP{}, unitValue, "otlp/1"},
		{FormatJaeger, traces.Jaeger{}, unitValue, ""},
		{FormatPhoenix, traces.Phoenix{}, unitValue, ""},
		{FormatCopilotChat, agents.CopilotChat{}, unitValue, "copilot-chat/1"},
		memoryRow(),
		chatRow(FormatChatGPT, "chatgpt/1"),
		chatRow(FormatClaudeAI, "claude-ai/1"),
		chatRow(FormatOpenWebUI, "open-webui/1"),
		chatRow(FormatLibreChat, "librechat/1"),
		chatRow(FormatSWEAgent, "1"),
		chatRow(FormatShareGPT, "sharegpt/1"),
		chatRow(FormatKdConv, "1"),
		chatRow(FormatGemini, "gemini/1"),
		chatRow(FormatAnthropic, "anthropic/1"),
		chatRow(FormatPrompts, "prompt-response/1"),
		chatRow(FormatOpenAI, "1"),
	}
}

func memoryRow() formatRow { return formatRow{FormatMemories, memoryFormat{}, unitValue, "memories/1"} }

func chatRow(name Format, mapping string) formatRow {
	return formatRow{name, conversation.Format{Name: string(name)}, unitValue, mapping}
}
