package console

import (
	"bytes"
	"encoding/json"
	"html"
	"html/template"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/alecthomas/chroma/v2"
	"github.com/alecthomas/chroma/v2/lexers"
	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/parser"
	"github.com/yuin/goldmark/renderer"
	goldhtml "github.com/yuin/goldmark/renderer/html"
	"github.com/yuin/goldmark/util"

	"github.com/globalbusinessadvisors/llm-memory-graph/rpc/internal/infra/rawjson"
)

const (
	// maxFormattedBytes is the longest text that is parsed as Markdown or highlighted. Longer ones are shown plain.
	maxFormattedBytes = 32 << 10
	// formatBudget bounds the time that one page spends on formatting, because some texts are slow to parse. The rest
	// of the page is then shown plain.
	formatBudget = 2 * time.Second
	// maxIndentedDepth bounds the nesting of JSON that is indented, which multiplies its size.
	maxIndentedDepth = 24
	maxTableCells    = 20_000
	maxIndentBytes   = 400
)

// A formatter turns the recorded texts of one page into HTML. It is the only code that produces [template.HTML].
type formatter struct {
	markdown goldmark.Markdown
	deadline time.Time
}

func newFormatter() *formatter {
	f := &formatter{deadline: time.Now().Add(formatBudget)}
	// Without the parsers of raw HTML and of link definitions, both stay visible as text.
	blocks := util.PrioritizedSlice{}
	for i, p := range []parser.BlockParser{
		parser.NewThematicBreakParser(), parser.NewListParser(), parser.NewListItemParser(), parser.NewCodeBlockParser(),
		parser.NewATXHeadingParser(), parser.NewFencedCodeBlockParser(), parser.NewBlockquoteParser(), parser.NewParagraphParser(),
	} {
		blocks = append(blocks, util.Prioritized(p, i))
	}
	f.markdown = goldmark.New(
		goldmark.WithParser(parser.NewParser(parser.WithBlockParsers(blocks...), parser.WithInlineParsers(
			util.Prioritized(parser.NewCodeSpanParser(), 100), util.Prioritized(parser.NewLinkParser(), 200),
			util.Prioritized(parser.NewEmphasisParser(), 500),
		), parser.WithASTTransformers(util.Prioritized(directedBlocks{}, 0)))),
		goldmark.WithExtensions(extension.NewTable(extension.WithTableCellAlignMethod(extension.TableCellAlignAttribute))),
		goldmark.WithRendererOptions(goldhtml.WithHardWraps(), renderer.WithNodeRenderers(util.Prioritized(f, 0))),
	)
	return f
}

func (f *formatter) affords(text string) bool {
	return len(text) <= maxFormattedBytes && time.Now().Before(f.deadline)
}

func trusted(markup string) template.HTML { return template.HTML(markup) } // #nosec G203 -- callers escape all text

// prose renders a model's text: as Markdown or, if it is a JSON object or array, as data.
func (f *formatter) prose(text string) template.HTML {
	text = readableJSON(text)
	isMarkdown := !isJSON(text) && f.affords(text) && !expands(text)
	var out bytes.Buffer
	if !isMarkdown || f.markdown.Convert([]byte(text), &out) != nil {
		return f.plain(text)
	}
	return trusted(out.String())
}

// plain renders a text as it was typed or, if it is a JSON object or array, as data.
func (f *formatter) plain(text string) template.HTML {
	switch {
	case strings.TrimSpace(text) == "":
		return ""
	case isJSON(text):
		return f.data(text)
	}
	return trusted(`<div class="plain">` + directedLines(text) + `</div>`)
}

// exactText renders a text verbatim.
func exactText(text string) template.HTML { return trusted(directedLines(text)) }

// expands reports whether a text may grow quadratically as Markdown: the short rows of a table are padded to the width
// of its header, and every line is matched against each open list or quotation.
func expands(text string) bool {
	var lines, columns, indent int
	for line := range strings.Lines(text) {
		lines++
		columns = max(columns, strings.Count(line, "|"))
		content := strings.TrimLeft(line, ">-+*.)0123456789 \t")
		indent = max(indent, len(line)-len(content))
	}
	return lines*columns > maxTableCells || indent > maxIndentBytes
}

func isJSON(text string) bool {
	text = strings.TrimSpace(text)
	isContainer := strings.HasPrefix(text, "{") || strings.HasPrefix(text, "[")
	return isContainer && json.Valid([]byte(text))
}

var (
	// jsonStart matches JSON that may be cut short, also as the arguments in a call of a tool.
	jsonStart = regexp.MustCompile(`^\s*([\w.-]+\()?[\[{]([\[\]{}\s\d.,+-]|true|false|null)*"`)
	// jsonEscape matches an escaped backslash, a surrogate pair, or another escaped character.
	jsonEscape = regexp.MustCompile(`\\\\|\\u[dD][89abAB][[:xdigit:]]{2}\\u[dD][c-fC-F][[:xdigit:]]{2}|\\u[[:xdigit:]]{4}`)
)

