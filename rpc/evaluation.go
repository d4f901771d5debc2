package rpc

import "github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/feature/evaluation"

// EvaluationConfig describes the OpenAI-compatible endpoint that the server calls for score rules and for the console.
type EvaluationConfig = evaluation.Config
