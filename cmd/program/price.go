package program

import (
	"context"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/globalbusinessadvisors/llm-memory-graph/cmd/internal/render"
	pb "github.com/globalbusinessadvisors/llm-memory-graph/proto/llm/memory/graph/v1"
)

func (p *program) newPriceCommand() *cobra.Command {
	return p.group("price", "Edit the prices from which cost is computed", `  memory-graph price set my-model 2 8 --cached-input 0.5
  memory-graph price list`,
		p.newPriceListCommand(), p.newPriceSetCommand(), p.newPriceLoadCommand(), p.newPriceRemoveCommand())
}

func (c *call) showPrices(table *pb.PriceTable, err error) error {
	if err != nil {
		return err
	}
	if c.out.Format == render.FormatCSV {
		return c.out.CSV(render.PriceRows(table))
	}
	return c.out.Show(table, func() string {
		if len(table.GetPrices()) == 0 {
			return "no prices; set one with: memory-graph price set MODEL INPUT_PRICE OUTPUT_PRICE"
		}
		return render.Table(render.PriceRows(table)) + "\nPrices are per million tokens."
	})
}

func (p *program) newPriceListCommand() *cobra.Command {
	return p.client(verb{
		use: "list", short: "List the prices per million tokens", args: cobra.NoArgs, formats: []render.Format{render.FormatCSV},
		example: "  memory-graph price list -o json > prices.json",
		run: func(ctx context.Context, c *call, _ []string) error {
			return c.showPrices(c.usage().ListPrices(ctx, &pb.ListPricesRequest{}))
		},
	})
}

func (p *program) newPriceSetCommand() *cobra.Command {
	var cached, creation *string
	return p.client(verb{
		use: "set MODEL INPUT_PRICE OUTPUT_PRICE", short: "Set what a million tokens of a model cost", args: cobra.ExactArgs(3), kind: plain,
		long: `set replaces the prices of a model. They are per million tokens, in one currency of your choice, and apply to past
calls too. MODEL also covers its dated releases and provider prefixes: gpt-4o covers openai/gpt-4o-2024-08-06, but
not gpt-4o-mini.`,
		example: "  memory-graph price set my-model 2 8 --cached-input 0.5",
		flags: func(cmd *cobra.Command) {
			cmd.Flags().Var(optionalText{&cached}, "cached-input", "price of input that was read from the provider's cache (default: INPUT_PRICE)")
			cmd.Flags().Var(optionalText{&creation}, "cache-creation", "price of input that was written to that cache (default: INPUT_PRICE)")
		},
		run: func(ctx context.Context, c *call, args []string) (err error) {
			parse := func(name string, text *string) *float64 {
				if text == nil || err != nil {
					return nil
				}
				price, failed := strconv.ParseFloat(strings.TrimSpace(*text), 64)
				if failed != nil {
					err = usagef("%s %q: want a number such as 2.50, with a decimal point and without a currency", name, *text)
				}
				return &price
			}
			price := &pb.ModelPrice{
				Model: args[0], Input: parse("INPUT_PRICE", &args[1]), Output: parse("OUTPUT_PRICE", &args[2]),
				CachedInput: parse("--cached-input", cached), CacheCreation: parse("--cache-creation", creation),
			}
			if err != nil {
				return err
			}
			return c.showPrices(c.usage().UpdatePrices(ctx, &pb.UpdatePricesRequest{Prices: []*pb.ModelPrice{price}}))
		},
	})
}

func (p *program) newPriceLoadCommand() *cobra.Command {
	return p.client(verb{
		use: "load FILE", short: "Set the prices in a JSON file, all or none", args: cobra.ExactArgs(1), kind: plain,
		long:    "load reads what `price list -o json` prints; - is standard input. Models that the file does not name keep their prices.",
		example: `  echo '{"prices": [{"model": "my-model", "input": 2, "output": 8}]}' | memory-graph price load -`,
		run: func(ctx context.Context, c *call, args []string) error {
			req, err := readOne(p, args[0], func() *pb.UpdatePricesRequest { return &pb.UpdatePricesRequest{} })
			if err != nil {
				return err
			}
			return c.showPrices(c.usage().UpdatePrices(ctx, req))
		},
	})
}

func (p *program) newPriceRemoveCommand() *cobra.Command {
	return p.client(verb{
		use: "remove MODEL...", short: "Remove the prices of models", args: cobra.MinimumNArgs(1), kind: plain,
		example: "  memory-graph price remove my-model",
		run: func(ctx context.Context, c *call, args []string) error {
			return c.showPrices(c.usage().UpdatePrices(ctx, &pb.UpdatePricesRequest{Remove: args}))
		},
	})
}
