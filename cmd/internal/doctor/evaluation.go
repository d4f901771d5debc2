package doctor

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc"
	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/integration/outbound"
)

const maxModelListBytes = 16 << 20

func (d *doctor) evaluation(ctx context.Context) []Finding {
	endpoint, _ := d.Config.Evaluation.Endpoint() // the settings are valid
	if endpoint.URL == "" {
		return one(found(Skipped, "no evaluation endpoint is configured; score rules and the console's model calls need --evaluation-url"))
	}
	return one(checkEvaluation(ctx, endpoint))
}

// checkEvaluation asks the endpoint for its models, which costs no tokens.
func checkEvaluation(ctx context.Context, endpoint rpc.EvaluationConfig) Finding {
	offered, err := listModels(ctx, endpoint)
	refusal, answered := errors.AsType[*outbound.StatusError](err)
	switch {
	case answered && refusal.Status == http.StatusUnauthorized:
		return found(Fail, "the endpoint refuses the key").fix("check --evaluation-api-key-file or EVALUATION_API_KEY")
	case answered:
		return found(Warn, "the endpoint answers status %d when asked for its models, so the key and the models are not checked", refusal.Status).
			fix("check --evaluation-url and the key, unless the provider has no list of models")
	case err != nil:
		return found(Fail, "%v", err).fix("check --evaluation-url, and that this machine can reach it")
	}
	missing := slices.DeleteFunc(slices.Clone(endpoint.Models), func(model string) bool { return offered[model] })
	if len(missing) > 0 {
		return found(Warn, "the endpoint does not list %s", strings.Join(missing, ", ")).
			fix("correct --evaluation-models, unless these are aliases or deployments")
	}
	return found(OK, "the endpoint lists %s; each tenant may use %d tokens a day", strings.Join(endpoint.Models, ", "), endpoint.DailyTokens)
}

func listModels(ctx context.Context, endpoint rpc.EvaluationConfig) (map[string]bool, error) {
	const chatPath = "/chat/completions"
	config, path := outbound.Config{
		Name: "evaluation endpoint", URL: endpoint.URL, Key: endpoint.Key, PrivateNetworks: true, Retries: -1, MaxReplyBytes: maxModelListBytes,
	}.ForModel(chatPath)
	client, err := outbound.New(config)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	var reply struct{ Data []struct{ ID string } }
	request := outbound.Request{Operation: "list models", Method: http.MethodGet, Path: strings.Replace(path, chatPath, "/models", 1)}
	err = client.JSON(ctx, request, nil, &reply)
	offered := map[string]bool{}
	for _, model := range reply.Data {
		offered[model.ID] = true
	}
	return offered, err
}
