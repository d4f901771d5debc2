package administer

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/cli"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/pricefile"
	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

// maxPriceFileBytes is about ten times the size of LiteLLM's file.
const maxPriceFileBytes = 64 << 20

func newPriceCommand(p *cli.Program) *cobra.Command {
	return p.Group("price", "Edit the prices from which cost is computed", `  memory-graph price set my-model 2 8 --cached-input 0.5
  memory-graph price list`,
		newPriceListCommand(p), newPriceSetCommand(p), newPriceLoadCommand(p), newPriceRemoveCommand(p),
		newPriceDefaultsCommand(p), newPriceCurrencyCommand(p))
}

func showPrices(c *cli.Call, table *pb.PriceTable, err error) error {
	if err != nil {
		return err
	}
	if c.Out.Format == render.FormatCSV {
		return c.Out.CSV(render.PriceRows(table))
	}
	return c.Out.Show(table, func() string { return render.PriceTable(table) })
}

// updatePrices shows the table after an update. As text, a long one is cut to the models of the update.
func updatePrices(ctx context.Context, c *cli.Call, req *pb.UpdatePricesRequest) error {
	table, err := c.Usage().UpdatePrices(ctx, req)
	if err != nil {
		return err
	}
	return c.Out.Show(table, func() string { return render.UpdatedPrices(table, req.Prices) })
}

func newPriceListCommand(p *cli.Program) *cobra.Command {
	req := &pb.ListPricesRequest{}
	return p.Client(cli.Verb{
		Use: "list", Short: "List the prices per million tokens", Args: cobra.NoArgs, Formats: []render.Format{render.FormatCSV},
		Example: "  memory-graph price list -o json > prices.json\n  memory-graph price list --defaults",
		Flags: func(cmd *cobra.Command) {
			cmd.Flags().BoolVar(&req.IncludeDefaults, "defaults", false, "also list the built-in list prices")
		},
		Run: func(ctx context.Context, c *cli.Call, _ []string) error {
			reply, err := c.Usage().ListPrices(ctx, req)
			return showPrices(c, reply, err)
		},
	})
}

func newPriceSetCommand(p *cli.Program) *cobra.Command {
	var cached, creation, creationHour, perCall, perSearch *string
	var media mediaFlags
	tier := &pb.PriceTier{}
	return p.Client(cli.Verb{
		Use: "set MODEL INPUT_PRICE OUTPUT_PRICE", Short: "Set what a million tokens of a model cost", Args: cobra.ExactArgs(3), Kind: cli.Plain,
		Long: `set changes the prices that you give, and keeps the model's other prices and tiers; price remove drops them all. Prices
are per million tokens, and apply to past calls too. With --from, --above or --service-tier it sets one tier, which has only its
own amounts, so repeat --per-call and the cache's prices there. MODEL also covers
its dated releases and its names at providers: gpt-4o covers azure/gpt-4o-2024-08-06, but not gpt-4o-mini.`,
		Example: `  memory-graph price set my-model 2 8 --cached-input 0.5
  memory-graph price set my-model 4 12 --above 200000
  memory-graph price set my-voice 4 16 --audio-input 32 --audio-output 64
  memory-graph price set my-painter 0 0 --per-image 0.04 --per-image high/1024x1024=0.17`,
		Flags: func(cmd *cobra.Command) {
			f := cmd.Flags()
			f.Var(cli.OptionalText{Value: &cached}, "cached-input", "price of input that was read from the provider's cache (default: INPUT_PRICE)")
			f.Var(cli.OptionalText{Value: &creation}, "cache-creation", "price of input that was written to that cache (default: INPUT_PRICE)")
			f.Var(cli.OptionalText{Value: &creationHour}, "cache-creation-hour", "price of a cache write that lasts one hour, or 12 hours at OpenAI (default: --cache-creation)")
			f.Var(cli.OptionalText{Value: &perCall}, "per-call", "price of each call, in addition to its tokens")
			f.Var(cli.OptionalText{Value: &perSearch}, "per-web-search", "price of each web search that the provider runs, in every tier (default: its list price)")
			media.add(cmd)
			f.StringVar(&tier.FromDate, "from", "", "only for calls from this date on, in UTC, such as 2026-03-01")
			f.Int32Var(&tier.AboveInputTokens, "above", 0, "only for calls with more input tokens than this, such as 200000")
			f.StringVar(&tier.ServiceTier, "service-tier", "", "only for calls in this service tier, such as flex")
		},
		Run: func(ctx context.Context, c *cli.Call, args []string) (err error) {
			parse := func(name string, text *string) *float64 {
				if text == nil || err != nil {
					return nil
				}
				price, failed := strconv.ParseFloat(strings.TrimSpace(*text), 64)
				if failed != nil {
					err = cli.Usagef("%s %q: want a number such as 2.50, with a decimal point and without a currency", name, *text)
				}
				return &price
			}
			tier.Input = parse("INPUT_PRICE", &args[1])
			tier.Output = parse("OUTPUT_PRICE", &args[2])
			tier.PerCall = parse("--per-call", perCall)
			tier.CachedInput = parse("--cached-input", cached)
			tier.CacheCreation = parse("--cache-creation", creation)
			tier.CacheCreationHour = parse("--cache-creation-hour", creationHour)
			tier.Media = media.prices(parse)
			searchPrice := parse("--per-web-search", perSearch)
			if err != nil {
				return err
			}
			price, err := priceWith(ctx, c, strings.ToLower(strings.TrimSpace(args[0])), tier)
			if err != nil {
				return err
			}
			price.PerWebSearch = cmp.Or(searchPrice, price.PerWebSearch)
			return updatePrices(ctx, c, &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}})
		},
	})
}