// readableJSON replaces escapes such as \u6771 in JSON by their characters, unless those are invisible or need an escape.
// It returns any other text as it is.
func readableJSON(text string) string {
	if !strings.Contains(text, `\u`) || !jsonStart.MatchString(text) && !json.Valid([]byte(text)) {
		return text
	}
	return jsonEscape.ReplaceAllStringFunc(text, func(escape string) string {
		character, _ := rawjson.String([]byte(`"` + escape + `"`)) // the pattern matches only valid escapes
		r, _ := utf8.DecodeRuneInString(character)
		isVisible := unicode.IsGraphic(r) || unicode.Is(unicode.Join_Control, r)
		if !isVisible || strings.ContainsRune("\"\\\uFFFD", r) {
			return escape
		}
		return character
	})
}

// jsonToken matches a string, with the colon after a key, or a number, a literal or a bracket. chroma's lexer is too
// slow for a page full of tool results.
var jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*":?|[-\d][\d.eE+-]*|true|false|null|[\[\]{}]`)

// data renders arguments or a result: indented and highlighted if they are JSON, and verbatim otherwise.
func (f *formatter) data(text string) template.HTML {
	text = readableJSON(text)
	depth, _ := rawjson.Shape(text)
	canIndent := isJSON(text) && f.affords(text) && depth <= maxIndentedDepth
	var indented bytes.Buffer
	if !canIndent || json.Indent(&indented, []byte(text), "", "  ") != nil {
		return trusted("<pre><code>" + html.EscapeString(text) + "</code></pre>")
	}
	// Between the tokens of valid JSON there is only white space and commas.
	return trusted("<pre><code>" + jsonToken.ReplaceAllStringFunc(strings.TrimSpace(indented.String()), func(token string) string {
		switch {
		case strings.HasSuffix(token, ":"):
			return span("name", token)
		case token[0] == '"':
			return span("string", token)
		case strings.ContainsAny(token[:1], "[]{}"):
			return token
		}
		return span("number", token)
	}) + "</code></pre>")
}

func span(class, text string) string {
	if class == "" {
		return html.EscapeString(text)
	}
	return `<span class="t-` + class + `">` + html.EscapeString(text) + "</span>"
}

// RegisterFuncs implements renderer.NodeRenderer.
func (f *formatter) RegisterFuncs(r renderer.NodeRendererFuncRegisterer) {
	r.Register(ast.KindFencedCodeBlock, f.renderCode)
	r.Register(ast.KindLink, renderLink)
	r.Register(ast.KindImage, renderLink)
}

// renderLink renders a link, and an image as a link, so that nothing loads by itself. A destination that is not an
// absolute http or https URL is shown as text.
func renderLink(w util.BufWriter, _ []byte, node ast.Node, entering bool) (ast.WalkStatus, error) {
	var target, label string
	switch n := node.(type) {
	case *ast.Link:
		target = string(n.Destination)
	case *ast.Image:
		target, label = string(n.Destination), "Image: "
	}
	escaped := html.EscapeString(target)
	start, end := label, " ("+escaped+")"
	u, err := url.Parse(target)
	hasHost := err == nil && u.Host != ""
	if hasHost && (u.Scheme == "http" || u.Scheme == "https") {
		start = `<a href="` + escaped + `" rel="noopener noreferrer nofollow" target="_blank">` + label
		end = ` <span class="host">` + html.EscapeString(u.Host) + "</span></a>"
	}
	if !entering {
		start = end
	}
	_, err = w.WriteString(start)
	return ast.WalkContinue, err
}

func (f *formatter) renderCode(w util.BufWriter, source []byte, node ast.Node, entering bool) (ast.WalkStatus, error) {
	block, ok := node.(*ast.FencedCodeBlock)
	if !entering || !ok {
		return ast.WalkContinue, nil
	}
	_, err := w.WriteString("<pre><code>" + f.highlight(string(block.Language(source)), string(block.Lines().Value(source))) + "</code></pre>")
	return ast.WalkContinue, err
}

// lexersByName replaces lexers.Get, which tries thousands of file name patterns for a name that it does not know.
var lexersByName = sync.OnceValue(func() map[string]chroma.Lexer {
	byName := map[string]chroma.Lexer{}
	for _, lexer := range lexers.GlobalLexerRegistry.Lexers {
		for _, name := range append([]string{lexer.Config().Name}, lexer.Config().Aliases...) {
			byName[strings.ToLower(name)] = lexer
		}
	}
	byName["yml"] = byName["yaml"]
	return byName
})

func (f *formatter) highlight(language, code string) string {
	lexer := lexersByName()[strings.ToLower(language)]
	if lexer == nil || !f.affords(code) {
		return html.EscapeString(code)
	}
	next, err := lexer.Tokenise(nil, code)
	if err != nil {
		return html.EscapeString(code)
	}
	var out strings.Builder
	for token := next(); token != chroma.EOF; token = next() {
		if !f.affords(code) {
			return html.EscapeString(code)
		}
		out.WriteString(span(tokenClass(token.Type), token.Value))
	}
	return out.String()
}

func tokenClass(t chroma.TokenType) string {
	switch {
	case t.InCategory(chroma.Keyword), t == chroma.OperatorWord, t == chroma.GenericDeleted:
		return "keyword"
	case t.InCategory(chroma.Comment):
		return "comment"
	case t.InSubCategory(chroma.LiteralString), t == chroma.GenericInserted:
		return "string"
	case t.InSubCategory(chroma.LiteralNumber):
		return "number"
	case t == chroma.NameFunction, t == chroma.NameClass, t == chroma.NameBuiltin, t == chroma.NameTag:
		return "name"
	}
	return ""
}