// priceWith returns the current price of a model with the amounts of a tier. One without conditions has the standard amounts.
func priceWith(ctx context.Context, c *cli.Call, model string, tier *pb.PriceTier) (*pb.ModelPrice, error) {
	hasSameConditions := func(t *pb.PriceTier) bool {
		return t.FromDate == tier.FromDate && t.AboveInputTokens == tier.AboveInputTokens && strings.EqualFold(t.ServiceTier, tier.ServiceTier)
	}
	table, err := c.Usage().ListPrices(ctx, &pb.ListPricesRequest{})
	price := &pb.ModelPrice{Model: model}
	if i := slices.IndexFunc(table.GetPrices(), func(p *pb.ModelPrice) bool { return p.Model == model }); i >= 0 {
		price = table.Prices[i]
	}
	switch i := slices.IndexFunc(price.Tiers, hasSameConditions); {
	case hasSameConditions(&pb.PriceTier{}):
		proto.Merge(price, pricefile.Price(model, []*pb.PriceTier{tier}))
	case i >= 0:
		proto.Merge(price.Tiers[i], tier)
	default:
		price.Tiers = append(price.Tiers, tier)
	}
	return price, err
}

func newPriceLoadCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "load FILE", Short: "Set the prices in a JSON file, all or none", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long: "load reads what `price list -o json` prints, LiteLLM's model_prices_and_context_window.json, or the data.json of\n" +
			"genai-prices; - is standard input. Models that the file does not name keep their prices.",
		Example: `  echo '{"prices": [{"model": "my-model", "input": 2, "output": 8}]}' | memory-graph price load -
  memory-graph price load model_prices_and_context_window.json`,
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			file, err := readPriceFile(p, args[0])
			if err != nil {
				return err
			}
			table, err := c.Usage().ListPrices(ctx, &pb.ListPricesRequest{})
			if err != nil {
				return err
			}
			if err := file.CheckCurrency(table); err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			for _, warning := range file.Warnings() {
				fmt.Fprintf(c.Stderr, "warning: %s\n", render.Sanitize(warning))
			}
			return updatePrices(ctx, c, file.Request)
		},
	})
}

func readPriceFile(p *cli.Program, name string) (*pricefile.File, error) {
	raw, err := p.ReadTextAtMost(name, maxPriceFileBytes)
	if err != nil {
		return nil, err
	}
	file, err := pricefile.Read(raw)
	if err != nil {
		return nil, cli.Usagef("%s: %w", name, err)
	}
	return file, nil
}

func newPriceDefaultsCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "defaults on|off|auto", Short: "Choose when the built-in list prices apply", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long:    "The list prices apply to the models that you have not priced. With auto, the default, they apply while the currency is\nUSD. With on, another currency is refused.",
		Example: "  memory-graph price defaults off",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return updatePrices(ctx, c, &pb.UpdatePricesRequest{Defaults: args[0]})
		},
	})
}

func newPriceCurrencyCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "currency CODE", Short: "Set the currency of your prices", Args: cobra.ExactArgs(1), Kind: cli.Plain,
		Long:    "currency converts nothing. The list prices and the costs that applications state count only if it is USD, the default.",
		Example: "  memory-graph price currency EUR",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return updatePrices(ctx, c, &pb.UpdatePricesRequest{Currency: args[0]})
		},
	})
}

func newPriceRemoveCommand(p *cli.Program) *cobra.Command {
	return p.Client(cli.Verb{
		Use: "remove MODEL...", Short: "Remove the prices of models", Args: cobra.MinimumNArgs(1), Kind: cli.Plain,
		Example: "  memory-graph price remove my-model",
		Run: func(ctx context.Context, c *cli.Call, args []string) error {
			return updatePrices(ctx, c, &pb.UpdatePricesRequest{Remove: args})
		},
	})
}
